"""`check --against` and `doctor` find a director that is missing in `unicast_peer`."""

from __future__ import annotations

from dataclasses import replace
from itertools import permutations

import pytest

from pyvrrp.observe.others import OtherDirector, OtherInstance
from pyvrrp.tools.compare.compare import compare_all
from pyvrrp.tools.diagnosis.neighbors.lost_adverts import unlisted_directors
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web


def unicast(numbers: str, more: str = "", prefix: str = "192.0.2.") -> str:
    """`1>23` is a director with the source address 1, and the peers 2 and 3."""
    source, _, peers = numbers.rpartition(">")
    lines = [more, source and f"unicast_src_ip {prefix}{source}", "unicast_peer {", *(prefix + n for n in peers), "}"]
    return web(f"{prefix}10/24", "\n".join(lines))


@pytest.mark.parametrize("prefix", ["192.0.2.", "fd00::"])
@pytest.mark.parametrize(
    ("lists", "expected"),
    [
        ("2 1", ""),
        ("12 1", ""),
        ("23 13", ""),
        ("23 13 12", ""),
        ("123 123 123", ""),
        ("123 13 12", ""),
        ("1>123 2>13 12", ""),
        ("234 134 124", ""),
        ("25 14", ""),
        ("2536 1436 1425", ""),
        ("23 1 12", "error"),
        ("2 3 1", "error"),
        ("234 134 12 123", "error"),
        ("1>123 2>12 3>123", "error warning"),
        ("23 1", "warning"),
        ("1>23 2>1", "warning"),
        ("2>1 3>12", "warning"),
        ("23 14 12", "warning"),
        ("23 12 12", "warning"),
        ("123 12 123", "notice"),
    ],
)
def test_files_in_each_order(lists: str, expected: str, prefix: str) -> None:
    cases = [case_of(unicast(one, f"priority {100 - n}", prefix)) for n, one in enumerate(lists.split())]
    for order in permutations(cases):
        found = compare_all(order)
        assert {problem.severity.value for problem in found} == set(expected.split())
        assert all("unicast_peer" in problem.message for problem in found)


def test_a_file_that_is_named_twice_is_one_director() -> None:
    found = compare_all([case_of(unicast(one)) for one in ("23", "23", "13", "12")])
    assert [problem for problem in found if "unicast_peer" in problem.message] == []


def director(number: int, vips: tuple[str, ...] = ("192.0.2.10", "10.0.0.10")) -> OtherDirector:
    instances = tuple(OtherInstance(name=vip, state="BACKUP", since=0, priority=9, addresses=(vip,)) for vip in vips)
    return OtherDirector(address=f"192.0.2.{number}", is_there=True, since=0, instances=instances)


@pytest.mark.parametrize(
    ("outside", "inside", "third", "expected"),
    [
        ("23", "56", director(3), ""),
        ("1234", "156", director(3), ""),
        ("2", "5", replace(director(3), is_there=False), ""),
        ("23", "5", director(3, ("192.0.2.10",)), ""),
        ("2", "56", director(3), "web lacks 192.0.2.3"),
        ("24", "56", director(3), "web lacks 192.0.2.3"),
        ("23", "15", director(3), "inside has only 1 of the 2"),
    ],
)
def test_doctor(outside: str, inside: str, third: OtherDirector, expected: str) -> None:
    second = unicast(inside, prefix="10.0.0.").replace("web", "inside").replace("eth0", "eth1")
    case = case_of(second + unicast(outside, "keep_connections"), HOST)
    case.status = replace(EXAMPLE_STATUS, other_directors=(director(2), third))
    found = [problem.message for problem in unlisted_directors(case)]
    assert len(found) == bool(expected)
    assert expected in "".join(found)


def test_the_directors_connect_through_the_instance_with_the_dhcp_address() -> None:
    first = unicast("56", "keep_connections", "10.0.0.").replace("web", "inside").replace("eth0", "eth1")
    case = case_of(first + unicast("23", "keep_connections\ndhcp_address eth2 52:54:00:12:34:56"), HOST)
    case.status = replace(EXAMPLE_STATUS, other_directors=(director(2), director(3)))
    assert list(unlisted_directors(case)) == []

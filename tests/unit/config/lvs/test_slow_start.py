"""`slow_start` in virtual servers."""

from __future__ import annotations

import pytest

from pyvrrp.config.agreement import settings_of_server
from pyvrrp.config.lvs.virtual_servers import SCHEDULERS
from pyvrrp.errors import Severity
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded

SLOW = "slow_start 30\nlb_algo wrr"
PLAIN = "lb_algo wrr"


def virtual(lines: str, name: str = "192.0.2.10 80") -> str:
    return f"virtual_server {name} {{\nprotocol TCP\nlb_kind NAT\n{lines}\nreal_server 10.0.0.2 80 {{\n}}\n}}\n"


def grouped(name: str, hosts: str, lines: str) -> str:
    return f"virtual_server_group {name} {{\n192.0.2.{hosts} 80\n}}\n" + virtual(lines, f"group {name}")


def durations(text: str) -> list[int]:
    return [server.slow_start // SECOND for server in loaded(text).config.virtual_servers]


@pytest.mark.parametrize("scheduler", sorted(set(SCHEDULERS) - {"wrr"}))
def test_it_needs_wrr(scheduler: str) -> None:
    text = virtual(f"slow_start 30\nlb_algo {scheduler}")
    (problem,) = loaded(text).problems
    assert problem.message == f"slow_start works only with lb_algo wrr, not with {scheduler}"
    assert (problem.severity, problem.effect) == (Severity.WARNING, "slow_start is ignored")
    assert durations(text) == [0]


def test_the_default_scheduler_is_not_wrr() -> None:
    assert "not with wlc" in " ".join(problem.message for problem in loaded(virtual("slow_start 30")).problems)


def test_zero_turns_it_off_with_any_scheduler() -> None:
    text = virtual("slow_start 0\nlb_algo rr")
    assert (loaded(text).problems, durations(text)) == ((), [0])


def test_directors_do_not_compare_it() -> None:
    """One of them may have a release without the keyword."""
    (slow,), (plain,) = (loaded(virtual(lines)).config.virtual_servers for lines in (SLOW, PLAIN))
    assert (slow.slow_start, plain.slow_start) == (30 * SECOND, 0)
    assert settings_of_server(slow) == settings_of_server(plain)


@pytest.mark.parametrize(
    ("text", "expected", "refused"),
    [
        (grouped("G", "10-11", SLOW) + grouped("H", "11-12", SLOW), [30, 30], 0),
        (grouped("G", "10-11", SLOW) + grouped("H", "12-13", PLAIN), [30, 0], 0),
        (grouped("G", "10-11", SLOW) + grouped("H", "10-12", PLAIN), [0, 0], 1),
        (grouped("G", "10-11", PLAIN) + virtual(SLOW, "group G"), [0, 0], 1),
        (grouped("G", "10-11", PLAIN) + virtual(SLOW), [0, 0], 1),
        (grouped("F", "9-10", SLOW) + grouped("G", "10-11", SLOW) + grouped("H", "11-12", PLAIN), [0, 0, 0], 2),
    ],
    ids=["both", "no overlap", "only one", "the same group", "an address of a group", "a chain"],
)
def test_all_virtual_servers_of_a_service_must_have_it(text: str, expected: list[int], refused: int) -> None:
    assert durations(text) == expected
    problems = [problem for problem in loaded(text).problems if "but without slow_start" in problem.message]
    assert [problem.severity for problem in problems] == [Severity.ERROR] * refused

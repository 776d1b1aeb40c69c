"""The work for a configuration grows with its size, not with its square. Function calls are counted, not seconds."""

from __future__ import annotations

import sys
from collections.abc import Callable

import pytest

from pyvrrp.config.load import load
from tests.unit.config.helpers.files import source

FEW, MANY = 40, 160
INSTANCE = "vrrp_instance V%d {\ninterface eth%d\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n%s\n}\n}\n"
SERVICE = "virtual_server %s 80 {\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n%s}\n"


def address(number: int) -> str:
    return f"10.0.{number // 256}.{number % 256}"


def inside(block: str, line: Callable[[int], str]) -> Callable[[int], str]:
    """An instance with a block of many lines."""
    return lambda count: INSTANCE % (0, 0, f"{block} {{\n{many(line)(count)}}}", "10.9.9.9")


def many(text: Callable[[int], str]) -> Callable[[int], str]:
    return lambda count: "".join(f"{text(number)}\n" for number in range(count))


def instance(number: int, more: str = "") -> str:
    return INSTANCE % (number, number, more, address(number))


KINDS: dict[str, Callable[[int], str]] = {
    "unicast_peer": inside("unicast_peer", address),
    "unicast_peer with limits": inside("unicast_peer", lambda n: f"{address(n)} min_ttl 5"),
    "unicast_peer IPv6": inside("unicast_peer", lambda n: f"2001:db8::{n:x}"),
    "virtual_ipaddress": inside("virtual_ipaddress", lambda n: f"{address(n)}/24 dev eth{n}"),
    "virtual MAC devices": inside("use_vmac_addr\nvirtual_ipaddress", lambda n: f"{address(n)}/24 dev eth{n + 1}"),
    "virtual_routes": inside("virtual_routes", lambda n: f"{address(n)}/32 dev eth0"),
    "virtual_rules": inside("virtual_rules", lambda n: f"from {address(n)} table 5 preference {n}"),
    "track_interface": inside("track_interface", lambda n: f"eth{n + 1}"),
    "track_script": lambda n: (
        many(lambda one: f"vrrp_script s{one} {{\nscript /x\n}}")(n) + inside("track_script", lambda one: f"s{one}")(n)
    ),
    "instances": many(instance),
    "sync groups": lambda n: (
        many(instance)(n) + many(lambda one: f"vrrp_sync_group G{one} {{\ngroup {{\nV{one}\n}}\n}}")(n)
    ),
    "members": lambda n: (
        many(instance)(n) + f"vrrp_sync_group G {{\ngroup {{\n{many(lambda one: f'V{one}')(n)}}}\n}}\n"
    ),
    "interface_up_down_delays": lambda n: (
        many(instance)(n) + f"interface_up_down_delays {{\n{many(lambda one: f'eth{one} 200')(n)}}}\n"
    ),
    "garp_group": lambda n: f"garp_group {{\ninterface {' '.join(f'eth{index}' for index in range(n))}\n}}\n",
    "static_ipaddress": lambda n: f"static_ipaddress {{\n{many(lambda one: f'{address(one)}/32 dev eth0')(n)}}}\n",
    "virtual servers": many(lambda n: SERVICE % (address(n), "real_server 10.9.0.1 80 {\n}\n")),
    "blocks of one virtual server": many(lambda n: SERVICE % ("10.9.0.1", f"real_server {address(n)} 80 {{\n}}\n")),
    "real servers": lambda n: (
        SERVICE % ("10.9.0.1", many(lambda one: f"real_server {address(one)} {one + 1} {{\n}}")(n))
    ),
    "parameters": lambda n: many(lambda one: f"$A{one}=5")(n) + instance(0, many(lambda one: f"priority $A{one}")(n)),
    "~LST": lambda n: f"~LST(A, {', '.join('x' * n)}) $A=5\n",
    "unclosed blocks": many(lambda n: "vrrp_instance V {"),
}


def work(text: str) -> int:
    """The number of function calls to read the text."""
    calls = 0

    def count(*_: object) -> None:
        nonlocal calls
        calls += 1

    before = sys.getprofile()
    sys.setprofile(count)
    try:
        load(source(text))
    finally:
        sys.setprofile(before)
    return calls


@pytest.mark.slow
@pytest.mark.parametrize("kind", KINDS)
def test_four_times_the_lines_need_four_times_the_work(kind: str) -> None:
    make = KINDS[kind]
    work(make(MANY))  # the first use imports modules, and fills caches
    fixed = work(make(1))
    assert work(make(MANY)) - fixed < 1.2 * MANY / FEW * (work(make(FEW)) - fixed)


@pytest.mark.slow
@pytest.mark.parametrize(
    "lines",
    [
        lambda n: instance(999, f"track_script {{\n{many(lambda one: f't{one}')(n)}}}"),
        lambda n: f"vrrp_sync_group G {{\ngroup {{\n{many(lambda one: f'W{one}')(n)}}}\n}}\n",
        many(lambda n: f"virtual_server group H{n} {{\n}}"),
        many(lambda n: f"static_routes {{\n$B{n}\n}}"),
    ],
)
def test_many_names_that_do_not_exist(lines: Callable[[int], str]) -> None:
    """Each one is compared with all that exist, but not for ever."""
    names = many(
        lambda n: f"$A{n}=1\nvrrp_script s{n} {{\nscript /x\n}}\nvirtual_server_group G{n} {{\n{address(n)} 80\n}}"
    )(300) + many(instance)(300)
    assert work(names + lines(300)) - work(names) < 2_500_000


def test_a_list_of_blanks() -> None:
    """With backtracking, it would take for ever."""

    assert "syntax error" in source(f"~LST(A,{' ' * 60_000}{{) x\n").problems[-1].message

"""A drain follows its server only to a port that is new in its pool."""

from __future__ import annotations

import pytest

from pyvrrp.model.config import Config
from pyvrrp.supervision.reload.overrides import apply_drain, renamed_drains
from tests.linear import Life, assert_linear
from tests.unit.config.helpers.files import loaded


def site(pools: str, machine: str = "10.0.0.1") -> Config:
    """`pools`: such as ``80:1,2 443:3``, the ports of the machine in each pool. A star gives a pool another VIP."""
    vip, other = ("fd00::1:1", "fd00::2") if ":" in machine else ("192.0.2.1", "10.0.0.2")
    text = ""
    for pool in pools.split():
        port, _, ports = pool.partition(":")
        blocks = "".join(f"real_server {one} {n} {{\n}}\n" for n in ports.split(",") for one in (machine, other))
        key = f"{vip}1 {port[1:]}" if "*" in port else f"{vip}0 {port}"
        text += f"virtual_server {key} {{\nprotocol TCP\nlb_kind NAT\n{blocks}}}\n"
    return loaded(text).config


def drained(config: Config, value: dict) -> str:
    pools = apply_drain(config, value).virtual_servers
    return " ".join(",".join(str(r.endpoint.port) for r in pool.real_servers if r.drained) or "-" for pool in pools)


@pytest.mark.parametrize("machine", ["10.0.0.1", "fd00::1"])
@pytest.mark.parametrize("is_limited", [False, True])
@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("80:1,2", "80:2", "-"),
        ("80:1,2", "*80:2", "-"),
        ("80:1", "80:1,2", "1"),
        ("80:1,2", "80:2,3", "3"),
        ("80:1", "80:2,3", "2,3"),
        ("80:1 443:1", "80:1 443:2", "1 2"),
        ("80:1 443:2", "80:2 443:2", "2 -"),
        ("80:1 443:2", "*80:1 *443:2", "1 -"),
        ("80:1 443:2", "443:2", "-"),
    ],
)
def test_after_a_reload(machine: str, is_limited: bool, old: str, new: str, expected: str) -> None:
    """Port 1 is drained in all pools that have it."""
    before, after = site(old, machine), site(new, machine)
    name = str(before.virtual_servers[0].real_servers[0].endpoint)
    limits = [str(pool.key) for pool in before.virtual_servers] if is_limited else []
    assert drained(after, renamed_drains({name: limits}, before, after)) == expected


def test_a_removed_server_stays_drained_but_a_moved_one_leaves_no_name() -> None:
    value = {"10.0.0.1:1": []}
    assert renamed_drains(value, site("80:1,2"), site("80:2")) == value
    assert renamed_drains(value, site("80:1"), site("80:2")) == {"10.0.0.1:2": []}


@pytest.mark.slow
@pytest.mark.parametrize("shape", ["one pool", "own servers", "the same servers"])
def test_the_work_is_linear(shape: str) -> None:
    def life(count: int) -> Life:
        machines = [f"10.1.{number // 250}.{number % 250 + 1}" for number in range(count)]
        groups = {"one pool": [machines], "own servers": [[one] for one in machines]}.get(shape, [machines[:2]] * count)

        def config(vip: str, port: int) -> Config:
            pools = ("".join(f"real_server {machine} {port} {{\n}}\n" for machine in group) for group in groups)
            head = "protocol TCP\nlb_kind NAT"
            return loaded(
                "".join(f"virtual_server {vip} {n} {{\n{head}\n{p}}}\n" for n, p in enumerate(pools, 1))
            ).config

        value = {f"{machine}:80": [] for machine in machines[::2]}
        old, same = config("192.0.2.10", 80), config("192.0.2.10", 80)
        ports, vips = config("192.0.2.10", 81), config("192.0.2.11", 80)
        yield "no edit", lambda: renamed_drains(value, old, same)
        yield "other ports", lambda: renamed_drains(value, old, ports)
        yield "other VIPs", lambda: renamed_drains(value, old, vips)

    assert_linear(life)

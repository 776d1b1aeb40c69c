"""Which virtual servers `track_virtual_servers` covers, and what is reported where it cannot work."""

from __future__ import annotations

import pytest

from pyvrrp.config.exit_status import exit_status
from pyvrrp.model.tracked_pools import TrackedPools
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded, only

GROUP = "vrrp_sync_group G {\ngroup {\nV1\nV2\n}\n}\n"


def instance(number: int = 1, more: str = "track_virtual_servers") -> str:
    vips = f"virtual_ipaddress {{\n192.0.2.{number}\n}}\nvirtual_ipaddress_excluded {{\n2001:db8::{number}\n}}"
    return f"vrrp_instance V{number} {{\ninterface eth0\nvirtual_router_id {number}\n{more}\n{vips}\n}}\n"


def virtual(head: str = "192.0.2.1 80", more: str = "", check: str = "TCP_CHECK {\n}") -> str:
    server = f"real_server {'fd00::1' if ':' in head else '10.0.0.1'} 80 {{\n{check}\n}}"
    times = "delay_loop 6\nconnect_timeout 3\nretry 2\ndelay_before_retry 1"
    protocol = "" if "fwmark" in head else "protocol TCP"
    return f"virtual_server {head} {{\n{protocol}\nlb_algo rr\nlb_kind NAT\n{times}\n{more}\n{server}\n}}\n"


def test_it_covers_the_checked_virtual_servers_of_the_whole_sync_group() -> None:
    text = GROUP + instance() + instance(2, "") + "virtual_server_group web {\n192.0.2.2-4 443\n}\n"
    text += "".join(map(virtual, ("192.0.2.2 80", "2001:db8::1 80", "group web", "fwmark 7", "192.0.2.9 80")))
    found = loaded(text + virtual(check=""))
    names = "[192.0.2.2]:tcp:80", "[2001:db8::1]:tcp:80", "[web]:0", "FWM 7"
    assert found.config.tracked_pools == (TrackedPools(("V1", "V2"), names, 18 * SECOND),)


def test_each_url_makes_the_hold_time_longer() -> None:
    check = "HTTP_GET {\nurl {\npath /a\n}\nurl {\npath /b\n}\n}"
    (pools,) = loaded(instance() + virtual() + virtual("192.0.2.1 81", check=check)).config.tracked_pools
    assert pools.hold == (3 * (6 + 3) + 2 * (1 + 3) + 1) * SECOND


@pytest.mark.parametrize(
    ("more", "rest", "message", "is_in_effect"),
    [
        ("priority 255\nstate MASTER", virtual(), "priority 255 of V1 is never lowered", False),
        ("priority 3", virtual(), "priority 3 of V1 tells other directors", False),
        ("track_interface {\neth1 weight -97\n}", virtual(), "trackers can lower the priority", True),
        ("", virtual(more="ha_suspend"), "a backup runs no checks", False),
        ("", virtual() + virtual("192.0.2.1 81", "ha_suspend"), "a backup runs no checks", True),
        ("", instance(2, "") + virtual("fwmark 7"), "a firewall mark can belong to any instance", False),
        ("", virtual(check=""), "no virtual server with a health check", False),
        ("", "", "no virtual server with a health check", False),
    ],
    ids=["255", "3", "weight", "ha_suspend", "some ha_suspend", "mark", "no check", "no virtual server"],
)
def test_limits_are_reported(more: str, rest: str, message: str, is_in_effect: bool) -> None:
    found = loaded(instance(1, f"track_virtual_servers\n{more}") + rest)
    assert message in only(found.problems).message
    assert bool(found.config.tracked_pools) is is_in_effect


def unchecked(weight: int = 1, address: str = "10.0.0.2") -> str:
    return f"real_server {address} 80 {{\nweight {weight}\n}}\n"


UNCHECKED = {
    "one": (virtual(more=unchecked()), "10.0.0.2:80"),
    "IPv6": (virtual("2001:db8::1 80", unchecked(1, "fd00::2")), "[fd00::2]:80"),
    "mark": (virtual("fwmark 7", unchecked()), "10.0.0.2:80"),
    "beside a checked pool": (virtual() + virtual("192.0.2.1 81", unchecked()), "10.0.0.2:80"),
    "together": (virtual(more=f"quorum 2\n{unchecked()}{unchecked(1, '10.0.0.3')}"), "10.0.0.2:80 and 10.0.0.3:80"),
    "hysteresis": (virtual(more=f"quorum 2\nhysteresis 1\n{unchecked()}"), "10.0.0.2:80"),
    "below the quorum": (virtual(more=f"quorum 2\n{unchecked()}"), None),
    "weight 0": (virtual(more=unchecked(0)), None),
    "not covered": (virtual() + virtual("192.0.2.9 80", unchecked()), None),
    "a pool without any check is ignored": (virtual() + virtual("192.0.2.1 81", check=""), None),
}


@pytest.mark.parametrize(("pools", "servers"), UNCHECKED.values(), ids=UNCHECKED)
def test_unchecked_servers_that_keep_the_quorum_are_reported(pools: str, servers: str | None) -> None:
    problems = loaded(instance() + pools).problems
    expected = [f"add a check such as TCP_CHECK to {servers}"] if servers else []
    assert [problem.suggestion for problem in problems] == expected
    assert exit_status(problems) == 0

"""A prefix length after the address of a host: keepalived ignores it, so the address must be used."""

from __future__ import annotations

from ipaddress import IPv4Address

import pytest

from pyvrrp.config.host_names import HostUse, unknown_hosts
from pyvrrp.errors import Severity, Span
from tests.unit.config.helpers.files import loaded, reported

INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\n%s\nvirtual_ipaddress {\n%s\n}\n}\n"
SERVER = "virtual_server 10.0.0.1 80 {\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n%s\n}\n"
REAL = SERVER % "real_server 10.0.0.2 80 {\n%s\n}"


def v4(body: str) -> str:
    return INSTANCE % (body, "10.0.0.1/24")


@pytest.mark.parametrize(
    ("text", "address"),
    [
        (v4("unicast_peer {\n@\n}"), "10.0.0.9/24"),
        (v4("unicast_peer {\n10.0.0.8\n@ min_ttl 9\n}"), "10.0.0.9/24"),
        (v4("unicast_src_ip @\nunicast_peer {\n10.0.0.8\n}"), "10.0.0.9/24"),
        (v4("mcast_src_ip @"), "10.0.0.9/24"),
        (v4("mcast_dst_ip @"), "224.0.0.9/4"),
        (INSTANCE % ("unicast_peer {\n@\n}", "fe80::1/64"), "fe80::9/64"),
        ("global_defs {\nvrrp_mcast_group4 @\n}\n" + v4(""), "224.0.0.9/24"),
        ("global_defs {\nvrrp_mcast_group6 @\n}\n" + INSTANCE % ("", "fe80::1/64"), "ff02::9/16"),
        ("global_defs {\nlvs_sync_daemon eth0 group @\n}\n", "224.0.0.9/24"),
        ("bfd_instance B {\nneighbor_ip @\nsource_ip 10.0.0.8\n}\n" + v4(""), "10.0.0.9/24"),
        ("bfd_instance B {\nneighbor_ip 10.0.0.8\nsource_ip @\n}\n" + v4(""), "10.0.0.9/24"),
        (REAL % "TCP_CHECK {\nconnect_ip @\n}", "10.0.0.9/24"),
        (REAL % "TCP_CHECK {\nbindto @\n}", "10.0.0.9/24"),
        (REAL % "SMTP_CHECK {\nhost {\nconnect_ip @\n}\n}", "10.0.0.9/24"),
        (SERVER % "real_server @ 80 {\n}", "10.0.0.9/24"),
        (SERVER % "sorry_server @ 80\nreal_server 10.0.0.2 80 {\n}", "10.0.0.9/24"),
        (SERVER.replace("10.0.0.1", "@") % "real_server 10.0.0.2 80 {\n}", "10.0.0.9/24"),
    ],
)
def test_the_address_is_used_without_its_prefix_length(text: str, address: str) -> None:
    host = address.partition("/")[0]
    plain, found = loaded(text.replace("@", host)), loaded(text.replace("@", address))
    assert plain.problems == ()
    assert found.config == plain.config
    line = text[: text.index("@")].count("\n") + 1
    assert reported(found.problems) == [(line, Severity.NOTICE, f"`{address}` has a prefix length")]


def test_only_the_first_address_of_a_range_is_used() -> None:
    found = loaded(v4("unicast_peer {\n10.0.0.8-10.0.0.9\n}"))
    assert found.config.instance("V").unicast_peer == (IPv4Address("10.0.0.8"),)
    assert [problem.effect for problem in found.problems] == ["10.0.0.8 is used"]


@pytest.mark.parametrize(
    "body",
    [
        "virtual_routes {\n10.9.0.0/16 via 10.0.0.9/24\n}",
        "virtual_routes {\n10.9.0.0/16 dev eth0 src 10.0.0.9/24\n}",
        "virtual_ipaddress_excluded {\n10.0.0.3 peer 10.0.0.9/24\n}",
    ],
)
def test_where_keepalived_refuses_a_prefix_length_the_help_shows_the_address(body: str) -> None:
    assert [problem.suggestion for problem in loaded(v4(body)).problems] == ["write `10.0.0.9`"]


def test_the_help_for_a_mail_server_that_cannot_be_looked_up() -> None:
    uses = [HostUse(name, Span("k.conf", 1)) for name in ("192.0.2.9:25", "192.0.2.9/24", "mail")]
    found = unknown_hosts(uses, lambda name: "unknown")
    assert [problem.suggestion for problem in found] == ["write `smtp_server 192.0.2.9 25`", "write `192.0.2.9`", None]


@pytest.mark.parametrize(
    ("body", "fix"),
    [
        ("virtual_ipaddress_excluded {\n10.0.0.3 peer 10.4.0.0/24\n}", "10.4.0.0/24 is a subnet"),
        ("virtual_ipaddress_excluded {\nfd00::3 peer fd04::/64\n}", "fd04::/64 is a subnet"),
        ("virtual_routes {\n10.9.0.0/16 via 10.4.0.0/24\n}", "10.4.0.0/24 is a subnet"),
        ("virtual_ipaddress_excluded {\n10.0.0.3 peer 10.4.0.0/31\n}", "write `10.4.0.0`"),
    ],
)
def test_the_address_of_a_subnet_is_not_suggested_for_a_machine(body: str, fix: str) -> None:
    (problem,) = loaded(v4(body)).problems
    assert str(problem.suggestion).endswith(fix)

from __future__ import annotations

import re
from dataclasses import replace
from ipaddress import IPv4Address, IPv4Interface, IPv6Address

import pytest

from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.clouds import usages
from pyvrrp.model.tracked import Tracked
from pyvrrp.model.vrrp import Authentication, AuthType, Cloud, Garp, PeerTtl, State, VrrpInstance
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded, only, reported

VIP = "virtual_ipaddress {\n10.0.0.1/24\n}\n"


def instance(body: str, rest: str = VIP, before: str = "") -> VrrpInstance:
    """The instance of a body in which nothing is wrong."""
    found = loaded(f"{before}vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{body}\n{rest}}}\n")
    assert found.problems == ()
    return found.config.instance("V")


def problems(body: str, rest: str = VIP) -> tuple[VrrpInstance | None, list[tuple[int, Severity, str]]]:
    found = loaded(f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{body}\n{rest}}}\n")
    made = found.config.vrrp_instances
    return made[0] if made else None, reported(found.problems)


PLAIN = VrrpInstance(
    name="V",
    interface="eth0",
    virtual_router_id=5,
    virtual_ipaddress=(VirtualAddress(interface=IPv4Interface("10.0.0.1/24"), dev="eth0"),),
)


def test_defaults() -> None:
    assert instance("") == PLAIN


def test_all_keywords() -> None:
    made = instance(
        """\
state BACKUP
priority 90
advert_int 2
preempt_delay 300.5
authentication {
    auth_type PASS
    auth_pass 1111
}
virtual_ipaddress_excluded {
    10.1.0.1 dev eth1
    fe80::1/64
}
track_interface {
    eth1
    eth2 weight 10
    eth3 weight 10 reverse
}
dont_track_primary
unicast_src_ip 10.0.0.2
unicast_peer {
    10.0.0.3
    10.0.0.4
}
check_unicast_src
lower_prio_no_advert
higher_prio_send_advert
skip_check_adv_addr off
down_timer_adverts 5
garp_master_delay 1
garp_master_repeat 2
garp_master_refresh 3
garp_master_refresh_repeat 4
garp_lower_prio_delay 6
garp_lower_prio_repeat 0
accept
debug 2
"""
    )
    assert made.state is State.BACKUP
    assert (made.priority, made.advert_int, made.preempt, made.preempt_delay) == (90, 2 * SECOND, True, 300_500_000)
    assert made.authentication == Authentication(type=AuthType.PASS, password=b"1111")
    assert [(str(a.interface), a.dev) for a in made.virtual_ipaddress_excluded] == [
        ("10.1.0.1/32", "eth1"),
        ("fe80::1/64", "eth0"),
    ]
    assert made.track_interface == (
        Tracked(name="eth1"),
        Tracked(name="eth2", weight=10),
        Tracked(name="eth3", weight=10, reverse=True),
    )
    assert made.dont_track_primary
    assert made.mcast_src_ip == IPv4Address("10.0.0.2")
    assert made.unicast_peer == (IPv4Address("10.0.0.3"), IPv4Address("10.0.0.4"))
    assert made.check_unicast_src
    assert made.lower_prio_no_advert
    assert made.higher_prio_send_advert
    assert made.skip_check_adv_addr, "any valid word turns it on, off too"
    assert made.down_timer_adverts == 5
    assert made.garp == Garp(
        repeat=2, delay=SECOND, refresh=3 * SECOND, refresh_repeat=4, lower_prio_repeat=0, lower_prio_delay=6 * SECOND
    )


def test_global_defaults_apply_in_any_order() -> None:
    before = "global_defs {\nvrrp_version 3\nvrrp_garp_master_repeat 2\nvrrp_mcast_group4 224.0.0.50\n}\n"
    for made in (instance("", before=before), instance("", VIP + "}\n" + before.rstrip("}\n") + "\n")):
        assert (made.version, made.garp.repeat, made.mcast_dst_ip) == (3, 2, IPv4Address("224.0.0.50"))
    assert instance("version 2\ngarp_master_repeat 7\n", before=before).garp.repeat == 7


@pytest.mark.parametrize(
    ("body", "priority", "state"),
    [
        ("", 100, State.BACKUP),
        ("priority 255", 255, State.MASTER),
        ("state MASTER", 255, State.MASTER),
        ("state MASTER\npriority 100", 100, State.MASTER),
        ("state BACKUP\npriority 255", 255, State.BACKUP),
        ("state BACKUP\nstate MASTER\npriority 1", 1, State.MASTER),
    ],
)
def test_state_and_priority(body: str, priority: int, state: State) -> None:
    made = instance(body)
    assert (made.priority, made.state) == (priority, state)


@pytest.mark.parametrize(
    ("body", "message", "expected"),
    [
        ("state SLAVE", "`SLAVE` is not an initial state", {"state": State.BACKUP}),
        ("state MASTER\nstate BACKUP", "the state is already set to MASTER", {"state": State.MASTER}),
        ("priority 0", "0 is out of range (1 to 255)", {"priority": 100}),
        (
            "nopreempt\nstate MASTER\npriority 9",
            "nopreempt cannot be used together with state MASTER",
            {"preempt": True},
        ),
        ("nopreempt\npriority 255", "nopreempt cannot be used together with priority 255", {"preempt": True}),
        ("nopreempt\npreempt_delay 5", "preempt_delay cannot be used together with nopreempt", {"preempt_delay": 0}),
        (
            "state MASTER\npreempt_delay 5",
            "preempt_delay cannot be used together with state MASTER",
            {"preempt_delay": 0},
        ),
        ("advert_int 0.5", "version 2 allows only whole seconds", {"advert_int": SECOND}),
        ("advert_int 1.5", "version 2 allows only whole seconds", {"advert_int": 2 * SECOND}),
        ("version 3\nadvert_int 0.015", "version 3 allows 0.01 s to 40.95 s", {"advert_int": 20_000}),
        ("version 3\nadvert_int 41", "version 3 allows 0.01 s to 40.95 s", {"advert_int": 40_950_000}),
        ("version 3\nversion 2", "the version is already 3", {"version": 3}),
        ("authentication {\nauth_type PASS\n}", "auth_pass is missing", {"authentication": None}),
        (
            "authentication {\nauth_type NONE\nauth_pass x\n}",
            "`NONE` is not an authentication type",
            {"authentication": None},
        ),
        (
            "version 3\nauthentication {\nauth_type PASS\nauth_pass x\n}",
            "version 3 does not support authentication",
            {"version": 3},
        ),
        (
            "track_interface {\neth0 weight 5\n}",
            "eth0 is the interface of the instance, which is always tracked",
            {"track_interface": ()},
        ),
        ("track_interface { eth0 eth1 }", "`eth1` is not an option here", {"track_interface": ()}),
        ("track_interface { eth0 weight 0 eth1 }", "`eth1` is not an option of weight", {"track_interface": ()}),
        ("mcast_dst_ip 10.0.0.1", "10.0.0.1 is not a multicast address", {"mcast_dst_ip": IPv4Address("224.0.0.18")}),
        (
            "unicast_peer {\nfoo\n10.0.0.9\n}",
            "`foo` is not an IP address",
            {"unicast_peer": (IPv4Address("10.0.0.9"),)},
        ),
        ("unicast_peer {\n}", "`unicast_peer` needs unicast peers", {"unicast_peer": ()}),
        ("check_unicast_src", "`check_unicast_src` needs unicast peers", {"check_unicast_src": True}),
        ("garp_master_repeat 0", "garp_master_repeat must be at least 1", {"version": 2}),
        ("virtual_ipaddress {\nfoo\n}", "`foo` is not an IP address", {"priority": 100}),
    ],
)
def test_problems_that_keepalived_reports(body: str, message: str, expected: dict[str, object]) -> None:
    made, found = problems(body)
    assert [text for _, severity, text in found if severity in (Severity.ERROR, Severity.WARNING)] == [message]
    assert made is not None
    assert {name: getattr(made, name) for name in expected} == expected


@pytest.mark.parametrize(
    ("more", "delay"),
    [
        ("", 5),
        ("preempt_delay 0", 0),
        ("preempt_delay 60", 60),
        ("nopreempt", 0),
        ("state MASTER\npriority 150", 5),
        ("state MASTER", 0),  # its priority is 255
        ("priority 255", 0),
        ("keep_connections off", 0),
        ("version 3\nstrict_mode\naccept", 0),
    ],
)
def test_a_director_with_keep_connections_copies_them_before_it_takes_over(more: str, delay: int) -> None:
    assert instance(f"keep_connections\n{more}").preempt_delay == delay * SECOND


def test_units_that_run_on_the_master_only() -> None:
    options = instance("run_unit dhcpd\nrun_unit cron.target\nrun_unit dhcpd.service").options
    assert options is not None
    assert options.run_unit == ("dhcpd.service", "cron.target")


def test_a_long_password_is_shortened_and_not_shown() -> None:
    body = "authentication {\nauth_type PASS\nauth_pass geheimnis99\n}\n"
    found = loaded(f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{body}{VIP}}}\n")
    authentication = found.config.instance("V").authentication
    assert authentication is not None
    assert authentication.password == b"geheimni"
    assert "geheim" not in repr(only(found.problems))
    assert only(found.problems).kind is ProblemClass.GENERAL


@pytest.mark.parametrize("body", ["authentication {\nauth_pass x\n}", "authentication {\n}", "no_virtual_ipaddress"])
def test_problems_that_keepalived_does_not_report(body: str) -> None:
    assert instance(body).authentication is None


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (f"interface eth0\n{VIP}", "V has no virtual_router_id"),
        (f"interface eth0\nvirtual_router_id 0\n{VIP}", "V has no valid virtual_router_id"),
        (f"virtual_router_id 5\n{VIP}", "V has no interface"),
        (f"virtual_router_id 5\ninterface lo\n{VIP}", "V has no valid interface"),
        (f"virtual_router_id 5\ninterface abcdefghijklmnop\n{VIP}", "V has no valid interface"),
        ("virtual_router_id 5\ninterface eth0\nversion 3\n", "V has no virtual_ipaddress, which version 3 requires"),
        (
            "virtual_router_id 5\ninterface eth0\nstrict_mode\n",
            "V has no virtual_ipaddress, which strict mode requires",
        ),
        (
            "virtual_router_id 5\ninterface eth0\nmcast_src_ip fe80::1\n" + VIP,
            "this address is IPv4, but mcast_src_ip has made the instance IPv6",
        ),
    ],
)
def test_fatal_problems(text: str, message: str) -> None:
    found = loaded(f"vrrp_instance V {{\n{text}}}\n")
    assert message in [problem.message for problem in found.fatal]


def test_an_instance_of_version_2_without_addresses() -> None:
    made, found = problems("", rest="")
    assert made is not None
    assert made.virtual_ipaddress == ()
    assert found == [(1, Severity.WARNING, "V has no virtual_ipaddress")]
    assert instance("no_virtual_ipaddress", rest="").virtual_ipaddress == ()


def test_lines_that_change_nothing_are_notices() -> None:
    made, found = problems("track_interface {\neth0\n}")
    assert made == PLAIN
    assert found == [(5, Severity.NOTICE, "eth0 is the interface of the instance, which is always tracked")]
    _, found = problems("", rest="virtual_ipaddress_excluded {\n10.0.0.1/24\n}\n")
    assert found == [(1, Severity.NOTICE, "V has only excluded addresses")]


def test_the_first_address_decides_the_ip_version() -> None:
    _, found = problems("virtual_ipaddress {\n10.0.0.2\nfe80::2\n}", rest="")
    assert found == [(6, Severity.ERROR, "this address is IPv6, but virtual_ipaddress has made the instance IPv4")]


@pytest.mark.parametrize("body", ["", "native_ipv6\n"])
def test_ipv6_instances_use_version_3_and_the_ipv6_group(body: str) -> None:
    made, found = problems(f"{body}virtual_ipaddress {{\nfe80::1\n2001:db8::1/64\n}}", rest="")
    assert made is not None
    assert (made.version, made.family, str(made.mcast_dst_ip)) == (3, 6, "ff02::12")
    assert [str(address.interface) for address in made.virtual_ipaddress] == ["fe80::1/128", "2001:db8::1/64"]
    assert found == []


def test_a_repeated_address_is_added_once_and_advertised_twice() -> None:
    made, found = problems("virtual_ipaddress {\n10.0.0.1/24\n}\nvirtual_ipaddress_excluded {\n10.0.0.1/24\n}")
    assert made == replace(PLAIN, repeated_addresses=((1, IPv4Address("10.0.0.1")),))
    assert found == [
        (7, Severity.NOTICE, "10.0.0.1 is in virtual_ipaddress too"),
        (11, Severity.NOTICE, "10.0.0.1 is repeated"),
    ]


def test_ttl_options_of_a_peer_enable_check_unicast_src() -> None:
    made, found = problems("unicast_peer {\n10.0.0.9 min_ttl 255 max_ttl 300 foo 10.0.0.10\n}")
    assert made is not None
    assert made.check_unicast_src
    assert made.peer_ttl == (PeerTtl(peer=IPv4Address("10.0.0.9"), min_ttl=255),)
    assert [severity for _, severity, _ in found] == [Severity.ERROR, Severity.ERROR]


def test_a_tracked_script_must_be_defined_before() -> None:
    script = 'vrrp_script chk {\nscript "/x"\n}\n'
    body = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\ntrack_script {\n%s\n}\n" + VIP + "}\n"
    assert not [p for p in loaded(script + body % "chk").problems if p.kind]
    assert (
        only([p for p in loaded(body % "chk" + script).problems if p.kind]).message
        == "vrrp_script chk is defined after V"
    )
    problem = only([p for p in loaded(script + body % "chck").problems if p.kind])
    assert problem.suggestion == "did you mean `chk`?"


def test_cloud() -> None:
    assert instance("cloud aws").cloud == Cloud("aws")
    made = instance(
        "use_vmac\ncloud hetzner /etc/token", VIP + "virtual_ipaddress_excluded {\nfe80::1\n::2 dev lo\n}\n"
    )
    assert made.cloud == Cloud("hetzner", "/etc/token")
    assert made.cloud_addresses == ((IPv4Address("10.0.0.1"), "eth0"), (IPv6Address("::2"), "lo"))


@pytest.mark.parametrize("words", ["", "azure", "aws /etc/token", "hetzner", "hetzner token", "hetzner /a b"])
def test_a_wrong_cloud_is_ignored(words: str) -> None:
    made, ((line, severity, suggestion),) = problems(f"cloud {words}")
    assert made is not None
    assert made.cloud is None
    assert (line, severity) == (4, Severity.ERROR)
    assert re.findall("`(.*?)`", suggestion or "") == usages()


@pytest.mark.parametrize(
    ("line", "suggestion"),
    [
        (
            "lvs_sync_daemon_interface eth0",
            "write `lvs_sync_daemon` in global_defs; `pyvrrp explain lvs_sync_daemon` shows how",
        ),
        (
            "linkbeat_use_polling",
            "write `linkbeat_interfaces` outside of blocks; `pyvrrp explain linkbeat_interfaces` shows how",
        ),
        ("vmac_garp_intvl 5", "write `garp_extra_if`"),
    ],
)
def test_the_successor_of_an_old_keyword_has_its_place(line: str, suggestion: str) -> None:
    problems = loaded(f"vrrp_instance V {{\n{line}\ninterface eth0\nvirtual_router_id 5\n}}\n").problems
    assert [problem.suggestion for problem in problems if problem.severity is Severity.DEPRECATED] == [suggestion]


@pytest.mark.parametrize(
    ("body", "count", "least"),
    [
        ("", 1, 5),
        ("advert_int 10", 1, 32),
        ("version 3\nadvert_int 10", 1, 41),
        ("version 3\nadvert_int 0.1", 1, 3),
        ("down_timer_adverts 10", 1, 12),
        ("", 250, 6),
    ],
)
def test_vip_lifetime_must_outlast_a_takeover(body: str, count: int, least: int) -> None:
    rest = "virtual_ipaddress {\n" + "".join(f"10.0.0.{number + 1}\n" for number in range(count)) + "}\n"
    assert instance(f"vip_lifetime {least}\n{body}", rest).vip_lifetime == least
    for value in (0, least - 1):
        made, ((line, severity, message),) = problems(f"vip_lifetime {value}\n{body}", rest)
        assert made is not None
        assert (made.vip_lifetime, line, severity) == (least, 4, Severity.ERROR)
        assert f"vip_lifetime must be at least {least}," in message

from __future__ import annotations

import pytest

from pyvrrp.config import expand, load
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.compare.compare import compare, compare_all
from pyvrrp.tools.diagnosis.case import Case
from tests.unit.config.helpers.files import MemoryFiles, only, source

ONE = """\
global_defs {
router_id left
}
vrrp_sync_group G {
group {
V
}
}
vrrp_instance V {
state BACKUP
interface eth0
virtual_router_id 5
priority 100
advert_int 1
authentication {
auth_type PASS
auth_pass geheim
}
virtual_ipaddress {
10.0.0.1/24
}
virtual_ipaddress_excluded {
10.1.0.1/24
}
}
virtual_server 10.0.0.1 80 {
protocol TCP
lb_algo rr
lb_kind NAT
real_server 10.0.0.2 80 {
}
real_server 10.0.0.3 80 {
}
}
"""
TWO = ONE.replace("priority 100", "priority 90").replace("id left", "id right")


def compared(one: str, two: str) -> tuple[ConfigProblem, ...]:
    sides = [Case(expanded.name, load(expanded), source=expanded) for expanded in (source(one), source(two))]
    return compare(*sides)


def test_a_pair() -> None:
    assert compared(ONE, TWO) == ()


E, W, N = Severity.ERROR, Severity.WARNING, Severity.NOTICE


@pytest.mark.parametrize(
    ("old", "new", "severity", "line", "message"),
    [
        ("router_id 5", "router_id 6", E, 12, "V: virtual_router_id is 5 here and 6 there"),
        ("advert_int 1", "advert_int 2", E, 14, "V: advert_int is 1 here and 2 there"),
        ("auth_pass geheim", "auth_pass other", E, 17, "V: auth_pass differs"),
        ("10.0.0.1/24", "10.0.0.1/25", E, 19, "V: virtual_ipaddress 10.0.0.1/24 only here"),
        ("10.1.0.1/24", "10.1.0.2/24", W, 22, "V: virtual_ipaddress_excluded 10.1.0.1/24 only here"),
        ("priority 90", "priority 100", W, 13, "V: both have priority 100"),
        ("router_id right", "router_id left", W, 2, "both have router_id left"),
        ("lb_algo rr", "lb_algo wlc", W, 26, "virtual server [10.0.0.1]:tcp:80: lb_algo is rr here and wlc there"),
        (
            "10.0.0.3 80 {\n}",
            "10.0.0.3 80 {\nweight 5\n}",
            W,
            26,
            "virtual server [10.0.0.1]:tcp:80: real_server 10.0.0.3:80 is weight 1 NAT here and weight 5 NAT there",
        ),
        ("10.0.0.3 80", "10.0.0.4 80", W, 26, "virtual server [10.0.0.1]:tcp:80: real_server 10.0.0.3:80 only here"),
        ("virtual_server 10.0.0.1", "virtual_server 10.0.0.9", E, 26, "virtual server [10.0.0.1]:tcp:80 is missing in"),
        ("vrrp_sync_group G", "vrrp_sync_group H", W, 4, "sync group G is only in /etc/keepalived.conf"),
        ("advert_int 1\n", "advert_int 1\nunicast_peer {\n10.0.0.7\n}\n", E, 9, "V: multicast here and unicast there"),
        ("advert_int 1\n", "advert_int 1\nmcast_dst_ip 224.0.0.9\n", E, 9, "V: mcast_dst_ip is 224.0.0.18 here and"),
    ],
)
def test_settings_that_must_be_equal_or_different(
    old: str, new: str, severity: Severity, line: int, message: str
) -> None:
    assert old in TWO
    found = compared(ONE, TWO.replace(old, new))
    assert message in found[0].message
    assert (found[0].severity, found[0].span.line) == (severity, line)
    assert found[0].span.origin[-1].startswith("the other: /etc/keepalived.conf")


def test_a_sync_group_without_a_preferred_director() -> None:
    second = ONE[ONE.index("vrrp_instance") : ONE.index("virtual_server")].replace("router_id 5", "router_id 6")
    second = second.replace("vrrp_instance V", "vrrp_instance W").replace("10.0.0", "10.0.2").replace("10.1", "10.2")
    one, two = (text.replace("{\nV\n", "{\nV\nW\n") + second for text in (ONE, TWO))
    assert compared(one, two.replace("priority 100", "priority 95")) == ()
    (problem,) = compared(one, two.replace("priority 100", "priority 120"))
    assert problem.message == "sync group G: V has the higher priority here, and W there"


def test_different_addresses_matter_for_an_old_keepalived() -> None:
    """keepalived 2.4 and our daemon accept the advertisements (tests/interop/test_refused_advertisements.py)."""
    effects = [problem.effect for problem in compared(ONE, TWO.replace("10.0.0.1/24", "10.0.0.8/24"))]
    assert effects[0].startswith("after a failover the address is missing; with keepalived before 2.3.3, both")
    effects = [problem.effect for problem in compared(ONE, TWO.replace("10.0.0.1/24", "10.0.0.1/25"))]
    assert effects[0] == "after a failover the address has another prefix length"
    effects = [problem.effect for problem in compared(ONE, TWO.replace("10.1.0.1", "10.1.0.2"))]
    assert effects[0] == "after a failover the address is missing"


def test_both_places_are_reported_without_secrets() -> None:
    found = compared(ONE, "\n" + TWO.replace("geheim", "heimlich"))
    assert [problem.span.origin for problem in found] == [("the other: /etc/keepalived.conf:18:1: auth_pass ********",)]
    assert "geheim" not in repr(found)


def test_authentication_and_version() -> None:
    without = TWO.replace("authentication {\nauth_type PASS\nauth_pass geheim\n}\n", "")
    assert [problem.message for problem in compared(ONE, without)] == ["V: authentication only here"]
    messages = [problem.message for problem in compared(ONE, without.replace("advert_int", "version 3\nadvert_int"))]
    assert messages == ["V: version is 2 here and 3 there", "V: authentication only here"]


def test_instances_with_different_names_are_found_by_their_id() -> None:
    renamed = TWO.replace("vrrp_instance V", "vrrp_instance W").replace("group {\nV", "group {\nW")
    assert [problem.message for problem in compared(ONE, renamed)] == [
        "sync group G has V here and W there",
    ]


def test_two_names_that_are_exchanged_on_the_other_director() -> None:
    def instance(name: str, number: int, priority: int) -> str:
        head = f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\npriority {priority}\n"
        return f"{head}virtual_ipaddress {{\n10.0.0.{number}/24\n}}\n}}\n"

    assert compared(instance("V", 1, 100) + instance("W", 2, 90), instance("W", 1, 90) + instance("V", 2, 100)) == ()


@pytest.mark.parametrize(
    ("word", "line"), [("virtual_routes", "10.9.0.0/16 via 10.0.0.9"), ("virtual_rules", "to 10.9.0.1 table 5")]
)
def test_routes_on_one_side_only(word: str, line: str) -> None:
    problem = only(compared(ONE, TWO.replace("state", f"{word} {{\n{line}\n}}\nstate")))
    assert (problem.severity, problem.message) == (W, f"V: {word} only there")


def test_an_instance_without_counterpart() -> None:
    messages = [problem.message for problem in compared(ONE, "")]
    assert messages[0] == "V (virtual_router_id 5) has no counterpart in /etc/keepalived.conf"
    assert [problem.severity for problem in compared("", ONE)] == [E, W, E]


UNICAST = "advert_int 1\nunicast_src_ip 10.0.0.%d\nunicast_peer {\n10.0.0.%d\n}\n"


def unicast(text: str, own: int, peer: int) -> str:
    return text.replace("advert_int 1\n", UNICAST % (own, peer))


def test_unicast_peers() -> None:
    assert compared(unicast(ONE, 7, 8), unicast(TWO, 8, 7)) == ()
    [problem] = compared(unicast(ONE, 7, 8), unicast(TWO, 8, 9))
    assert problem.message == "V: the other director sends from 10.0.0.7, which is not a unicast_peer"
    assert problem.severity is Severity.WARNING, "it works if the other director has both addresses"
    assert "if the other director does not have 10.0.0.9" in problem.effect
    named = "global_defs {\nmetrics_address 10.0.0.9:9165\n}\n"
    assert compared(named + unicast(ONE, 7, 8), unicast(TWO, 8, 9)) == ()
    [problem] = compared(
        unicast(ONE, 7, 8), unicast(TWO, 8, 9).replace("unicast_peer", "check_unicast_src\nunicast_peer")
    )
    assert problem.severity is Severity.ERROR
    messages = [problem.message for problem in compared(unicast(ONE, 7, 8), unicast(TWO, 7, 8))]
    assert "V: both send from 10.0.0.7" in messages

    [problem] = compared(unicast(ONE, 7, 8).replace("unicast_src_ip 10.0.0.7\n", ""), unicast(TWO, 7, 8))
    assert problem.message == "V: both have the unicast_peer 10.0.0.8"


PASSWORD = "authentication {\nauth_type PASS\nauth_pass geheim\n}\n"


def hmac(key: str, *more: str) -> str:
    lines = "\n".join([f"key 1 {key}", "active_key 1", *more])
    return f"version 3\nauth_hmac {{\n{lines}\n}}\n"


ONE_KEY, OTHER_KEY = hmac("k" * 32), hmac("o" * 32)
OTHER_NUMBER = ONE_KEY.replace("key 1 ", "key 2 ").replace("active_key 1", "active_key 2")
PEER = "unicast_src_ip 10.0.0.%d\nunicast_peer {\n10.0.0.%d %s\n}\n"


@pytest.mark.parametrize(
    ("here", "there", "message"),
    [
        ("version 3\n", "version 3\nv3_checksum_as_v2\n", "refused here: invalid checksum: the sender has v3_checksum"),
        (
            PEER % (7, 8, "min_ttl 255"),
            PEER % (8, 7, "") + "unicast_ttl 64\n",
            "refused here: TTL outside of min_ttl and",
        ),
        (PEER % (7, 8, ""), PEER % (8, 7, "max_ttl 254"), "refused there: TTL outside of min_ttl and max_ttl: TTL 255"),
        (
            "version 3\nold_unicast_checksum never\n" + PEER % (7, 8, ""),
            "version 3\nold_unicast_checksum\n" + PEER % (8, 7, ""),
            "refused here: invalid checksum: it is that of keepalived before 1.3.6",
        ),
        (ONE_KEY, "version 3\n", "refused here: not signed (auth_hmac)"),
        ("version 3\n", ONE_KEY, "refused here: wrong length"),
        (ONE_KEY, OTHER_KEY, "refused here: signature does not fit the key"),
        (ONE_KEY, OTHER_NUMBER, "refused here: signed with a key that is not configured here: key 2"),
        (ONE_KEY, hmac("k" * 32, "mode receive-only"), "refused here: not signed (auth_hmac)"),
    ],
)
def test_each_setting_that_makes_a_director_refuse(here: str, there: str, message: str) -> None:
    """tests/topology/doctor/test_compared_pairs.py shows that such pairs have two masters."""
    one, two = ONE.replace(PASSWORD, here), TWO.replace(PASSWORD, there)
    problem = only(compared(one, two))
    assert problem.message.startswith(f"V: advertisements are {message}")
    assert problem.severity is E


def test_keys_in_files_of_the_other_director_count_as_equal() -> None:
    problem = only(compared(ONE.replace(PASSWORD, ONE_KEY), TWO.replace(PASSWORD, hmac("file:/etc/key"))))
    assert problem.severity is N
    assert "run `sha256sum /etc/key` on both directors" in problem.message


def test_interfaces_of_different_vlans() -> None:
    [problem] = compared(ONE.replace("eth0", "eth0.10"), TWO.replace("eth0", "bond0.20"))
    assert (problem.severity, problem.message) == (W, "V: interface is eth0.10 here and bond0.20 there")
    assert compared(ONE.replace("eth0", "eth0.10"), TWO.replace("eth0", "vlan010")) == ()


def test_weights_that_never_cause_a_failover() -> None:
    def tracking(weight: int) -> str:
        return ONE.replace("advert_int 1\n", f"advert_int 1\ntrack_interface {{\neth1 weight {weight}\n}}\n")

    assert compared(tracking(-20), TWO) == ()
    [problem] = compared(tracking(-5), TWO)
    assert problem.message == "V: the weights here lower the priority from 100 to 95, not below 90"
    assert problem.severity is W
    [problem] = compared(TWO, tracking(-5))
    assert "the weights there" in problem.message
    [problem] = compared(tracking(-10), TWO)
    assert problem.message == "V: the weights here lower the priority from 100 to 90, not below 90"


@pytest.mark.parametrize(("weight", "errors"), [("", 2), ("weight 0", 2), ("weight -20", 0)])
def test_directors_that_give_up_together(weight: str, errors: int) -> None:
    def tracking(text: str, own: int, other: int) -> str:
        session = f"bfd_instance peer {{\nneighbor_ip 10.0.0.{other}\nsource_ip 10.0.0.{own}\n}}\n"
        return session + text.replace("advert_int 1", f"advert_int 1\ntrack_bfd {{\npeer {weight}\n}}")

    problems = compared(tracking(ONE, 11, 12), tracking(TWO, 12, 11))
    found = [problem for problem in problems if problem.severity is E]
    assert len(found) == errors
    assert all("V: tracks peer, a BFD session with the other director" in problem.message for problem in found)


def test_a_positive_weight_that_makes_the_priorities_equal() -> None:
    """The better director has 100 + 10, the other one 90 + 10. A failure makes both 100, and the master stays."""

    def tracking(text: str, weight: int) -> str:
        return text.replace("advert_int 1\n", f"advert_int 1\ntrack_interface {{\neth1 weight {weight}\n}}\n")

    [problem] = compared(tracking(ONE, 10), tracking(TWO, 10))
    assert problem.message == "V: the weights here lower the priority from 110 to 100, not below 100"
    assert compared(tracking(ONE, 11), tracking(TWO, 11)) == ()


def test_two_masters() -> None:
    one, two = (text.replace("state BACKUP", "state MASTER") for text in (ONE, TWO))
    assert [(problem.severity, problem.message) for problem in compared(one, two)] == [(N, "V: both have state MASTER")]


def test_virtual_servers_are_found_by_protocol_and_address() -> None:
    servers = ONE[ONE.index("virtual_server") :]
    udp = servers.replace("TCP", "UDP").replace("80 {\n}\n}", "80 {\nweight 2\n}\n}")
    ipv6 = udp.replace("10.0.0.", "2001:DB8::")
    one = ONE + udp + ipv6
    changed = compared(one, TWO + (udp + ipv6).replace("weight 2", "weight 3"))
    assert [one.splitlines()[problem.span.line - 1] for problem in changed[:2]] == [
        "virtual_server 10.0.0.1 80 {",
        "virtual_server 2001:DB8::1 80 {",
    ]
    assert changed[0].span.line == len(ONE.splitlines()) + 1


def compared_all(*texts: str) -> tuple[ConfigProblem, ...]:
    named = {f"/{name}.conf": text for name, text in zip("abcd", texts, strict=False)}
    files = [expand(path, MemoryFiles({path: text}), "host", {}, seed=7) for path, text in named.items()]
    return compare_all([Case(file.name, load(file), source=file) for file in files])


def test_files_without_anything_to_compare() -> None:
    problem = only(compared_all("VRRP_INSTANCE V {\n}\n", "global_defs {\n}\n"))
    assert (problem.severity, problem.effect) == (E, "nothing is compared")


def test_three_directors_of_a_virtual_router() -> None:
    three = TWO.replace("priority 90", "priority 80").replace("id right", "id third")
    assert compared_all(ONE, TWO, three) == ()
    [problem] = compared_all(ONE, TWO, three.replace("priority 80", "priority 90"))
    assert (problem.span.file, problem.message) == ("/b.conf", "V: both have priority 90")
    [problem] = compared_all(ONE.replace("router_id 5", "router_id 6"), TWO, three)
    assert problem.message == "V: virtual_router_id is 6 here and 5 there"
    assert [place.split(":")[1] for place in problem.span.origin] == [" /b.conf", " /c.conf"]


ECMP = """\
virtual_server 10.0.0.1 80 {
lb_algo mh
lb_kind DR
protocol TCP
mh-port
real_server 10.0.0.2 80 {
TCP_CHECK {
}
}
real_server 10.0.0.3 80 {
TCP_CHECK {
}
}
}
"""
FIRST, SECOND = (f"real_server 10.0.0.{last} 80 {{\nTCP_CHECK {{\n}}\n}}\n" for last in (2, 3))


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("mh-port\n", "", "mh-port only here"),
        ("mh-port\n", "mh-port\nmh-fallback\n", "mh-fallback only there"),
        (
            FIRST + SECOND,
            SECOND + FIRST,
            "the real servers are in another order, which matters for some connections with mh",
        ),
        (SECOND, "", "real_server 10.0.0.3:80 only here"),
        (
            SECOND,
            SECOND.replace("80 {", "80 {\nweight 3"),
            "real_server 10.0.0.3:80 is weight 1 DR here and weight 3 DR there",
        ),
        ("TCP_CHECK", "PING_CHECK", "real_server 10.0.0.2:80 is checked with TCP_CHECK here and PING_CHECK there"),
    ],
)
def test_directors_that_would_choose_different_servers(old: str, new: str, message: str) -> None:
    assert old in ECMP
    assert compared_all(ECMP, ECMP, ECMP) == ()
    problem, *_ = compared_all(ECMP, ECMP, ECMP.replace(old, new), ECMP.replace(old, new))
    assert problem.message == f"virtual server [10.0.0.1]:tcp:80: {message}"
    assert "the directors choose different servers" in problem.effect
    assert [place.split(":")[1] for place in problem.span.origin] == [" /c.conf", " /d.conf"]


@pytest.mark.parametrize(
    ("old", "new", "line", "message"),
    [
        ("lb_algo mh\n", "lb_algo wlc\n", 2, "scheduler wlc can choose other servers on each director"),
        ("lb_kind DR", "lb_kind NAT", 3, "with NAT, only the director that began a connection can translate"),
        (
            "mh-port\n",
            "mh-port\npersistence_timeout 60\n",
            6,
            "only one director knows the server of a persistent client",
        ),
        ("mh-port\n", "mh-port\ninhibit_on_failure\n", 6, "with inhibit_on_failure, mh still chooses a failed server"),
        ("3 80 {\n", "3 80 {\nuthreshold 9\n", 1, "uthreshold of real server 10.0.0.3:80: each director counts"),
    ],
)
def test_settings_with_which_connections_cannot_move(old: str, new: str, line: int, message: str) -> None:
    """They are a problem on directors that are active at the same time, even if all have the same setting."""
    text = ECMP.replace("mh-port\n", "") if "wlc" in new else ECMP
    assert old in text
    found = compared_all(*[text.replace(old, new)] * 2)
    assert [problem.span.file for problem in found] == ["/a.conf", "/b.conf"]
    assert (found[0].span.line, found[0].message.partition(": ")[2][: len(message)]) == (line, message)
    instance = ONE[ONE.index("vrrp_instance") : ONE.index("virtual_server")]
    with_vrrp = text.replace(old, new) + instance
    assert not [p for p in compared_all(with_vrrp, with_vrrp) if "virtual server" in p.message]


def test_only_some_directors_announce_the_address() -> None:
    announcing = ECMP.replace("mh-port", "mh-port\nannounce dev lo")
    assert compared_all(announcing, announcing) == ()
    [problem] = compared_all(announcing, ECMP)
    assert problem.message == "virtual server [10.0.0.1]:tcp:80: announce only here"


def test_synchronization_daemons_that_do_not_hear_each_other() -> None:
    def synced(words: str) -> str:
        return f"global_defs {{\nlvs_sync_daemon eth1 {words}\n}}\n{ECMP}"

    assert compared_all(synced("id 1"), synced("id 1").replace("eth1", "eth2")) == ()
    [problem] = compared_all(synced("id 1"), synced("id 2"))
    assert problem.message == "lvs_sync_daemon is id 1 here and id 2 there"
    [problem] = compared_all(synced("id 1"), ECMP)
    assert problem.message == "lvs_sync_daemon only here"


def test_a_cloud_on_one_side_only() -> None:
    """The other director may run keepalived, which needs a script."""
    in_cloud = ONE.replace("state BACKUP", "cloud aws")
    [problem] = compared(in_cloud, TWO)
    assert (problem.severity, problem.message) == (W, "V: cloud only here")
    [problem] = compared(TWO.replace("state BACKUP", 'notify_master "/usr/bin/move"'), in_cloud)
    assert (problem.severity, problem.message) == (N, "V: cloud only there")
    assert problem.effect.endswith("a notify_master script must move the addresses")
    assert compared(in_cloud, TWO.replace("state BACKUP", "cloud aws")) == ()
    [problem] = compared(in_cloud, TWO.replace("state BACKUP", "cloud hetzner /t"))
    assert (problem.severity, problem.message) == (E, "V: cloud is aws here and hetzner there")


def test_only_one_director_copies_connections() -> None:
    copies = ONE.replace("state BACKUP", "keep_connections")
    [problem] = compared(copies, TWO)
    assert (problem.severity, problem.message) == (W, "V: keep_connections only here")
    assert compared(copies, TWO.replace("state BACKUP", "keep_connections")) == ()


def test_directors_with_different_internet_connections() -> None:
    mac = "52:54:00:12:34:56"
    lines = [f"keep_connections\ndhcp_address {device} {mac}" for device in ("eth1", "eth2")]
    shared, other = (ONE.replace("state BACKUP", line) for line in lines)
    [problem] = compared(shared, TWO.replace("state BACKUP", "keep_connections"))
    assert (problem.severity, problem.message) == (E, "V: dhcp_address only here")
    assert compared(other, TWO.replace("state BACKUP", lines[0])) == (), "the interface may have another name"
    [problem] = compared(shared, TWO.replace("state BACKUP", lines[0].replace("56", "57")))
    assert problem.message == f"V: dhcp_address is {mac} here and {mac[:-2]}57 there"


def test_only_one_director_runs_a_unit() -> None:
    runs = ONE.replace("state BACKUP", "run_unit dhcpd")
    [problem] = compared(runs, TWO)
    assert (problem.severity, problem.message) == (W, "V: run_unit dhcpd.service only here")
    assert compared(runs, TWO.replace("state BACKUP", "run_unit dhcpd.service")) == ()
    [problem] = compared(ONE, TWO.replace("group {", "run_unit dhcpd\ngroup {"))
    assert (problem.severity, problem.message) == (W, "G: run_unit dhcpd.service only there")

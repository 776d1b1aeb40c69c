from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.tracked import BfdInstance, Tracked
from pyvrrp.model.vrrp import SyncGroup
from pyvrrp.time_units import MILLISECOND, SECOND
from tests.unit.config.helpers.files import loaded, only, reported


def instance(name: str, vrid: int, more: str = "", address: str = "") -> str:
    address = address or f"10.0.0.{vrid}"
    head = f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {vrid}\n{more}\n"
    return f"{head}virtual_ipaddress {{\n{address}\n}}\n}}\n"


TWO = instance("V", 1) + instance("W", 2)


def test_a_group_before_its_members() -> None:
    group = "vrrp_sync_group G {\ngroup {\nV\nW\n}\ntrack_interface {\neth1 weight 5\n}\n}\n"
    found = loaded(group + TWO)
    assert found.problems == ()
    assert found.config.vrrp_sync_groups == (
        SyncGroup(name="G", members=("V", "W"), track_interface=(Tracked(name="eth1", weight=5),)),
    )
    assert loaded(TWO + "vrrp_sync_group G {\ngroup {\nV W\n}\n}\n").config.vrrp_sync_groups[0].members == ("V", "W")


@pytest.mark.parametrize(
    ("group", "members", "messages"),
    [
        ("group {\nV\n}", ["V"], ["sync group G has only one member"]),
        ("group {\nV\nX\n}", ["V"], ["sync group G has only one member", "vrrp_instance X does not exist"]),
        ("group {\nX\n}", None, ["sync group G has no members", "vrrp_instance X does not exist"]),
        ("", None, ["sync group G has no members"]),
        ("group {\nV\nV\nW\n}", ["V", "W"], ["instance V is already in sync group G"]),
        ("group {\nV\nW\n}\ngroup {\nW\n}", ["V", "W"], ["sync group G has more than one list of members"]),
        ("group {\nV W\n}\ntrack_script {\nchk\n}", ["V", "W"], ["vrrp_script chk does not exist"]),
        (
            "group {\nV W\n}\ntrack_interface {\neth0\n}",
            ["V", "W"],
            ["G and its member V both track eth0", "G and its member W both track eth0"],
        ),
    ],
)
def test_problems_that_keepalived_reports(group: str, members: list[str] | None, messages: list[str]) -> None:
    found = loaded(TWO + f"vrrp_sync_group G {{\n{group}\n}}\n")
    assert [problem.message for problem in found.problems if problem.kind is ProblemClass.GENERAL] == messages
    groups = [list(group.members) for group in found.config.vrrp_sync_groups]
    assert groups == ([] if members is None else [members])


def test_members_without_a_group_block() -> None:
    problem = loaded(TWO + "vrrp_sync_group G {\nV\nW\n}\n").problems[0]
    assert (problem.message, problem.suggestion) == (
        "sync group G has no members",
        "list its instances in a block `group { … }`",
    )


@pytest.mark.parametrize(
    ("more", "severity"),
    [
        ("", Severity.WARNING),
        ("global_tracking", Severity.WARNING),
        ("notify_master /bin/true", Severity.NOTICE),
        ("smtp_alert", Severity.NOTICE),
        ("track_interface {\neth9\n}", Severity.NOTICE),
    ],
)
def test_a_group_of_one_can_be_useful(more: str, severity: Severity) -> None:
    found = loaded(TWO + f"vrrp_sync_group G {{\ngroup {{\nV\n}}\n{more}\n}}\n")
    problem = next(problem for problem in found.problems if "only one member" in problem.message)
    assert (problem.severity, problem.kind) == (severity, ProblemClass.GENERAL)


def test_a_member_belongs_to_the_first_group_only() -> None:
    found = loaded(TWO + "vrrp_sync_group G {\ngroup {\nV W\n}\n}\nvrrp_sync_group H {\ngroup {\nV\n}\n}\n")
    assert [group.name for group in found.config.vrrp_sync_groups] == ["G"]
    assert [text for _, _, text in reported(found.problems)] == [
        "sync group H has no members",
        "instance V is already in sync group G",
    ]


def test_an_invalid_member_is_reported() -> None:
    left_out = instance("S", 3).replace("interface eth0\n", "")
    found = loaded(TWO + left_out + "vrrp_sync_group G {\ngroup {\nV W S\n}\n}\n")
    assert found.config.vrrp_sync_groups[0].members == ("V", "W")
    assert [problem.severity for problem in found.problems] == [Severity.FATAL, Severity.NOTICE]


DEFINED = """\
vrrp_script s {
script /bin/true
}
vrrp_script sw {
script /bin/true
weight 5
}
track_file f {
file /tmp/f
}
track_file fw {
file /tmp/f
weight 3
}
vrrp_track_process p {
process sshd
}
vrrp_track_process pw {
process sshd
weight 7
}
bfd_instance b {
neighbor_ip 10.9.0.1
}
bfd_instance bw {
neighbor_ip 10.9.0.2
weight 9
}
"""
TRACKS = (
    "track_interface {\neth1 weight 4\n}\ntrack_script {\ns\nsw\n}\ntrack_file {\nf\nfw\n}\n"
    "track_process {\np\npw\n}\ntrack_bfd {\nb\nbw\n}"
)
GROUP = "vrrp_sync_group G {\ngroup {\nV W\n}\n%s\n}\n"


def tracked(text: str, name: str = "V") -> tuple[list[tuple[str, int]], int]:
    """What the instance tracks, and how many complaints there are that keepalived makes too."""
    found = loaded(DEFINED + text)
    instance = next(instance for instance in found.config.vrrp_instances if instance.name == name)
    complaints = [problem for problem in found.problems if problem.kind is ProblemClass.GENERAL]
    return [(entry.name, entry.weight) for _, entry in instance.tracked], len(complaints)


ALL = [("eth1", 4), ("s", 0), ("sw", 5), ("f", 1), ("fw", 3), ("p", 0), ("pw", 7), ("b", 0), ("bw", 9)]
WITHOUT = [("eth1", 4), ("s", 0), ("f", 0), ("p", 0), ("pw", 7), ("b", 0)]


def test_weights_of_members_are_ignored() -> None:
    """As keepalived 2.2.7 says it for each of these, and does not for processes."""
    members = instance("V", 1, TRACKS) + instance("W", 2)
    assert tracked(members + GROUP % "") == (WITHOUT, 5)
    assert tracked(members) == (ALL, 0)


def test_weights_of_members_with_sync_group_tracking_weight() -> None:
    members = instance("V", 1, TRACKS) + instance("W", 2)
    assert tracked(members + GROUP % "sync_group_tracking_weight") == (ALL, 0)
    assert tracked(members + GROUP % "global_tracking")[0] == ALL


def test_trackers_of_the_group_override_those_of_members() -> None:
    assert tracked(instance("V", 1) + instance("W", 2) + GROUP % TRACKS) == (ALL, 0)
    assert tracked(instance("V", 1, TRACKS) + instance("W", 2) + GROUP % TRACKS) == (
        [("eth1", 4), ("s", 0), ("sw", 5), ("f", 1), ("fw", 3), ("p", 0), ("pw", 7), ("b", 0), ("bw", 9)],
        6,
    )


def test_weights_are_ignored_with_priority_255() -> None:
    assert tracked(instance("V", 1, TRACKS + "\npriority 255")) == (WITHOUT, 5)
    members = instance("V", 1, "priority 255") + instance("W", 2)
    none = [(name, 0) for name, _ in ALL]
    assert tracked(members + GROUP % TRACKS) == (none, 6)
    assert tracked(members + GROUP % TRACKS, "W") == (none, 6)


@pytest.mark.parametrize(
    ("second", "fatal"),
    [
        (instance("W", 1), True),
        (instance("W", 1, "mcast_dst_ip 224.0.0.99"), False),
        (instance("W", 1, "interface eth1"), False),
        (instance("W", 1, "unicast_peer {\n10.9.9.9\n}"), False),
    ],
)
def test_two_instances_for_one_virtual_router_are_fatal(second: str, fatal: bool) -> None:
    assert bool(loaded(instance("V", 1) + second).fatal) is fatal


def test_unicast_instances_with_different_peers_can_have_the_same_id() -> None:
    peers = "unicast_peer {\n10.9.9.%d\n}"
    assert not loaded(instance("V", 1, peers % 1) + instance("W", 1, peers % 2)).fatal
    assert loaded(instance("V", 1, peers % 1) + instance("W", 1, peers % 1)).fatal


# ---- Checks of all instances together.

V = """\
vrrp_instance %s {
interface %s
virtual_router_id 51
authentication {
auth_type PASS
auth_pass %s
}
virtual_ipaddress {
10.0.0.%d
}
}
"""


def test_id_and_password_of_a_well_known_example() -> None:
    problem = only(loaded(V % ("V", "eth0", "1111", 1)).problems)
    assert problem.severity is Severity.NOTICE
    assert "well-known example" in problem.message
    assert loaded(V % ("V", "eth0", "other", 1)).problems == ()


def test_an_equals_sign_before_the_name() -> None:
    text = (V % ("V", "eth0", "x", 1)).replace("vrrp_instance V", "vrrp_instance = V")
    assert [problem.suggestion for problem in loaded(text).problems if "one name" in problem.message] == [
        "delete the `=`"
    ]


@pytest.mark.parametrize("keyword", ["mcast_src_ip 10.0.0.1", "unicast_src_ip 10.0.0.1\nunicast_peer {\n10.0.0.3\n}"])
def test_a_virtual_address_as_source(keyword: str) -> None:
    """Linux refuses packets from an address that it has. So after both were MASTER, neither hears the other."""
    text = (V % ("V", "eth0", "x", 1)).replace("interface", f"{keyword}\ninterface")
    problem = only(loaded(text).problems)
    assert problem.message == "V cannot advertise from 10.0.0.1, which is a virtual address"
    assert loaded(text.replace("interface", "priority 255\ninterface")).problems == ()


def test_a_virtual_address_as_peer() -> None:
    text = (V % ("V", "eth0", "x", 1)).replace("interface", "unicast_peer {\n10.0.0.1\n}\ninterface")
    assert only(loaded(text).problems).message == "V has the virtual address 10.0.0.1 as unicast_peer"


def test_an_address_of_two_instances() -> None:
    problem = only(loaded(V % ("V", "eth0", "x", 1) + V % ("W", "eth1", "x", 1)).problems)
    assert problem.message == "10.0.0.1 is an address of V and of W"
    assert problem.span.line == 12
    assert loaded(V % ("V", "eth0", "x", 1) + V % ("W", "eth1", "x", 2)).problems == ()


def test_a_link_local_address_on_two_links() -> None:
    """Many networks have the gateway fe80::1."""
    text = (V % ("V", "eth0", "x", 1)).replace("10.0.0.1", "fe80::1")
    found = loaded(text + text.replace("V {", "W {").replace("eth0", "eth1")).problems
    assert not [problem.message for problem in found if "is an address of" in problem.message]


# ---- bfd_instance blocks, and those that are ignored as in keepalived.

VRRP = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 51\nvirtual_ipaddress {\n192.0.2.9/24\n}\n%s\n}\n"


def block(*lines: str, name: str = "B") -> str:
    return "\n".join((f"bfd_instance {name} {{", *lines, "}\n"))


def test_all_keywords() -> None:
    lines = (
        "neighbor_ip 192.0.2.1",
        "source_ip 192.0.2.2",
        "min_rx 12.5",
        "min_tx 20",
        "idle_tx 2000",
        "multiplier 7",
        "passive",
        "ttl 200",
        "max_hops 3",
        "multihop",
        "weight 9 reverse",
    )
    (session,) = loaded(block(*lines)).config.bfd_instances
    assert session == BfdInstance(
        name="B",
        neighbor_ip=ip_address("192.0.2.1"),
        source_ip=ip_address("192.0.2.2"),
        min_rx=12_500,
        min_tx=20 * MILLISECOND,
        idle_tx=2 * SECOND,
        multiplier=7,
        passive=True,
        ttl=200,
        max_hops=3,
        multihop=True,
        weight=9,
        reverse=True,
    )


def test_old_names() -> None:
    (session,) = loaded(block("neighbour_ip 2001:db8::1", "hoplimit 255")).config.bfd_instances
    assert (str(session.neighbor_ip), session.ttl) == ("2001:db8::1", 255)


@pytest.mark.parametrize(
    ("text", "line", "message"),
    [
        (block("neighbor_ip 192.0.2.8"), 4, "bfd_instance B is already defined in line 1"),
        (block("neighbor_ip 192.0.2.1", name="C"), 4, "bfd_instance B already has the neighbor_ip 192.0.2.1"),
        (block("neighbor_ip 192.0.2.8", name="N" * 32), 4, "the name is longer than 31 characters"),
        (
            block("neighbor_ip 192.0.2.8", "source_ip 2001:db8::1", name="C"),
            4,
            "source_ip 2001:db8::1 and neighbor_ip 192.0.2.8 have different IP versions",
        ),
        (block("source_ip 192.0.2.8", name="C"), 4, "`bfd_instance C` has no neighbor_ip or neighbour_ip"),
    ],
)
def test_invalid_sessions(text: str, line: int, message: str) -> None:
    found = loaded(block("neighbor_ip 192.0.2.1") + text)
    assert [session.name for session in found.config.bfd_instances] == ["B"]
    assert [(p.severity, p.span.line, p.message) for p in found.problems] == [(Severity.ERROR, line, message)]


def test_a_link_local_neighbor_is_reported() -> None:
    (problem,) = loaded(block("neighbor_ip fe80::1")).problems
    assert (problem.severity, problem.effect) == (Severity.WARNING, "the session stays down")


def test_sessions_only_for_instances_or_real_servers() -> None:
    text = block("neighbor_ip 192.0.2.1", "checker", name="C") + block("neighbor_ip 192.0.2.2", "vrrp", name="V")
    track = VRRP % "track_bfd {\nC\nV weight 5\n}"
    server = (
        "virtual_server 192.0.2.50 80 {\nprotocol TCP\nlb_kind NAT\nlb_algo rr\nreal_server 192.0.2.1 80 {\n%s}\n}\n"
    )
    checks = "".join(f"BFD_CHECK {{\nname {name}\n}}\n" for name in "CV")
    found = loaded(text + track + server % checks)
    assert found.config.vrrp_instances[0].track_bfd == (Tracked(name="V", weight=5),)
    (real,) = found.config.virtual_servers[0].real_servers
    assert [follower.name for follower in real.tracked_checks] == ["C"]
    errors = [problem.message for problem in found.problems if problem.severity is Severity.ERROR]
    assert errors == [
        "bfd_instance C is only for real servers",
        "no bfd_instance V for real servers is defined before this line",
    ]

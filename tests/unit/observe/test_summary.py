"""The first lines of `pyvrrp show` answer who has the addresses."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, Membership, VrrpSnapshot
from pyvrrp.observe.layout import Style
from pyvrrp.observe.others import OtherServer
from pyvrrp.observe.status import CloudSnapshot, CloudState, ConflictSnapshot, ConnectionsSnapshot
from pyvrrp.observe.summary import summarize
from pyvrrp.sentences import listing
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import DEAD, EXAMPLE_STATUS, FAULT, NOW, OTHER, SERVER, SERVICE
from tests.unit.observe.helpers.samples import ABSENT, ADDRESS, ALONE, HEARD, of


def test_a_backup_shares_its_addresses_with_nobody() -> None:
    """The supervisor may have looked for other machines with them when this one was MASTER."""
    conflicts = tuple(ConflictSnapshot(instance=name, text="192.0.2.1 is MASTER too") for name in ("web", "web"))
    assert len(summarize(of(ALONE, conflicts=conflicts))) == 2
    stranger = ConflictSnapshot(instance="web", text="another machine has 192.0.2.10, too")
    assert summarize(of(ALONE, conflicts=(stranger,)))[1].text == "Another machine has 192.0.2.10, too."
    assert len(summarize(of(replace(ALONE, **HEARD), conflicts=conflicts))) == 1


def test_a_master_says_which_connections_are_not_copied() -> None:
    copies = ConnectionsSnapshot(instance="web", copied=5, sent=True, directors=("192.0.2.2",), at=NOW)
    assert len(summarize(of(ALONE, connections=copies))) == 1
    _, warning = summarize(of(ALONE, connections=replace(copies, problem="only 5 are copied")))
    assert warning.text == "A failover may break some connections: only 5 are copied."
    assert warning.style is Style.WARN


@pytest.mark.parametrize(
    ("changes", "text", "style"),
    [
        ({}, "This machine has 192.0.2.10.", Style.GOOD),
        (HEARD, "192.0.2.1 has 192.0.2.10; this machine can take over.", Style.CALM),
        (
            {**HEARD, "failover": "forced"},
            "192.0.2.1 has 192.0.2.10; this machine stays backup until you run: pyvrrp resume web.",
            Style.WARN,
        ),
        (
            {**HEARD, "failover": "forced", "name": "web $(x)"},
            "192.0.2.1 has 192.0.2.10; this machine stays backup until you run: pyvrrp resume 'web $(x)'.",
            Style.WARN,
        ),
        (
            {**HEARD, "failover": "forced", "last_advert": NOW - 60 * SECOND},
            "Nobody has 192.0.2.10: this machine stays backup until you run: pyvrrp resume web.",
            Style.BAD,
        ),
        (
            {"state": "BACKUP", "addresses": ABSENT, "master_address": None},
            "Nobody has 192.0.2.10 yet: this machine takes over if no other director does.",
            Style.WARN,
        ),
        (
            {"state": "FAULT", "addresses": ABSENT, "faults": ("interface down: eth0",)},
            "This machine cannot have 192.0.2.10: its interface eth0 is down.",
            Style.WARN,
        ),
        (
            {"state": "FAULT", "addresses": ABSENT, "cause": Cause.GROUP, "detail": "inside"},
            "This machine cannot have 192.0.2.10: its instance inside, which is in the same sync group, has a fault.",
            Style.WARN,
        ),
        (
            {"state": "FAULT", "addresses": ABSENT, "faults": ("tracked script failed: {}",)},
            "This machine cannot have 192.0.2.10: its track_script {} fails.",
            Style.WARN,
        ),
        (
            {"second_master_address": "192.0.2.3", "second_master_reason": "password differs"},
            "Two masters: this machine and 192.0.2.3 both have 192.0.2.10 (split brain): password differs.",
            Style.BAD,
        ),
        (
            {
                "second_master_address": "10.0.0.3",
                "second_master_reason": "no virtual address in common",
                "second_master_membership": Membership.UNCLEAR,
            },
            "Two masters: this machine has 192.0.2.10, and 10.0.0.3 has other addresses: no virtual address in common.",
            Style.BAD,
        ),
        (
            {"addresses": (replace(ADDRESS, present=False),)},
            "This machine is master, but does not have 192.0.2.10.",
            Style.BAD,
        ),
        (
            {"state": "FAULT", "addresses": (ADDRESS,)},
            "This machine still has 192.0.2.10, although it is not master.",
            Style.BAD,
        ),
        ({"addresses": ()}, "This machine has the role of web.", Style.GOOD),
        ({"state": "INIT"}, "This machine is starting, and does not have 192.0.2.10 yet.", Style.WARN),
    ],
)
def test_who_has_the_address(changes: dict[str, Any], text: str, style: Style) -> None:
    assert [sentence[:2] for sentence in summarize(of(replace(ALONE, **changes)))] == [(text, style)]


def test_addresses_in_the_same_situation_share_a_sentence_and_the_worst_comes_first() -> None:
    other = replace(ALONE, name="api", addresses=(replace(ADDRESS, address="2001:db8::1/64"),))
    found = [sentence.text for sentence in summarize(of(ALONE, other, FAULT))]
    assert found == [
        "This machine cannot have 198.51.100.10, 198.51.100.11, 198.51.100.12 and 17 more: eth3 is down.",
        "This machine has 192.0.2.10 and 2001:db8::1.",
    ]


def test_an_address_that_the_cloud_has_elsewhere_is_not_here() -> None:
    lost = CloudSnapshot(instance="web", address="192.0.2.10", state=CloudState.REFUSED, reason="no right", since=NOW)
    assert [sentence.text for sentence in summarize(of(ALONE, cloud=(lost,)))] == [
        "In the cloud, 192.0.2.10 cannot be moved here: no right."
    ]


@pytest.mark.parametrize(
    ("servers", "problem", "texts"),
    [
        ((SERVER,), None, ["The real server is up."]),
        ((SERVER, replace(SERVER, address="10.0.0.2:80")), None, ["All 2 real servers are up."]),
        ((SERVER, DEAD), None, ["1 of 2 real servers is down: 10.71.12.76:15000."]),
        ((SERVER,), "this kernel has no IPVS", ["No load balancing: this kernel has no IPVS."]),
    ],
)
def test_load_balancing(servers: tuple[Any, ...], problem: str | None, texts: list[str]) -> None:
    assert EXAMPLE_STATUS.lvs is not None
    lvs = replace(EXAMPLE_STATUS.lvs, ipvs_problem=problem, virtual_servers=(replace(SERVICE, real_servers=servers),))
    assert [sentence.text for sentence in summarize(replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(), lvs=lvs))] == texts


@pytest.mark.parametrize(
    ("age", "news"), [(5, []), (20, ["192.0.2.2 finds a:80 and b:80 up, but this machine finds them down."])]
)
def test_the_news_of_another_director_need_some_seconds(age: int, news: list[str]) -> None:
    """Shortly after servers have died, the other director still calls them up."""
    assert EXAMPLE_STATUS.lvs is not None
    dead = tuple(replace(DEAD, address=name, since=NOW - age * SECOND) for name in ("a:80", "b:80"))
    lvs = replace(EXAMPLE_STATUS.lvs, virtual_servers=(replace(SERVICE, real_servers=dead),))
    views = [
        OtherServer(virtual_server=f"TCP {SERVICE.address}", real_server=server.address, is_up=True) for server in dead
    ]
    other = replace(OTHER, servers=tuple(views))
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(), lvs=lvs, other_directors=(other,))
    assert [sentence.text for sentence in summarize(status) if " finds " in sentence.text] == news
    # It has noticed the end of the fault earlier.
    agreed = replace(lvs, virtual_servers=(replace(SERVICE, real_servers=tuple(replace(d, alive=True) for d in dead)),))
    assert replace(status, lvs=agreed).disagreements == []


def test_lists() -> None:
    assert [listing("abcde"[:n], short=True) for n in (1, 2, 4, 5)] == [
        "a",
        "a and b",
        "a, b, c and d",
        "a, b, c and 2 more",
    ]
    assert listing(["a"], 7, short=True) == "a and 7 more"

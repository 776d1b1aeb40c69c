"""A lost network is critical. One lost director, or a lost router, is not."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, GatewaySnapshot, InstanceSnapshot, InstanceTracker
from pyvrrp.observe.others import OtherDirector, obstacle
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.time_units import MINUTE, SECOND
from tests.unit.observe.helpers.example_status import NOW, OTHER, READY
from tests.unit.observe.helpers.samples import ABSENT, ADDRESS, ALONE, metrics_text, of, with_faults

FAILURE = NOW - 10 * MINUTE
ANSWERS = GatewaySnapshot(interface="bond1", router="192.0.2.254", router_answers=True)
NEVER_ANSWERED = replace(ANSWERS, router_answers=False)
SILENT = replace(NEVER_ANSWERED, router_silent_since=FAILURE)
GONE = replace(OTHER, is_there=False, since=FAILURE + 15 * SECOND, instances=())
INSIDE = replace(ADDRESS, address="10.0.0.254/24", dev="eth1", present=False)
NO_SERVERS = with_faults(
    ALONE,
    state="FAULT",
    addresses=(*ABSENT, INSIDE),
    faults=("interface down: eth1, which carries a virtual address",),
    master_expires=NOW - SECOND,
)


def reporting(instance: InstanceSnapshot) -> OtherDirector:
    return replace(OTHER, instances=(replace(READY, state=instance.state, problem=obstacle(instance)),))


def metric(status: Status, name: str) -> list[str]:
    return re.findall(rf"(?m)^{name}\{{.* (\S+)$", metrics_text(status, openmetrics=False).decode())


def is_critical(status: Status) -> bool:
    return worst_verdict(summarize(status)) is Verdict.CRITICAL


CUT_OFF = replace(OTHER, instances=(replace(READY, state="FAULT", problem="it is cut off", is_cut_off=True),))
MASTERS = {
    "the switch fails": (SILENT, [GONE], True),
    "the backup was lost before": (SILENT, [replace(GONE, since=FAILURE - 60 * MINUTE)], True),
    "the backup reports its cut through another network": (SILENT, [CUT_OFF], True),
    "only the router is dead": (SILENT, [OTHER], False),
    "only the backup is lost": (ANSWERS, [GONE], False),
    "only the backup is cut off": (ANSWERS, [CUT_OFF], False),
    "a reboot beside a router that never answered": (NEVER_ANSWERED, [GONE], False),
    "a reboot after the death of the router": (SILENT, [replace(GONE, since=FAILURE + MINUTE)], False),
    "a third director answers": (SILENT, [GONE, replace(OTHER, address="192.0.2.3")], False),
    "the backup has another fault": (SILENT, [reporting(NO_SERVERS)], False),
    "the backup runs keepalived": (SILENT, [replace(GONE, problem="it refuses the connection")], False),
    "no backup is known": (SILENT, [], False),
}


@pytest.mark.parametrize(("gateway", "others", "pages"), MASTERS.values(), ids=MASTERS)
def test_a_master_pages_if_it_has_lost_all_its_neighbors(
    gateway: GatewaySnapshot, others: list[OtherDirector], pages: bool
) -> None:
    status = of(replace(ALONE, track_gateway=gateway), other_directors=tuple(others))
    assert is_critical(status) is pages
    assert metric(status, "pyvrrp_vrrp_master_cut_off") == [str(int(pages))]
    assert metric(status, "pyvrrp_vrrp_router_silent") == [str(int(gateway is SILENT))]


def test_no_member_of_the_sync_group_blames_the_backup() -> None:
    outer = replace(ALONE, sync_group="both", track_gateway=SILENT)
    inner = replace(ALONE, name="inner", sync_group="both", addresses=(replace(INSIDE, present=True),))
    (sentence,) = summarize(of(outer, inner, other_directors=(GONE,)))
    assert sentence.text == (
        "This machine has 192.0.2.10 and 10.0.0.254, but neither the router 192.0.2.254 nor another director answers"
        " on bond1, so clients are probably not served. Check the switch of that network."
    )


LINK = InstanceTracker(kind="track_interface", name="eth1", failure="is down")
TRACKED = with_faults(NO_SERVERS, faults=(*NO_SERVERS.faults, "tracked interface down: eth1"), trackers=(LINK,))
PERHAPS_A_PORT = with_faults(TRACKED, addresses=ABSENT, faults=TRACKED.faults[1:])
OUTER = with_faults(NO_SERVERS, sync_group="both", addresses=ABSENT, faults=(), cause=Cause.GROUP, detail="inner")
INNER = with_faults(OUTER, name="inner", interface="eth1", addresses=(INSIDE,), faults=("interface down: eth1",))
FAULTS = {
    "no master in front": ([NO_SERVERS], [], True),
    "the link is also tracked": ([TRACKED], [], True),
    "the master advertises": ([replace(TRACKED, master_expires=NOW + SECOND)], [reporting(TRACKED)], False),
    "the router is silent too": ([replace(TRACKED, track_gateway=SILENT)], [], False),
    "both links are down": ([with_faults(TRACKED, faults=("interface down: bond1", *TRACKED.faults[1:]))], [], False),
    "it has no source address": (
        [with_faults(TRACKED, faults=(*TRACKED.faults, "no source address: none"))],
        [],
        False,
    ),
    "the link may be a port of its bridge": ([PERHAPS_A_PORT], [], False),
    "the partner reports a fault too": ([PERHAPS_A_PORT], [reporting(TRACKED)], True),
    "the partner is ready": ([PERHAPS_A_PORT], [OTHER], False),
    "a third director may be master": ([PERHAPS_A_PORT], [reporting(TRACKED), GONE], False),
    "the partner reports that it is master": ([TRACKED], [reporting(ALONE)], False),
    "a sync group hears no master": ([OUTER, INNER], [], True),
    "a sync group hears a master in front": ([replace(OUTER, master_expires=NOW + SECOND), INNER], [], False),
}


@pytest.mark.parametrize(("instances", "others", "pages"), FAULTS.values(), ids=FAULTS)
def test_a_director_without_the_servers_network_pages_if_nobody_is_master(
    instances: list[InstanceSnapshot], others: list[OtherDirector], pages: bool
) -> None:
    status = of(*instances, other_directors=tuple(others))
    assert is_critical(status) is pages
    assert ("0" in metric(status, "pyvrrp_vrrp_master_heard")) is pages

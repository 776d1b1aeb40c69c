"""Texts, events and statuses for the tests of views."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pyvrrp.core.kept_results import KeptResult
from pyvrrp.core.notes import Histogram
from pyvrrp.core.vrrp.snapshot import (
    DEVICE_FAULTS,
    Cause,
    GatewaySnapshot,
    InstanceSnapshot,
    InstanceTracker,
    VrrpSnapshot,
)
from pyvrrp.exporters.web.prometheus import all_families, render
from pyvrrp.observe.events import Event
from pyvrrp.observe.status import ConflictSnapshot, Status, TableSnapshot
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import (
    ANNOUNCED,
    DAEMON,
    EPOCH,
    EXAMPLE_STATUS,
    MASTER,
    NOW,
    OTHER,
    READY,
    WORST,
)


def metrics_text(status: Status | None, *, openmetrics: bool) -> bytes:
    return render(all_families(status), openmetrics=openmetrics)


def complete_text() -> str:
    """All metrics, each with a sample."""
    histogram = Histogram()
    histogram.add(1)
    assert WORST.lvs is not None
    assert WORST.vrrp is not None
    workers = tuple(replace(worker, lateness=histogram.snapshot()) for worker in WORST.daemon.workers)
    lvs = replace(WORST.lvs, check_durations=(("TCP_CHECK", histogram.snapshot()),), announcements=(ANNOUNCED,))
    first, *others = lvs.virtual_servers
    lvs = replace(
        lvs,
        virtual_servers=(replace(first, silent_servers=("10.0.0.1:80",)), *others),
        suspended=(first.name,),
        disabled_forwarding=("net.ipv4.ip_forward",),
    )
    instances = tuple(
        replace(instance, transition_counts=(("MASTER", "startup", 1),)) for instance in WORST.vrrp.instances
    )
    tracker = InstanceTracker(kind="track_script", name="web")
    gateway = GatewaySnapshot(
        interface="eth0", router="192.0.2.254", router_answers=False, is_cut_off=True, is_armed=True
    )
    instances += (replace(ALONE, **HEARD, master_lacks=("192.0.2.10",), trackers=(tracker,), track_gateway=gateway),)
    role = replace(tracker, weight=5, failure="fails")
    instances += (replace(ALONE, name="reader", trackers=(role, replace(tracker, name="alive"))),)
    instances += (replace(ALONE, name="replica", state="FAULT", replica_checks=("db",)),)
    replica = replace(OTHER, instances=(replace(READY, addresses=(ADDRESS.ip,), state="FAULT", is_replica=True),))
    daemon = replace(WORST.daemon, workers=workers, reloads=(("complete", 2),), dropped=("192.0.2.11",))
    status = replace(WORST, daemon=daemon, lvs=lvs, vrrp=replace(WORST.vrrp, instances=instances))
    status = replace(status, other_directors=(replica,))
    status = replace(status, conflicts=(ConflictSnapshot(instance="NC-MAIN-API-PUB", text="another machine has it"),))
    status = replace(status, kernel_tables=(TableSnapshot("conntrack", 100, 512, "net.netfilter.nf_conntrack_max"),))
    kept = KeptResult(kind="vrrp_script", name="alive", cause="no port is free", since=0)
    status = replace(status, vrrp=replace(status.vrrp, kept_results=(kept,)))
    return metrics_text(status, openmetrics=False).decode()


ADDRESS = replace(MASTER.addresses[0], address="192.0.2.10/24")
ALONE = replace(MASTER, name="web", sync_group=None, addresses=(ADDRESS,))
ABSENT = (replace(ADDRESS, present=False),)
HEARD = {"state": "BACKUP", "addresses": ABSENT, "master_address": "192.0.2.1", "last_advert": NOW - SECOND}


def of(*instances: InstanceSnapshot, **changes: Any) -> Status:
    daemon = replace(DAEMON, workers=DAEMON.workers[:1])
    return replace(EXAMPLE_STATUS, daemon=daemon, lvs=None, vrrp=VrrpSnapshot(instances=instances), **changes)


def change(second: float, state: str, *causes: str, name: str = "web", names: tuple[str, ...] = ()) -> Event:
    at = EPOCH + round(second * SECOND)
    return Event(at=at, kind="state", subject=name, text=f"to {state}", causes=causes, state=state, names=names)


def pool_change(second: float, state: str) -> Event:
    """An event of the pool of the instance web."""
    event = change(second, state, "no real server is up", name="192.0.2.10:80", names=("[192.0.2.10]:tcp:80", "web"))
    return replace(event, kind="pool", is_public=True)


def with_faults(instance: InstanceSnapshot, *, faults: tuple[str, ...], **changes: Any) -> InstanceSnapshot:
    """The instance with these faults, and with the fields that a worker reports beside their texts."""
    parts = [(Cause(fault.partition(": ")[0]), fault.partition(": ")[2]) for fault in faults]
    devices = tuple(detail.partition(",")[0] for cause, detail in parts if cause in DEVICE_FAULTS)
    causes = tuple(cause for cause, _ in parts)
    return replace(instance, faults=faults, fault_causes=causes, lost_devices=devices, **changes)

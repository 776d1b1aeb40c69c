"""The dry run of a reload: what it changes, as `pyvrrp reload` prints it.

The daemon compares the configurations (`changes`), and predicts the states (`forecast`). `with_effects`
says what that means for the present masters and connections.
"""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Mapping
from dataclasses import replace
from enum import StrEnum
from typing import TYPE_CHECKING, Final

from pyvrrp.data_classes import frozen
from pyvrrp.site.down_timer import DownTimer, describe_slowdown, master_interval

if TYPE_CHECKING:
    from pyvrrp.core.lvs.snapshot import RealServerSnapshot, VirtualServerSnapshot
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.observe.status import Status

TWO_MASTERS: Final = "more than one is MASTER"
SAFE_ORDER: Final = "safe order: "
_STOP_BACKUPS: Final = "stop the daemon on each backup, reload the master, then start the backups with their new files"


class How(StrEnum):
    ADDED = "added"
    REMOVED = "removed"
    CHANGED = "changed"


@frozen(kw_only=True)
class Setting:
    """A keyword whose value changes."""

    keyword: str
    """As in the configuration."""
    old: str | None
    """Running value; null if there is none, and for passwords and keys."""
    new: str | None
    """Value in the file; null as for `old`."""


@frozen
class Risk:
    """How a change can cause a split brain."""

    text: str
    """When more than one director is MASTER."""
    safe_order: str = _STOP_BACKUPS
    """The steps that avoid it."""


@frozen(kw_only=True)
class Change:
    """One block or address that a reload adds, removes or changes."""

    what: str
    """Keyword of the block: `vrrp_instance`, `virtual_ipaddress`, `virtual_server`, `real_server`, `TCP_CHECK` …"""
    name: str
    """Its name or address."""
    within: tuple[str, ...] = ()
    """Names of the blocks around it: the instance; the virtual server and the real server."""
    how: How
    """`added`, `removed` or `changed`."""
    settings: tuple[Setting, ...] = ()
    """Changed keywords."""
    restarts: bool = False
    """The instance becomes another virtual router and starts again."""
    effect: str | None = None
    """What happens to mastership or connections; null if nothing does."""
    risks: tuple[Risk, ...] | None = None
    """How the change of an instance can cause a split brain; null for other blocks."""
    effect_lines: tuple[str, ...] = ()
    """The `effect` on an instance, or one with several lines, as the command prints it; empty otherwise."""
    old_timer: DownTimer | None = None
    """What decides the takeover time of a changed instance now; null otherwise."""
    new_timer: DownTimer | None = None
    """The same after the reload, also for an added instance."""

    @property
    def new_name(self) -> str:
        """Its name after the reload."""
        return next((setting.new for setting in self.settings if setting.keyword == "name" and setting.new), self.name)


UNLISTED: Final = Change(what="configuration", name="(not enough memory to list the changes)", how=How.CHANGED)
"""Replaces a list of changes that is too long for the memory of the daemon."""


@frozen(kw_only=True)
class Kept:
    """How many blocks of a kind stay as they are."""

    what: str
    """Keyword of the block; `check` for all health checks."""
    number: int
    """How many."""


@frozen(kw_only=True)
class Forecast:
    """The predicted state of an instance directly after the reload. Elections follow as usual."""

    name: str
    """Name of the instance after the reload."""
    state: str
    """MASTER, BACKUP or FAULT; INIT while a new instance waits for a script."""
    reason: str
    """Why it is in this state."""
    priority: int
    """Its effective priority."""
    may_fault: tuple[str, ...] = ()
    """New or edited trackers without a weight, whose results are unknown: `track_script chk`."""
    may_change_priority: tuple[str, ...] = ()
    """The same for trackers with a weight."""


@frozen(kw_only=True)
class NotPassed:
    """A tracker or a health check that fails, or that has no result."""

    name: str
    """As in `untested`."""
    reason: str
    """Why it has not passed."""


@frozen(kw_only=True)
class EndedChange:
    """A change of `pyvrrp server` that a reload ends."""

    server: str
    """Address and port of the real server."""
    virtual_server: str
    """Its pool."""
    weight: int | None
    """The weight that the command had given it; null if the command had removed it."""
    is_added: bool
    """Whether the command had added it."""
    reason: str
    """Why the change ends."""

    def describe(self) -> str:
        if self.weight is None:
            change = "removed from"
        else:
            change = "added to" if self.is_added else f"with weight {self.weight} in"
        return f"{self.server} {change} {self.virtual_server}: {self.reason}"


@frozen(kw_only=True)
class ReloadReport:
    """The answer of `pyvrrp reload --json`."""

    file: str
    """Configuration file of the daemon."""
    applied: bool | None
    """True if the reload was applied, false if it was or would be refused; null for a plan that would be applied."""
    problems: tuple[str, ...] = ()
    """Why it was refused, or what a worker or the kernel could not do."""
    messages: tuple[str, ...] = ()
    """Errors in the file that do not prevent the reload, and those that do."""
    changes: tuple[Change, ...] = ()
    """What the reload changes."""
    kept: tuple[Kept, ...] = ()
    """Blocks that do not change."""
    forecasts: tuple[Forecast, ...] = ()
    """The instances that the reload adds, edits or affects."""
    restored: tuple[str, ...] = ()
    """Addresses, routes and rules that were missing or different in the kernel. Empty for a plan."""
    untested: tuple[str, ...] = ()
    """The new or changed trackers and health checks: `track_script chk`,
    `TCP_CHECK of 10.0.0.1:80 in TCP 192.0.2.10:80`."""
    not_passed: tuple[NotPassed, ...] = ()
    """With `--wait`: all trackers and health checks that have not passed, also unchanged ones."""
    ended_changes: tuple[EndedChange, ...] = ()
    """The changes of `pyvrrp server` that the reload ends."""

    @property
    def new_failures(self) -> list[NotPassed]:
        """Those of `not_passed` that are new or changed."""
        untested = set(self.untested)
        return [failure for failure in self.not_passed if failure.name in untested]


OLD_KEEPALIVED: Final = Risk(
    f"if another director runs keepalived before 2.3.3, {TWO_MASTERS} until all have the same virtual_ipaddress"
)
_ADDRESSES_LEAVE: Final = "its addresses leave this director, and a backup takes over"


def with_effects(changes: tuple[Change, ...], status: Status, forecasts: Iterable[Forecast] = ()) -> tuple[Change, ...]:
    """The changes, with what they mean for the masters and connections of this status."""
    instances = {instance.name: instance for instance in status.instances}
    services = {service_name(service): service for service in status.virtual_servers}
    connected = {other.address for other in status.other_directors or () if other.is_there}
    predicted = {forecast.name: forecast for forecast in forecasts}
    found = []
    for change in changes:
        if change.what != "vrrp_instance":
            found.append(replace(change, effect=change.effect or _effect(change, instances, services)))
            continue
        instance = instances.get(change.name)
        risks = _risks(change, instance, connected)
        effects = list(_instance_effects(change, instance, predicted.get(change.new_name)))
        effects += [risk.text for risk in risks]
        lines = ["; ".join(effects)] if effects else []
        if risks:
            lines.append(SAFE_ORDER + _safe_order(risks))
        if slowdown := _slowdown(change, instance):
            lines.append(slowdown)
        effect = "; ".join(lines) or None
        found.append(replace(change, effect=effect, effect_lines=tuple(lines), risks=risks))
    return tuple(found)


def _slowdown(change: Change, instance: InstanceSnapshot | None) -> str | None:
    if change.new_timer is None:  # the instance is removed
        return None
    keeps_its_master = change.how is How.CHANGED and not change.restarts
    interval = master_interval(instance) if keeps_its_master else None
    return describe_slowdown(change.old_timer, change.new_timer, interval)


def _safe_order(risks: Iterable[Risk]) -> str:
    """The steps that avoid all these risks. Stopping the backups avoids any combination."""
    orders = {risk.safe_order for risk in risks}
    return orders.pop() if len(orders) == 1 else _STOP_BACKUPS


def side_effects(report: ReloadReport, status: Status) -> Iterator[tuple[str, str]]:
    """Names of instances that were not edited, and what happens to them because of their sync group or a tracker."""
    instances = {instance.name: instance for instance in status.instances}
    edited = {change.new_name for change in report.changes if change.what == "vrrp_instance"}
    for forecast in report.forecasts:
        if forecast.name not in edited:
            unchanged = Change(what="vrrp_instance", name=forecast.name, how=How.CHANGED)
            if effect := "; ".join(_instance_effects(unchanged, instances.get(forecast.name), forecast)):
                yield forecast.name, effect


def must_be_equal(keyword: str) -> Risk:
    return Risk(f"until all directors have the same {keyword}, {TWO_MASTERS}")


def new_source(address: str | None) -> Risk:
    return Risk(f"if another director does not have {address} in unicast_peer, {TWO_MASTERS}", "first add it there")


def _risks(change: Change, instance: InstanceSnapshot | None, connected: set[str]) -> tuple[Risk, ...]:
    """The risks that the status does not rule out. The `connected` directors run pyvrrp."""
    if instance is None or change.how is not How.CHANGED:
        return change.risks or ()
    ruled_out = {new_source(instance.source_address)}  # it already sends from this address
    last_other_master = instance.seen_priority
    if connected and (last_other_master is None or last_other_master.address in connected):
        ruled_out.add(OLD_KEEPALIVED)
    return tuple(risk for risk in change.risks or () if risk not in ruled_out)


def _host(address: str) -> str:
    """``192.0.2.10`` of ``192.0.2.10/24 dev eth0``."""
    return address.partition("/")[0]


def service_name(service: VirtualServerSnapshot) -> str:
    """The name of a virtual server in `pyvrrp show`."""
    return service.address if service.protocol == "FWM" else f"{service.protocol} {service.address}"


def check_name(keyword: str, real_server: str, virtual_server: str) -> str:
    """The name of a health check in a `ReloadReport`. It lacks the command of a script, which can have a password."""
    return f"{keyword} of {real_server} in {virtual_server}"


def _effect(
    change: Change, instances: dict[str, InstanceSnapshot], services: dict[str, VirtualServerSnapshot]
) -> str | None:
    if change.what.startswith("virtual_ipaddress") and (instance := instances.get(change.within[0])) is not None:
        if change.how is How.REMOVED and instance.state == "MASTER":
            return "clients of this address lose their connections"
        if change.how is How.ADDED and _host(change.name) == instance.source_address:
            return (
                "this machine's own address: if the other director becomes master, this one loses it, or both have it"
            )
        return None
    if change.what == "virtual_server" and change.how is How.REMOVED and change.name in services:
        return _interrupted(services[change.name].distinct_servers)
    if change.what == "real_server" and change.within[0] in services:
        servers = tuple(
            server for server in services[change.within[0]].distinct_servers if server.address == change.name
        )
        if change.how is How.REMOVED:
            return _interrupted(servers)
        active = sum(server.active_connections for server in servers)
        if active and any(setting.keyword == "weight" and setting.new == "0" for setting in change.settings):
            return f"it gets no new connections; {_connections(active)} continue"
    return None


def _instance_effects(change: Change, instance: InstanceSnapshot | None, forecast: Forecast | None) -> Iterator[str]:
    if change.how is How.REMOVED:
        if instance is not None and instance.state == "MASTER":
            yield f"it is MASTER now: {_ADDRESSES_LEAVE}"
        return
    if change.how is How.ADDED:
        instance = None  # the one with this name gets another name
        if forecast is not None and forecast.state == "FAULT":
            yield f"it starts in FAULT ({forecast.reason})"
    if instance is not None:
        yield from _state_effects(change, instance, forecast)
    if forecast is not None:
        yield from _untested_effects(forecast)
    if any(setting.keyword == "accept" and setting.new == "off" for setting in change.settings):
        yield "its addresses no longer answer connections or pings"


def _state_effects(change: Change, instance: InstanceSnapshot, forecast: Forecast | None) -> Iterator[str]:
    is_master = instance.state == "MASTER"
    if forecast is not None and forecast.state == "FAULT":
        if is_master:
            yield f"it is MASTER now, and goes to FAULT ({forecast.reason}): {_ADDRESSES_LEAVE}"
        elif instance.state != "FAULT":
            yield f"it goes to FAULT ({forecast.reason}), and cannot take over"
    elif change.restarts and forecast is not None and forecast.state == "MASTER":
        yield "it starts again as MASTER"
    elif change.restarts:
        lost = ", so its addresses leave until a master is elected" if is_master else ""
        yield f"it starts again as BACKUP{lost}"
    elif forecast is not None and is_master and forecast.state != "MASTER":
        yield f"it is MASTER now, and becomes BACKUP ({forecast.reason}): its addresses leave this director"
    elif forecast is not None and instance.state == "FAULT":
        yield f"it leaves FAULT, and takes part in elections with priority {forecast.priority}"
    else:
        yield from _election_effect(instance, {setting.keyword: setting for setting in change.settings}, forecast)


def _untested_effects(forecast: Forecast) -> Iterator[str]:
    """A dry run starts no script, and opens no BFD session."""
    outcome = "may keep it in FAULT" if forecast.state == "FAULT" else "may send it to FAULT"
    for trackers, effect in ((forecast.may_fault, outcome), (forecast.may_change_priority, "may change its priority")):
        if trackers:
            yield f"not tested yet: {', '.join(trackers)}, which {effect}"


def _election_effect(
    instance: InstanceSnapshot, settings: Mapping[str, Setting], forecast: Forecast | None
) -> Iterator[str]:
    """Whether another director takes over, or this one."""
    changed, preempt = settings.get("priority"), settings.get("preempt")
    priority = instance.effective_priority
    if forecast is not None:
        priority = forecast.priority
    elif changed and changed.old and changed.new:  # only a plan has forecasts
        priority = max(1, min(254, priority + int(changed.new) - int(changed.old)))
    difference = priority - instance.effective_priority
    preempts = preempt.new == "on" if preempt else instance.preempt
    is_better = (instance.master_priority or 255) < priority
    if instance.state == "MASTER" and difference < 0:
        backup = f"a backup with a priority above {priority}"
        if preempts:
            yield f"it is MASTER now: {backup} takes over"
        else:  # the backup's setting decides, and is usually the same
            yield f"it stays MASTER, unless {backup} does not have nopreempt"
    elif instance.state == "BACKUP" and (difference or preempt) and preempts and is_better:
        yield f"it takes over from {instance.master_address}, which has priority {instance.master_priority}"


def _interrupted(servers: tuple[RealServerSnapshot, ...]) -> str | None:
    active = sum(server.active_connections for server in servers)
    return f"{_connections(active)} are interrupted" if active else None


def _connections(number: int) -> str:
    return f"{number} active connection{'s' if number > 1 else ''}"


def unfinished(status: Status) -> tuple[str, ...]:
    """The parts of the running configuration that are still missing in the kernel."""
    found = []
    for instance in status.instances:
        if instance.state == "MASTER":
            missing = [address.address for address in instance.addresses if not address.present]
            found += [f"{instance.name}: {address} is not on its interface" for address in missing]
    if status.lvs is not None and status.lvs.ipvs_problem:
        found.append(f"no load balancing: {status.lvs.ipvs_problem}")
    found += dict.fromkeys(str(difference) for service in status.virtual_servers for difference in service.drift)
    found += [f"{worker.role} worker: {worker.problem}" for worker in status.daemon.workers if worker.problem]
    return tuple(found)

"""Predicts the states after a reload: a second `Router` continues from the snapshot of the worker, and reloads."""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from dataclasses import replace
from ipaddress import ip_interface
from typing import Any

from pyvrrp.core.vrrp.conditions import TRACKER_STATES, Interfaces, without_virtual
from pyvrrp.core.vrrp.index import Index
from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.messages import InterfaceChanged, InterfaceFacts, Reconfigured, Started, TrackerChanged
from pyvrrp.core.vrrp.own_addresses import with_own_addresses
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import Cause, VrrpSnapshot, reason_of
from pyvrrp.core.vrrp.sync_group import InstanceGroup
from pyvrrp.data_classes import frozen
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import TRACKER_KINDS, Tracker
from pyvrrp.model.vrrp import State
from pyvrrp.reload_plan.plan import Forecast
from pyvrrp.time_units import Micros

_Results = dict[tuple[Tracker, str], bool | int]


@frozen(kw_only=True)
class Situation:
    """What is known before the reload."""

    at: Micros
    config: Config
    snapshot: VrrpSnapshot
    interfaces: Interfaces
    """The devices as the kernel reports them."""
    numbers: Mapping[str, int]
    """The numbers in the tracked files of the new configuration, by path."""


def dry_run(now: Situation, new: Config) -> tuple[Forecast, ...]:
    """The forecasts for all instances that the reload adds, edits or affects."""
    addresses = {name: facts.addresses for name, facts in now.interfaces.items()}
    held = {
        (vip.dev, ip_interface(vip.address).ip)
        for instance in now.snapshot.instances
        for vip in instance.addresses
        if vip.present
    }
    old, new = (with_own_addresses(config, addresses, lambda: held) for config in (now.config, new))
    results = dict(_present_results(now.snapshot))
    router = _continue(now, old, results)
    running = {instance.name: instance for instance in now.snapshot.instances}
    before = {machine: (machine.config, machine.state, machine.instance.priority) for machine in router.machines}
    for machine in router.machines:
        if machine.state is State.BACKUP and machine.config.name in running:
            machine.backup.follows_master = running[machine.config.name].master_address is not None

    new_results, untested = _new_results(now, new, results)
    _report(router, now.at, _devices(now.interfaces, old, new), new_results)
    router.handle(Reconfigured(now.at, new))

    groups = Index(new, {machine: machine.config for machine in router.machines}, {}).groups
    forecasts = []
    for group in groups:
        for machine, forecast in _forecasts(group, untested):
            after = machine.config, State[forecast.state], forecast.priority
            if before.get(machine) != after or forecast.may_fault or forecast.may_change_priority:
                forecasts.append(forecast)
    return tuple(forecasts)


def _continue(now: Situation, config: Config, results: _Results) -> Router:
    """A router in the states of the worker, as after a handover."""
    router = Router(config)
    router.adopt(now.snapshot, still_runs=True)
    _report(router, now.at, _devices(now.interfaces, config, config), results)
    masters = frozenset(instance.name for instance in now.snapshot.instances if instance.state == State.MASTER.name)
    router.handle(Started(now.at, masters))
    return router


def _report(router: Router, at: Micros, devices: Interfaces, results: _Results) -> None:
    for name, facts in devices.items():
        router.handle(InterfaceChanged(at, name, facts))
    for (kind, name), value in results.items():
        router.handle(TrackerChanged(at, kind, name, value))


def _devices(interfaces: Interfaces, old: Config, new: Config) -> dict[str, InterfaceFacts]:
    """The devices without VIPs, and with the VMAC devices that the reload makes."""
    virtual = old.vips | new.vips
    devices = {name: without_virtual(facts, virtual) for name, facts in interfaces.items()}
    existing = {vmac for instance in old.vrrp_instances for vmac in instance.vmacs}
    for vmac in (vmac for instance in new.vrrp_instances for vmac in instance.vmacs):
        if vmac not in existing and vmac.parent in devices:
            devices[vmac.name] = replace(devices[vmac.parent], addresses=())
    return devices


def _present_results(snapshot: VrrpSnapshot) -> Iterator[tuple[tuple[Tracker, str], bool | int]]:
    for tracker in snapshot.trackers:
        kind = Tracker(tracker.kind)
        down, up = TRACKER_STATES[kind]
        if kind is Tracker.FILE:
            yield (kind, tracker.name), tracker.number or 0
        elif tracker.state in (down, up):
            yield (kind, tracker.name), tracker.state == up


def _new_results(now: Situation, new: Config, results: _Results) -> tuple[_Results, set[tuple[Tracker, str]]]:
    """The results that trackers have directly after the reload, and the trackers that have not tested their object."""
    found: _Results = {(Tracker.FILE, file.name): now.numbers.get(file.file, 0) for file in new.track_files}
    untested: set[tuple[Tracker, str]] = set()
    for kind, about in TRACKER_KINDS.items():
        if kind is Tracker.FILE:
            continue
        known = {
            _subject(kind, definition, now.config): results[kind, definition.name]
            for definition in getattr(now.config, about.definitions)
            if (kind, definition.name) in results
        }
        for definition in getattr(new, about.definitions):
            tracker = kind, definition.name
            if (result := known.get(_subject(kind, definition, new))) is not None:
                found[tracker] = result
                continue
            untested.add(tracker)
    return found, untested


def _subject(kind: Tracker, definition: Any, config: Config) -> object:
    """What a tracker tests. Trackers with the same subject have the same result."""
    if kind is Tracker.SCRIPT:
        return definition.script.effective(config.global_defs.scripts)
    return replace(definition, name="", weight=0, reverse=False)


def _forecasts(group: InstanceGroup, untested: set[tuple[Tracker, str]]) -> Iterator[tuple[Machine, Forecast]]:
    def names(machine: Machine, *, weighted: bool) -> list[str]:
        tracked = ((kind, track) for kind, track in machine.config.tracked if (kind, track.name) in untested)
        return [f"{kind.value} {track.name}" for kind, track in tracked if bool(track.weight) is weighted]

    may_fault = tuple(dict.fromkeys(name for member in group.members for name in names(member, weighted=False)))
    follower = next((member for member in group.members if member.follows_master), None)
    for machine in group.members:
        state, reason = machine.state, reason_of(machine.instance.cause, machine.instance.detail)
        if state is State.MASTER and follower is not None:  # at the next advertisement of that master
            state, reason = (
                State.BACKUP,
                reason_of(Cause.GROUP, f"another director is master of {follower.config.name}"),
            )
        yield (
            machine,
            Forecast(
                name=machine.config.name,
                state=state.name,
                reason=reason,
                priority=machine.instance.priority,
                may_fault=may_fault,
                may_change_priority=tuple(names(machine, weighted=True)),
            ),
        )

"""Collects in the supervisor what the helper must know for `reset_broken_connections`, and about pools."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from pyvrrp.core.drain.ports import balanced_ports
from pyvrrp.extensions.link.helper_settings import PoolSettings, ResetSettings, resets_connections
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.model.vrrp import State

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config


class SettingsMaker:
    def __init__(self, config: Config) -> None:
        vips = config.vips
        balanced = balanced_ports(config).items()
        self._balanced_ports = tuple((str(vip), port) for vip, ports in balanced if vip in vips for port in ports)
        keys = (key for server in config.virtual_servers for key in server.services())
        self._balances_marks = any(key.endpoint is None for key in keys)

    def make(self, states: Sequence[InstanceSnapshot], drained: Collection[str], *, is_testing: bool) -> ResetSettings:
        held = _devices(state for state in states if state.acts_as_master)
        devices = _devices(states) | held  # a VIP such as fe80::1 can also be in an instance that is not master
        return ResetSettings(
            devices=tuple(devices.items()),
            held=tuple(held),
            followed=tuple(_devices(filter(_hears_master, states))),
            in_fault=tuple(_devices(state for state in states if state.state == State.FAULT.name)),
            drained=tuple(sorted(drained)),
            balanced_ports=self._balanced_ports,
            balances_marks=self._balances_marks,
            is_testing=is_testing,
        )


def _devices(states: Iterable[InstanceSnapshot]) -> dict[str, str]:
    """Return the device of each VIP of these instances."""
    return {vip.ip: vip.dev for state in states for vip in state.addresses}


def _hears_master(state: InstanceSnapshot) -> bool:
    return state.state == State.BACKUP.name and (state.last_advert or 0) > state.since


def pool_settings(config: Config) -> PoolSettings:
    """Return what only a reload or a command changes."""
    drained, sorry_servers = set(), set()
    for virtual in config.virtual_servers:
        if any(real.drained for real in virtual.real_servers.kinds()):
            drained |= {str(endpoint.address) for endpoint, real in virtual.real_servers.places() if real.drained}
        if virtual.sorry_server is not None:
            sorry_servers.add((str(virtual.sorry_server.endpoint.address), virtual.sorry_server.endpoint.port))
    limits = ArpLimits.of(config)
    return PoolSettings(
        drained=tuple(sorted(drained)),
        sorry_servers=tuple(sorted(sorry_servers)),
        arp_limits="{}" if limits is NO_LIMITS else json.dumps(asdict(replace(limits, vips={}))),
        resets=resets_connections(config),
    )


def with_held_vips(settings: PoolSettings, states: Iterable[InstanceSnapshot]) -> PoolSettings:
    return replace(settings, devices=tuple(_devices(state for state in states if state.acts_as_master).items()))

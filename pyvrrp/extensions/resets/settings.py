"""Collects in the supervisor what the helper must know for `reset_broken_connections`, and about pools."""

from __future__ import annotations

import json
from collections.abc import Collection, Iterable, Sequence
from dataclasses import asdict, replace
from typing import TYPE_CHECKING

from pyvrrp.core.drain.ports import balanced_ports
from pyvrrp.extensions.link.helper_settings import PoolSettings, ResetSettings, resets_connections
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import State

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.lvs import VirtualServer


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
        if (sorry := virtual.sorry_server) is not None:
            ports = _ports_in_ipvs(sorry.endpoint, sorry.forwarding, _group_ports(virtual))
            sorry_servers |= {(str(sorry.endpoint.address), port) for port in ports}
    limits = ArpLimits.of(config)
    return PoolSettings(
        drained=tuple(sorted(drained)),
        sorry_servers=tuple(sorted(sorry_servers)),
        arp_limits="{}" if limits is NO_LIMITS else json.dumps(asdict(replace(limits, vips={}))),
        resets=resets_connections(config),
    )


def names_in_ipvs(config: Config) -> dict[str, set[str]]:
    """Return the addresses and ports that IPVS has for each real server in a pool with a group."""
    names: dict[str, set[str]] = {}
    for virtual in config.virtual_servers:
        if group_ports := _group_ports(virtual):
            for endpoint, real in virtual.real_servers.places():
                ports = _ports_in_ipvs(endpoint, real.forwarding, group_ports)
                names.setdefault(str(endpoint), set()).update(str(Endpoint(endpoint.address, port)) for port in ports)
    return names


def _group_ports(virtual: VirtualServer) -> set[int]:
    """Empty without a group. A firewall mark has port 0."""
    keys = () if virtual.group is None else virtual.services()
    return {0 if key.endpoint is None else key.endpoint.port for key in keys}


def _ports_in_ipvs(server: Endpoint, forwarding: Forwarding, group_ports: set[int]) -> set[int]:
    """With DR and TUN, a server has the port of each service of the group, whatever the file says."""
    return group_ports if group_ports and forwarding is not Forwarding.NAT else {server.port}


def with_held_vips(settings: PoolSettings, states: Iterable[InstanceSnapshot]) -> PoolSettings:
    return replace(settings, devices=tuple(_devices(state for state in states if state.acts_as_master).items()))

"""Finds bonds and bridges that hide a dead cable from the instances above them."""

from __future__ import annotations

import re
from collections.abc import Iterator
from shlex import quote
from typing import Final

from pyvrrp.core.vrrp.conditions import required_devices
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.tracked import Tracked, Tracker
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, Host
from pyvrrp.tools.diagnosis.findings.finding import edit, finding
from pyvrrp.tools.diagnosis.pools.pool_packets import remote_client

_ACTIVE_BACKUP: Final = 1
_BROADCAST: Final = 3
"""A bond in this mode sends each packet through all ports, so it need not know the dead ones."""
_OPEN_VSWITCH: Final = "openvswitch"
_BRIDGES: Final = ("bridge", _OPEN_VSWITCH)
_UPLINK_KINDS: Final = ("", "bond", "team", "vlan")
_TESTS_NETWORK: Final = r"(?<![\w/-])(/\S*bin/)?(f|ar)?ping6? |carrier|operstate|ethtool"
"""Words of a script that may notice a dead cable."""


class _Stack:
    """Which devices are below which."""

    def __init__(self, host: Host) -> None:
        self._devices = host.devices
        self._ports: dict[str, list[Device]] = {}
        for device in host.devices.values():
            self._ports.setdefault(device.master, []).append(device)

    def ports(self, device: Device) -> list[Device]:
        """The kernel lists the ports of all bridges of Open vSwitch under one device."""
        return self._ports.get("ovs-system" if device.kind == _OPEN_VSWITCH else device.name, [])

    def uplinks(self, bridge: Device) -> list[Device]:
        """The ports that lead to a cable, not to a guest. In a container, only the name shows that."""
        ports = self.ports(bridge)
        return [port for port in ports if port.kind in _UPLINK_KINDS or port.name.startswith(("eth", "en"))]

    def below(self, name: str) -> dict[str, Device]:
        """A device and all between it and the cables. It is not known which of several uplinks a bridge uses."""
        found: dict[str, Device] = {}
        while name in self._devices and name not in found:
            device = found[name] = self._devices[name]
            uplinks = self.uplinks(device) if device.kind in _BRIDGES else []
            name = uplinks[0].name if len(uplinks) == 1 else device.parent
        return found

    def link_source(self, name: str) -> str:
        """The device whose link this one shows: a VLAN has that of its parent."""
        while name in self._devices and self._devices[name].parent:
            name = self._devices[name].parent
        return name


class _Group:
    """A sync group, or an instance without one. A fault of one member is a fault of all."""

    def __init__(
        self, case: Case, stack: _Stack, members: list[VrrpInstance], shared: list[tuple[Tracker, Tracked]]
    ) -> None:
        self._case = case
        self._stack = stack
        self._members = members
        self._tracked = [*shared, *(pair for member in members for pair in member.tracked)]
        self._users: dict[str, VrrpInstance] = {}
        """The interfaces with advertisements or VIPs, each with an instance that uses it."""
        for member in members:
            parents = member.vmac_parents
            for name in (member.interface, *(parents.get(vip.dev, vip.dev) for vip in member.addresses if vip.track)):
                if name in case.host.devices and case.host.devices[name].is_asked:
                    self._users.setdefault(name, member)
        self._below = {name: stack.below(name) for name in self._users}
        self._watched = self._watched_links()

    def _watched_links(self) -> set[str]:
        """The devices whose loss of the link causes FAULT. With a weight, a backup would still become master."""
        tracked = (each for kind, each in self._tracked if kind is Tracker.INTERFACE)
        names = {each.name for each in tracked if not each.weight and not each.reverse}
        for member in self._members:
            names.update(required_devices(member))
            if not member.dont_track_primary:
                names.add(member.interface)
        return set(map(self._stack.link_source, names))

    def examine(self) -> Iterator[ConfigProblem]:
        seen = set()
        for interface, instance in self._users.items():
            for device in self._below[interface].values():
                if device.name in seen:
                    continue
                seen.add(device.name)
                if device.kind in _BRIDGES:
                    yield from self._examine_bridge(device, instance)
                elif not device.monitors_ports:
                    yield from self._examine_bond(device)

    def _examine_bond(self, bond: Device) -> Iterator[ConfigProblem]:
        ports = {port.name for port in self._stack.ports(bond)}
        if len(ports) < 2 or bond.bond_mode == _BROADCAST or ports <= self._watched:
            return
        if bond.bond_mode == _ACTIVE_BACKUP:
            harm = self._harm(bond)
        else:
            harm = "this director loses a part of its packets, and can stay master"
        message = f"the bond {bond.name} has neither miimon nor arp_interval, so it keeps using a dead cable"
        effect = f"if one cable fails, {harm or 'this director can be cut off, although it has another cable'}"
        command = f"ip link set dev {quote(bond.name)} type bond miimon 100"
        yield finding("bond-monitor", message, effect, command, self._severity(harm))

    def _examine_bridge(self, bridge: Device, instance: VrrpInstance) -> Iterator[ConfigProblem]:
        uplinks = self._stack.uplinks(bridge)
        is_open_vswitch = bridge.kind == _OPEN_VSWITCH
        keeps_link = is_open_vswitch or len(self._stack.ports(bridge)) > 1
        if len(uplinks) != 1 or not keeps_link or instance.dont_track_primary:
            return
        uplink = uplinks[0].name
        source = self._stack.link_source(uplink)
        if source in self._watched:
            return
        harm = self._harm(self._case.host.devices[source])
        message = f"the bridge {bridge.name} stays up without its uplink {uplink}, which {instance.name} does not track"
        effect = f"if {uplink} loses its link, {harm or 'this director does not notice that at once'}"
        hint = f"add {uplink} to the block track_interface of {instance.name}, without a weight"
        place = self._case.place(instance, "track_interface")
        command = edit(place.file or self._case.file, place.line)
        yield finding("bridge-uplink", message, effect, command, self._severity(harm), hint, is_guess=is_open_vswitch)

    def _harm(self, dead: Device) -> str:
        """How the site stops if this device silently passes no packets. Empty if the other director then serves it."""
        working = [name for name, devices in self._below.items() if dead.name not in devices]
        if not working:
            return ""
        deaf = [member for member in self._members if member.interface not in working]
        if any(map(self._tracks_router, deaf)):
            return ""
        if len(deaf) == len(self._members):
            return f"both directors take the VIPs on {listing(working, short=True)}, and clients are not served"
        if any(member.track_virtual_servers for member in self._members) and self._has_servers_behind(dead):
            return ""
        return "a master keeps its VIPs, and clients are not served"

    def _tracks_router(self, instance: VrrpInstance) -> bool:
        """Whether `track_gateway` has a router to ask."""
        if not instance.track_gateway:
            return False
        if instance.gateway_address is not None:
            return True
        route = self._case.host.routes.get(remote_client(instance.mcast_dst_ip))
        if route is None or route.gateway is None:
            return False
        return route.device == instance.interface and route.gateway not in self._case.config.vips

    def _has_servers_behind(self, dead: Device) -> bool:
        routes = (self._case.host.routes.get(server.endpoint.address) for server in self._case.real_servers)
        return any(route is not None and dead.name in self._stack.below(route.device) for route in routes)

    def _severity(self, harm: str) -> Severity:
        return Severity.WARNING if harm and not self._may_test_network() else Severity.NOTICE

    def _may_test_network(self) -> bool:
        if any(kind is Tracker.BFD for kind, _ in self._tracked):
            return True
        names = {each.name for kind, each in self._tracked if kind is Tracker.SCRIPT}
        commands = (each.script.words for each in self._case.config.vrrp_scripts if each.name in names)
        texts = (" ".join((*words, self._case.programs.read(words[0]) or "")) for words in commands if words)
        return any(re.search(_TESTS_NETWORK, text) for text in texts)


def _groups(case: Case) -> Iterator[_Group]:
    stack = _Stack(case.host)
    for group in case.config.failover_groups:
        tracked = [] if group.sync_group is None else group.sync_group.tracked
        yield _Group(case, stack, list(group.members), tracked)


def hidden_cables(case: Case) -> Iterator[ConfigProblem]:
    """The problems come first, because only the first finding with the same command is printed."""
    found = [problem for group in _groups(case) for problem in group.examine()]
    yield from sorted(found, key=lambda problem: problem.severity is Severity.NOTICE)

"""The data for all SNMP tables: configuration, status and network devices. Also which tables it enables."""

from __future__ import annotations

import os
from collections.abc import Iterator, Mapping
from dataclasses import field
from ipaddress import ip_address
from typing import Any, Final

from pyvrrp.core.lvs.snapshot import VirtualServerSnapshot
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.exporters.snmp.agentx import Oid
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Observers
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.notify import Notify
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.layout import Rates
from pyvrrp.observe.status import Status

KEEPALIVED: Final[Oid] = (1, 3, 6, 1, 4, 1, 9586, 100, 5)
"""KEEPALIVED-MIB."""

STATES: Final = {"INIT": 0, "BACKUP": 1, "MASTER": 2, "FAULT": 3, "STOP": 5, "DELETED": 6}
"""Numbers of the VRRP states in KEEPALIVED-MIB (VrrpState)."""
UNKNOWN_STATE: Final = 4

NOTIFY: Final = Notify()


@frozen
class Source:
    """The configuration and the state of the daemon at one time."""

    config: Config
    status: Status
    links: Mapping[str, InterfaceFacts]
    """Network devices by name."""
    observers: Observers
    """The settings that select the tables."""
    rates: Rates | None = None
    """From this status and those before it."""
    protocol_errors: Mapping[str, int] = field(default_factory=dict)
    """The last protocol error of each instance (vrrpv3StatisticsProtoErrReason)."""

    @property
    def instances(self) -> Iterator[tuple[int, Instance]]:
        """The VRRP instances, numbered from 1."""
        states = {instance.name: instance for instance in self.status.instances}
        for number, config in enumerate(self.config.vrrp_instances, 1):
            yield number, Instance(config, states.get(config.name), self)

    @property
    def virtual_servers(self) -> Iterator[tuple[int, VirtualServer, VirtualServerSnapshot | None]]:
        """The virtual servers and their states, numbered from 1."""
        states = {service.name: service for service in self.status.virtual_servers}
        for number, config in enumerate(self.config.virtual_servers, 1):
            yield number, config, states.get(str(config.key))

    def index(self, device: str | None) -> int | None:
        """The index of a network device in the kernel."""
        facts = self.links.get(device or "")
        return None if facts is None else facts.index


@frozen
class Instance:
    """A VRRP instance: its configuration and its state."""

    config: VrrpInstance
    state: InstanceSnapshot | None
    """None while the worker does not answer."""
    source: Source

    @property
    def notify(self) -> Notify:
        return self.config.notify or NOTIFY

    @property
    def device(self) -> str:
        """The interface of the virtual router. With a virtual MAC address, it is the device with this address."""
        return self.config.interface if self.config.vmac is None else self.config.vmac.name

    @property
    def own_address(self) -> Address | None:
        """The source address of the instance's advertisements."""
        known = None if self.state is None else self.state.source_address
        return None if known is None else ip_address(known)

    @property
    def primary_address(self) -> Address | None:
        """The first address of the interface, as in keepalived also if advertisements have another source."""
        facts = self.source.links.get(self.config.interface)
        family = self.config.mcast_dst_ip.version
        addresses = () if facts is None else facts.addresses
        usable = [
            address for address in addresses if address.version == family and (family == 4 or address.is_link_local)
        ]
        virtual = {vip.address for vip in self.config.addresses}
        return next((address for address in usable if address not in virtual), next(iter(usable), None))

    @property
    def master_address(self) -> Address | None:
        """The address of the master, if it is known."""
        if self.state is None:
            return None
        if self.state.state == "MASTER":
            return self.own_address
        known = self.state.master_address
        return None if known is None or self.state.state != "BACKUP" else ip_address(known)


def quoted(command: Command | None) -> str | None:
    """Write a command as in keepalived: each word in single quotes, and symbolic links in the program's path
    resolved."""
    if command is None:
        return None
    program, *arguments = command.words
    return " ".join(f"'{word}'" for word in (os.path.realpath(program), *arguments))


def per_entry(parent: tuple[int, ...], entries: Any) -> dict[Oid, Any]:
    """Number the entries from 1, as the last part of the index."""
    return {(*parent, number): entry for number, entry in enumerate(entries, 1)}


def subtrees(observers: Observers) -> tuple[Oid, ...]:
    """The subtrees to register with the master agent."""
    found: list[Oid] = []
    if observers.enable_snmp_vrrp or observers.enable_snmp_checker:
        found.append((*KEEPALIVED, 1))
    if observers.enable_snmp_vrrp:
        found.append((*KEEPALIVED, 2))
    if observers.enable_snmp_checker:
        found.append((*KEEPALIVED, 3))
    if observers.vrrp_mib:
        found.append((1, 3, 6, 1, 2, 1, 68))
    if observers.vrrpv3_mib:
        found.append((1, 3, 6, 1, 2, 1, 207))
    return tuple(found)

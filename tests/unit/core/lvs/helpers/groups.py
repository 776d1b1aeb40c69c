"""Groups of virtual servers."""

from __future__ import annotations

from ipaddress import ip_address
from typing import Any

from pyvrrp.model.lvs import AddressRange, GroupMark, Protocol, ServiceKey, VirtualServer, VirtualServerGroup
from pyvrrp.model.real_server import RealServer
from pyvrrp.net import AF_INET
from tests.unit.core.lvs.helpers.samples import virtual_server


def addresses(first: str, last: str, port: int = 80) -> AddressRange:
    return AddressRange(ip_address(first), ip_address(last), port)


def group(*ranges: AddressRange, marks: tuple[int, ...] = (), name: str = "G") -> VirtualServerGroup:
    return VirtualServerGroup(name=name, ranges=ranges, marks=tuple(GroupMark(mark, AF_INET) for mark in marks))


def served(
    group: VirtualServerGroup, *servers: RealServer, protocol: Protocol = Protocol.TCP, ordinal: int = 0, **options: Any
) -> VirtualServer:
    key = ServiceKey(0, protocol, None, group=group.name, ordinal=ordinal)
    return virtual_server(*servers, key=key, group=group, **options)

"""The part of the configuration that a backup needs to bind its IPVS copies (see `binding`)."""

from __future__ import annotations

import json
from collections.abc import Callable, Iterator, Sequence

from pyvrrp.core.lvs.nftables_marks import MarkAllocator
from pyvrrp.extensions.link.helper_settings import BindingPool, PoolServer, PoolVips
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import AddressRange, Protocol, VirtualServer


def binding_pools(config: Config, read_snapshot: Callable[[], bytes | None]) -> tuple[BindingPool, ...]:
    """Return the pools whose copies IPVS cannot bind by itself, and those that share their servers.

    The connections of the latter must not get the mark of another pool. `read_snapshot` returns the
    last snapshot of the checkers worker.
    """
    virtuals = _with_nftables_marks(config, read_snapshot)
    addresses = set()
    for virtual in filter(_needs_binding, virtuals):
        for server in _servers(virtual):
            addresses.add(server.address)
    if not addresses:
        return ()
    pools: list[BindingPool] = []
    for virtual in virtuals:
        servers = tuple(server for server in _servers(virtual) if server.address in addresses)
        if servers:
            pools.extend(_describe(virtual, servers))
    return tuple(pools)


def _with_nftables_marks(config: Config, read_snapshot: Callable[[], bytes | None]) -> Sequence[VirtualServer]:
    """Give the groups the same marks as the checkers worker does.

    They depend on earlier reloads. The result is the same whether the worker's snapshot is from
    before or after the present one.
    """
    firewall = config.global_defs.firewall
    if firewall is None or firewall.nftables_ipvs is None:
        return config.virtual_servers
    known = {}
    for group, protocol, mark in json.loads(read_snapshot() or "{}").get("marks", ()):
        known[group, Protocol[protocol]] = mark
    return MarkAllocator(known).apply(config.virtual_servers, firewall)


def _needs_binding(virtual: VirtualServer) -> bool:
    """Whether it has a firewall mark, or serves all ports of an address."""
    if _configured_marks(virtual) or _nftables_marks(virtual):
        return True
    return any(span.port == 0 for span in _ranges(virtual))


def _describe(virtual: VirtualServer, servers: tuple[PoolServer, ...]) -> Iterator[BindingPool]:
    """A group can have both marks and addresses, and is then two pools."""
    is_persistent = virtual.persistence_timeout > 0
    if marks := _configured_marks(virtual):
        yield BindingPool(servers=servers, is_persistent=is_persistent, marks=marks)
    if ranges := _ranges(virtual):
        yield BindingPool(
            servers=servers,
            is_persistent=is_persistent,
            marks=_nftables_marks(virtual),
            protocol=int(virtual.key.protocol or 0),
            ranges=tuple(PoolVips(str(span.first), str(span.last), span.port) for span in ranges),
        )


def _servers(virtual: VirtualServer) -> Iterator[PoolServer]:
    for endpoint, _ in virtual.real_servers.places():
        yield PoolServer(str(endpoint.address), endpoint.port)
    if virtual.sorry_server is not None:
        endpoint = virtual.sorry_server.endpoint
        yield PoolServer(str(endpoint.address), endpoint.port)


def _configured_marks(virtual: VirtualServer) -> tuple[int, ...]:
    if virtual.group is not None:
        return tuple(entry.mark for entry in virtual.group.marks)
    return (virtual.key.fwmark,) if virtual.key.fwmark else ()


def _nftables_marks(virtual: VirtualServer) -> tuple[int, ...]:
    if virtual.group is None or not virtual.group.mark:
        return ()
    return (virtual.group.mark,)


def _ranges(virtual: VirtualServer) -> tuple[AddressRange, ...]:
    if virtual.group is not None:
        return virtual.group.ranges
    endpoint = virtual.key.endpoint
    if endpoint is None:
        return ()
    return (AddressRange(endpoint.address, endpoint.address, endpoint.port),)

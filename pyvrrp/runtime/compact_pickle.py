"""Pickles a configuration so that a worker reads thousands of real servers quickly.

Virtual servers that differ only in their address, port and real servers are written as one and these values. The result
is an ordinary pickle.
"""

from __future__ import annotations

import pickle
from io import BytesIO
from typing import Any

from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.packed_servers import Copier, Numbers, Packer, RealServers, endpoints, number_of


def compact_pickle(value: object) -> bytes:
    file = BytesIO()
    _Pickler(file, pickle.HIGHEST_PROTOCOL).dump(value)
    return file.getvalue()


class VirtualServerPattern:
    """A virtual server without its key and real servers."""

    def __init__(self, virtual: VirtualServer) -> None:
        self._original = virtual
        self.copier = Copier(virtual, "key", "real_servers")

    def __reduce__(self) -> tuple[type[VirtualServerPattern], tuple[VirtualServer]]:
        return VirtualServerPattern, (self._original,)


def virtual_server(
    pattern: VirtualServerPattern, key: ServiceKey | tuple[Protocol, Numbers], servers: RealServers
) -> VirtualServer:
    """The virtual server that `_Pickler` has written."""
    if not isinstance(key, ServiceKey):
        protocol, numbers = key
        (endpoint,) = endpoints(numbers)
        key = ServiceKey.of(endpoint, protocol)
    return pattern.copier.copy(key=key, real_servers=servers)


class _Pickler(pickle.Pickler):
    def __init__(self, file: BytesIO, protocol: int) -> None:
        super().__init__(file, protocol)
        self._virtual: VirtualServerPattern | None = None
        self._packer = Packer()

    def reducer_override(self, value: object) -> Any:
        """How to pickle a value, or NotImplemented for the usual way."""
        if type(value) is not VirtualServer or not value.real_servers:
            return NotImplemented
        if self._virtual is None or not self._virtual.copier.matches(value):
            self._virtual = VirtualServerPattern(Copier(value, "real_servers").copy(real_servers=()))
        return virtual_server, (self._virtual, _short_key(value.key), value.real_servers.packed(self._packer))


def _short_key(key: ServiceKey) -> ServiceKey | tuple[Protocol, Numbers]:
    """The key as numbers, if it is an address and port."""
    endpoint, protocol = key.endpoint, key.protocol
    if endpoint is None or protocol is None or key != ServiceKey.of(endpoint, protocol):
        return key
    return protocol, (type(endpoint.address), [number_of(endpoint)])

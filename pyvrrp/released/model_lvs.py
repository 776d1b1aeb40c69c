from __future__ import annotations

from collections.abc import Iterator
from typing import Any, Final

from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.packed_servers import Parts, RealServers
from pyvrrp.model.real_server import RealServer
from pyvrrp.released.adapters import method_of, property_of


class PackedServers:
    """A descriptor that stores `Parts` in a slot, and makes the servers at each access."""

    def __init__(self, slot: Any) -> None:
        self._slot = slot
        self.parts = lambda virtual: slot.__get__(virtual)._parts

    def __get__(self, virtual: object, owner: type) -> Any:
        return self if virtual is None else tuple(self._slot.__get__(virtual))

    def __set__(self, virtual: object, parts: Parts) -> None:
        self._slot.__set__(virtual, RealServers(parts))


PACKED: Final = PackedServers(vars(VirtualServer)["real_servers"])


@property_of(VirtualServer)
def parts(self: VirtualServer) -> Parts:
    return self.real_servers._parts


@method_of(VirtualServer)
def kinds(self: VirtualServer) -> Iterator[RealServer]:
    return self.real_servers.kinds()


@method_of(VirtualServer)
def places(self: VirtualServer) -> Iterator[tuple[Endpoint, RealServer]]:
    return self.real_servers.places()

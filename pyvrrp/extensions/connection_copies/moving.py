"""Which connections can continue on another director: those that it only forwards."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import field
from ipaddress import ip_address
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.extensions.link.helper_settings import HelperSettings
from pyvrrp.kernel.devices.containers import Containers
from pyvrrp.kernel.devices.rtnetlink import dump_addresses
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink, attribute
from pyvrrp.wire.connections import Connection, FourTuple

COPY_TIMEOUT_SECONDS: Final = 300
"""Seconds that a copy remains in a kernel without an update from the master."""
MAX_CONNECTIONS: Final = 50_000
"""Maximum number of copied conntrack entries."""
MAX_IPVS_CONNECTIONS: Final = 200_000
"""Maximum number of copied IPVS connections and persistence templates."""
STAYS: Final = attribute(1000, b"")
"""The last attribute of a copy if the master has one of its addresses, and the configuration does not move it. The
kernel ignores this number."""


@frozen
class OwnAddresses:
    """The addresses of this machine at one moment, packed."""

    here: frozenset[bytes]
    virtual: frozenset[bytes]
    """Those that move to another director. This one may not have them now."""
    containers: Container[bytes] = field(default=(), compare=False)

    @classmethod
    def read(cls, settings: HelperSettings) -> OwnAddresses:
        netlink = Netlink(NETLINK_ROUTE)
        try:
            found = dump_addresses(netlink)
            internet = settings.dhcp_address
            uplink = None if internet is None else netlink.device_index(internet.interface)
        finally:
            netlink.close()
        virtual = {ip_address(vip).packed for vip in settings.virtual_addresses}
        virtual |= {entry.address.packed for entry in found if entry.index == uplink}
        containers = Containers(settings.devices) if settings.devices else ()
        return cls(frozenset(entry.address.packed for entry in found), frozenset(virtual), containers)

    def end(self, connection: Connection) -> bool:
        """Whether a program or a container of this machine has the connection, or would have it with a VIP."""
        return self.is_local(connection.there, connection.back)

    def is_local(self, there: FourTuple, back: FourTuple) -> bool:
        """The same as `end`, for a connection of which only the two directions are decoded."""
        ends = there.source, back.source
        has_own_end = not (self.here.isdisjoint(ends) and self.virtual.isdisjoint(ends))
        return has_own_end or self._passes_to_container(there, back)

    def ends_in_container(self, connection: Connection) -> bool:
        """Whether NAT passes its packets from a VIP to a container of this machine, as for a published port."""
        return self._passes_to_container(connection.there, connection.back)

    def _passes_to_container(self, there: FourTuple, back: FourTuple) -> bool:
        return any(
            flow.destination in self.virtual
            and other.destination not in self.virtual
            and other.source in self.containers
            for flow, other in ((there, back), (back, there))
        )

    def stay(self, address: bytes) -> bool:
        """Whether this machine has the address, and the configuration does not move it to another director."""
        return address in self.here and address not in self.virtual

    def lack(self, connection: Connection) -> bool:
        """Whether NAT needs an address that this machine does not have."""
        changed = {connection.back.destination, connection.there.destination} - {
            connection.there.source,
            connection.back.source,
        }
        return not changed <= self.here

    def bind(self, connection: Connection) -> bytes | None:
        """The address, packed, without which a forwarded connection cannot continue, and that `stay` is true for."""
        return next(
            (flow.destination for flow in (connection.back, connection.there) if self.stay(flow.destination)), None
        )

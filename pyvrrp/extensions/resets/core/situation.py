"""What the decisions about resets must know about this director. All addresses are packed."""

from __future__ import annotations

from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.wire.connections import FourTuple

_ALL_PORTS: Final = 0


@frozen(kw_only=True)
class Situation:
    vips: frozenset[bytes] = frozenset()
    """The VIPs of all instances."""
    held: frozenset[bytes] = frozenset()
    """This director is their master, and they are on their devices."""
    followed: frozenset[bytes] = frozenset()
    """This director receives the advertisements of their master."""
    in_fault: frozenset[bytes] = frozenset()
    """Their instances are in FAULT, so this director cannot take them over."""
    drained: frozenset[bytes] = frozenset()
    """They are in a drain, on either side. The drain decides about their connections."""
    permanent: frozenset[bytes] = frozenset()
    """This machine has them even as a backup, as a real server with direct routing has them on lo."""
    addresses: frozenset[bytes] = frozenset()
    """All addresses of this machine."""
    balanced_ports: frozenset[tuple[bytes, int]] = frozenset()
    """The addresses and ports of the virtual servers. Port 0 means all ports."""
    balances_marks: bool = False
    """Whether a virtual server has a firewall mark. It can balance any port."""
    is_testing: bool = False
    """Whether `pyvrrp failover --test` runs here. It is going to take the VIPs back."""

    def has_moved_since(self, before: Situation) -> bool:
        """Whether a VIP has come or gone, so that the list of connections must be made again at once."""
        places = ((each.vips, each.held, each.drained, each.permanent) for each in (self, before))
        return len(set(places)) > 1

    def is_balanced(self, connection: FourTuple) -> bool:
        _, vip, _, port = connection
        return (vip, port) in self.balanced_ports or (vip, _ALL_PORTS) in self.balanced_ports

    def survives_takeover(self, connection: FourTuple) -> bool:
        """Whether a connection of a local program may continue, although another director gets its VIP."""
        if connection.destination in self.permanent and (self.balances_marks or connection.source in self.addresses):
            return True
        return self.is_balanced(connection)

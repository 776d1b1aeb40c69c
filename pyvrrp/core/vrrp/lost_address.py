"""What a MASTER does when its interface loses its own address.

The address may be back in a moment (`netplan apply`), or the link may go down next (`ifdown`). Then it is too late to
tell the backups. So the master advertises priority 0 at once, but stays MASTER, and advertises normally again before
their skew time is over. If the link is still up, that cancels the takeover. Otherwise a backup takes over.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from pyvrrp.core.vrrp.index import Index
from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.net import Address
from pyvrrp.time_units import Micros


def lost_families(before: Iterable[Address], now: Iterable[Address], virtual: Collection[Address]) -> set[int]:
    """The IP versions for which a device has lost its last source address for multicast advertisements."""

    def families(addresses: Iterable[Address]) -> set[int]:
        return {a.version for a in addresses if a not in virtual and (a.version == 4 or a.is_link_local)}

    return families(before) - families(now)


def offer_takeovers(index: Index, at: Micros, device: str, families: Collection[int]) -> list[Machine]:
    """Let the masters of these IP versions on the device advertise priority 0. Returns those that have done so.

    The other members of their sync groups do it too, because a backup takes over only a whole group.
    """
    why = f"{device} has lost its own address"
    offering: list[Machine] = []
    for machine in index.by_device.get(device, ()):
        config = machine.config
        # With dont_track_primary, it would keep its VIPs while the link is down.
        is_affected = config.interface == device and config.family in families and not config.dont_track_primary
        if is_affected and machine.master.offer_takeover(at, why):
            others = (other for other in index.group_of[machine].members if other is not machine)
            offering += [machine, *(other for other in others if other.master.offer_takeover(at, why))]
    return offering

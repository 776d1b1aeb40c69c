"""Decides which advertisements may bypass the firewall while the conntrack table is full.

See `kernel.netfilter.bypass`.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Collection, Hashable, Iterable, Mapping, Sequence
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.net import VRRP_TTL, Address
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.wire.frames import Advert

_PROOFS: Final = 2
"""A firewall that has dropped so many advertisements in a row does it on purpose. Its reload can drop one."""
_REMEMBERED_INTERVALS: Final = 3
_MAX_REMEMBERED: Final = 10_000
"""Forged packets can have any source."""


class FirewallDrops:
    """Remembers which series of advertisements the firewall drops.

    Conntrack sees a packet before the firewall. While it drops a series, only the past shows what the firewall wants.
    """

    def __init__(self) -> None:
        self._series: dict[Hashable, tuple[int, Micros]] = {}
        """How many advertisements the firewall has dropped, and when the last one was lost for any reason."""
        self._lifetime: Micros = _REMEMBERED_INTERVALS * SECOND

    def configure(self, instances: Iterable[VrrpInstance]) -> None:
        """A series that has paused is forgotten, because the rules may have changed meanwhile."""
        self._lifetime = _REMEMBERED_INTERVALS * max([SECOND, *(instance.advert_int for instance in instances)])

    @property
    def has_dropped_any(self) -> bool:
        return bool(self._series)

    def passed(self, series: Hashable) -> None:
        self._series.pop(series, None)

    def may_bypass(self, series: Hashable, at: Micros, *, conntrack_has_dropped: bool) -> bool:
        """Note a lost advertisement. Unless conntrack has dropped any packet at that time, the firewall did it."""
        proofs, last = self._series.get(series, (0, None))
        if last is not None and at - last > self._lifetime:
            proofs = 0
        if not conntrack_has_dropped and at != last:
            proofs += 1
        if len(self._series) >= _MAX_REMEMBERED:
            self._series.clear()
        if proofs:
            self._series[series] = proofs, at
        else:
            self.passed(series)
        return conntrack_has_dropped and proofs < _PROOFS


class Surroundings(NamedTuple):
    """What this director knows about its network."""

    own_addresses: Collection[Address]
    known_directors: Collection[str]
    """See `index.known_directors`."""
    peer_macs: Mapping[Address, bytes]
    """The MAC addresses of the unicast peers on the link."""


class Admission:
    """Selects the advertisements of our own clusters. They must still pass all checks of `receiver`."""

    def __init__(self, instances: Iterable[VrrpInstance]) -> None:
        self._instances: dict[tuple[str, int, int], list[VrrpInstance]] = {}
        for instance in instances:
            key = instance.advert_dev, instance.family, instance.virtual_router_id
            self._instances.setdefault(key, []).append(instance)

    def interfaces(self, device: str, advert: Advert, known: Surroundings) -> list[str]:
        """The interfaces whose instances get an advertisement that has arrived on `device`.

        An empty name stands for the instances without an interface.
        """
        if advert.source in known.own_addresses:
            return []  # the network has reflected it
        return [
            interface
            for interface in (device, "")
            if any(
                _is_addressed_to(instance, advert, known) and _has_same_vips(instance, advert, known)
                for instance in self._instances.get((interface, advert.source.version, advert.virtual_router_id), ())
            )
        ]


def _is_addressed_to(instance: VrrpInstance, advert: Advert, known: Surroundings) -> bool:
    """Whether source and destination fit the instance, and no router has forwarded the packet."""
    if not instance.unicast_peer:
        return advert.destination == instance.mcast_dst_ip and advert.ttl == VRRP_TTL
    if advert.source not in instance.unicast_peer:
        return False
    if advert.destination != instance.mcast_src_ip and advert.destination not in known.own_addresses:
        return False
    # Unicast may begin with a lower TTL, and does so by default with IPv6.
    macs = known.peer_macs.get(advert.source), *(vmac.mac for vmac in instance.vmacs)
    return advert.ttl == VRRP_TTL or advert.mac in macs


def _has_same_vips(instance: VrrpInstance, advert: Advert, known: Surroundings) -> bool:
    """One common VIP is enough. Without any, only the source tells our cluster from another one."""
    if not instance.virtual_ipaddress:
        return not advert.addresses and str(advert.source) in known.known_directors
    return any(vip.address in advert.addresses for vip in instance.virtual_ipaddress)


class Copies:
    """Lets an advertisement count once, although both the packet socket and a raw socket may receive it.

    The packet socket gets it first, and is read last. So the frame is never read in a later round than the datagram.
    """

    def __init__(self) -> None:
        self._bypassed: dict[Hashable, Micros] = {}
        """When each one was accepted from the packet socket. Its datagram may follow."""

    def compare(
        self, at: Micros, datagrams: Sequence[Hashable], frames: Sequence[Hashable]
    ) -> tuple[list[int], list[int]]:
        """Compare the contents of one round. Returns the positions of the datagrams that are new, and those of the
        frames that have no datagram."""
        self._bypassed = {content: then for content, then in self._bypassed.items() if at - then < SECOND}
        spare_frames, spare_datagrams = Counter(frames), Counter(datagrams)
        new = [
            position
            for position, content in enumerate(datagrams)
            if _take(spare_frames, content) or self._bypassed.pop(content, None) is None
        ]
        return new, [position for position, content in enumerate(frames) if not _take(spare_datagrams, content)]

    def bypassed(self, at: Micros, content: Hashable) -> None:
        self._bypassed[content] = at


def _take(counts: Counter[Hashable], content: Hashable) -> bool:
    counts[content] -= 1
    return counts[content] >= 0

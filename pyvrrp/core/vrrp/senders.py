"""Decides whether the sender of an advertisement is one of our directors, or another cluster.

The daemon, `pyvrrp doctor` and `pyvrrp sniff` all ask here. Anybody in the network can forge a
refused advertisement. So the answer only selects a report, and never changes an election.
"""

from __future__ import annotations

from collections.abc import Collection, Sequence
from dataclasses import replace
from typing import Final

from pyvrrp.core.vrrp.receiver import Reason, ReceivedAdvert, Rejected, list_vips
from pyvrrp.core.vrrp.snapshot import Membership, Stranger
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros

_SAME_SETTINGS: Final = frozenset((Reason.ADDRESSES, Reason.OWNER, Reason.AH_REPLAY, Reason.HMAC_REPLAY))
"""Refusals that show no difference in the password, the key or the version."""
_MAX_STRANGERS: Final = 8
"""Forged packets may name any number of senders."""
_MAX_ADDRESSES: Final = 3
"""This many VIPs are enough to recognize a cluster."""
MAX_CLASSIFIED: Final = 250
"""More refused advertisements in a second are a flood. The fastest master sends 100."""
_YIELD_TIME: Final = SECOND
"""How long a sender may need to react to our first advertisement."""


def classify(
    instance: VrrpInstance,
    source: Address,
    addresses: Collection[Address],
    refusal: Reason | None,
    *,
    is_director: bool = False,
) -> Membership:
    """Classify a sender by the addresses that it advertises, and by the reason for its refusal.

    One difference can be a typing error on our own director. Other addresses together with another
    setting mean another cluster. `is_director`: the caller knows the sender from another source.
    """
    if refusal is Reason.CARP:
        return Membership.OTHER_CLUSTER
    if _has_common_vip(instance, addresses):
        return Membership.OURS
    if not instance.virtual_ipaddress and (refusal is None or not addresses):
        return Membership.OURS
    if refusal is None or refusal in _SAME_SETTINGS:
        return Membership.UNCLEAR
    if is_director or source in instance.unicast_peer:
        return Membership.UNCLEAR
    return Membership.OTHER_CLUSTER


def is_kept_apart(
    instance: VrrpInstance,
    source: Address,
    destination: Address,
    addresses: Collection[Address],
    own_addresses: Collection[Address] | None = None,
) -> bool:
    """Whether unicast or another multicast group separates the sender's cluster from ours.

    A capture can contain unicast to other machines. `own_addresses` are needed to recognize that.
    """
    if source in instance.unicast_peer or _has_common_vip(instance, addresses):
        return False
    if destination.is_multicast:
        return bool(instance.unicast_peer) or destination != instance.mcast_dst_ip
    return own_addresses is not None and destination not in own_addresses


def _has_common_vip(instance: VrrpInstance, addresses: Collection[Address]) -> bool:
    advertised = set(addresses)
    return any(vip.address in advertised for vip in instance.virtual_ipaddress)


def explain_other_cluster(instance: VrrpInstance, addresses: Sequence[Address], rejected: Rejected) -> Rejected:
    """Replace the advice for our own directors. The reason stays, because it selects the counter."""
    if rejected.reason is Reason.CARP:
        return rejected
    detail = f"another cluster uses virtual_router_id {instance.virtual_router_id}"
    if addresses:
        detail += f" for {list_vips(addresses)}"
    return Rejected(rejected.reason, f"{detail}; give one of the two clusters a free ID")


class Strangers:
    """The refused senders that have our virtual router ID, but none of our VIPs.

    Some routers do not compare addresses, and yield to our master. No capture shows them after
    that, so `pyvrrp doctor` needs this record.
    """

    __slots__ = ("_count", "_count_until", "by_source")

    def __init__(self) -> None:
        self.by_source: dict[Address, Stranger] = {}
        """The latest sender is at the end."""
        self._count = 0
        self._count_until: Micros = 0

    def count_refusal(self, at: Micros) -> bool:
        """Count a refused advertisement. Returns whether there is time to classify its sender.

        That costs several times as much as the refusal, and a flood must not delay our advertisements.
        """
        if at >= self._count_until:
            self._count, self._count_until = 0, at + SECOND
        self._count += 1
        return self._count <= MAX_CLASSIFIED

    def remember(self, advert: ReceivedAdvert, membership: Membership, at: Micros, master_since: Micros | None) -> None:
        """Note a refused advertisement. `master_since` is None unless this director is MASTER."""
        self.forget(advert.source)
        if membership is Membership.OURS or advert.priority == 0:
            return
        if len(self.by_source) >= _MAX_STRANGERS:
            self.forget(next(iter(self.by_source)))
        self.by_source[advert.source] = Stranger(
            source=str(advert.source),
            membership=membership,
            addresses=tuple(map(str, advert.addresses[:_MAX_ADDRESSES])),
            advert_int=advert.advert_int,
            last_advert=at,
            silent_since_takeover=master_since is not None and at - master_since < _YIELD_TIME,
        )

    def forget(self, source: Address) -> None:
        self.by_source.pop(source, None)

    def note_takeover(self, at: Micros) -> None:
        """Mark those that have advertised until now. A later advertisement removes the mark."""
        for source, stranger in self.by_source.items():
            if stranger.is_recent(at):
                self.by_source[source] = replace(stranger, silent_since_takeover=True)

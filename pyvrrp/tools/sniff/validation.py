"""Finds out whether the instances of a configuration would accept an advertisement, with the code of the daemon."""

from __future__ import annotations

from collections.abc import Collection
from typing import NamedTuple

from pyvrrp.core.vrrp.authenticators import make_authenticator
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.receiver import DUPLICATE, Authenticator, Clock, Rejected, validate
from pyvrrp.core.vrrp.senders import classify, explain_other_cluster, is_kept_apart
from pyvrrp.core.vrrp.snapshot import Membership
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.time_units import Micros
from pyvrrp.wire.frames import Advert


def describe_refusal(rejected: Rejected | None) -> str | None:
    return None if rejected is None else f"{rejected.reason.value}: {rejected.detail}"


class Verdict(NamedTuple):
    """What the daemon would do with an advertisement."""

    instance: str = ""
    """Name of the instance; empty if none matches."""
    rejected: Rejected | None = None
    membership: Membership | None = None
    is_kept_apart: bool = False
    """The instance would never get the advertisement."""

    def explain(self, interface: str, advert: Advert) -> str | None:
        """Why the advertisement is not accepted; None if it is."""
        if not self.instance:
            where = f" on {interface}" if interface else ""
            return f"no instance has virtual router id {advert.virtual_router_id}{where}"
        if self.is_kept_apart:
            return "it is from another cluster, which unicast or its multicast group keeps apart"
        return describe_refusal(self.rejected)


class Validator:
    """Checks advertisements against a configuration, including replay protection."""

    def __init__(self, config: Config, own_addresses: Collection[Address] | None = None) -> None:
        """`own_addresses`: those of the director, if they are known."""
        self._own_addresses = own_addresses
        self._instances = config.vrrp_instances
        clock = Clock()  # times are microseconds since 1970 here
        self._credentials: dict[str, Authenticator | None] = {
            instance.name: make_authenticator(instance, clock, None) for instance in config.vrrp_instances
        }

    def examine(self, at: Micros, interface: str, advert: Advert) -> Verdict:
        """`at`: microseconds since 1970. `interface`: where the packet arrived; empty if unknown."""
        instance = self._instance(interface, advert)
        if instance is None:
            return Verdict()
        if is_kept_apart(instance, advert.source, advert.destination, advert.addresses, self._own_addresses):
            return Verdict(instance.name, membership=Membership.OTHER_CLUSTER, is_kept_apart=True)
        datagram = DatagramReceived(
            at,
            instance.interface,
            advert.source,
            advert.destination,
            advert.ttl,
            advert.payload,
            advert.protocol,
            advert.identification,
        )
        result = validate(instance, datagram, self._credentials[instance.name])
        if not isinstance(result, Rejected) or result is DUPLICATE:
            return Verdict(instance.name, None, classify(instance, advert.source, advert.addresses, None))
        membership = classify(instance, advert.source, advert.addresses, result.reason)
        if membership is Membership.OTHER_CLUSTER:
            result = explain_other_cluster(instance, advert.addresses, result)
        return Verdict(instance.name, result, membership)

    def _instance(self, interface: str, advert: Advert) -> VrrpInstance | None:
        """Find the instance in the same way as `Router`. The interface of a capture may be unknown."""
        near = [instance for instance in self._instances if interface in ("", instance.interface)]
        router = advert.virtual_router_id, advert.source.version
        found = [instance for instance in near if (instance.virtual_router_id, instance.family) == router]
        found = found or [
            instance for instance in near if any(own.address in advert.addresses for own in instance.virtual_ipaddress)
        ]
        peers = (instance for instance in found if advert.source in instance.unicast_peer)
        return next(peers, found[0] if found else None)

"""Finds out whether the instances of a configuration would accept an advertisement, with the code of the daemon."""

from __future__ import annotations

from pyvrrp.core.vrrp.authenticators import make_authenticator
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.receiver import DUPLICATE, Authenticator, Clock, Rejected, validate
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.units import Micros
from pyvrrp.wire.frames import Advert


def describe_refusal(rejected: Rejected | None) -> str | None:
    return None if rejected is None else f"{rejected.reason.value}: {rejected.detail}"


class Validator:
    """Checks advertisements against a configuration, including replay protection."""

    def __init__(self, config: Config) -> None:
        self._instances = config.vrrp_instances
        clock = Clock()  # times are microseconds since 1970 here
        self._credentials: dict[str, Authenticator | None] = {
            instance.name: make_authenticator(instance, clock, None) for instance in config.vrrp_instances
        }

    def check(self, at: Micros, interface: str, advert: Advert) -> tuple[str, str | None]:
        """Return the instance's name (empty if none matches) and why it refuses the advertisement (None: it does not).

        `at`: microseconds since 1970. `interface`: where the packet arrived; empty if unknown.
        """
        name, rejected = self.find_refusal(at, interface, advert)
        if not name:
            where = f" on {interface}" if interface else ""
            return "", f"no instance has virtual router id {advert.virtual_router_id}{where}"
        return name, describe_refusal(rejected)

    def find_refusal(self, at: Micros, interface: str, advert: Advert) -> tuple[str, Rejected | None]:
        """As `check`, but with the refusal as a value. It is also None if no instance matches."""
        instance = self._instance(interface, advert)
        if instance is None:
            return "", None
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
        if isinstance(result, Rejected) and result is not DUPLICATE:
            return instance.name, result
        return instance.name, None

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

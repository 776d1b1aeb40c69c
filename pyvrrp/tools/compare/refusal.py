"""Sends an advertisement from one configured instance to another, without a network.

The daemon's own code builds and validates it, so every setting that can make a director refuse it is covered.
"""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_address
from itertools import product
from typing import Final

from pyvrrp.core.vrrp.advertiser import Advertiser, addresses_that_fit
from pyvrrp.core.vrrp.authenticators import make_authenticator
from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.receiver import Clock, Reason, Rejected, validate
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address

_ANY_SENDER: Final = {4: ip_address("192.0.2.1"), 6: ip_address("fe80::1")}
"""A placeholder for an address of the sender's interface, by IP version."""
_DEFAULT_TTL: Final = 64
"""What Linux uses if the configuration does not choose the TTL."""
_MTU: Final = 1500
_ANY_KEY: Final = bytes(32)


def refusal(sender: VrrpInstance, receiver: VrrpInstance) -> Rejected | None:
    """Why `receiver` refuses the advertisements of `sender`. None if it accepts them.

    Addresses that the configurations do not name are chosen so that the advertisement is accepted, if possible.
    """
    sender, receiver = _with_known_keys(sender, receiver), _with_known_keys(receiver, sender)
    first: Rejected | None = None
    for datagram in _datagrams(sender, receiver):
        result = validate(receiver, datagram, make_authenticator(receiver, Clock(), None))
        if not isinstance(result, Rejected) or result.reason is Reason.OWNER:
            return None
        first = first or result
    return first


def _datagrams(sender: VrrpInstance, receiver: VrrpInstance) -> Iterator[DatagramReceived]:
    """The advertisement, with each pair of addresses that the two directors may have."""
    sources: Sequence[Address]
    if sender.mcast_src_ip is not None:
        sources = (sender.mcast_src_ip,)
    else:
        sources = receiver.unicast_peer or (_ANY_SENDER[sender.mcast_dst_ip.version],)
    known = receiver.mcast_src_ip
    wanted = (known,) if known in sender.unicast_peer else sender.unicast_peer or (sender.mcast_dst_ip,)
    for source, destination in product(sources, wanted):
        advertiser = Advertiser(sender)
        authenticator = make_authenticator(sender, Clock(), None)
        advertiser.configure(sender, source, addresses_that_fit(sender, _MTU), authenticator)
        for packet in advertiser.advertisements(sender.priority, 0):
            if destination in packet.destinations:
                ttl = _DEFAULT_TTL if packet.ttl is None else packet.ttl
                message, protocol, number = packet.message, packet.protocol, packet.identification
                yield DatagramReceived(0, receiver.interface, source, destination, ttl, message, protocol, number)


def _with_known_keys(instance: VrrpInstance, other: VrrpInstance) -> VrrpInstance:
    """Use one value for each key that either director reads from a file: the other director's files are not here."""
    hmac = instance.auth_hmac
    if hmac is None or other.auth_hmac is None:
        return instance
    in_files = {key.number for key in (*hmac.keys, *other.auth_hmac.keys) if key.file is not None}
    keys = tuple(replace(key, value=_ANY_KEY) if key.number in in_files else key for key in hmac.keys)
    return replace(instance, auth_hmac=replace(hmac, keys=keys))

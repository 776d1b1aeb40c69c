"""Decides from the results of `gateway_pings` where the packets for a VIP go, and makes sentences about that."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from enum import Enum, StrEnum, auto
from typing import Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.wire.probes import Echo, EchoKind

MANUAL: Final = 'see "The VIP has moved, but clients do not follow" in troubleshooting.md'
PING_TTL: Final = 8
"""An EVPN fabric routes a packet twice on its way to a neighbor."""


class Delivery(StrEnum):
    HERE = "here"
    """The gateway sends the packets to this director."""
    ONE_WAY = "one way"
    """The same, but it answers only this director's own address. Packets from the VIP may be dropped on the way."""
    DETOUR = "detour"
    """It sends them to another machine, which forwards them to this director."""
    ELSEWHERE = "elsewhere"
    """It sends them to another machine."""
    LOST = "lost"
    """Nothing shows where they go, although a ping for comparison was answered."""
    UNKNOWN = "unknown"
    """Nothing was answered, or nothing was sent."""

    @property
    def is_here(self) -> bool:
        """Whether the packets arrive at this director."""
        return self in (Delivery.HERE, Delivery.ONE_WAY, Delivery.DETOUR)


@frozen(kw_only=True)
class GatewayAnswer:
    """The result for one VIP. It has only plain values, because a child process sends it as JSON."""

    vip: str
    is_master: bool = False
    """Whether this director asked as the master of the VIP."""
    delivery: Delivery = Delivery.UNKNOWN
    gateway: str = ""
    """Empty if no gateway could be asked."""
    gateway_mac: str = ""
    has_returned: bool = False
    """A ping for the VIP has come back through the gateway. So the gateway forwards packets into this network."""
    is_translated: bool = False
    """That ping came back with another source address (NAT)."""
    other_mac: str = ""
    """With ELSEWHERE or DETOUR on the master: the MAC address of the other machine."""
    last_hop: str = ""
    """On the master: the MAC address from which the packets for the VIP arrive."""
    doubt: str = ""
    """Why this does not show whether clients are served, as the end of a sentence."""


class Ping(Enum):
    """The pings for one VIP. All but the last two go to the MAC address of the gateway."""

    THROUGH = auto()
    """From the own address to the VIP. The gateway forwards it as it forwards the packets of clients."""
    FROM_VIP = auto()
    """From the VIP to the gateway. The answer takes the same way."""
    FROM_VIP_EXPIRING = auto()
    """From the VIP with the TTL 1, as traceroute sends it. A gateway that drops pings may still report the error."""
    FROM_OWN = auto()
    FROM_OWN_EXPIRING = auto()
    """These two are the same from the own address, for comparison."""
    DIRECT = auto()
    """From a backup to the MAC address of the master, for comparison."""
    TO_DETOUR = auto()
    """For the gateway, with the TTL 1, to the MAC address of a detour. Only a part of the gateway can reply."""


PINGS_FROM_VIP: Final = frozenset({Ping.FROM_VIP, Ping.FROM_VIP_EXPIRING})
_FOR_COMPARISON: Final = frozenset({Ping.FROM_OWN, Ping.FROM_OWN_EXPIRING, Ping.DIRECT})
_PAIRS: Final = ((Ping.FROM_VIP, Ping.FROM_OWN), (Ping.FROM_VIP_EXPIRING, Ping.FROM_OWN_EXPIRING))
"""The answers to both pings of a pair leave the gateway with the same TTL."""


class Hop(NamedTuple):
    """From where a packet has arrived."""

    mac: bytes
    ttl: int


class Evidence:
    """What has arrived for one VIP, and the verdict."""

    def __init__(self, gateway: GatewayAnswer, own_address: Address, own_macs: Collection[bytes]) -> None:
        """`gateway` is the answer without a verdict."""
        self._gateway = gateway
        self._gateway_mac = parse_mac(gateway.gateway_mac)
        self._is_master = gateway.is_master
        self._own_address = own_address
        self._own_macs = own_macs
        self._answered: dict[Ping, Hop] = {}
        self._returned: Hop | None = None
        """How the ping THROUGH has come back."""
        self._gateway_macs = {self._gateway_mac}
        """A gateway can have several, for example with VRRP or MLAG."""
        self._is_translated = False
        self._has_new_client = False
        self._other_mac = b""
        """Where a packet for the VIP went, if not to this machine."""
        self._is_routed_away = False

    def note_ping(self, ping: Ping, echo: Echo, target_mac: bytes, hop: Hop) -> None:
        """Judge a ping for this VIP, or an answer to it, that has arrived."""
        is_for_us = target_mac in self._own_macs
        if target_mac == self._gateway_mac:
            return  # a switch or another interface of this machine shows us our own frame
        if echo.kind is EchoKind.REQUEST:
            if ping is Ping.THROUGH and is_for_us:
                self._returned = hop
                self._is_translated = echo.source != self._own_address
            elif ping is Ping.THROUGH:
                self._other_mac = target_mac  # the switch floods frames for a machine that is gone
        elif ping in PINGS_FROM_VIP and not is_for_us:
            self._other_mac = target_mac
        elif ping is not Ping.THROUGH:
            self._answered[ping] = hop
            if ping in _FOR_COMPARISON or (ping is Ping.TO_DETOUR and echo.kind is EchoKind.REPLY):
                self._gateway_macs.add(hop.mac)
        elif echo.kind is EchoKind.REPLY:
            self._answered[ping] = hop
            self._is_routed_away = hop.mac == self._gateway_mac
            self._other_mac = hop.mac

    def note_client(self, target_mac: bytes, source_mac: bytes) -> None:
        """A real client opens a connection to the VIP. That is the only evidence if the gateway drops all pings."""
        if source_mac == self._gateway_mac and target_mac in self._own_macs:
            self._has_new_client = True

    @property
    def _has_returned(self) -> bool:
        return self._returned is not None

    @property
    def _answers_vip(self) -> bool:
        return not PINGS_FROM_VIP.isdisjoint(self._answered)

    @property
    def _answers_own(self) -> bool:
        return not _FOR_COMPARISON.isdisjoint(self._answered)

    @property
    def _last_hop(self) -> Hop | None:
        return self._answered.get(Ping.FROM_VIP) or self._answered.get(Ping.FROM_VIP_EXPIRING) or self._returned

    @property
    def _has_extra_hop(self) -> bool:
        """Whether the packets for the VIP have a longer way than those for the own address."""
        for from_vip, from_own in _PAIRS:
            if from_vip in self._answered and from_own in self._answered:
                return self._answered[from_vip].ttl < self._answered[from_own].ttl
        # A stateful firewall on the detour forwards a request, but no answer to a ping that it has not seen.
        return self._answers_own and self._returned is not None and self._returned.ttl < PING_TTL - 1

    @property
    def detour(self) -> bytes | None:
        """On the master: the MAC address of a machine between the gateway and the VIP."""
        hop = self._last_hop
        if hop is None or hop.mac in self._gateway_macs or not self._has_extra_hop:
            return None
        return hop.mac

    @property
    def is_decided(self) -> bool:
        if self._is_master:
            return Ping.TO_DETOUR in self._answered if self.detour else self._answers_vip
        return self._has_returned or Ping.THROUGH in self._answered

    def answer(self) -> GatewayAnswer:
        answer = replace(
            self._gateway,
            has_returned=self._has_returned,
            is_translated=self._is_translated,
        )
        return self._as_master(answer) if self._is_master else self._as_backup(answer)

    def _as_master(self, answer: GatewayAnswer) -> GatewayAnswer:
        gateway = f"the gateway {answer.gateway}"
        only_own = f"{gateway} answers this director's own address, but not the VIP"
        only_own += "; a switch or hypervisor may block the VIP"
        if self._last_hop is not None:
            answer = replace(answer, last_hop=self._last_hop.mac.hex(":"))
        if self.detour:
            return replace(answer, delivery=Delivery.DETOUR, other_mac=answer.last_hop)
        if self._answers_vip or (self._has_returned and not self._answers_own):
            return replace(answer, delivery=Delivery.HERE)
        if self._has_returned:
            return replace(answer, delivery=Delivery.ONE_WAY, doubt=only_own)
        if self._is_routed_away:  # or it is the other master on an isolated switch port
            return GatewayAnswer(vip=answer.vip, doubt=f"{gateway} seems to route the VIP to another network")
        if self._other_mac:
            return replace(answer, delivery=Delivery.ELSEWHERE, other_mac=self._other_mac.hex(":"))
        if self._answers_own:
            return replace(answer, delivery=Delivery.LOST, doubt=only_own)
        return replace(answer, doubt=f"{gateway} answers no ping")

    def _as_backup(self, answer: GatewayAnswer) -> GatewayAnswer:
        gateway = f"the gateway {answer.gateway}"
        if self._has_returned:
            return replace(answer, delivery=Delivery.HERE)
        if Ping.THROUGH in self._answered:
            return replace(answer, delivery=Delivery.ELSEWHERE)
        if self._has_new_client:
            return replace(answer, delivery=Delivery.HERE)
        if Ping.DIRECT in self._answered:
            doubt = f"{gateway} does not forward a ping to the other director"
            return replace(answer, delivery=Delivery.LOST, doubt=doubt)
        return replace(answer, doubt=f"the other director answers no ping, neither directly nor through {gateway}")


def parse_mac(text: str) -> bytes:
    return bytes.fromhex(text.replace(":", ""))


def name_vips(answers: Iterable[GatewayAnswer]) -> str:
    return listing([answer.vip for answer in answers], short=True)


def name_gateways(answers: Iterable[GatewayAnswer]) -> str:
    """``the gateway 192.0.2.254``, or ``the gateway at 192.0.2.254 and fe80::1``."""
    addresses = list(dict.fromkeys(answer.gateway for answer in answers))
    if len(addresses) == 1:
        return f"the gateway {addresses[0]}"
    return f"the gateway at {listing(addresses)}"


def describe(finding: str, untested: Sequence[GatewayAnswer]) -> str:
    """Return one sentence with the `finding`, which may be empty, and with the VIPs that were not tested."""
    parts = [finding] if finding else []
    if untested:
        doubt = untested[0].doubt
        if any(answer.doubt != doubt for answer in untested):
            doubt = f"for {untested[0].vip}, {doubt}"
        parts.append(f"clients of {name_vips(untested)} behind a router were not tested: {doubt}")
    sentence = "; ".join(parts)
    return f"{sentence[0].upper()}{sentence[1:]}." if sentence else ""

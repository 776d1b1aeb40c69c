"""Where the default gateway delivers the packets for a VIP: the results of `gateway`, and sentences about them."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from pyvrrp.sentences import listing

MANUAL: Final = 'see "The VIP has moved, but clients do not follow" in troubleshooting.md'


class Delivery(StrEnum):
    HERE = "here"
    """The gateway sends the packets to this director."""
    ONE_WAY = "one way"
    """The same, but it answers only this director's own address. Packets from the VIP may be dropped on the way."""
    ELSEWHERE = "elsewhere"
    """It sends them to another machine."""
    LOST = "lost"
    """Nothing shows where they go, although a ping for comparison was answered."""
    UNKNOWN = "unknown"
    """Nothing was answered, or nothing was sent."""

    @property
    def is_here(self) -> bool:
        return self in (Delivery.HERE, Delivery.ONE_WAY)


@dataclass(frozen=True, slots=True, kw_only=True)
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
    """With ELSEWHERE on the master: the MAC address of the other machine."""
    doubt: str = ""
    """Why this does not show whether clients are served, as the end of a sentence."""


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

"""What to ask, and the results."""

from __future__ import annotations

from dataclasses import dataclass, field
from enum import StrEnum
from typing import Final, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.model.arp_limits import NO_LIMITS, ArpLimits
from pyvrrp.net import Address, Interface

DNS_PORT: Final = 53
_SIP_PORT: Final = 5060
PARTLY_TESTED: Final = "the test may not have reached every real server"
ARP_LIMIT: Final = "the configuration's limit for ARP and neighbor discovery left no time"


@dataclass(frozen=True, slots=True, order=True)
class Port:
    number: int
    protocol: str = "tcp"
    """`tcp`, `udp` or `sctp`."""
    is_virtual_server: bool = field(default=False, compare=False)
    nat_servers: frozenset[Address] = field(default=frozenset(), compare=False)
    """The real servers of a virtual server with NAT."""
    tunnel_servers: frozenset[Address] = field(default=frozenset(), compare=False)
    """Those with TUN."""
    connections: int = field(default=0, compare=False)
    """How many further connections a thorough test opens, so that each real server gets one."""
    may_be_marked: bool = field(default=False, compare=False)
    """Whether a firewall mark may lead it to a virtual server."""
    why_partial: str = field(default="", compare=False)
    """Why `connections` may miss a real server."""
    ops_servers: frozenset[Address] = field(default=frozenset(), compare=False)
    """The `nat_servers` whose UDP answers IPVS does not translate, because of `ops`."""

    @classmethod
    def parse(cls, text: str) -> Port:
        """Read ``80``, ``80/tcp`` or ``53/udp``. Raises ValueError, with a message for the operator."""
        number, _, protocol = text.lower().partition("/")
        is_number = number.isascii() and number.isdigit() and len(number) <= 5 and 0 < int(number) <= 65535
        if not is_number or protocol not in ("", "tcp", "udp"):
            raise ValueError(f"{text!r} is not a port, such as 443 or 53/udp")
        return cls(int(number), protocol or "tcp")

    @property
    def is_dns(self) -> bool:
        return self.protocol == "udp" and self.number == DNS_PORT

    @property
    def is_sip(self) -> bool:
        return self.protocol == "udp" and self.number == _SIP_PORT

    @property
    def has_request(self) -> bool:
        """Whether a test knows how to get an answer from it."""
        return self.protocol == "tcp" or self.is_dns or self.is_sip

    def __str__(self) -> str:
        return f"{self.number}/{self.protocol}"


VipPort: TypeAlias = tuple[Address, Port]
"""A port of one VIP."""


@frozen(kw_only=True)
class Vip:
    """A VIP, and the ports to ask."""

    address: Interface
    device: str
    """The device that has the address on the master. It can be a VMAC device, or lo."""
    interface: str
    """The interface of its instance."""
    is_here: bool
    """Whether this director is the master. Otherwise the answer must come from another machine."""
    ports: tuple[Port, ...] = ()
    arp_limits: ArpLimits = field(default=NO_LIMITS, compare=False, repr=False)
    """The limits of its configuration, which all questions must keep."""


class Result(StrEnum):
    ANSWERED = "answers"
    REFUSED = "refused"
    """A TCP reset, or ICMP port unreachable: nothing listens, or a firewall rejects the packet in this way."""
    OTHER_ADDRESS = "wrong address"
    """The answer came from another address than the VIP, so clients drop it."""
    SILENT = "no answer"
    """Nothing came, or an ICMP error of a firewall or a router. Other clients may get an answer."""
    NOT_ASKED = "cannot be asked"
    """Programs read this value in JSON, so it stays. People get the words of `describe_result`."""


def describe_result(result: str) -> str:
    """Return the value of a `Result` as tables and messages print it."""
    return "cannot be tested" if result == Result.NOT_ASKED else str(result)


class Reaction(StrEnum):
    """What a program does with a connection on which it gets nothing. The kernel accepts connections without it."""

    NORMAL = "normal"
    """It sends a greeting, or closes the connection after the client."""
    CLOSES = "closes the connection at once"
    """As a proxy without a working server does."""
    NONE = "does not react to the connection"
    """As a program that hangs does."""


@frozen
class PortAnswer:
    port: Port
    result: Result
    detail: str = ""
    """Why it cannot be tested, or the error that came instead of an answer."""
    sender: Address | None = None
    """With OTHER_ADDRESS or `unanswered`: where the answer came from, if not from the VIP."""
    rcode: int | None = None
    """The response code of a name server for the name localhost (`wire.dns.RCODES`)."""
    reaction: Reaction | None = None
    """None if it was not watched. Some working programs do not react normally, so only a comparison means something."""
    unanswered: int = 0
    """With ANSWERED: how many of `Port.connections` got no answer that a client accepts. `detail` describes them."""
    is_partial: bool = False
    """With ANSWERED: the connections may have missed a real server. `detail` says why."""
    is_reset: bool = False
    """With REFUSED: a TCP reset was seen, and no ICMP error, with which firewalls usually reject packets."""
    mac: bytes | None = field(default=None, compare=False, repr=False)
    """The source of the frame with the answer; None if a socket has asked."""

    @property
    def text(self) -> str:
        """``answers from 192.0.2.1``, ``no answer: no route to host``."""
        if self.result is Result.OTHER_ADDRESS:
            return f"answers from {self.sender}"
        result = describe_result(self.result)
        return f"{result}: {self.detail}" if self.detail else result


@frozen(kw_only=True)
class VipAnswer:
    vip: Vip
    source: Address | None
    """The address of this machine from which the ports were asked; None if it has none."""
    device: str
    """The device through which another machine was asked."""
    macs: tuple[str, ...] | None
    """Who answered ARP or neighbor discovery. None if that was not asked: on the master, without root, on a device
    without ARP, or because of a limit."""
    ports: tuple[PortAnswer, ...]
    """In the order of `vip.ports`."""
    is_limited: bool = False
    """Whether a part of the test was left out, to keep `vip.arp_limits`."""

    @property
    def is_unreachable(self) -> bool:
        """Whether nobody answered ARP or neighbor discovery, and no route led to the address either."""
        reached = (Result.ANSWERED, Result.REFUSED, Result.OTHER_ADDRESS)
        return self.macs == () and not any(answer.result in reached for answer in self.ports)

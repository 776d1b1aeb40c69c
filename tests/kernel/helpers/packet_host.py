"""A real IPVS that gets single packets, with the addresses of `simulated_ipvs` in the unit tests."""

from __future__ import annotations

import socket
import struct
from ipaddress import IPv4Address

from tests.kernel.helpers.ipvs_host import IpvsHost
from tests.topology.helpers.net import inside

CLIENT, VIP, SERVER = "198.18.0.1", "192.0.2.10", "192.0.2.21"
_FLAGS = {"FIN": 0x11, "SYN": 0x02, "RST": 0x04, "ACK": 0x10, "SYN-ACK": 0x12}
_MAC = "02:00:00:00:00:01"


class PacketHost(IpvsHost):
    """Packets arrive on a veth pair, and leave through a dummy device. Nobody answers them."""

    def __init__(self) -> None:
        super().__init__()
        self.host.set_sysctls(
            "net.ipv4.ip_forward=1", "net.ipv4.conf.all.rp_filter=0", "net.ipv4.conf.default.rp_filter=0"
        )
        self.host.run_ip(
            f"link add eth0 address {_MAC} type veth peer name sender",
            "link add sink type dummy",
            *(f"link set {device} up" for device in ("eth0", "sender", "sink")),
            f"address add {VIP} dev eth0",
            "route add default dev sink",
        )
        with inside(self.host.namespace):
            self._socket = socket.socket(socket.AF_PACKET, socket.SOCK_RAW)
        self._socket.bind(("sender", 0))

    def send(self, kind: str, source: tuple[str, int], target: tuple[str, int]) -> None:
        """`kind` is UDP, or the flags of a TCP segment. IPVS checks only the checksum of the IP header."""
        if kind == "UDP":
            protocol, payload = socket.IPPROTO_UDP, struct.pack("!3H2x", source[1], target[1], 8)
        else:
            protocol, payload = socket.IPPROTO_TCP, struct.pack("!2H8x2B6x", source[1], target[1], 5 << 4, _FLAGS[kind])
        addresses = IPv4Address(source[0]).packed + IPv4Address(target[0]).packed
        header = bytearray(struct.pack("!BxH4xBB2x", 0x45, 20 + len(payload), 64, protocol) + addresses)
        header[10:12] = (-int.from_bytes(header) % 0xFFFF).to_bytes(2)
        self._socket.send(2 * bytes.fromhex(_MAC.replace(":", "")) + b"\x08\x00" + header + payload)

    def close(self) -> None:
        self._socket.close()
        super().close()

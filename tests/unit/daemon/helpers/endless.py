"""Gives endless input to a part of the daemon, and prints how it was refused.

    python -m tests.unit.daemon.helpers.endless advertisements|netlink|fifo

The caller limits the memory and the processor time of this process.
"""

from __future__ import annotations

import ctypes
import socket
import subprocess
import sys
import tempfile
from contextlib import suppress
from ipaddress import IPv4Address
from threading import Thread

CLONE_NEWNET = 0x40000000


def advertisements() -> str:
    """Advertisements of the maximum size arrive faster than they are read."""
    from pyvrrp.errors import WireError
    from pyvrrp.kernel.sockets.packets import LinuxPackets
    from pyvrrp.net import IPPROTO_VRRP
    from pyvrrp.wire import vrrp

    assert ctypes.CDLL(None).unshare(CLONE_NEWNET) == 0, "it needs root"
    subprocess.run(["ip", "link", "set", "lo", "up"], check=True)
    here = IPv4Address("127.0.0.1")
    packets = LinuxPackets()
    packets.open("lo", 1, here, [51])
    advert = vrrp.encode_v2(vrrp.AdvertV2(virtual_router_id=51, priority=100, advert_int=1, addresses=(here,)))
    refused: set[str] = set()

    def received(*datagram: object) -> None:
        payload = datagram[5]
        assert isinstance(payload, bytes)
        try:
            vrrp.decode_v2(payload)
        except WireError as error:
            refused.add(str(error))

    with socket.socket(socket.AF_INET, socket.SOCK_RAW, IPPROTO_VRRP) as sender:
        for _ in range(10):
            for _ in range(500):
                sender.sendto(advert.ljust(65_515, b"\0"), (str(here), 0))
            assert 0 < packets.receive(received) <= 128
    return " ".join(refused)


def netlink() -> str:
    """A list of addresses has no end."""
    from pyvrrp.errors import KernelError
    from pyvrrp.kernel.devices import rtnetlink
    from pyvrrp.kernel.netlink import HEADER, NETLINK_ROUTE, Netlink

    kernel = Netlink(NETLINK_ROUTE)
    kernel.close()
    kernel._socket, answering = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    message = HEADER.pack(60_000, rtnetlink.RTM_NEWADDR, 2, 1, 0) + bytes(60_000 - HEADER.size)

    def answer() -> None:
        with suppress(OSError):
            while True:
                answering.send(message)

    Thread(target=answer, daemon=True).start()
    try:
        rtnetlink.dump_addresses(kernel)
    except KernelError as error:
        return str(error)
    return "all of it was read"


def fifo() -> str:
    """No program reads the FIFO. All lines together are larger than the memory of this process."""
    import asyncio

    from pyvrrp.notify.fifo import FifoConfig, Fifos

    lines: list[str] = []

    async def write(directory: str) -> None:
        fifos = Fifos(lambda command: None, lambda user, group: None, lambda level, text: lines.append(text))  # type: ignore[arg-type,return-value]
        fifos.configure([FifoConfig(keyword="notify_fifo", path=f"{directory}/fifo")])
        while fifos._tasks:
            await asyncio.sleep(0.01)
        for _ in range(40_000):
            fifos.write("x" * 4000)
        fifos.close()

    with tempfile.TemporaryDirectory() as directory:
        asyncio.run(write(directory))
    return "\n".join(lines)


if __name__ == "__main__":
    sys.stdout.write({"advertisements": advertisements, "netlink": netlink, "fifo": fifo}[sys.argv[1]]())

"""Hosts made of network namespaces, and the cables between them.

The namespace of the tests is not changed. Names contain a random number, so that several test runs at the same time do
not disturb each other. `Net.close` removes everything, also after a failed test.
"""

from __future__ import annotations

import contextlib
import fcntl
import functools
import os
import re
import secrets
import signal
import socket
import struct
import subprocess
import tempfile
import time
from array import array
from collections.abc import Iterator, Sequence
from pathlib import Path
from typing import Any

from pyroute2 import IPRoute, netns

from pyvrrp.kernel import saved_settings
from pyvrrp.kernel.devices.rtnetlink import IFA_F_NODAD
from pyvrrp.kernel.process.child import is_runnable
from tests.waiting import until

SIOCGIFCONF = 0x8912
"""Read all IPv4 addresses of the namespace (netdevice(7))."""
IFCONF = struct.Struct("@iP")
SIOCGIFINDEX, SIOCGIFFLAGS, SIOCSIFFLAGS = 0x8933, 0x8913, 0x8914
IFREQ = struct.Struct("@16si20x")
IFF_UP = 1
RTF_LOCAL = 0x80000000
FLUSH_REPEATED = "*** Flush remains incomplete"
"""`ip address flush` has removed the addresses ten times, and a daemon has restored some of them each time."""
ADDED_WITHOUT_DAD = re.compile(r"(?:add|replace) ([0-9a-f]*:[0-9a-f:]+)[^;\n]* nodad")


@contextlib.contextmanager
def inside(namespace: str) -> Iterator[None]:
    """Sockets that are opened in this context belong to the namespace.

    Each thread returns to its own namespace. With `pushns` of pyroute2, all threads would share one stack.
    """
    with open("/proc/thread-self/ns/net", "rb") as home:
        netns.setns(namespace)
        try:
            yield
        finally:
            netns.setns(home.fileno())


class Host:
    """A network namespace. Frequent steps avoid pyroute2, which takes ten times as long as `ip`."""

    def __init__(self, name: str, namespace: str) -> None:
        self.name = name
        self.namespace = namespace
        subprocess.run(["ip", "netns", "add", namespace], check=True)
        with inside(namespace):
            self._socket = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._settings = f"{saved_settings.namespace()}.[0-9]*"  # a pid follows; PID.sock must not match
        self.set_link("lo", up=True)

    @functools.cached_property
    def netlink(self) -> Any:
        with inside(self.namespace):
            return IPRoute()

    def _ask(self, request: int, device: str, value: int = 0) -> int:
        """A request of netdevice(7) about a device."""
        try:
            answer = fcntl.ioctl(self._socket, request, IFREQ.pack(device.encode(), value))
        except OSError as error:
            raise LookupError(f"{self.name}: {device}: {error.strerror}") from error
        return int(IFREQ.unpack(answer)[1])

    def index(self, device: str) -> int:
        return self._ask(SIOCGIFINDEX, device)

    def read_net(self, file: str) -> str:
        """A file of its /proc/net."""
        with inside(self.namespace):
            return Path("/proc/thread-self/net", file).read_text()

    def set_link(self, device: str, *, up: bool) -> None:
        flags = self._ask(SIOCGIFFLAGS, device) & 0xFFFF
        self._ask(SIOCSIFFLAGS, device, flags | IFF_UP if up else flags & ~IFF_UP)

    def add_address(self, device: str, *addresses: str) -> None:
        """Add addresses with their prefix lengths."""
        self.run_ip(*(f"address add {address} dev {device}" for address in addresses))

    def addresses(self, device: str | None = None) -> list[str]:
        """Addresses with prefix length, of one device or of all."""
        wanted = None if device is None else self.index(device)
        return [
            f"{message.get('address')}/{message['prefixlen']}"
            for message in self.netlink.get_addr()
            if wanted in (None, message["index"])
        ]

    def holds(self, address: str) -> bool:
        """`address` without prefix length."""
        if ":" in address:
            return any(held.partition("/")[0] == address for held in self.addresses())
        # Tests ask for IPv4 addresses all the time. This takes a hundredth of the time of `addresses`.
        buffer = array("B", bytes(1 << 16))
        place, length = buffer.buffer_info()
        length, _ = IFCONF.unpack(fcntl.ioctl(self._socket, SIOCGIFCONF, IFCONF.pack(length, place)))
        wanted = socket.inet_aton(address)
        return any(buffer[at : at + 4].tobytes() == wanted for at in range(20, length, IFREQ.size))

    def run(self, *argv: str, check: bool = True) -> str:
        """Standard output of a command run here."""
        return self._run(argv, None, check=check)

    def run_ip(self, *commands: str) -> None:
        """Run several `ip` commands in one process."""
        self._run(("ip", "-batch", "-"), "\n".join(commands), check=True)

    def set_sysctls(self, *settings: str) -> None:
        """Change kernel settings of the namespace, such as `net.ipv4.ip_forward=1`."""
        with inside(self.namespace):
            for name, _, value in (setting.partition("=") for setting in settings):
                Path("/proc/sys", *name.split(".")).write_text(value)

    def _run(self, argv: Sequence[str], given: str | None, *, check: bool) -> str:
        # `ip netns exec` is one more process. Only programs that read /sys need it.
        direct = argv[0] in ("ip", "ipvsadm", "nft", "sysctl", "tc")
        with inside(self.namespace) if direct else contextlib.nullcontext():
            done = subprocess.run(
                argv if direct else self.command(*argv), input=given, capture_output=True, text=True, check=False
            )
        if check and done.returncode and not done.stderr.startswith(FLUSH_REPEATED):
            raise AssertionError(
                f"{self.name}: {' '.join(argv)}: status {done.returncode}: {done.stderr or done.stdout}"
            )
        if added := ADDED_WITHOUT_DAD.findall(" ".join((*argv, given or ""))):
            until(lambda: self._accepts_packets(added), f"{self.name} has local routes for {added}")
        return done.stdout

    def _accepts_packets(self, addresses: Sequence[str]) -> bool:
        """Whether those of the IPv6 addresses that the host has are ready.

        Even with `nodad`, the kernel adds the local route and joins the multicast group only after `ip` has ended.
        """
        wanted = {socket.inet_pton(socket.AF_INET6, address).hex() for address in addresses}
        with inside(self.namespace):
            held, routes = (
                [line.split() for line in Path("/proc/thread-self/net", name).read_text().splitlines()]
                for name in ("if_inet6", "ipv6_route")
            )
        local = {(address, device) for address, *_, flags, device in routes if int(flags, 16) & RTF_LOCAL}
        return all(
            (address, device) in local
            for address, *_, flags, device in held
            if address in wanted and int(flags, 16) & IFA_F_NODAD
        )

    def command(self, *argv: str) -> list[str]:
        return ["ip", "netns", "exec", self.namespace, *argv]

    def processes(self, text: str = "") -> list[int]:
        """The ids of the processes in this namespace that have this text in their command line."""
        inode = os.stat(f"/run/netns/{self.namespace}").st_ino
        found = []
        for entry in os.listdir("/proc"):
            if entry.isdecimal():
                with contextlib.suppress(OSError):
                    is_here = os.stat(f"/proc/{entry}/ns/net").st_ino == inode
                    if is_here and text.encode() in Path(f"/proc/{entry}/cmdline").read_bytes():
                        found.append(int(entry))
        return found

    def signal_all(self, number: int) -> list[int]:
        """Send a signal to all processes, and return their ids. Some may end meanwhile."""
        pids = self.processes()
        for pid in pids:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return pids

    def kill_all(self, within: float = 10) -> None:
        """Kill all processes at the same moment, and wait for their end. None can react to the end of another."""
        deadline = time.monotonic() + within
        while pids := self.signal_all(signal.SIGSTOP):
            self.signal_all(signal.SIGKILL)
            if time.monotonic() > deadline:
                raise AssertionError(f"{self.name}: processes {pids} do not die")
            time.sleep(0.01)

    def ledgers(self) -> list[Path]:
        """Files in which daemons have stored the original kernel settings of this machine."""
        return sorted(Path(saved_settings.DIRECTORY).glob(self._settings))

    def close(self) -> None:
        self.kill_all()
        for path in self.ledgers():
            path.unlink()
        if "netlink" in vars(self):
            self.netlink.close()
        self._socket.close()
        netns.remove(self.namespace)


class Net:
    """Hosts and a switch that joins them."""

    def __init__(self) -> None:
        self.hosts: list[Host] = []
        self._prefix = f"vrrp{secrets.token_hex(4)}-"
        self.switch = self.add_host("switch")

    def add_host(self, name: str) -> Host:
        host = Host(name, self._prefix + name)
        self.hosts.append(host)
        return host

    def add_bridge(self, name: str) -> None:
        """Add a bridge without multicast snooping: each port gets all frames."""
        self.switch.run_ip(f"link add name {name} type bridge mcast_snooping 0", f"link set dev {name} up")

    def plug(self, host: Host, device: str, bridge: str, *, mac: str | None = None) -> None:
        """A cable from a new device of the host, still down, to the bridge."""
        port, address = self.port(host, device), f"address {mac}" if mac else ""
        self.switch.run_ip(
            f"link add name {port} type veth peer name {device} {address} netns {host.namespace}",
            f"link set dev {port} master {bridge} up",
        )

    def connect(self, host: Host, device: str, bridge: str, *addresses: str, mac: str | None = None) -> None:
        """Plug a new device in, set it up, and add addresses with their prefix lengths."""
        self.plug(host, device, bridge, mac=mac)
        host.set_link(device, up=True)
        host.add_address(device, *addresses)

    def port(self, host: Host, device: str) -> str:
        """The name of the switch's end of the cable."""
        return f"{host.name}-{device}"

    def set_cable(self, host: Host, device: str, *, up: bool) -> None:
        """Remove the cable from the switch, or connect it again. The host notices the link change."""
        self.switch.set_link(self.port(host, device), up=up)

    def set_isolated(self, host: Host, device: str, *, isolated: bool) -> None:
        """Isolated ports of a bridge do not reach each other."""
        state = "on" if isolated else "off"
        self.switch.run_ip(f"link set dev {self.port(host, device)} type bridge_slave isolated {state}")

    def close(self) -> None:
        with contextlib.ExitStack() as stack:  # all of them, also after an error
            for host in self.hosts:
                stack.callback(host.close)


@contextlib.contextmanager
def monitored(host: Host, *objects: str) -> Iterator[list[str]]:
    """Run `ip monitor`. After the context, the list has one line for each change."""
    lines: list[str] = []
    command = host.command("ip", "-o", "monitor", *objects)
    with tempfile.TemporaryFile("w+") as output, subprocess.Popen(command, stdout=output) as monitor:

        def is_waiting() -> bool:
            """Whether it has joined its groups, has read all messages, and has printed them."""
            sockets = [line.split() for line in Path(f"/proc/{monitor.pid}/net/netlink").read_text().splitlines()[1:]]
            unread = [
                int(size) for _, _, pid, groups, size, *_ in sockets if int(pid) == monitor.pid and int(groups, 16)
            ]
            return unread == [0] and not is_runnable(monitor.pid)

        try:
            until(is_waiting, "ip monitor listens")
            yield lines
            until(is_waiting, "ip monitor has printed all changes")
        finally:
            monitor.terminate()
        output.seek(0)
        lines += output.read().splitlines()

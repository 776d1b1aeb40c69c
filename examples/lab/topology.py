"""The lab's hosts: network namespaces, joined by two bridges in a namespace of their own.

    client 192.0.2.100 ── public ─── bond1 (director1 .2, director2 .3), VIP 192.0.2.10
    rs1 10.71.12.69, rs2 10.71.12.76 ── private ── eth1 (director1 .2, director2 .3), gateway VIP 10.71.12.1

The lab creates no device or address in the network namespace from which it is started.
"""

from __future__ import annotations

import asyncio
import contextlib
import glob
import os
import shutil
import signal
import socket
import subprocess
import threading
import time
from collections.abc import AsyncIterator, Callable, Collection, Iterable
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from pyroute2 import AsyncIPRoute, NetlinkError, netns

from pyvrrp.runtime.files import state_directory

PREFIX = "pyvrrp-lab-"
NETNS = "/run/netns"
RUN = "/run/pyvrrp-lab"
"""The daemons' pid files and logs."""
DIRECTORS = ("director1", "director2")
REAL_SERVERS = {"rs1": "10.71.12.69", "rs2": "10.71.12.76"}
HOSTS = ("client", *DIRECTORS, *REAL_SERVERS)
SWITCH = "switch"
VIP, PORT, GATEWAY = "192.0.2.10", 15000, "10.71.12.1"
CLIENT = "192.0.2.100"
BOND_SLAVES = ("pub0", "pub1")

_T = TypeVar("_T")


class LabError(Exception):
    """The lab cannot be built. The message contains the reason."""


@dataclass(frozen=True, slots=True)
class Destination:
    """One real server in the kernel's IPVS table."""

    weight: int
    active: int
    inactive: int


def namespace(host: str) -> str:
    return PREFIX + host


def enter(host: str, argv: Iterable[str]) -> list[str]:
    """The command line that runs `argv` on the host.

    The host sees its files in `private_files` instead of those of this machine.
    """
    command = ["ip", "netns", "exec", namespace(host)]
    own = private_files(host)
    if os.path.isdir(own):
        command += ["sh", "-c", _MOUNT, own]
    return [*command, *argv]


_MOUNT = 'for at in run/bird run/frr etc/frr; do [ ! -d "$0/$at" ] || mount --bind "$0/$at" "/$at"; done; exec "$@"'


def private_files(host: str) -> str:
    """The directory with the host's own /run/bird, /run/frr and /etc/frr."""
    return f"{RUN}/{host}.files"


def exists() -> list[str]:
    """The network namespaces of a lab, also of one that has crashed."""
    with contextlib.suppress(FileNotFoundError):
        return sorted(name for name in os.listdir(NETNS) if name.startswith(PREFIX))
    return []


def inside(host: str, work: Callable[[], _T]) -> _T:
    """Run a function in the host's network namespace, in a thread of its own."""
    answer: list[_T] = []
    problem: list[BaseException] = []

    def run() -> None:
        try:
            netns.setns(namespace(host), flags=0)
            answer.append(work())
        except BaseException as error:  # raised again in the caller
            problem.append(error)

    thread = threading.Thread(target=run)
    thread.start()
    thread.join()
    if problem:
        raise problem[0]
    return answer[0]


def write(path: str, text: str) -> None:
    """Change a setting of the kernel."""
    with open(path, "w") as file:
        file.write(text)


# ---- building


def load_modules() -> None:
    """Load the kernel modules for IPVS and bonding, if the kernel has them."""
    # By default, the module bonding creates bond0 in the present namespace.
    for module in (["ip_vs"], ["bonding", "max_bonds=0"]):
        with contextlib.suppress(FileNotFoundError):
            subprocess.run(["modprobe", *module], check=False, capture_output=True)


def has_ipvs() -> bool:
    """Whether the kernel has IPVS."""
    return os.path.exists("/proc/net/ip_vs")


async def build() -> bool:
    """Create all hosts. Returns True if the directors have a real bond, and False if bond1 is an ordinary device."""
    left = exists()
    if left:
        raise LabError(f"a lab is already running ({', '.join(left)}); to remove it: examples/lab/run --clean")
    async with made(SWITCH) as switch:
        for bridge in ("public", "private"):
            await switch.link("add", ifname=bridge, kind="bridge")
            await _up(switch, bridge)
        async with made("client") as client:
            await plug(switch, "client", "eth0", "public")
            await configure(client, "eth0", CLIENT, 25)
        for host, address in REAL_SERVERS.items():
            async with made(host) as server:
                await plug(switch, host, "eth0", "private")
                await configure(server, "eth0", address, 24)
                await server.route("add", dst="default", gateway=GATEWAY)
    bonded = [await build_director(host) for host in DIRECTORS]
    return all(bonded)


async def build_director(host: str) -> bool:
    """Create a director in the state after a boot, without VIP and IPVS table. Returns True if it has a real bond."""
    number = 2 + DIRECTORS.index(host)
    async with opened(SWITCH) as switch, made(host) as director:
        try:
            await director.link("add", ifname="bond1", kind="bond", bond_mode=1, bond_miimon=100)
            bonded = True
        except NetlinkError:
            bonded = False
        if bonded:
            for slave in BOND_SLAVES:  # add them to the bond while they are down; the bond sets them up
                await plug(switch, host, slave, "public")
                bond = await _index(director, "bond1")
                await director.link("set", index=await _index(director, slave), master=bond)
        else:
            await plug(switch, host, "bond1", "public")
        await plug(switch, host, "eth1", "private")
        await configure(director, "bond1", f"192.0.2.{number}", 25)
        await configure(director, "eth1", f"10.71.12.{number}", 24)
    inside(host, lambda: write("/proc/sys/net/ipv4/ip_forward", "1"))
    return bonded


def opened(host: str) -> Any:
    # Open the socket here: pyroute2 would start a process for it, whose end disturbs the event loop.
    sock = inside(host, lambda: socket.socket(socket.AF_NETLINK, socket.SOCK_DGRAM | socket.SOCK_CLOEXEC, 0))
    return AsyncIPRoute(fileno=sock.detach())


@contextlib.asynccontextmanager
async def made(host: str) -> AsyncIterator[Any]:
    """Create a network namespace, and open netlink in it."""
    _create(host)
    async with opened(host) as ipr:
        await _up(ipr, "lo")
        yield ipr


def _create(host: str) -> None:
    try:
        subprocess.run(["ip", "netns", "add", namespace(host)], check=True, capture_output=True, text=True)
    except FileNotFoundError:
        raise LabError("there is no command ip: apt-get install iproute2") from None
    except subprocess.CalledProcessError as error:
        raise LabError(f"cannot make a network namespace: {error.stderr.strip()}") from None


def port(host: str, device: str) -> str:
    """The name of a port of the switch."""
    return f"{host.replace('director', 'd')}-{device}"


async def plug(switch: Any, host: str, device: str, bridge: str) -> None:
    """Connect a new device of the host, which is still down, with a port of the bridge."""
    end = port(host, device)
    peer = {"ifname": device, "net_ns_fd": os.path.join(NETNS, namespace(host))}
    await switch.link("add", ifname=end, kind="veth", peer=peer)
    await switch.link("set", index=await _index(switch, end), master=await _index(switch, bridge), state="up")


async def configure(ipr: Any, device: str, address: str, prefix: int) -> None:
    await _up(ipr, device)
    await ipr.addr("add", index=await _index(ipr, device), address=address, prefixlen=prefix)


async def _up(ipr: Any, device: str) -> None:
    await ipr.link("set", index=await _index(ipr, device), state="up")


async def _index(ipr: Any, device: str) -> int:
    found = await ipr.link_lookup(ifname=device)
    if not found:
        raise LabError(f"the device {device} is gone")
    return int(found[0])


async def cut(host: str) -> None:
    """Remove all cables of a host at once."""
    prefix = port(host, "")
    async with opened(SWITCH) as switch:
        ports = [int(link["index"]) async for link in await switch.get_links() if link.get("ifname").startswith(prefix)]
        for index in ports:
            await switch.link("del", index=index)


async def connect_servers(host: str, *, connected: bool) -> None:
    """Let the switch pass or drop the frames between a director and the real servers. The link stays up."""
    async with opened(SWITCH) as switch:
        bridge = await _index(switch, "private") if connected else 0
        await switch.link("set", index=await _index(switch, port(host, "eth1")), master=bridge)


async def connect_clients(host: str, *, connected: bool) -> None:
    """Let the switch pass or drop the frames between a director and the public network. The links stay up."""
    async with opened(SWITCH) as switch:
        bridge = await _index(switch, "public") if connected else 0
        for device in (*BOND_SLAVES, "bond1"):  # bond1 has a port of its own if the kernel has no bonding
            for index in await switch.link_lookup(ifname=port(host, device)):
                await switch.link("set", index=index, master=bridge)


def remove(host: str) -> None:
    """Remove a namespace. The kernel frees it when no process uses it."""
    with contextlib.suppress(FileNotFoundError):
        netns.remove(namespace(host))


# ---- queries


class Probe:
    """Reads the state of a director from its kernel, independent of its daemon."""

    def __init__(self, host: str, address: str = VIP, port: int = PORT) -> None:
        self.host = host
        self.service = address, port
        self._ipr: Any = None
        self._table = -1
        self._turn = asyncio.Lock()
        """Allows only one request at a time, because the kernel refuses a second dump on a socket."""

    async def open(self) -> None:
        async with self._turn:
            self._ipr = opened(self.host)
            await self._ipr.setup_endpoint()
            self._table = inside(self.host, lambda: os.open("/proc/thread-self/net/ip_vs", os.O_RDONLY))

    async def close(self) -> None:
        """Close both sockets. They must be closed before the namespace is removed."""
        async with self._turn:
            if self._ipr is not None:
                self._ipr.close()
                self._ipr = None
            if self._table >= 0:
                os.close(self._table)
                self._table = -1

    async def addresses(self) -> set[str]:
        """The IPv4 addresses of the director. Empty if it is switched off."""
        async with self._turn:
            if self._ipr is None:
                return set()
            return {str(a.get("address")) async for a in await self._ipr.get_addr(family=socket.AF_INET)}

    def pool(self) -> dict[str, Destination]:
        """The real servers in the IPVS table, by address."""
        if self._table < 0:
            return {}
        return parse_table(os.pread(self._table, 1 << 16, 0).decode(), *self.service)


def table(host: str, name: str) -> str:
    """A table in /proc/net of the host."""
    return inside(host, Path(f"/proc/thread-self/net/{name}").read_text)


def parse_table(text: str, vip: str = VIP, port: int = PORT) -> dict[str, Destination]:
    """Read the real servers of the lab's service from /proc/net/ip_vs, where addresses and ports are hexadecimal."""
    service = f"{socket.inet_aton(vip).hex().upper()}:{port:04X}"
    found: dict[str, Destination] = {}
    ours = False
    for line in text.splitlines():
        match line.split():
            case ["TCP" | "UDP" | "SCTP" | "FWM" as protocol, address, *_]:
                ours = protocol == "TCP" and address == service
            case ["->", address, _, weight, active, inactive] if ours:
                ip = socket.inet_ntoa(bytes.fromhex(address.partition(":")[0]))
                found[ip] = Destination(int(weight), int(active), int(inactive))
    return found


# ---- processes


def processes(hosts: Iterable[str], spared: Collection[int] = ()) -> list[int]:
    """All processes in the namespaces of these hosts, except those of the sessions `spared`."""
    inodes = set()
    for host in hosts:
        with contextlib.suppress(FileNotFoundError):
            inodes.add(os.stat(os.path.join(NETNS, namespace(host))).st_ino)
    found = []
    for entry in os.listdir("/proc"):
        if entry.isdecimal():
            with contextlib.suppress(OSError):
                if os.stat(f"/proc/{entry}/ns/net").st_ino in inodes and os.getsid(int(entry)) not in spared:
                    found.append(int(entry))
    return found


def _signal(pids: Iterable[int], number: signal.Signals) -> None:
    for pid in pids:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, number)


def _until_gone(
    hosts: list[str], wait: float, again: Callable[[list[int]], None], spared: Collection[int] = ()
) -> list[int]:
    """Wait until the processes have ended, and return those that still run after `wait` seconds. `again` is called with
    the running ones at each check."""
    deadline = time.monotonic() + wait
    while (pids := processes(hosts, spared)) and time.monotonic() < deadline:
        again(pids)
        time.sleep(0.02)
    return pids


def kill(hosts: Iterable[str], spared: Collection[int] = ()) -> list[int]:
    """Kill all processes in these namespaces with SIGKILL, except the sessions `spared`. Returns those that still run.

    All are suspended first, so that no process can react to the death of another one.
    """
    hosts = list(hosts)
    _signal(processes(hosts, spared), signal.SIGSTOP)
    return _until_gone(hosts, 5.0, lambda pids: _signal(pids, signal.SIGKILL), spared)


def demolish() -> list[str]:
    """Remove the lab. Daemons are stopped normally first, so that they remove their sockets.

    Returns the names of the parts that could not be removed.
    """
    hosts = [name.removeprefix(PREFIX) for name in exists()]
    _signal(processes(hosts), signal.SIGTERM)
    _until_gone(hosts, 3.0, lambda _: None)
    still = [f"process {pid}" for pid in kill(hosts)]
    for host in hosts:
        remove(host)
    for log in glob.glob(f"{RUN}/director*.log"):  # the events of its director
        shutil.rmtree(state_directory(f"{log.removesuffix('.log')}.pid"), ignore_errors=True)
    shutil.rmtree(RUN, ignore_errors=True)
    return still + [f"namespace {name}" for name in exists()]

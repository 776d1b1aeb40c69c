"""Starts, stops and measures the lab with many directors behind a router."""

from __future__ import annotations

import asyncio
import contextlib
import os
import re
import signal
import socket
import subprocess
import sys
import time
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

import ecmp_topology as network
import routing
import topology
from control import HERE, RATE, TICK, Director, LabControl, Request
from ecmp_topology import DIRECTORS, PORT, REAL_SERVERS, VIP
from topology import RUN

PROMPT = ("nice", "-n", "-15")
"""Routing daemons that do not run for a second lose their neighbours. Here all share a processor."""
ESTABLISHED = "01"
"""The state in /proc/net/tcp."""
_NEXT_HOP = re.compile(r"via (\S+)")
_NAMES = {address: host for host, address in DIRECTORS.items()}


@dataclass(frozen=True, slots=True)
class Cut:
    """A connection that should have stayed open."""

    begin: float
    end: float
    name: str | None
    """The real server. None if the connection could not be opened."""
    reason: str


class EcmpControl(LabControl):
    """The lab with many directors. `kind`: the routing daemons, bird or frr."""

    def __init__(self, daemon: list[str], *, fast: bool, kind: str, patient: bool) -> None:
        super().__init__(daemon, fast=fast)
        self.first = tuple(DIRECTORS)[: 2 if fast else 3]
        """The directors that are there from the beginning."""
        self.crowd = 50 if fast else 200
        """Number of long connections."""
        self.directors = {host: Director(host, VIP, PORT) for host in DIRECTORS}
        self.kind = kind
        self.patient = patient
        self.routing: dict[str, list[subprocess.Popen[bytes]]] = {}
        self.next_hops: set[str] = set()
        """The directors to which the router sends connections."""
        self.moves: list[tuple[float, set[str]]] = []
        """Each change of the next hops, with its time."""
        self.cuts: list[Cut] = []
        self.open = 0
        """Number of long connections."""
        self.answered = 0.0
        """All that the client asked before this time has been answered, or has failed."""
        self.delays: list[tuple[float, float]] = []
        """Times, and the longest time without an answer on a long connection shortly before."""
        self.synced = False
        """Whether the directors tell each other about connections."""
        self.servers_used = 3
        self._monitor: tuple[asyncio.subprocess.Process, asyncio.Task[None]] | None = None

    # ---- build and remove

    async def build(self) -> bool:
        await network.build(self.first)
        os.makedirs(RUN, exist_ok=True)
        await self._watch_router()
        await self.start_routing("router")
        for host in self.first:
            await self._boot(host)
        for host in REAL_SERVERS:
            self.start_server(host)
        return True

    async def _boot(self, host: str) -> None:
        await self.directors[host].probe.open()
        self.directors[host].powered = True
        await self.start_routing(host)

    async def start_routing(self, host: str) -> None:
        routing.prepare(self.kind, host, patient=self.patient)
        log = Path(RUN, f"{host}.{self.kind}")
        self.routing[host] = [self.spawn(host, [*PROMPT, *argv], log) for argv in routing.DAEMONS[self.kind]]
        if after := routing.AFTER[self.kind]:
            await asyncio.to_thread(self.spawn(host, list(after), log).wait)

    async def demolish(self) -> list[str]:
        left = await super().demolish()
        for daemon in (process for processes in self.routing.values() for process in processes):
            with contextlib.suppress(subprocess.TimeoutExpired):
                daemon.wait(1)
        if self._monitor:
            process, reader = self._monitor
            await asyncio.gather(process.wait(), reader)
        return left

    def start_server(self, host: str) -> None:
        argv = [sys.executable, "-I", "-S", str(HERE / "traffic.py"), "server", host, str(PORT), "keep"]
        self.servers[host] = self.spawn(host, argv, Path(RUN, f"{host}.log"))

    def configure(self, host: str) -> Path:
        """The file of examples/ecmp, with or without the synchronization, and with the servers that are used now."""
        text = (network.FILES / "director" / "keepalived.conf").read_text()
        if not self.synced:
            text = re.sub(r"\n *lvs_sync_daemon.*", "", text)
        last = REAL_SERVERS["rs3"]
        block = text[text.index(f"    real_server {last}") : text.rindex("}")]
        text = text.replace(block, block + block.replace(last, REAL_SERVERS["rs4"]) * (self.servers_used - 3))
        path = Path(RUN, f"{host}.conf")
        path.write_text(text)
        return path

    # ---- used by the acts

    async def reload(self) -> None:
        """Load the present configuration on all directors that run."""
        for host, director in self.directors.items():
            if director.running and director.daemon:
                self.configure(host)
                director.daemon.send_signal(signal.SIGHUP)

    async def kill_daemon(self, host: str) -> float | None:
        """Kill all processes of pyvrrpd, and leave the routing daemons alone."""
        topology.kill([host], [daemon.pid for daemon in self.routing[host]])
        return None

    async def block_checks(self, host: str, *, blocked: bool) -> None:
        """Let all health checks of a director fail. IPVS looks up routes without a port, so it can still forward."""
        rule = ["rule", "add" if blocked else "del", "to", "10.71.12.0/24", "ipproto", "tcp", "dport", str(PORT)]
        await (await self._read(host, ["ip", *rule, "unreachable"])).wait()

    async def power_off(self, host: str) -> float | None:
        """Remove the machine. The cables go first, because a dying routing daemon closes its connections."""
        director = self.directors[host]
        await topology.cut(host)
        topology.kill([host])
        director.powered = False
        await director.probe.close()
        director.addresses = set()
        topology.remove(host)
        return None

    async def power_on(self, host: str) -> None:
        await network.build_host(host, DIRECTORS[host])
        await self._boot(host)

    # ---- measurements

    async def start_client(self) -> None:
        argv = [sys.executable, "-I", "-S", str(HERE / "traffic.py"), "crowd", VIP, str(PORT), str(RATE)]
        process = await self._read("client", [*argv, str(self.crowd)])
        self.client = process, asyncio.create_task(self._collect(process.stdout))  # type: ignore[arg-type]

    async def stop_client(self) -> None:
        """Close all connections."""
        if self.client is not None:
            process, reader = self.client
            process.terminate()
            await asyncio.gather(process.wait(), reader)
            self.client = None
            self.open = 0

    async def limit(self, host: str, rate: str) -> None:
        """Limit what reaches a director, in the notation of tc."""
        qdisc = ["tc", "qdisc", "replace", "dev", topology.port(host, "eth0"), "root", "netem", "rate", rate]
        await (await self._read(topology.SWITCH, [*qdisc, "limit", "5000"])).wait()

    async def load(self, number: int, length: float) -> int:
        """Make new connections for `length` seconds, `number` at a time. Returns how many were answered."""
        return await self._count("load", number, length)

    async def pages(self) -> int:
        """Ask for a large answer from each address of the client. Returns how many were complete after 5 s."""
        return await self._count("pages", *network.CLIENTS)

    async def _count(self, word: str, *numbers: object) -> int:
        argv = [sys.executable, "-I", "-S", str(HERE / "traffic.py"), word, VIP, str(PORT), *map(str, numbers)]
        output, _ = await (await self._read("client", argv)).communicate()
        return int(output)

    async def narrow(self, mtu: int) -> None:
        """Let the provider send only packets up to this size to the client."""
        await (await self._read("provider", ["ip", "link", "set", "eth0", "mtu", str(mtu)])).wait()

    async def _read(self, host: str, argv: list[str]) -> asyncio.subprocess.Process:
        return await asyncio.create_subprocess_exec(
            *topology.enter(host, argv), stdout=asyncio.subprocess.PIPE, start_new_session=True
        )

    async def _collect(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            match line.decode().split():
                case ["open", now, oldest, number, slowest]:
                    self.open, self.answered = int(number), float(oldest)
                    self.delays.append((float(now), float(slowest)))
                case ["cut", begin, end, name, reason]:
                    self.cuts.append(Cut(float(begin), float(end), None if name == "-" else name, reason))
                case [begin, end, name]:
                    self.requests.append(Request(float(begin), float(end), None if name == "-" else name))

    async def _watch_router(self) -> None:
        process = await self._read("router", ["ip", "-o", "-4", "monitor", "route"])

        async def follow() -> None:
            assert process.stdout is not None
            async for line in process.stdout:
                text = line.decode()
                if VIP in text:
                    hops = set() if text.startswith("Deleted") else {_NAMES[a] for a in _NEXT_HOP.findall(text)}
                    self.next_hops = hops
                    self.moves.append((time.monotonic(), hops))

        self._monitor = process, asyncio.create_task(follow())

    def moved(self, host: str, since: float, *, present: bool) -> float | None:
        """When the router began (`present`) or ceased to use this director, after `since`."""
        return next((at for at, hops in self.moves if at >= since and (host in hops) == present), None)

    def slowest(self, since: float) -> float:
        """The longest time that an answer took, in seconds."""
        new = (request.end - request.begin for request in self.requests if request.name and request.end >= since)
        return max((*new, *(delay for at, delay in self.delays if at >= since)), default=0.0)

    # ---- the state

    async def watch(self) -> None:
        """Report the state and the daemons' logs until cancelled. The daemons are not asked, to save CPU time."""
        while True:
            for director in self.directors.values():
                await director.refresh()
            self.report_state()
            await asyncio.sleep(TICK)

    def _describe_client(self) -> dict[str, object]:
        return super()._describe_client() | {"open": self.open, "cut": len(self.cuts), "address": f"{VIP}:{PORT}"}

    def _describe(self, director: Director) -> dict[str, object]:
        destinations = director.probe.pool()
        pool = {host: destinations[address] for host, address in REAL_SERVERS.items() if address in destinations}
        return {
            "powered": director.powered,
            "running": director.running,
            "vip": director.has_vip,
            "used": director.host in self.next_hops,
            "pool": {
                host: {"weight": d.weight, "active": d.active, "inactive": d.inactive} for host, d in pool.items()
            },
        }

    def shares(self) -> Counter[str]:
        """Number of connections that each director knows."""
        found: Counter[str] = Counter()
        for host, director in self.directors.items():
            found[host] = sum(destination.active for destination in director.probe.pool().values())
        return found

    def unknown(self, host: str) -> int:
        """Number of open connections of the client that the director does not know."""
        service = f"{socket.inet_aton(VIP).hex().upper()} {PORT:04X}"
        known = {line.split()[2] for line in topology.table(host, "ip_vs_conn").splitlines() if service in line}
        remote = f"{int.from_bytes(socket.inet_aton(VIP), sys.byteorder):08X}:{PORT:04X}"
        sockets = (line.split() for line in topology.table("client", "tcp").splitlines())
        opened = {local[-4:] for _, local, there, state, *_ in sockets if (there, state) == (remote, ESTABLISHED)}
        return len(opened - known)

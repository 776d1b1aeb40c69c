"""Starts, stops and measures the lab's daemons, servers and client.

Events are printed as one JSON object on each line (`emit`), because another process shows them. It may run in another
kernel.
"""

from __future__ import annotations

import asyncio
import bisect
import collections
import contextlib
import itertools
import json
import os
import re
import signal
import subprocess
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import topology
from topology import DIRECTORS, GATEWAY, REAL_SERVERS, RUN, VIP

from pyvrrp.observe.control import ControlError, read_status, socket_path

HERE = Path(__file__).resolve().parent
CONFIGURATIONS = HERE.parent / "lvs-nat"
RATE = 20
"""Connections a second, on a machine that is not slow."""
PATIENCE = 1.5
"""Seconds that the client waits for an answer, on such a machine."""
PROGRAM = 0.5
"""Seconds in which a program in Python starts on such a machine, also in a guest kernel."""
INTERVAL = 0.05
"""Seconds between two checks of a condition."""
TICK = 0.25
"""Seconds between two "state" events."""
_ENTERING = re.compile(r"\(NC-MAIN-API-PUB\) Entering (\w+) STATE")
_OUR_KEYWORDS = f"keep_connections\ntrack_virtual_servers\ntrack_gateway {topology.CLIENT}\n"
"""The lab has no router, so the client takes its place."""
_FAST = {"delay_loop 6": "delay_loop 2", "delay_before_retry 3": "delay_before_retry 1"}


@dataclass(frozen=True, slots=True)
class Request:
    begin: float
    end: float
    name: str | None
    """Name of the real server that answered. None if the connection was lost."""


class Download:
    """A connection on which data arrives all the time."""

    def __init__(self, process: asyncio.subprocess.Process) -> None:
        self.begin = self.last = time.monotonic()
        """`last`: when data arrived last."""
        self._pause = 0.0
        self._process = process
        self._reader = asyncio.create_task(self._read())

    async def _read(self) -> None:
        assert self._process.stdout is not None
        async for line in self._process.stdout:
            self._pause, self.last = self.pause, float(line)

    @property
    def pause(self) -> float:
        """The longest time without data, in seconds."""
        return max(self._pause, time.monotonic() - self.last)

    def describe(self) -> dict[str, float]:
        return {"seconds": round(time.monotonic() - self.begin, 2), "pause": round(self.pause, 2)}

    async def end(self) -> None:
        with contextlib.suppress(ProcessLookupError):
            self._process.kill()
        await asyncio.gather(self._process.wait(), self._reader)


class Director:
    """A director: its daemon, the status of the daemon, and the state of its kernel."""

    def __init__(self, host: str, vip: str = VIP, port: int = topology.PORT) -> None:
        self.host = host
        self.vip = vip
        self.probe = topology.Probe(host, vip, port)
        self.daemon: subprocess.Popen[bytes] | None = None
        self.powered = False
        self.state: str | None = None
        """State according to the log."""
        self.reported: dict[str, Any] = {}
        """State according to `pyvrrp show --json`."""
        self.log = Path(RUN, f"{host}.log")
        self.read = 0
        self.addresses: set[str] = set()

    @property
    def running(self) -> bool:
        return self.daemon is not None and self.daemon.poll() is None

    @property
    def ended(self) -> int | None:
        """The exit status of the daemon. None if it runs."""
        return self.daemon.poll() if self.daemon else None

    @property
    def has_vip(self) -> bool:
        return self.vip in self.addresses

    async def refresh(self) -> None:
        self.addresses = await self.probe.addresses()

    def read_status(self) -> dict[str, Any]:
        """Read the status of the daemon. It is empty if pyvrrpd does not run. Blocks."""
        if self.daemon is None or not self.running:
            return {}
        try:
            picture = read_status(socket_path(self.daemon.pid), 2)
        except ControlError:
            return {}
        reported: dict[str, Any] = {}
        for instance in picture.vrrp.instances if picture.vrrp else ():
            reported |= {
                "state": instance.state,
                "cause": str(instance.cause),
                "since": (picture.taken - instance.since) / 1e6,
                "priority": instance.effective_priority,
                "sent": instance.stats.advert_sent,
                "received": instance.stats.advert_rcvd,
            }
        services = picture.lvs.virtual_servers if picture.lvs else ()
        reported["alive"] = {r.address.rpartition(":")[0]: r.alive for s in services for r in s.real_servers}
        return reported


class LabControl:
    def __init__(self, daemon: list[str], *, fast: bool) -> None:
        self.command = daemon
        self.fast = fast
        self.began = time.monotonic()
        self.directors = {host: Director(host) for host in DIRECTORS}
        self.servers: dict[str, subprocess.Popen[bytes]] = {}
        self.requests: list[Request] = []
        self.client: tuple[asyncio.subprocess.Process, asyncio.Task[None]] | None = None
        self.download: Download | None = None
        self.sockets: list[str] = []
        self.slowness = 1.0
        """How many times as long as on an idle machine the start of a program takes. It extends all time limits."""

    def emit(self, event: str, **members: object) -> None:
        print(json.dumps({"event": event, "at": round(time.monotonic() - self.began, 3), **members}), flush=True)

    async def measure(self) -> float:
        """Measure how slow the machine is, as a value for `slowness`."""
        began = time.monotonic()
        await (await asyncio.create_subprocess_exec(sys.executable, "-I", "-c", "import asyncio")).wait()
        return (time.monotonic() - began) / PROGRAM

    @property
    def patience(self) -> float:
        """Seconds that the client waits for an answer."""
        return PATIENCE * min(self.slowness, 3)

    # ---- build and remove

    async def build(self) -> bool:
        """Build the hosts and start the real servers. Returns True if the directors have a real bond."""
        bonded = await topology.build()
        os.makedirs(RUN, exist_ok=True)
        for director in self.directors.values():
            await director.probe.open()
            director.powered = True
        for host in REAL_SERVERS:
            self.start_server(host)
        return bonded

    async def demolish(self) -> list[str]:
        """Remove the lab. Returns what could not be removed."""
        for director in self.directors.values():
            self._read_log(director)
            await director.probe.close()
        left = topology.demolish()
        for daemon in [*self.servers.values(), *(d.daemon for d in self.directors.values() if d.daemon)]:
            with contextlib.suppress(subprocess.TimeoutExpired):
                daemon.wait(1)
        if self.client:
            process, reader = self.client
            await asyncio.gather(process.wait(), reader)
        await self.end_download()
        for path in self.sockets:  # killed daemons do not remove their sockets
            with contextlib.suppress(FileNotFoundError):
                os.unlink(path)
        return left

    def spawn(self, host: str, argv: list[str], log: Path) -> subprocess.Popen[bytes]:
        with log.open("ab") as output:
            return subprocess.Popen(
                topology.enter(host, argv),
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
            )

    def start_server(self, host: str) -> None:
        argv = [sys.executable, "-I", "-S", str(HERE / "traffic.py"), "server", host, str(topology.PORT), "keep"]
        self.servers[host] = self.spawn(host, argv, Path(RUN, f"{host}.log"))

    def configure(self, host: str) -> Path:
        """The configuration of a director: the file of examples/lvs-nat, and what keepalived does not know."""
        text = (CONFIGURATIONS / host / "keepalived.conf").read_text()
        if self.runs_pyvrrpd():
            text = text.replace("nopreempt\n", f"nopreempt\n{_OUR_KEYWORDS}")
            text = text.replace("protocol TCP\n", "protocol TCP\nredispatch\n")
        for slow, quick in _FAST.items() if self.fast else ():
            text = text.replace(slow, quick)
        configuration = Path(RUN, f"{host}.conf")
        configuration.write_text(text)
        return configuration

    def start_daemon(self, host: str) -> None:
        director = self.directors[host]
        pids = {flag: f"{RUN}/{host}{name}.pid" for flag, name in (("-p", ""), ("-r", "-vrrp"), ("-c", "-checkers"))}
        flags = ["-n", "-l", "-D", "-f", str(self.configure(host)), *(word for pair in pids.items() for word in pair)]
        director.state = None
        director.daemon = self.spawn(host, [*self.command, *flags], director.log)
        self.sockets.append(socket_path(director.daemon.pid))

    # ---- used by the acts

    async def stop_server(self, host: str) -> float:
        """Kill a real server. Returns the time of the signal."""
        killed = time.monotonic()
        self.servers.pop(host).kill()
        topology.kill([host])
        return killed

    async def try_failover(self, host: str) -> tuple[int, str] | None:
        """The exit status and the output of `pyvrrp failover --test`. None if the director runs keepalived."""
        if not self.runs_pyvrrpd():
            return None
        argv = topology.enter(host, [sys.executable, "-m", "pyvrrp", "failover", "--test"])
        process = await asyncio.create_subprocess_exec(*argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        output, _ = await process.communicate()
        return process.returncode or 0, output.decode(errors="replace")

    async def kill_daemon(self, host: str) -> float | None:
        """Kill the supervisor and its workers, so that no last advertisement is sent."""
        topology.kill([host])
        self.directors[host].reported = {}
        self.directors[host].state = None
        return None

    async def stop_daemon(self, host: str) -> float | None:
        """Stop the daemon with SIGTERM."""
        daemon = self.directors[host].daemon
        assert daemon is not None
        daemon.send_signal(signal.SIGTERM)
        return None

    async def status_of(self, host: str) -> int | None:
        """The exit status of the daemon, which was told to stop. None if it does not end."""

        async def ended() -> bool:
            return self.directors[host].ended is not None

        await self.until(ended, 10, time.monotonic())
        return self.directors[host].ended

    async def power_off(self, host: str) -> float | None:
        """Remove the machine with all its processes, like a power failure."""
        director = self.directors[host]
        await self.kill_daemon(
            host
        )  # first, so that it does not notice the missing cables and send a last advertisement
        await topology.cut(host)
        director.powered = False
        await director.probe.close()
        director.addresses = set()
        topology.remove(host)
        return None

    async def power_on(self, host: str) -> None:
        director = self.directors[host]
        await topology.build_director(host)
        await director.probe.open()
        director.powered = True

    async def connect_clients(self, host: str, *, connected: bool) -> None:
        """Cut a director off from the public network, or connect it again. Its links stay up."""
        await topology.connect_clients(host, connected=connected)

    async def start_download(self, backup: str) -> Download:
        """Start a download, and wait until the backup knows its connection, if it ever does."""
        argv = [sys.executable, "-I", "-S", str(HERE / "traffic.py"), "download", VIP, str(topology.PORT)]
        process = await asyncio.create_subprocess_exec(
            *topology.enter("client", argv), stdout=asyncio.subprocess.PIPE, start_new_session=True
        )
        assert process.stdout is not None
        port = int(await process.stdout.readline() or 0)
        self.download = Download(process)

        async def known() -> bool:
            return f" {port:04X} " in topology.table(backup, "ip_vs_conn")

        if self.runs_pyvrrpd():
            await self.until(known, 10, self.download.begin)
        return self.download

    async def end_download(self) -> None:
        if self.download:
            await self.download.end()
            self.download = None

    # ---- queries

    async def holders(self) -> list[str]:
        """The directors that have the VIP on an interface."""
        for director in self.directors.values():
            await director.refresh()
        return [d.host for d in self.directors.values() if d.has_vip]

    async def tcp_sockets(self, host: str) -> str:
        """The host's /proc/net/tcp."""
        return topology.table(host, "tcp")

    async def until(self, condition: Callable[[], Awaitable[bool]], limit: float, since: float) -> float | None:
        """Wait until the condition is true, and return the seconds since `since`. None after `limit` seconds, or after
        longer if the machine is slow."""
        deadline = time.monotonic() + limit * self.slowness
        while not await condition():
            if time.monotonic() > deadline:
                return None
            await asyncio.sleep(INTERVAL)
        return time.monotonic() - since

    def runs_pyvrrpd(self) -> bool:
        """Whether the daemons are pyvrrpd and not keepalived."""
        return "pyvrrpd" in map(os.path.basename, self.command)

    def pool(self, host: str) -> set[str]:
        return set(self.directors[host].probe.pool())

    def state_of(self, host: str) -> str | None:
        """The state of the director according to its daemon."""
        director = self.directors[host]
        if not director.running:
            return None
        return director.reported.get("state") or director.state

    def answers(self, since: float) -> collections.Counter[str | None]:
        """Count the answers of each real server to requests since this time. None stands for lost requests."""
        return collections.Counter(r.name for r in self.requests if r.begin >= since)

    def gap(self, since: float) -> float:
        """The longest time without an answer since `since`, in seconds."""
        ends = sorted(r.end for r in self.requests if r.name)
        moments = [*ends[max(0, bisect.bisect(ends, since) - 1) :], time.monotonic()]
        return max((after - before for before, after in itertools.pairwise(moments)), default=float("inf"))

    # ---- background tasks

    async def start_client(self) -> None:
        argv = ["ip", "netns", "exec", topology.namespace("client"), sys.executable, "-I", "-S"]
        argv += [str(HERE / "traffic.py"), "client", VIP, str(topology.PORT), *self.client_settings()]
        process = await asyncio.create_subprocess_exec(*argv, stdout=asyncio.subprocess.PIPE, start_new_session=True)
        assert process.stdout is not None
        self.client = process, asyncio.create_task(self._collect(process.stdout))

    def client_settings(self) -> list[str]:
        """The rate and the patience of the client."""
        return [f"{RATE * PATIENCE / self.patience:.1f}", f"{self.patience:.1f}"]

    async def _collect(self, lines: asyncio.StreamReader) -> None:
        async for line in lines:
            begin, end, name = line.decode().split()
            self.requests.append(Request(float(begin), float(end), None if name == "-" else name))

    async def watch(self) -> None:
        """Report the state and the daemons' logs until cancelled."""
        while True:
            for director in self.directors.values():
                await director.refresh()
                director.reported = await asyncio.to_thread(director.read_status)
            self.report_state()
            await asyncio.sleep(TICK)

    def report_state(self) -> None:
        for director in self.directors.values():
            self._read_log(director)
        directors = {director.host: self._describe(director) for director in self.directors.values()}
        self.emit("state", directors=directors, client=self._describe_client())

    def _describe_client(self) -> dict[str, object]:
        counts = self.answers(0)
        lost = counts.pop(None, 0)
        return {
            "sent": counts.total() + lost,
            "answered": counts.total(),
            "lost": lost,
            "by": dict(counts),
            "download": self.download.describe() if self.download else None,
        }

    def _describe(self, director: Director) -> dict[str, object]:
        destinations = director.probe.pool()
        alive = director.reported.get("alive", {})
        return {
            "powered": director.powered,
            "running": director.running,
            "state": self.state_of(director.host),
            "vip": director.has_vip,
            "gateway": GATEWAY in director.addresses,
            "pool": {
                host: {
                    "alive": alive.get(address),
                    "weight": destinations[address].weight if address in destinations else None,
                    "active": destinations[address].active if address in destinations else 0,
                    "inactive": destinations[address].inactive if address in destinations else 0,
                }
                for host, address in REAL_SERVERS.items()
            },
            **{key: director.reported.get(key) for key in ("cause", "since", "priority", "sent", "received")},
        }

    def _read_log(self, director: Director) -> None:
        with contextlib.suppress(FileNotFoundError), director.log.open("rb") as file:
            file.seek(director.read)
            text = file.read()
            whole = text[: text.rfind(b"\n") + 1]
            director.read += len(whole)
            for line in whole.decode(errors="replace").splitlines():
                if found := _ENTERING.search(line):
                    director.state = found[1]
                self.emit("log", host=director.host, line=line)

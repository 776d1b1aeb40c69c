"""The lab on separate machines: virtual machines (`vagrant/failover`), or the kernels of a test.

`Machines.reach` returns a command that runs a shell script on a machine. On each director, such a script runs
`agent.py`, which reports the state ten times a second. Another one runs the client.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import shlex
import time
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, Protocol

import acts
from control import PROGRAM, Director, LabControl, Request
from scenario import Result, Scenario, other, seconds, takeover_time
from topology import DIRECTORS, PORT, REAL_SERVERS, VIP, Destination, parse_table

from pyvrrp.observe.control import REQUEST

AGENT = (Path(__file__).parent / "agent.py").read_text()
TRAFFIC = "/usr/local/lib/pyvrrp-lab/traffic.py"
CABLES = "for m in $(cat /sys/class/net/bond1/bonding/slaves); do ip link set $m {}; done"
DROP_FRAMES = """set -e
tc qdisc add dev bond1 clsact
tc filter add dev bond1 ingress matchall action drop
tc filter add dev bond1 egress matchall action drop
"""
PASS_FRAMES = "tc qdisc del dev bond1 clsact\n"
FRESH = 3.0
"""Seconds for which a report of a machine is valid."""
SILENT = 0.5
"""Seconds without a report after which a machine counts as off, if it was switched off."""
GRACE = 10.0
"""Seconds after the start command within which the agent must report the process of the daemon."""


class Machines(Protocol):
    """The machines of the lab."""

    def reach(self, host: str) -> list[str]:
        """A command that reads a shell script from its standard input and runs it as root on the machine."""
        ...

    def verb(self, name: str) -> str:
        """The shell script for a verb: start, stop, kill or status (of the daemon), start-server, stop-server or log.

        `log` prints the daemon's log until its standard input is closed. It is empty if there is no log.
        """
        ...

    async def power_off(self, host: str) -> None:
        """Switch the machine off."""
        ...

    async def power_on(self, host: str) -> None:
        """Switch the machine on, and wait until it can run scripts."""
        ...


async def opened(command: list[str], text: str) -> asyncio.subprocess.Process:
    """Start a script that runs until its standard input is closed, to read its output."""
    process = await asyncio.create_subprocess_exec(
        *command,
        stdin=asyncio.subprocess.PIPE,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.DEVNULL,
        start_new_session=True,
    )
    assert process.stdin is not None
    process.stdin.write(text.encode())
    await process.stdin.drain()
    return process


async def begun(command: list[str], text: str) -> asyncio.subprocess.Process:
    """Start a script, and wait until it has begun on the machine. Then close its standard input."""
    process = await opened(command, f"echo now\n{text}\n")
    assert process.stdin is not None
    assert process.stdout is not None
    answer = await process.stdout.readline()
    process.stdin.close()
    if not answer:
        raise RuntimeError(f"cannot reach a machine: {shlex.join(command)} exited with status {await process.wait()}")
    return process


class RemoteDirector(Director):
    """A director whose state comes from its agent."""

    def __init__(self, host: str) -> None:
        self.host = host
        self.powered = True
        self.state = None
        self.reported: dict[str, Any] = {}
        self.addresses: set[str] = set()
        self.table: dict[str, Destination] = {}
        self.alive = False
        self.last_report = float("-inf")
        self.started = float("-inf")
        """When the last start command ended; infinite while it runs."""
        self.status: int | None = None
        self.probe = self  # type: ignore[assignment]

    def pool(self) -> dict[str, Destination]:
        return self.table

    @property
    def running(self) -> bool:
        return self.alive or time.monotonic() - self.started < GRACE

    @property
    def ended(self) -> int | None:
        return self.status

    @property
    def has_vip(self) -> bool:
        return VIP in self.addresses and time.monotonic() - self.last_report < FRESH

    async def refresh(self) -> None:
        """Not used: the agent reports the state."""

    def read_status(self) -> dict[str, Any]:
        return self.reported

    def receive(self, line: bytes) -> None:
        with contextlib.suppress(ValueError):
            report = json.loads(line)
            self.last_report = time.monotonic()
            self.alive, self.addresses = report["running"], set(report["addresses"])
            self.table, self.reported = parse_table(report["table"]), report["reported"]
            # keepalived reports no state, so it is derived from the addresses.
            self.state = None if self.reported else ("MASTER" if self.has_vip else "BACKUP") if self.alive else None


class RemoteControl(LabControl):
    """Controls a lab on separate machines."""

    def __init__(self, machines: Machines, *, fast: bool = False) -> None:
        super().__init__([], fast=fast)
        self.machines = machines
        self.directors = {host: RemoteDirector(host) for host in DIRECTORS}
        self.agents: dict[str, list[tuple[asyncio.subprocess.Process, asyncio.Task[None]]]] = {}
        self._tasks: set[asyncio.Task[object]] = set()

    async def measure(self) -> float:
        """The same on the machine of the client, with the way there and back."""
        began = time.monotonic()
        await self.script("client", "python3 -I -c 'import asyncio'\n")
        return (time.monotonic() - began) / PROGRAM

    async def build(self) -> bool:
        for host in DIRECTORS:
            await self.script(host, self.machines.verb("stop"))
            await self._listen(host)
        for host in REAL_SERVERS:
            await self.script(host, self.machines.verb("start-server").format(name=host, port=PORT))
        return True

    async def demolish(self) -> list[str]:
        """End the agents and the client. The machines continue to run."""
        processes = [agent for agents in self.agents.values() for agent, _ in agents]
        if self.client is not None:
            processes.append(self.client[0])
        for process in processes:
            with contextlib.suppress(ProcessLookupError):
                process.kill()
            await process.wait()
        return []

    async def script(self, host: str, text: str) -> tuple[int, str]:
        """Run a script on a machine. Returns its exit status and its output."""
        process = await asyncio.create_subprocess_exec(
            *self.machines.reach(host),
            stdin=asyncio.subprocess.PIPE,
            stdout=asyncio.subprocess.PIPE,
            stderr=asyncio.subprocess.STDOUT,
            start_new_session=True,
        )
        out, _ = await process.communicate(text.encode())
        return process.returncode or 0, out.decode(errors="replace")

    async def _listen(self, host: str) -> None:
        director = self.directors[host]

        async def follow(script: str, receive: Callable[[bytes], None]) -> None:
            agent = await opened(self.machines.reach(host), script)

            async def read() -> None:
                assert agent.stdout is not None
                async for line in agent.stdout:
                    receive(line)

            self.agents.setdefault(host, []).append((agent, asyncio.create_task(read())))

        request = shlex.quote(REQUEST.decode().strip())
        await follow(f"exec python3 -I -S -c {shlex.quote(AGENT)} {request}\n", director.receive)
        if log := self.machines.verb("log"):
            await follow(f"{log}\n", lambda line: self.emit("log", host=host, line=line.decode().rstrip()))

    async def tcp_sockets(self, host: str) -> str:
        return (await self.script(host, "cat /proc/net/tcp\n"))[1]

    def runs_pyvrrpd(self) -> bool:
        return all(d.reported for d in self.directors.values())

    # ---- used by the acts

    async def _order(self, host: str, text: str) -> float:
        """Run a script on a machine. Returns the time at which it started."""
        process = await begun(self.machines.reach(host), text)
        began = time.monotonic()
        self._keep(process.communicate())
        return began

    def _keep(self, work: Coroutine[Any, Any, object]) -> None:
        self._tasks.add(task := asyncio.create_task(work))
        task.add_done_callback(self._tasks.discard)

    def start_server(self, host: str) -> None:
        self._keep(self._order(host, self.machines.verb("start-server").format(name=host, port=PORT)))

    async def stop_server(self, host: str) -> float:
        return await self._order(host, self.machines.verb("stop-server").format(name=host, port=PORT))

    def start_daemon(self, host: str) -> None:
        director = self.directors[host]
        director.started, director.status = float("inf"), None

        async def start() -> None:
            await self.script(host, self.machines.verb("start"))
            director.started = time.monotonic()

        self._keep(start())

    async def try_failover(self, host: str) -> tuple[int, str] | None:
        status, _ = await self.script(host, 'test -S "/run/pyvrrp/$(cat /run/keepalived.pid).sock"\n')
        is_keepalived = status == 1  # ssh exits with 255 if it cannot reach the machine
        return None if is_keepalived else await self.script(host, "pyvrrp failover --test\n")

    async def kill_daemon(self, host: str) -> float:
        return await self._order(host, self.machines.verb("kill"))

    async def stop_daemon(self, host: str) -> float:
        return await self._order(host, self.machines.verb("stop"))

    async def status_of(self, host: str) -> int | None:
        director = self.directors[host]

        async def ended() -> bool:
            status, text = await self.script(host, self.machines.verb("status"))
            director.status = int(text.strip() or 0) if status == 0 else None
            return status == 0

        await self.until(ended, 10, time.monotonic())
        return director.status

    async def power_off(self, host: str) -> float:
        """Switch a machine off. Returns the time of its last report."""
        director = self.directors[host]
        await self.machines.power_off(host)

        async def dark() -> bool:
            return time.monotonic() - director.last_report > SILENT

        if await self.until(dark, 10, time.monotonic()) is None:
            raise RuntimeError(f"{host} still runs after it was switched off")
        director.powered = director.alive = False
        director.addresses, director.table, director.reported = set(), {}, {}
        for agent, task in self.agents.pop(host):
            with contextlib.suppress(ProcessLookupError):
                agent.kill()
            task.cancel()
        return director.last_report

    async def power_on(self, host: str) -> None:
        await self.machines.power_on(host)
        await self._listen(host)
        self.directors[host].powered = True

    async def connect_clients(self, host: str, *, connected: bool) -> None:
        """The lab does not control the switch, so the machine drops the frames itself."""
        status, output = await self.script(host, PASS_FRAMES if connected else DROP_FRAMES)
        if status:
            raise RuntimeError(f"tc failed on {host}: {output.strip()}")

    async def pull_cables(self, host: str) -> float:
        return await self._order(host, CABLES.format("down"))

    async def plug_cables(self, host: str) -> None:
        await self.script(host, CABLES.format("up"))

    async def start_client(self) -> None:
        process = await opened(
            self.machines.reach("client"),
            f"exec python3 -I -S {TRAFFIC} client {VIP} {PORT} {' '.join(self.client_settings())}\n",
        )
        assert process.stdout is not None
        self.client = process, asyncio.create_task(self._collect(process.stdout))  # type: ignore[assignment]

    async def _collect(self, lines: asyncio.StreamReader) -> None:
        """Read the results of the client. Its clock is different, so a request ends when its result arrives here."""
        async for line in lines:
            begin, end, name = line.decode().split()
            now = time.monotonic()
            self.requests.append(Request(now - (float(end) - float(begin)), now, None if name == "-" else name))

    def _read_log(self, director: Director) -> None:
        """Not used: a script on the machine reports the log."""


class RemoteScenario(Scenario):
    """The acts for separate machines. Two more are possible here: unplug the cables of a director, and plug them in
    again."""

    acts = acts.MACHINES
    tolerance = 1.0  # the reports of the machines take a moment

    async def power_off(self) -> Result:
        """Without a download: one of the directors can be keepalived."""
        return await self.takeover(self.lab.power_off, takeover_time)

    async def cut_off(self) -> Result:
        """These files need no `track_gateway` for this: their sync group also hears the master on the other network."""
        return await self.disconnect_backup()

    async def unplug(self) -> Result:
        lab = self.lab
        assert isinstance(lab, RemoteControl)
        return await self.takeover(lab.pull_cables, takeover_time)

    async def plug(self) -> Result:
        lab, host = self.lab, self.gone
        assert isinstance(lab, RemoteControl)
        master, since = other(host), time.monotonic()
        await lab.plug_cables(host)
        took = await self.is_state(host, "BACKUP", 15)
        held = await self.steady(master, takeover_time(host)[1] + 0.2)
        gap, lost = self.client_losses(since)
        ok = took is not None and held and self.is_unaffected(gap, lost)
        text = f"{host} is BACKUP after {seconds(took)}; the VIP stays on {master}; {lost} lost"
        return Result(ok=ok, text=text, took=took, gap=gap, lost=lost)

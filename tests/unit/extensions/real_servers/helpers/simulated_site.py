"""Directors with `share_drains` in one process, with a simulated clock and network.

The command line, the commands of the daemon, the exchange of orders and the balancer are the real ones.
"""

from __future__ import annotations

import asyncio
import io
import json
import selectors
import time
from collections.abc import Awaitable, Callable, Coroutine
from contextlib import redirect_stderr, redirect_stdout
from queue import SimpleQueue
from random import Random
from threading import Thread
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.cli import drain as drain_cli
from pyvrrp.cli import server_reader
from pyvrrp.core.vrrp.snapshot import AddressSnapshot
from pyvrrp.daemon.commands import run_command
from pyvrrp.extensions.peers.other_directors import Peer
from pyvrrp.extensions.real_servers import report
from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError, CommandRequest, RefusedError
from pyvrrp.supervision.reload.overrides import renamed_values, with_overrides
from pyvrrp.supervision.reload.overrides_file import Overrides
from pyvrrp.supervision.reload.running_config import Result
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.status import pieces
from tests.unit.config.helpers.files import loaded
from tests.unit.core.lvs.helpers.samples import Driver, target_of

VIP = "192.0.2.10"
A, B, C = "10.0.0.1", "10.0.0.2", "10.0.0.3"
CHECK = "TCP_CHECK {\nretry 0\n}\n"


def pool(*machines: str, port: int = 80, lines: str = "", vip: str = VIP, check: str = CHECK) -> str:
    servers = "".join(f"real_server {machine} {port} {{\n{check}}}\n" for machine in machines)
    return (
        f"virtual_server {vip} {port} {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\ndelay_loop 2\n{lines}\n{servers}}}\n"
    )


class _Clock(selectors.SelectSelector):
    """Lets the time pass instead of waiting."""

    now = 100.0

    def select(self, timeout: float | None = None) -> list:
        assert timeout is not None, "all tasks wait for each other"
        self.now += timeout
        return []


class _Overrides(Overrides):
    def read(self) -> bool:
        return True

    def write(self) -> None:
        """There is no disk."""


class SimulatedSupervisor:
    """Stands for the supervisor, its `RunningConfig`, its workers and its link."""

    def __init__(self, site: SimulatedSite, address: str, config: Config) -> None:
        self._site, self.address = site, address
        self.config = self.loaded = config
        self.overrides, self.history = _Overrides(""), Mock()
        self.logged: list[tuple[object, str]] = []
        self.driver = Driver(config, table={})
        self.unreachable: set[str] = set()
        """The machines whose checks fail only on this director."""
        self.is_connected = self.answers = self.runs_checks = self.shares_drains = True
        self.running = self.workers = self.services = self
        self.link, self.uncounted_servers = self, ()
        self.listeners: dict[str, Callable[[str, str], None]] = {}
        self.published: dict[str, str] = {}
        self.own_title, self.other_directors = address, ()
        self.shared = SharedDrains(self, self, self.history)

    # The daemon

    def log(self, level: object, text: str) -> None:
        self.logged.append((level, text))

    async def shared_drains(self) -> SharedDrains | None:
        return self.shared if self.shares_drains else None

    async def command(self, name: str, arguments: dict) -> Any:
        try:
            return await run_command(self, CommandRequest(name=name, arguments=arguments), root=True)
        except BadRequestError as error:
            raise RefusedError(str(error)) from error

    def require_overrides(self) -> None:
        """They are always known."""

    async def override(self, command: str, value: object) -> Result:
        self.overrides.save(command, value)
        before = self.serving()
        self._configure()
        self._site.emptied += [
            (self.address, name) for name, left in self.serving().items() if before[name] and not left
        ]
        await asyncio.sleep(self._site.delay())
        self.shared.configure(self.config)
        return Result(True)

    def reload(self, config: Config) -> None:
        for command, value in renamed_values(self.overrides.values, self.loaded, config).items():
            self.overrides.set(command, value)
        self.loaded = config
        self._configure()
        self.shared.configure(self.config)

    def _configure(self) -> None:
        self.config = with_overrides(self.loaded, self.overrides.values, self.log)
        self.driver.reload(self.config)

    # The workers

    def __iter__(self):
        return iter([SimpleNamespace(role="checkers")])

    def run_checks(self) -> None:
        failing = self._site.dead | self.unreachable
        self.driver.run_until(self._site.micros(), lambda check: str(target_of(check).address) in failing)
        self.shared.status_changed()

    async def read_snapshot(self, role: str, part: str) -> str | None:
        await asyncio.sleep(self._site.delay())
        return "".join(pieces(self.driver.balancer, lambda _: None, part)) if self.answers else None

    async def read_instances(self) -> list[SimpleNamespace]:
        return [
            SimpleNamespace(
                name=vip,
                state="MASTER" if master is self else "BACKUP",
                acts_as_master=master is self,
                master_address=master.address,
                since=0,
                addresses=[AddressSnapshot(address=f"{vip}/24", dev="eth0", advertised=True, present=False)],
            )
            for vip, master in self._site.masters.items()
        ]

    # The link

    @property
    def peers(self) -> dict[str, Peer]:
        peers = {}
        for other in self._site.directors:
            if other is not self:
                is_there = self.is_connected and other.is_connected
                peers[other.address] = Peer(is_connected=is_there, is_expected=is_there, ignores_orders=False)
        return peers

    def publish(self, texts: dict[str, str]) -> None:
        changed = {topic: text for topic, text in texts.items() if self.published.get(topic, "") != text}
        self.published |= changed
        self._site.send(self, changed)

    # For tests

    def serving(self) -> dict[str, set[str]]:
        """For each virtual server, the machines to which IPVS would send new connections."""
        found = {}
        for virtual in self.driver.balancer.virtual_servers():
            machines = {str(endpoint.address) for endpoint, entry in virtual.pool.items() if entry.weight}
            found[str(virtual.key.endpoint)] = machines
        return found

    def drained(self) -> set[tuple[str, int]]:
        """The drained machines, each with the port of a virtual server."""
        found = set()
        for virtual in self.config.virtual_servers:
            port = virtual.key.endpoint.port
            found |= {(str(real.endpoint.address), port) for real in virtual.real_servers if real.drained}
        return found

    def waiting_orders(self) -> set[str]:
        return {order.server for order in self.shared.orders if order.is_pending}


class SimulatedSite:
    """The first director is the master. `run` plays a coroutine that uses the other methods."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch, text: str, *, directors: int = 2, seed: int = 0) -> None:
        self._random, self._clock = Random(seed), _Clock()
        self._arrivals: dict[tuple[str, str], float] = {}
        self._requests: SimpleQueue[Awaitable[Any] | int | BaseException] = SimpleQueue()
        self._answers: SimpleQueue[Any] = SimpleQueue()
        """That of the command which has the turn."""
        self.dead: set[str] = set()
        self.emptied: list[tuple[str, str]] = []
        """Each director and pool from which a command has taken the last serving server."""
        config = loaded(text).config
        self.directors = [SimulatedSupervisor(self, f"192.0.2.{number + 1}", config) for number in range(directors)]
        self.masters = {VIP: self.directors[0]}
        self._patch(monkeypatch)

    def _patch(self, monkeypatch: pytest.MonkeyPatch) -> None:
        def call(name: str, arguments: dict, *, socket: SimulatedSupervisor, netns: None) -> Any:
            return self._ask(socket.command(name, arguments))

        def find_daemon(
            *, socket: SimulatedSupervisor | None = None, path: SimulatedSupervisor | None = None, **_: object
        ) -> object:
            status = SimpleNamespace(instances=())
            return SimpleNamespace(path=socket or path, status=status)

        monkeypatch.setattr(time, "monotonic", lambda: self._clock.now)
        monkeypatch.setattr(time, "time_ns", lambda: self.micros() * 1000)
        monkeypatch.setattr(time, "process_time", lambda: 0.0)  # the pauses of the daemon depend on it
        monkeypatch.setattr(time, "sleep", lambda seconds: self._ask(asyncio.sleep(max(seconds, 1e-6))))
        monkeypatch.setattr(report, "monotonic", self.micros)
        monkeypatch.setattr(drain_cli, "call", call)
        monkeypatch.setattr(drain_cli, "find_daemon", find_daemon)
        monkeypatch.setattr(drain_cli, "daemon_to_change", find_daemon)
        monkeypatch.setattr(server_reader, "run_command", lambda one, *request: self._ask(one.command(*request)))

    def micros(self) -> int:
        return round(self._clock.now * SECOND)

    def delay(self) -> float:
        return self._random.choice((0.001, 0.01, 0.2)) * self._random.random()

    def run(self, story: Coroutine[Any, Any, None]) -> None:
        async def check_forever() -> None:
            while True:
                for director in self.directors:
                    director.run_checks()
                await asyncio.sleep(0.5)

        async def main() -> None:
            checks = asyncio.create_task(check_forever())
            await story
            assert not checks.done(), checks.exception()

        with asyncio.Runner(loop_factory=lambda: asyncio.SelectorEventLoop(self._clock)) as runner:
            runner.run(main())

    async def settle(self) -> None:
        """Wait until the checks have noticed everything, and all messages have arrived."""
        await asyncio.sleep(6)

    # The network

    def send(self, sender: SimulatedSupervisor, texts: dict[str, str]) -> None:
        """Messages between two directors keep their order, as in a TCP connection."""
        for receiver in self.directors:
            if texts and receiver is not sender and sender.is_connected and receiver.is_connected:
                link = sender.address, receiver.address
                self._arrivals[link] = max(self._arrivals.get(link, 0), self._clock.now) + 1e-6 + self.delay()
                asyncio.get_running_loop().call_at(self._arrivals[link], self._deliver, sender, receiver, texts)

    def _deliver(self, sender: SimulatedSupervisor, receiver: SimulatedSupervisor, texts: dict[str, str]) -> None:
        for topic, text in texts.items():
            receiver.listeners[topic](sender.address, text)

    def connect(self, director: SimulatedSupervisor) -> None:
        director.is_connected = True
        for sender in self.directors:
            self.send(sender, dict(sender.published))

    # The command line

    async def drain(
        self,
        director: SimulatedSupervisor,
        server: str,
        *,
        wait: int = 0,
        limit: str | None = None,
        unless_last: bool = True,
        force: bool = False,
    ) -> tuple[int, str]:
        """Return the exit status and the output."""
        where = {"virtual_server": limit, "wait": wait * SECOND or None, "socket": director, "netns": None}
        return await self._run_program(lambda: drain_cli.drain(server, unless_last=unless_last, force=force, **where))

    async def undrain(
        self, director: SimulatedSupervisor, server: str, *, wait: int = 0, limit: str | None = None
    ) -> tuple[int, str]:
        where = {"virtual_server": limit, "wait": wait * SECOND or None, "socket": director, "netns": None}
        return await self._run_program(lambda: drain_cli.undrain(server, **where))

    async def _run_program(self, program: Callable[[], int]) -> tuple[int, str]:
        """The command line blocks, so it has a thread. Only one thread runs at a time, so a seed can be repeated."""

        def run_thread() -> None:
            answers.get()
            try:
                self._requests.put(program())
            except BaseException as error:
                self._requests.put(error)

        answers: SimpleQueue[Any] = SimpleQueue()
        output, answer = io.StringIO(), None
        Thread(target=run_thread, daemon=True).start()
        while True:
            self._answers = answers
            with redirect_stdout(output), redirect_stderr(output):
                answers.put(answer)
                request = self._requests.get()
            if isinstance(request, int):
                return request, " ".join(output.getvalue().split())
            if isinstance(request, BaseException):
                raise request
            try:
                answer = json.loads(json.dumps(await request))
            except RefusedError as error:
                answer = error

    def _ask(self, request: Awaitable[Any]) -> Any:
        """In the thread of a command: let the event loop run until it has the answer."""
        answers = self._answers
        self._requests.put(request)
        answer = answers.get()
        if isinstance(answer, RefusedError):
            raise answer
        return answer

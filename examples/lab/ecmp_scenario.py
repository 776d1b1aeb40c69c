"""The acts of the lab with many directors: each changes the set of directors while 200 connections are open.

A connection is lost if it ends, or gets no answer for 15 s. Directors with the same servers and weights choose the same
server for a connection, so none may be lost when the router moves it.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable

import acts
from control import RATE
from ecmp_control import EcmpControl
from ecmp_topology import CLIENTS, DIRECTORS
from scenario import Result, Scenario, seconds

from pyvrrp.observe.control import run_command, socket_path

LINK = "160kbit"
"""Limit of each director while the rate is measured: about 60 new connections a second."""
AT_ONCE = 30
"""Connections at a time, for each director."""
LOAD_TIME = 8.0
START = 250.0
"""Time limit for the start of a director, in seconds. It is long because the machine may be slow."""
CHANGE = 60.0
"""Time limit for the router to leave a director, and for the answer to a command."""
SETTLE = 40.0
"""Seconds until all connections must have been answered, or be lost."""


class EcmpScenario(Scenario):
    lab: EcmpControl
    acts = acts.MANY

    def __init__(self, lab: EcmpControl) -> None:
        super().__init__(lab)
        self.one, self.two, self.last = lab.first[0], lab.first[1], lab.first[-1]
        self.new = tuple(DIRECTORS)[len(lab.first)]

    # ---- helpers

    async def used(self, host: str, since: float, *, limit: float = START) -> float | None:
        """Wait until the router uses the director, and return the seconds since `since`."""
        return await self._moved(host, since, limit, present=True)

    async def _moved(self, host: str, since: float, limit: float, *, present: bool) -> float | None:
        async def so() -> bool:
            return self.lab.moved(host, since, present=present) is not None

        await self.lab.until(so, limit, since)
        at = self.lab.moved(host, since, present=present)
        return None if at is None else at - since

    async def settled(self) -> bool:
        """Wait until all that the client asked until now is answered or lost."""
        now = time.monotonic()

        async def so() -> bool:
            return self.lab.answered > now

        return await self.lab.until(so, SETTLE, now) is not None

    async def change(
        self, host: str, event: Callable[[], Awaitable[object]], *, present: bool, loss: bool = False
    ) -> Result:
        """Let the router begin or cease to use a director, and count what the client loses. `loss`: it may lose."""
        since = time.monotonic()
        await event()
        took = await self._moved(host, since, START if present else CHANGE, present=present)
        settled = await self.settled()
        cut = sum(cut.end >= since for cut in self.lab.cuts)
        lost = self.lab.answers(since - 1)[None]
        gap = self.lab.slowest(since)
        ok = took is not None and settled and (loss or not cut + lost)
        verb = "used" if present else "left"
        text = f"{host} is {verb} after {seconds(took)}; {cut} long connections cut, {lost} new ones lost"
        return Result(ok=ok, text=text, took=took, gap=gap, lost=lost, cut=cut)

    async def renew(self) -> float | None:
        """Close all connections, and open others, which a director that is not used does not know."""

        async def complete() -> bool:
            return self.lab.open == self.lab.crowd

        await self.lab.stop_client()
        await self.lab.start_client()
        return await self.lab.until(complete, START, time.monotonic())

    async def back(self, host: str, event: Callable[[], Awaitable[object]]) -> Result:
        """Let the router use a director again, which gets connections that it does not know."""
        await self.renew()
        return await self.change(host, event, present=True)

    def command(self, host: str, name: str, **arguments: object) -> Awaitable[object]:
        """Run a command in the daemon of a director."""
        daemon = self.lab.directors[host].daemon
        assert daemon is not None
        return asyncio.to_thread(run_command, socket_path(daemon.pid), name, arguments, CHANGE)

    # ---- the acts

    async def begin(self) -> Result:
        since = time.monotonic()
        for host in self.lab.first:
            self.lab.start_daemon(host)
        times = [await self.used(host, since) for host in self.lab.first]
        ok = None not in times
        found = ", ".join(f"{host} {seconds(took)}" for host, took in zip(self.lab.first, times, strict=True))
        return Result(ok=ok, text=f"the router uses {found} after the start", took=max(times) if ok else None)

    async def traffic(self) -> Result:
        took = await self.renew()
        since = time.monotonic()

        async def enough() -> bool:
            return self.lab.answers(since).total() >= 2 * RATE

        has_enough = await self.lab.until(enough, SETTLE, since) is not None
        settled = await self.settled()
        names = self.lab.answers(since)
        lost = names.pop(None, 0)
        shares = ", ".join(f"{host} {count}" for host, count in self.lab.shares().items() if count)
        text = f"{self.lab.open} long connections ({shares}); {names.total()} new ones answered, {lost} lost"
        ok = took is not None and has_enough and settled and not lost
        return Result(ok=ok, text=text, took=took, lost=lost, cut=len(self.lab.cuts), gap=self.lab.slowest(since))

    async def drain(self) -> Result:
        host = self.one
        return await self.change(host, lambda: self.command(host, "drain", director=True), present=False)

    async def undrain(self) -> Result:
        host = self.one
        return await self.back(host, lambda: self.command(host, "undrain", director=True))

    async def lose_quorum(self) -> Result:
        host = self.two
        return await self.change(host, lambda: self.lab.block_checks(host, blocked=True), present=False)

    async def regain_quorum(self) -> Result:
        host = self.two
        return await self.back(host, lambda: self.lab.block_checks(host, blocked=False))

    async def kill(self) -> Result:
        host = self.last
        return await self.change(host, lambda: self.lab.kill_daemon(host), present=False)

    async def restart(self) -> Result:
        return await self.back(self.last, self.start(self.last))

    def start(self, host: str) -> Callable[[], Awaitable[object]]:
        async def event() -> None:
            if not self.lab.directors[host].powered:
                await self.lab.power_on(host)
            self.lab.start_daemon(host)

        return event

    async def power_off(self) -> Result:
        return await self.change(self.two, lambda: self.lab.power_off(self.two), present=False)

    async def power_on(self) -> Result:
        return await self.back(self.two, self.start(self.two))

    async def join(self) -> Result:
        host = self.new
        return await self.back(host, self.start(host))

    async def small_packets(self) -> Result:
        """Send large answers over a link with a smaller MTU.

        The provider tells the real server so with an ICMP packet to the service address. It may reach any director.
        """
        before = await self.lab.pages()
        await self.lab.narrow(1300)
        after = await self.lab.pages()
        await self.lab.narrow(1500)
        text = f"{after} of {len(CLIENTS)} large answers arrive, before {before}"
        return Result(ok=before == after == len(CLIENTS), text=text, lost=len(CLIENTS) - after)

    async def add_server(self) -> Result:
        return await self.change_servers(synced=False)

    async def add_server_synced(self) -> Result:
        return await self.change_servers(synced=True)

    async def change_servers(self, *, synced: bool) -> Result:
        """Add a real server, and then drain a director.

        The other directors now choose the new server for some of its connections. Those are lost, unless the directors
        know them already.
        """
        lab, host = self.lab, self.one
        used = [name for name, director in lab.directors.items() if director.running]
        await self.command(host, "undrain", director=True)
        await self.configure(used, servers=3, synced=synced)
        await self.renew()

        async def known() -> bool:
            return not any(lab.unknown(name) for name in used)

        if synced and await lab.until(known, SETTLE, time.monotonic()) is None:
            unknown = {name: lab.unknown(name) for name in used}
            return Result(ok=False, text=f"number of connections that the directors do not know: {unknown}")
        await self.configure(used, servers=4, synced=synced)
        return await self.change(
            host, lambda: self.command(host, "drain", director=True), present=False, loss=not synced
        )

    async def configure(self, hosts: list[str], *, servers: int, synced: bool) -> None:
        """Load a configuration with so many real servers, and wait until it is applied."""
        self.lab.servers_used, self.lab.synced = servers, synced
        await self.lab.reload()

        async def applied() -> bool:
            return all(len(self.lab.pool(host)) == servers for host in hosts)

        await self.lab.until(applied, START, time.monotonic())

    async def rate(self) -> Result:
        """Count new connections through one, two and three directors.

        All hosts share one processor, so more directors cannot be faster. A limit of the network to each director
        stands for the limit that a real director has.
        """
        await self.lab.stop_client()
        for host in self.lab.first:
            await self.lab.limit(host, LINK)
        found = []
        for number in range(1, len(self.lab.first) + 1):
            for at, host in enumerate(self.lab.first):
                await self.command(host, "undrain" if at < number else "drain", director=True)

            async def spread(number: int = number) -> bool:
                return self.lab.next_hops == set(self.lab.first[:number])

            await self.lab.until(spread, START, time.monotonic())
            found.append(await self.lab.load(AT_ONCE * number, LOAD_TIME) / LOAD_TIME)
        rates = ", ".join(f"{number}: {rate:.0f}/s" for number, rate in enumerate(found, 1))
        return Result(ok=found == sorted(found), text=f"new connections by number of directors: {rates}")

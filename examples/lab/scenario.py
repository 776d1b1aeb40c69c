"""The acts of the lab: a failure or recovery in each one, and the expected effect.

The expected times follow from the protocol (RFC 3768 §6.1, §6.4.2). A backup takes over 3 x advert_int + skew after the
last advertisement of a failed master, so up to one advert_int earlier after the failure. After a clean stop
(priority 0), it takes over after the skew time, (256 - priority) / 256 seconds.
"""

from __future__ import annotations

import asyncio
import re
import time
from collections.abc import Awaitable, Callable, Collection
from dataclasses import asdict, dataclass, replace

import acts
from acts import Act
from control import RATE, LabControl
from topology import DIRECTORS, PORT, REAL_SERVERS, connect_servers

PRIORITY = {"director1": 100, "director2": 90}
ADVERT_INT = 1.0
CHECK_TIMEOUT = 3
RETRIES = 1
REACTION = 0.1
"""Seconds of work, at most, until a director has reacted to an event and the lab has noticed it."""
START = 60
"""Time limit for the start of a daemon."""
BOTH = set(REAL_SERVERS.values())


@dataclass(frozen=True, slots=True, kw_only=True)
class Result:
    ok: bool
    text: str
    """Description of the result."""
    took: float | None = None
    """Seconds from the event until its effect."""
    expected: tuple[float, float] | None = None
    """Minimum and maximum of `took` according to the protocol and the configuration."""
    gap: float | None = None
    """Longest time without an answer for the client, in seconds."""
    lost: int | None = None
    """Requests without an answer."""
    cut: int | None = None
    """Long connections that ended (only with --ecmp)."""
    download: dict[str, float | bool] | None = None
    """Its `seconds`, the longest `pause`, and whether it `continued`."""


def skew(host: str) -> float:
    return (256 - PRIORITY[host]) / 256


def takeover_time(host: str) -> tuple[float, float]:
    """The expected time for a takeover by this backup, after its master has failed."""
    down = 3 * ADVERT_INT + skew(host)
    return down - ADVERT_INT, down


def other(host: str) -> str:
    return DIRECTORS[1 - DIRECTORS.index(host)]


def seconds(value: float | None) -> str:
    return "never" if value is None else f"{value:.2f} s"


def between(took: float | None, expected: tuple[float, float]) -> bool:
    return took is not None and expected[0] <= took <= expected[1]


class Scenario:
    acts: tuple[Act, ...] = acts.PAIR
    tolerance = 0.5
    """Seconds by which an act may differ from the protocol. It is longer if the machine is slow."""

    def __init__(self, lab: LabControl) -> None:
        self.lab = lab
        self.gone = ""
        """The director that was last killed, stopped or switched off."""
        self.delay_loop, self.before_retry = (2, 1) if lab.fast else (6, 3)
        self.chosen: Collection[str] = ()
        """Keys of the acts to run, beside the vital ones; empty: all."""

    def chosen_acts(self) -> list[Act]:
        return [act for act in self.acts if act.vital or act.key in self.chosen or not (self.chosen or act.extra)]

    async def run(self) -> list[tuple[Act, Result]]:
        """Run all acts. Stops early if a vital one fails."""
        results: list[tuple[Act, Result]] = []
        await self.lab.measure()  # the first program waits for the disk, too
        for act in self.chosen_acts():
            self.lab.slowness = max(self.lab.slowness, await self.lab.measure())
            self.lab.emit("act", key=act.key, title=act.title)
            result: Result = await getattr(self, act.does)()
            self.lab.report_state()
            self.lab.emit("done", key=act.key, title=act.title, **asdict(result))
            results.append((act, result))
            if act.vital and not result.ok:
                break
        return results

    # ---- helpers

    async def master(self) -> str:
        """The director that has the VIP."""
        lab = self.lab

        async def one() -> bool:
            return len(await lab.holders()) == 1

        await lab.until(one, 10, time.monotonic())
        return (await lab.holders() or [DIRECTORS[0]])[0]

    async def holds(self, host: str, limit: float, since: float) -> float | None:
        """Wait until the director has the VIP, and return the seconds since `since`. None if it does not get it."""
        director = self.lab.directors[host]

        async def decided() -> bool:
            return host in await self.lab.holders() or not director.running

        took = await self.lab.until(decided, limit, since)
        return took if director.has_vip else None

    async def is_state(self, host: str, state: str, limit: float) -> float | None:
        async def reached() -> bool:
            return self.lab.state_of(host) == state

        return await self.lab.until(reached, limit, time.monotonic())

    async def pools(self, wanted: Callable[[set[str]], bool], limit: float, since: float) -> float | None:
        """Wait until the pools of both directors are as wanted."""

        async def so() -> bool:
            return all(wanted(self.lab.pool(host)) for host in DIRECTORS)

        return await self.lab.until(so, limit, since)

    def limits(self, low: float, high: float) -> tuple[float, float]:
        """The times that an act may take if the protocol or the configuration requires these."""
        tolerance = self.tolerance + REACTION * (self.lab.slowness - 1)
        return max(0.0, low - tolerance), high + tolerance

    def is_unaffected(self, gap: float, lost: int) -> bool:
        """Whether the client was not affected. On a busy machine, answers may be slow, but none may be lost."""
        return gap < (1 if lost else 1 + self.lab.patience)

    async def settle(self) -> None:
        """Wait until all requests are answered or lost."""
        await asyncio.sleep(self.lab.patience + 0.5)

    def client_losses(self, since: float) -> tuple[float, int]:
        """The longest time without an answer, and the number of lost requests, since this time."""
        return self.lab.gap(since), self.lab.answers(since - 0.5)[None]

    # ---- the acts

    async def election(self) -> Result:
        """Start director1, and director2 when director1 is master.

        If both started together, either of them could become master: their skew times differ by only 0.04 s.
        """
        first, second = DIRECTORS
        since = time.monotonic()
        self.lab.start_daemon(first)
        took = await self.holds(first, START, since)
        if took is None:
            director = self.lab.directors[first]
            if director.running:
                why = f"has not taken the VIP in {START} s"
            elif director.ended is None:
                why = "does not run"
            else:
                why = f"ended with exit status {director.ended}"
            return Result(ok=False, text=f"{first} {why}")
        self.lab.start_daemon(second)
        backup = await self.is_state(second, "BACKUP", START)
        held = await self.steady(first, takeover_time(second)[1])
        ok = backup is not None and held
        text = f"{first} has the VIP {seconds(took)} after its start; {second} stays BACKUP"
        if not ok:
            text = f"{first} did not stay the only master: the VIP is on {await self.where()} after {seconds(took)}"
        return Result(ok=ok, text=text, took=took)

    async def where(self) -> str:
        return " and ".join(await self.lab.holders()) or "no director"

    async def steady(self, master: str, length: float) -> bool:
        """Whether only this director has the VIP during this time."""
        end = time.monotonic() + length
        while time.monotonic() < end:
            if await self.lab.holders() != [master]:
                return False
            await asyncio.sleep(0.05)
        return True

    async def fill(self) -> Result:
        since = time.monotonic()
        took = await self.pools(lambda pool: pool == BOTH, 30, since)
        found = {host: sorted(self.lab.pool(host)) for host in DIRECTORS}
        text = "rs1 and rs2 are in the IPVS tables of both directors" if took is not None else f"pools: {found}"
        return Result(ok=took is not None, text=text, took=took)

    async def balance(self) -> Result:
        async def answered() -> bool:
            return any(name for name in self.lab.answers(time.monotonic() - 1))

        await self.lab.start_client()
        await self.lab.until(answered, 10, time.monotonic())
        since = time.monotonic()

        async def enough() -> bool:
            return self.lab.answers(since).total() >= 3 * RATE

        held = await self.lab.until(enough, 10, since) is not None
        await self.settle()
        names = self.lab.answers(since)
        lost = names.pop(None, 0)
        counts = [names[host] for host in REAL_SERVERS]
        ok = held and not lost and abs(counts[0] - counts[1]) <= max(2, 0.1 * sum(counts))
        shares = ", ".join(f"{host} answered {names[host]}" for host in REAL_SERVERS)
        return Result(ok=ok, text=f"{shares}, {lost} lost", lost=lost, gap=self.lab.gap(since))

    async def try_failover(self) -> Result:
        """The master hands over, asks the VIP as a client, and takes it back in spite of nopreempt."""
        master, since = await self.master(), time.monotonic()
        if (done := await self.lab.try_failover(master)) is None:
            return Result(ok=True, text=f"skipped: {master} runs keepalived")
        status, output = done
        held = await self.steady(master, ADVERT_INT)
        await self.settle()
        gap, lost = self.client_losses(since)
        if status or not held or not (found := re.search(r"Nobody had the addresses for ([\d.]+) s", output)):
            return Result(ok=False, text=f"the VIP is on {await self.where()}: {' '.join(output.split())}")
        took, due = float(found[1]), self.limits(skew(other(master)), skew(other(master)))
        text = f"{other(master)} takes over after {seconds(took)} and answers; {master} has the VIP again; {lost} lost"
        return Result(ok=between(took, due), text=text, took=took, expected=due, gap=gap, lost=lost)

    async def cut_off(self) -> Result:
        """Without `track_gateway`, the backup would take the servers' gateway, and no client would be served."""
        if not self.lab.runs_pyvrrpd():
            return Result(ok=True, text="skipped: keepalived has no track_gateway")
        return await self.disconnect_backup()

    async def disconnect_backup(self) -> Result:
        """The backup loses the public network while its links stay up, and gets it back. It must not take over."""
        master, since = await self.master(), time.monotonic()
        backup = other(master)
        length = takeover_time(backup)[1] + ADVERT_INT
        await self.lab.connect_clients(backup, connected=False)
        try:
            held = await self.steady(master, length)
            state = self.lab.state_of(backup)
        finally:
            await self.lab.connect_clients(backup, connected=True)
        has_returned = await self.is_state(backup, "BACKUP", 15) is not None
        held = held and await self.steady(master, length)
        gap, lost = self.client_losses(since)
        text = f"{backup} waits in {state} until its network returns; the VIP stays on {master}; {lost} lost"
        if not held:
            text = f"{master} did not stay the only master; the client waited {seconds(gap)}, {lost} lost"
        elif not has_returned:
            text = f"{backup} is not BACKUP, although its network has returned"
        return Result(ok=held and has_returned and self.is_unaffected(gap, lost), text=text, gap=gap, lost=lost)

    async def takeover(
        self, event: Callable[[str], Awaitable[float | None]], expected: Callable[[str], tuple[float, float]]
    ) -> Result:
        """Let the master fail or stop. The backup must take over in the time that the protocol requires.

        `event` causes the failure, and returns its time if that is later than the call.
        """
        master = await self.master()
        backup = other(master)
        self.gone = master
        ordered = time.monotonic()
        since = await event(master) or ordered
        took = await self.holds(backup, 15, since)
        await self.settle()
        gap, lost = self.client_losses(since)
        due = self.limits(*expected(backup))
        ok = between(took, due) and gap <= due[1] + 0.5 + self.lab.patience
        text = f"{backup} takes over after {seconds(took)}; the client waited {seconds(gap)}, {lost} lost"
        return Result(ok=ok, text=text, took=took, expected=due, gap=gap, lost=lost)

    async def kill(self) -> Result:
        return await self.takeover(self.lab.kill_daemon, takeover_time)

    async def stop(self) -> Result:
        result = await self.takeover(self.lab.stop_daemon, lambda backup: (skew(backup), skew(backup)))
        status = await self.lab.status_of(self.gone)
        clean = status == 0 and self.gone not in await self.lab.holders() and not self.lab.pool(self.gone)
        if not clean:
            left = f"; exit status {status}, its pool {sorted(self.lab.pool(self.gone))}"
            return Result(ok=False, text=result.text + left, took=result.took, expected=result.expected)
        return result

    async def power_off(self) -> Result:
        """A download begins before. It must continue after the takeover, if the directors keep connections."""
        keeps = self.lab.runs_pyvrrpd()
        download = await self.lab.start_download(other(await self.master()))
        result = await self.takeover(self.lab.power_off, takeover_time)
        since = time.monotonic()

        async def continued() -> bool:
            return download.last > since

        # TCP repeats lost packets at growing intervals.
        went_on = await self.lab.until(continued, 10 if keeps else 5, since) is not None
        facts = download.describe() | {"continued": went_on}
        await self.lab.end_download()
        text = f"{result.text}; a download {'continued' if went_on else 'broke off'}"
        return replace(result, ok=result.ok and (went_on or not keeps), text=text, download=facts)

    async def back(self) -> Result:
        """Start the old master again. It must remove its old addresses, and stay BACKUP because of nopreempt."""
        host, master = self.gone, other(self.gone)
        begin = time.monotonic()
        if not self.lab.directors[host].powered:
            await self.lab.power_on(host)
        since = time.monotonic()
        self.lab.start_daemon(host)

        async def withdrawn() -> bool:
            return self.lab.state_of(host) == "BACKUP" and await self.lab.holders() == [master]

        took = await self.lab.until(withdrawn, START, since)
        held = await self.steady(master, takeover_time(host)[1] + 0.2)
        full = await self.pools(lambda pool: pool == BOTH, 15, since)
        gap, lost = self.client_losses(begin)
        ok = took is not None and held and full is not None and self.is_unaffected(gap, lost)
        text = f"{host} is BACKUP after {seconds(took)}; the VIP stays on {master}; {lost} lost"
        if not ok:
            text = (
                f"{host} returned with problems: BACKUP after {seconds(took)}, its pool complete "
                f"after {seconds(full)}; the VIP is on {await self.where()}; "
                f"the client waited {seconds(gap)}, {lost} lost"
            )
        return Result(ok=ok, text=text, took=took, gap=gap, lost=lost)

    async def lose_pool(self) -> Result:
        """The master lives, but reaches no real server. `track_virtual_servers` moves the VIP in spite of nopreempt."""
        if not self.lab.runs_pyvrrpd():
            return Result(ok=True, text="skipped: keepalived has no track_virtual_servers")
        self.gone = await self.master()
        backup, since = other(self.gone), time.monotonic()
        await connect_servers(self.gone, connected=False)
        # The master waits until the backup would have noticed the same fault.
        noticed = self.delay_loop + CHECK_TIMEOUT + RETRIES * (self.before_retry + CHECK_TIMEOUT)
        hold = noticed + 1
        due = self.limits(RETRIES * self.before_retry + hold, noticed + hold + takeover_time(backup)[1])
        took = await self.holds(backup, due[1], since)
        after = time.monotonic()
        await self.settle()
        gap, lost = self.client_losses(since)
        served = self.lab.answers(after).keys() >= REAL_SERVERS.keys() and await self.lab.holders() == [backup]
        text = f"{backup} takes over after {seconds(took)}; the client waited {seconds(gap)}, {lost} lost"
        return Result(ok=between(took, due) and served, text=text, took=took, expected=due, gap=gap, lost=lost)

    async def regain_pool(self) -> Result:
        """The VIP must not go back."""
        if not self.lab.runs_pyvrrpd():
            return Result(ok=True, text="skipped: keepalived has no track_virtual_servers")
        master, since = await self.master(), time.monotonic()
        host = other(master)
        await connect_servers(host, connected=True)
        took = await self.pools(lambda pool: pool == BOTH, 20, since)
        held = await self.steady(master, takeover_time(host)[1])
        gap, lost = self.client_losses(since)
        ok = took is not None and held and self.is_unaffected(gap, lost)
        text = f"{host} has its pool after {seconds(took)}; the VIP is on {await self.where()}; {lost} lost"
        return Result(ok=ok, text=text, took=took, gap=gap, lost=lost)

    async def server_down(self) -> Result:
        dead, left = REAL_SERVERS
        since = await self.lab.stop_server(dead)
        took = await self.pools(lambda pool: pool == {REAL_SERVERS[left]}, 40, since)
        after = time.monotonic()
        await self.settle()
        lost = self.lab.answers(since - 0.5)[None]
        names = self.lab.answers(after)
        tries = RETRIES * self.before_retry
        expected = self.limits(tries, tries + self.delay_loop)
        only = took is not None and set(names) == {left}
        text = f"{dead} is out of both pools after {seconds(took)}; {left} answers all; {lost} lost"
        if not only:
            text = f"{dead} is out of both pools after {seconds(took)}; then {dict(names)}"
        return Result(ok=only and between(took, expected), text=text, took=took, expected=expected, lost=lost)

    async def server_up(self) -> Result:
        """The time counts from when the server listens: its start says nothing about the directors."""
        host = next(iter(REAL_SERVERS))

        async def listens() -> bool:
            return f":{PORT:04X} 00000000:0000 0A" in await self.lab.tcp_sockets(host)

        self.lab.start_server(host)
        if await self.lab.until(listens, START, time.monotonic()) is None:
            return Result(ok=False, text=f"the server on {host} does not start")
        since = time.monotonic()
        took = await self.pools(lambda pool: pool == BOTH, 20, since)
        after = time.monotonic()
        await self.settle()
        names = self.lab.answers(after)
        expected = self.limits(0, self.delay_loop)
        ok = between(took, expected) and set(names) == set(REAL_SERVERS)
        text = f"{host} is in both pools again after {seconds(took)} and answers"
        if not ok:
            text = f"{host} in both pools after {seconds(took)}; then {dict(names)}"
        return Result(ok=ok, text=text, took=took, expected=expected, lost=names[None])

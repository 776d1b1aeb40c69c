"""Plays the steps of a history. Each public method of `Pair` is a step, and raises AssertionError at a fault."""

from __future__ import annotations

import re
import tempfile
import time
import traceback
from collections.abc import Callable, Iterable, Iterator, Sequence
from contextlib import closing
from pathlib import Path

from pyvrrp.observe.control import run_command
from tests.chaos.connections.clients import Clients, Connection
from tests.chaos.connections.settings import BRIEF_SECONDS, KINDS, Settings
from tests.chaos.connections.site import ConnectionsBed
from tests.kernel.helpers.traffic_bed import FAMILIES, NAMES, VIP
from tests.logs import new_tracebacks
from tests.waiting import stretched, until

_ENTRIES = {"large": 1280, "huge": 40_000}
"""The master polls a large table beside the stream. A huge one takes too long for that, at least on Linux 6.1."""
_COPY_SECONDS = 15
_HELPER_STARTS = "Starting connections worker"
_TRUE_LINES = re.compile(r"copied (to|from) |[\d,]+ continue|not copied from ")
"""What the helper may log. A backup cannot reach a master that has just failed, or that restarts."""


def play(settings: str, histories: Iterable[Sequence[str]]) -> Iterator[tuple[bool, str]]:
    """Play the histories on one pair, until one fails. Yields whether each holds, and a summary or a report."""
    with (
        tempfile.TemporaryDirectory() as directory,
        closing(
            ConnectionsBed(Path(directory), Settings(**dict(word.split("=") for word in settings.split())))
        ) as site,
        closing(Clients(site.client)) as clients,
    ):
        pair, timeline = Pair(site, clients), []
        try:
            for steps in histories:
                for step in steps:
                    timeline.append(f"{time.strftime('%X')} {step} (the master is {pair.master})")
                    name, *arguments = step.split()
                    getattr(pair, name.replace("-", "_"))(*arguments)
                yield True, pair.summary
        except Exception as error:
            report = [f"{timeline[-1]}: {error}", *traceback.format_tb(error.__traceback__), *timeline]
            for director in site.directors:
                report += [f"--- {director}", site.log(director), *map(str, sorted(site.rows(director)))]
            yield False, "\n".join(report)


class Pair:
    def __init__(self, site: ConnectionsBed, clients: Clients) -> None:
        self._site, self._clients = site, clients
        self.master, self._backup = "d1", "d2"
        self._healthy = set(NAMES)
        self._paused: list[Connection] = []
        """The connections of a removed server. They continue if it returns to the same master."""
        self.summary = ""
        """The figures of the last takeover."""

    # Clients

    def open(self, kind: str, family: str) -> None:
        self._clients.connect_all(kind, family)

    def close(self, how: str) -> None:
        """End every third TCP connection with "fin" or "reset". The sessions of `come_back` stay."""
        chosen = [one for one in self._clients.open if one.kind in ("tcp", "sticky")][::3]
        self._clients.end(chosen, by_reset=how == "reset")

    def talk(self) -> None:
        for connection in self._clients.open:
            answer = connection.ask()
            assert answer == connection.server, f"{connection.flow} had {connection.server}, and now gets: {answer}"

    def idle(self, seconds: str) -> None:
        time.sleep(float(seconds))

    def half_open(self, family: str) -> None:
        self._only(lambda: self._clients.half_open(family))

    def short_udp(self, family: str) -> None:
        """Send flows with a timeout of 5 s, which the sync daemon does not report."""
        host = self._site.directors[self.master]
        host.run("ipvsadm", "--set", "0", "0", "5")
        self._only(lambda: self._clients.abandon(self._clients.connect_all("udp", family)))
        host.run("ipvsadm", "--set", "0", "0", "900")

    def _only(self, send: Callable[[], None]) -> None:
        """Send nothing else for 12 s, so that the stream is silent while the counters rise."""
        for _ in range(6):
            send()
            time.sleep(2)

    def come_back(self, family: str) -> None:
        """Clients leave, return after the end of their persistence, and stay connected to their new servers."""
        self._clients.connect_all("brief", family)
        self._clients.end((one for one in self._clients.open if one.kind == "brief"), by_reset=True)
        self._clients.forget_templates(kind="brief")
        time.sleep(BRIEF_SECONDS + 3)
        self._clients.connect_all("brief", family)

    def flood(self, size: str) -> None:
        if size == "huge":  # the manual says that a sudden flood delays the copies of the last second
            self.flood("large")
            self._until_copied()
        self._site.flood(self.master, _ENTRIES[size], 3600)
        self._until(lambda: self._site.has_stream(self.master), "the stream starts")

    def calm(self) -> None:
        """A large table becomes small, and the master returns to polls."""
        self._site.flood(self.master, _ENTRIES["large"], 1)
        self._until(lambda: not self._site.has_stream(self.master), "the stream stops", within=120)

    # Servers

    def fail(self, server: str) -> None:
        self._healthy.remove(server)
        self._set_health(server)
        self._clients.forget_templates(server=server)
        if self._site.settings.failure != "inhibit":
            affected = [one for one in self._clients.open if one.server == server]
            self._clients.abandon(affected)
            self._paused = affected if self._site.settings.failure == "remove" else []

    def recover(self, server: str) -> None:
        self._healthy.add(server)
        self._set_health(server)
        self._clients.open += self._paused
        self._paused = []

    def _set_health(self, server: str) -> None:
        for director in self._site.directors:
            self._site.set_failed(director, server, is_failed=server not in self._healthy)
        for director in self._site.daemons:
            self._until_balancing(director)

    # Directors

    def start(self) -> None:
        """Start the directors that do not run, and repair the backup."""
        site = self._site
        for director in (self.master, self._backup):
            site.set_failed(director, *self._healthy, "fault", is_failed=False)
            if director not in site.daemons:
                site.directors[director].run("ipvsadm", "--set", "0", "0", "900")
                site.boot(director)
            self._until_balancing(director)
            self._until(lambda: site.directors[self.master].holds(VIP), f"{self.master} is master")
        self._until_following()

    def reload(self, role: str) -> None:
        director = self._director(role)
        self._site.weights[director] += 1
        self._site.reload(self._site.configuration(director), director)
        self._until_balancing(director)

    def restart(self, role: str) -> None:
        """Do what `pyvrrp restart` does."""
        daemon = self._site.daemons[self._director(role)]
        starts = daemon.log().count(_HELPER_STARTS)
        run_command(daemon.socket, "restart", {}, stretched(60))
        self._until(lambda: daemon.log().count(_HELPER_STARTS) > starts, "the new program runs")
        self._until_following()

    def lose_backup(self, how: str) -> None:
        self._lose(self._backup, how)

    def takeover(self, how: str) -> None:
        """Let the master fail as soon as the backup has its copies, and check what the clients get."""
        self._until_following()
        waited = self._until_copied()
        self._lose(self.master, how)
        self.master, self._backup, self._paused = self._backup, self.master, []
        self._until(self._has_taken_over, "the backup takes over with its copies")
        persistent = self._check_persistence()
        self.talk()
        self._until_none(self._wrongly_active, "only open connections are active")
        self._check_logs()
        self.summary = (
            f"{len(self._clients.open)} connections, {persistent} persistent clients, settled in {waited:.0f} s"
        )

    def _check_logs(self) -> None:
        for director in self._site.directors:
            for line in re.findall(r"\(VI\) connections: (.*)", self._site.log(director)):
                assert _TRUE_LINES.match(line), f"{director} has logged a false warning: {line}"
        assert not (tracebacks := new_tracebacks()), tracebacks

    def _director(self, role: str) -> str:
        return {"master": self.master, "backup": self._backup}[role]

    def _lose(self, director: str, how: str) -> None:
        site = self._site
        match how:
            case "power":
                site.lose_power(director)
            case "stop":
                process = site.daemons.pop(director).process
                process.terminate()
                self._until(lambda: process.poll() is not None, f"{director} has stopped")
                assert process.returncode == 0, f"{director} has exited with status {process.returncode}"
            case "fault":
                site.set_failed(director, "fault", is_failed=True)
            case "servers":
                site.set_failed(director, *NAMES, is_failed=True)
                time.sleep(10)  # as the hold time of track_virtual_servers
                self._lose(director, "fault")
            case _:
                raise ValueError(how)

    # Checks

    def _has_taken_over(self) -> bool:
        """The log is much cheaper than a status."""
        since = self._site.log(self.master).rpartition("Entering ")[2]
        return since.startswith("MASTER") and re.search(r"connections: [\d,]+ continue", since) is not None

    def _until_following(self) -> None:
        self._until(lambda: self._site.is_following(self._backup), "the backup follows the master")

    def _until(self, condition: Callable[[], object], what: str, within: float = 60) -> None:
        until(lambda: condition() or self._pause(), what, within=within)

    def _until_none(self, problems: Callable[[], list[str]], what: str) -> float:
        return until(
            lambda: not problems() or self._pause(), what, within=_COPY_SECONDS, describe=lambda: "\n".join(problems())
        )

    def _pause(self) -> None:
        """Poll slowly, because the guest has one CPU for all machines."""
        for daemon in self._site.daemons.values():
            daemon.protect_workers()
        time.sleep(0.5)

    def _until_balancing(self, director: str) -> None:
        wanted = dict.fromkeys(self._healthy, len(KINDS) * len(FAMILIES))
        self._until(lambda: self._site.pools_of_servers(director) == wanted, f"{director} has the healthy servers")

    def _until_copied(self) -> float:
        return self._until_none(self._wrong_copies, "the backup has the copies")

    def _wrong_copies(self) -> list[str]:
        clients, rows = self._clients, self._site.rows(self._backup)
        copies = {row.flow: row.server for row in reversed(rows) if row.expires > 2}  # IPVS uses the first match
        return [
            f"{flow} has {connection.server}, but its copy has {copies.get(flow)}"
            for flow, connection in ({one.flow: one for one in clients.open} | clients.templates).items()
            if copies.get(flow) != connection.server
        ] + [f"{row} has ended" for row in rows if row.flow in clients.ended and row.state == "ESTABLISHED"]

    def _check_persistence(self) -> int:
        """Returns the number of clients. On a busy machine, a short persistence can be over before the check."""
        clients = self._clients
        lasting = {row.flow for row in self._site.rows(self.master) if row.expires > BRIEF_SECONDS / 2}
        checked = [last for flow, last in clients.templates.items() if last.kind == "sticky" or flow in lasting]
        for last in reversed(checked):  # in the same order, round robin would choose the same servers
            new = clients.connect(last.kind, last.flow.client, last.flow.vip)
            assert new.server == last.server, f"the persistent {new.flow} has moved from {last.server} to {new.server}"
            clients.end([new], by_reset=True)
        clients.forget_templates(kind="brief")
        return len(checked)

    def _wrongly_active(self) -> list[str]:
        rows, active = self._site.rows(self.master), self._site.count_active(self.master)
        flows = {one.flow for one in self._clients.open if one.kind != "udp"}
        problems = [f"{row} has ended" for row in rows if row.state == "ESTABLISHED" and row.flow not in flows]
        if active > (limit := len(flows) + sum(row.state == "SYN_RECV" for row in rows)):
            problems.append(f"IPVS counts {active} active connections, but only {limit} are open or half-open")
        return problems

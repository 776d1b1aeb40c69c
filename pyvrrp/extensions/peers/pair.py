"""Lets the directors with `keep_connections` know each other, so that every view shows the pair.

They use messages (`ConnectionsProcess.publish`).
"""

from __future__ import annotations

import asyncio
import json
import os
import time
from collections.abc import Callable, Collection, Coroutine, Mapping, Sequence
from contextlib import suppress
from functools import partial
from secrets import token_hex
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.extensions.link.messages import (
    CLOCK,
    DIRECTOR,
    EVENTS,
    INSTANCES,
    OTHERS,
    POOLS,
    PORTS,
    SERVERS,
    SETTINGS,
    UNITS,
)
from pyvrrp.extensions.peers.gateway_watch import GatewayWatch
from pyvrrp.extensions.peers.other_directors import RELEASED_VIPS_KEY, SHARES_DRAINS_KEY, OtherDirectors, Peer, epoch
from pyvrrp.extensions.peers.port_watch import PortWatch
from pyvrrp.extensions.peers.this_director import ThisDirector, compares_ports
from pyvrrp.extensions.peers.unusable_pools import without_failed_checks
from pyvrrp.kernel.process.child import in_child, wait_for
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.control import HEALTH, POOL_HEALTH, ControlError
from pyvrrp.observe.known_directors import FILE, KnownDirector, KnownDirectors, own_changes, read_known_directors
from pyvrrp.observe.others import (
    ClosedPort,
    MissingForwarding,
    OtherDirector,
    OtherInstance,
    OtherUnit,
    candidates,
    closed_port_failures,
    successors,
)
from pyvrrp.runtime.files import write_file
from pyvrrp.time_units import SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

_CLOCK_CHECK_SECONDS: Final = (2.0, 4.0, 6.0, 8.0, 10.0)
"""Seconds after the arrival of a director at which clocks are compared. At first, other messages may be in the way."""
_CLOCK_INTERVAL_SECONDS: Final = 600.0
"""Seconds between later comparisons."""
_MAX_CLOCK_REQUESTS: Final = 16
"""Maximum number of unanswered clock requests."""
_CLOCK_STEP: Final[Micros] = SECOND // 10
"""A clock that jumps by more than this within a second was stepped."""
_THROTTLE: Final = Throttle(factor=20, minimum=5.0, maximum=30.0)
"""The pause after reading the events or the health of the real servers, or after saving what is known."""
_POLL_SECONDS: Final = 10.0
"""Seconds until the health of the virtual servers is read again: no event reports a first successful check, or a change
of IP forwarding."""
_POLL_SECONDS_PER_SERVER: Final = 0.01
"""Each real server adds this, so that large pools need no more CPU time than small ones."""
_DISK_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for disk access."""
_DISK_BYTES_PER_SECOND: Final = 1000
"""Rate limit for saving, which replaces the whole file: a flapping director must not wear out the disk."""
_BURST_SECONDS: Final = 30.0
"""How far saving may be ahead of this rate."""
_URGENT_BURST_SECONDS: Final = 1200.0
"""The same after a failover, and when a director has come or gone."""
_FAILOVER_SECONDS: Final = 15.0
"""Events that arrive so soon after a change of state on this director probably belong to the same failover."""
_LOG_BURST: Final = 10
_LOG_WINDOW_SECONDS: Final = 600.0
"""Rate limit: at most `_LOG_BURST` lines in this time about who would take over, because peers can cause them."""
_MAX_NAMES: Final = 16
"""Maximum number of instances in one event."""


class Pair:
    def __init__(
        self,
        workers: Workers,
        history: History,
        log: Log,
        say: Callable[[Mapping[str, str]], None],
        read_units: Callable[[], Sequence[OtherUnit]] = tuple,
    ) -> None:
        self._workers = workers
        self._history = history
        self._log = log
        self._publish = say
        self._read_units = read_units
        self._own = ThisDirector()
        self._id = token_hex(8)
        self._shares_drains = False
        self._others = OtherDirectors(self._id)
        self._ports = PortWatch(say, self._ports_changed)
        self._closed_ports: tuple[ClosedPort, ...] = ()
        """The ports of the masters that this director would not serve after a takeover."""
        self._gateways = GatewayWatch()
        self._alone: dict[str, str] = {}
        """The instances from which nobody would take over, and the reasons without their details."""
        self._due: set[Callable[[], Coroutine[Any, Any, None]]] = {self._remember}
        """What must be done soon."""
        self._logged_at: list[float] = []
        """When the last such lines were logged."""
        self._work: asyncio.Task[None] | None = None
        self._throttled_until = 0.0
        self._poll_at = 0.0
        self._has_remembered = False
        self._epoch: Micros | None = None
        """The start of the machine, as its clock gave it a second ago."""
        self._clock_due: list[float] = []
        self._sent_times: list[Micros] = []
        """Timestamps of the last clock requests."""
        self._received_times: dict[str, tuple[Micros, Micros]] = {}
        """By director: the timestamp of its clock request, and when it came."""
        self._burst: float | None = None
        """The burst that the unsaved changes may use. None: there are none."""
        self._spent_until = self._failover_until = 0.0
        history.changed, history.closed = self._state_changed, self._flush
        topics = (DIRECTOR, *INSTANCES, *SERVERS, *SETTINGS, *EVENTS, *PORTS, *POOLS, UNITS)
        self.listeners: dict[str, Callable[[str, str], None]] = {
            **{topic: partial(self._receive, topic) for topic in topics},
            OTHERS: self._others.name_others,
            CLOCK: self._receive_clock,
        }

    @property
    def reports(self) -> dict[str, object]:
        """They include the latest messages, because a script may run `failover` right after a command on the backup."""
        if self._others.seen is not None and not self._others.is_current:
            self._others.refresh(self._own)
            self._others.is_current = False  # `connected` must still log what has changed
        return {
            "other_directors": self._others.seen,
            "closed_ports": self._closed_ports,
            "missing_forwarding": self._missing_forwarding,
        }

    @property
    def _missing_forwarding(self) -> tuple[MissingForwarding, ...]:
        """A sysctl that a pool with NAT needs is reported already."""
        return tuple(entry for entry in self._gateways.missing if entry.sysctl not in self._own.disabled_forwarding)

    def configure(self, config: Config) -> dict[str, str]:
        """New messages about the configuration."""
        self._others.is_current = False
        self._ports.configure(config)
        self._gateways.configure(config)
        self._shares_drains = config.shares_drains
        if not config.virtual_servers:
            self._own.disabled_forwarding = ()
        return self._own.describe_settings(config)

    def forget(self) -> None:
        """`keep_connections` is no longer in the configuration."""
        self._others.connected((), timeout=0)
        self._others.seen, self._closed_ports = None, ()
        self._ports.configure(None)
        self._gateways.configure(None)
        self._due.add(self._save)
        self._begin()

    def describe(self, name: str, instances: Sequence[InstanceSnapshot], address: str | None = None) -> dict[str, str]:
        """New messages about this director, with its name and its own address."""
        failed = {own.name: _failed(own) for own in self._own.instances.values() if own.failed_trackers}
        texts = self._own.describe_instances(instances, epoch())
        if texts:
            self._others.is_current = False
            # If a tracker has recovered, its program has probably opened its ports.
            recovered = {own.name for own in self._own.instances.values() if failed.get(own.name, set()) - _failed(own)}
            self._ports.discard(recovered)
        described = {
            "name": name,
            "address": address,
            "id": self._id,
            RELEASED_VIPS_KEY: any(map(_has_released_vips, instances)),
            SHARES_DRAINS_KEY: self._shares_drains,
        }
        # The last one: then the others know all instances.
        return {**texts, DIRECTOR: json.dumps(described)}

    def find(self, text: str) -> bool:
        """Remember the own address of a director that has described itself. Returns whether it is new."""
        return self._others.find(text)

    def servers_changed(self) -> None:
        self._due.add(self._read_servers)

    def _state_changed(self) -> None:
        self._due.add(self._read_events)
        self._failover_until = time.monotonic() + _FAILOVER_SECONDS

    def _receive(self, topic: str, peer: str, text: str) -> None:
        self._others.heard(topic, peer, text)
        if topic in EVENTS:
            self._request_save()
        if topic == DIRECTOR:  # it has just connected, perhaps again
            self._compare_clocks()

    def _compare_clocks(self) -> None:
        """Schedule clock requests to the other directors."""
        self._clock_due = [time.monotonic() + seconds for seconds in _CLOCK_CHECK_SECONDS]

    def _check_clock(self) -> None:
        """If the clock of this machine was stepped, correct all that depends on it."""
        before, self._epoch = self._epoch, epoch()
        if before is not None and abs(later := self._epoch - before) > _CLOCK_STEP:
            self._sent_times, self._received_times = [], {}
            self._others.clock_was_set(later)
            self._publish(self._own.clock_was_set(later))
            self._compare_clocks()  # then the others notice it

    def _receive_clock(self, peer: str, text: str) -> None:
        """Compare the clocks as NTP does, if the message answers one of this director."""
        now = time.time_ns() // 1000
        with suppress(ValueError):
            theirs, sent, received = map(int, text[:60].split())
            ahead, round_trip = (received - sent + theirs - now) // 2, now - sent - (theirs - received)
            if not sent:
                if len(self._received_times) < _MAX_CLOCK_REQUESTS:
                    self._received_times[peer] = theirs, now
                if self._others.detect_clock_step(peer, theirs - now):
                    self._compare_clocks()
            elif sent in self._sent_times and self._others.compare_clock(peer, ahead, round_trip):
                self._request_save()

    @property
    def addresses(self) -> tuple[str, ...]:
        """The addresses of the other directors, including lost ones."""
        return self._others.addresses

    @property
    def others(self) -> Sequence[OtherDirector]:
        return self._others.seen or ()

    @property
    def peers(self) -> Mapping[str, Peer]:
        return self._others.peers

    @property
    def missing_ports(self) -> Sequence[ClosedPort]:
        """The ports that another director serves and this one does not, whichever is master."""
        return self._ports.closed

    def received_events(self) -> tuple[KnownDirector, ...]:
        """The directors whose events this daemon has received. The rate limit can delay the file with them."""
        return tuple(director for director in self._others.known(()) if director.events)

    def successor(self, name: str) -> str | None:
        """The connected director that is first in line for an instance; None if that is unknown."""
        if name not in self._own.instances:
            return None
        found = candidates({name: self._own.instances[name].addresses}, self.others)
        return found[name][0] if found else None

    def unconnected(self, master: str, problem: str) -> None:
        """This director is MASTER, but not connected. `problem`: why."""
        self._others.unconnected(master, problem)

    def connected(self, addresses: Collection[str], *, is_master: bool = False) -> None:
        """These directors are connected. The helper reports this each second. `is_master`: they have asked for that."""
        now = time.monotonic()
        self._check_clock()
        if self._others.connected(addresses, is_master=is_master):
            self._request_save(is_urgent=True)
        elif self._burst is not None:
            self._request_save()
        if self._received_times:
            heard = self._received_times.pop(next(iter(self._received_times)))
            self._publish({CLOCK: " ".join(map(str, (time.time_ns() // 1000, *heard)))})
        elif addresses and self._clock_due and now >= self._clock_due[0]:
            self._clock_due = self._clock_due[1:] or [now + _CLOCK_INTERVAL_SECONDS]
            self._sent_times = [*self._sent_times[-4:], time.time_ns() // 1000]
            self._publish({CLOCK: f"{self._sent_times[-1]} 0 0"})
        if not self._others.is_current and self._remember not in self._due:
            self._others.refresh(self._own)
            self._report_closed_ports(self._others.seen)
            self._check_redundancy(now)
        self._ports.poll(self._others.port_messages)
        self._gateways.update(self._own.instances, self._others.seen)
        texts = self._own.describe_forwarding(self._gateways.own, self._missing_forwarding)
        if texts := texts | self._own.describe_units(self._read_units()):
            self._publish(texts)
        if addresses and self._own.instance_pools and now >= self._poll_at:
            self._due.add(self._read_pools)
        if self._due and now >= self._throttled_until:
            self._begin()

    def _ports_changed(self) -> None:
        self._report_closed_ports(self._others.seen)

    def _report_closed_ports(self, others: Sequence[OtherDirector] | None) -> None:
        """Only the ports of a master count, and only for an instance that is BACKUP here.

        A master in maintenance compares its ports with a backup that stops, so that this one can end its drain.
        If a tracker fails only here, that is reported already, and is probably the cause.
        """
        if others is None:
            return
        names = {port.instance for port in self._ports.closed}
        own = {
            name: instance.addresses
            for name, instance in self._own.instances.items()
            if name in names and compares_ports(instance)
        }
        masters = {
            (other.address, name)
            for other in others
            if own
            for name, theirs in other.counterparts(own).items()
            if _is_reference(theirs, self._own.instances[name])
            and _failed(self._own.instances[name]) <= _failed(theirs)
        }
        closed = [port for port in self._ports.closed if (port.master, port.instance) in masters]
        self._closed_ports = tuple(port for port in closed if self._own.instances[port.instance].state == "BACKUP")
        if texts := self._own.describe_closed_ports(closed_port_failures(closed)):
            self._publish(texts)

    def _begin(self) -> None:
        if self._work is None:
            self._work = asyncio.get_running_loop().create_task(self._run())

    async def _run(self) -> None:
        """Do what is due, throttled so that it needs little CPU time."""
        timer = CpuTimer()
        due = sorted(self._due, key=lambda work: work == self._remember)  # before anything replaces the file
        self._due = set()
        is_poll = due == [self._read_pools]  # it must not delay news
        try:
            while due:
                await due.pop()()
        finally:
            self._due.update(due)  # the rest, after an unexpected error
            self._work = None
            self._throttled_until = time.monotonic() + (0 if is_poll else _THROTTLE.pause(timer.seconds()))

    async def _remember(self) -> None:
        """Read what an earlier daemon has known."""
        try:
            self._others.remember(
                await in_child(partial(read_known_directors, self._history.directory), _DISK_TIMEOUT_SECONDS)
            )
        except OSError:  # the disk hangs
            self._due.add(self._remember)
            return
        self._has_remembered = True
        await self._read_events()

    async def _read_events(self) -> None:
        with suppress(OSError):
            self._publish(self._own.describe_events(await in_child(self._own_changes, _DISK_TIMEOUT_SECONDS)))

    def _own_changes(self) -> list[str]:
        try:
            return own_changes(self._history.directory)
        except (OSError, ControlError):  # there are none yet, or the disk has a problem, which is in the log
            return []

    async def _read_servers(self) -> None:
        text = await self._workers.read_snapshot("checkers", HEALTH)
        if text is None:
            return
        found = json.loads(text)
        self._own.disabled_forwarding = found.get("disabled_forwarding", ())
        if texts := self._own.describe_servers(found["virtual_servers"]):
            self._others.is_current = False
            self._publish(texts)
        if self._own.instance_pools:
            await self._read_pools()

    async def _read_pools(self) -> None:
        servers = sum(addresses.count(" ") + 1 for addresses, _ in self._own.servers.values())
        self._poll_at = time.monotonic() + _POLL_SECONDS + servers * _POLL_SECONDS_PER_SERVER
        found = json.loads(await self._workers.read_snapshot("checkers", POOL_HEALTH) or "{}")
        if texts := self._own.describe_pools(found.get(POOL_HEALTH, {})):
            self._others.is_current = False
            self._publish(texts)

    def _request_save(self, *, is_urgent: bool = False) -> None:
        """Save as soon as the rate limit allows it."""
        is_urgent |= time.monotonic() < self._failover_until
        self._burst = _URGENT_BURST_SECONDS if is_urgent else self._burst or _BURST_SECONDS
        if self._work is None and self._spent_until - self._burst <= time.monotonic():
            self._due.add(self._save)

    async def _save(self) -> None:
        """Keep what is known of the others for the next daemon, and for `pyvrrp events --timeline`."""
        self._burst = None
        try:
            size = await in_child(self._write, _DISK_TIMEOUT_SECONDS)
            self._spent_until = max(self._spent_until, time.monotonic()) + size / _DISK_BYTES_PER_SECOND
        except OSError:  # `History` has not made the directory yet, or the disk has a problem
            self._due.add(self._save)

    def _flush(self) -> None:
        """Save without the rate limit, unless the disk hangs."""
        if self._has_remembered and (self._burst or self._work or self._save in self._due):
            with suppress(OSError):
                wait_for(self._write, may_finish=True)

    def _write(self) -> int:
        directory = self._history.directory
        known: list[KnownDirector] = self._others.known(read_known_directors(directory))
        text = to_json_text(KnownDirectors(directors=tuple(known)))
        write_file(os.path.join(directory, FILE), text.encode(), group_reads=True, sync=False)
        return len(text)

    def _check_redundancy(self, now: float) -> None:
        """Note when nobody would take over from an instance, and when that is over."""
        if self._others.seen is None:
            return
        if len(self._logged_at) == _LOG_BURST and now - self._logged_at[0] < _LOG_WINDOW_SECONDS:
            self._others.is_current = False  # check again later
            return
        masters = {
            name: instance.addresses for name, instance in self._own.instances.items() if instance.state == "MASTER"
        }
        before, self._alone = self._alone, {}
        news: dict[tuple[Level, str], list[str]] = {}
        backups = [without_failed_checks(director) for director in self._others.seen]
        for name, (address, text) in successors(masters, backups).items():
            reason = text.partition(" (")[0]  # the details can quote a script whose output differs in each run
            if address is None:
                self._alone[name] = reason
            if reason != before.get(name) and (address is None or name in before):
                news.setdefault((Level.WARNING if address is None else Level.NOTICE, text), []).append(name)
        if news:
            self._logged_at = [*self._logged_at, now][-_LOG_BURST:]
        for (level, text), (name, *others) in news.items():
            self._log(level, f"({name}{f' and {len(others)} more' if others else ''}) {text}")
            self._history.add([Note(kind=Kind.TAKEOVER, subject=name, text=text, names=tuple(others[:_MAX_NAMES]))])


def _has_released_vips(instance: InstanceSnapshot) -> bool:
    """Whether an instance has left the MASTER state since the daemon's start."""
    finished_terms = instance.stats.become_master
    if instance.is_master:
        finished_terms -= 1  # the counter includes the present term
    return finished_terms > 0


def _is_reference(theirs: OtherInstance, ours: OtherInstance) -> bool:
    """Whether this director should have the ports of the other one."""
    return theirs.state == "MASTER" if ours.state == "BACKUP" else theirs.state == "BACKUP" and bool(theirs.problem)


def _failed(instance: OtherInstance) -> set[str]:
    return {tracker.title for tracker in instance.failed_trackers or ()}

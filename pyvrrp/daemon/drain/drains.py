"""Runs the drains of this director: passes messages and states to their machines, and makes the kernel match them."""

from __future__ import annotations

import asyncio
import json
import math
from collections.abc import Callable, Collection, Coroutine, Iterator, Sequence
from contextlib import contextmanager, suppress
from functools import partial
from ipaddress import ip_address
from secrets import token_hex
from typing import TYPE_CHECKING, Any, Final, Protocol, TypeVar

from pyvrrp.core.drain.machines import Drain, NewMaster, OldMaster, peer_timeout
from pyvrrp.core.drain.messages import Heartbeat, Message, Phase, Result, Role, Service
from pyvrrp.core.drain.rules import REQUIREMENTS, ForwardingTable
from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.daemon.connections.messages import DRAINS
from pyvrrp.daemon.drain import survey
from pyvrrp.daemon.drain.changes import KernelChanges
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.kernel.child import in_child
from pyvrrp.kernel.tcp_sockets import TcpSocket, read_tcp_sockets, reset
from pyvrrp.kernel.throttle import CpuTimer, Throttle
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.status import DrainSnapshot
from pyvrrp.units import MINUTE, SECOND, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.daemon.events.history import History
    from pyvrrp.daemon.log import Log
    from pyvrrp.daemon.processes.workers import Workers
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.net import Address

_T = TypeVar("_T")
_D = TypeVar("_D", bound=Drain)
_TICK_SECONDS: Final = 0.25
_POLL_SECONDS: Final = 0.02
_HEARTBEAT: Final[Micros] = SECOND
"""The time between two heartbeats, and between two renewals in the kernel."""
_COUNTING: Final = Throttle(factor=10, maximum=3.0)
_CHILD_TIMEOUT_SECONDS: Final = 20.0
_KEEP_ENDED: Final[Micros] = MINUTE
"""How long the status and the heartbeats have a drain that has ended."""
_MAX_DRAINS: Final = 32
"""Maximum number of drains that other directors can begin in this time."""


class Directors(Protocol):
    """What drains need of the connection between the directors."""

    @property
    def config(self) -> Config: ...
    @property
    def directors(self) -> Sequence[str]: ...
    def successor(self, name: str) -> str | None: ...
    def publish(self, texts: dict[str, str]) -> None: ...


class Drains:
    def __init__(self, link: Directors, workers: Workers, history: History, log: Log) -> None:
        self._link, self._workers, self._history, self._log = link, workers, history, log
        self._kernel = KernelChanges()
        self._drains: dict[str, Drain] = {}
        """By id, the oldest first."""
        self._networks: dict[str, survey.Network] = {}
        self._tables: dict[str, ForwardingTable] = {}
        self._loading: set[str] = set()
        """The drains whose tables do not have the connections of this director yet."""
        self._tasks: set[asyncio.Task[None]] = set()
        self._timer: asyncio.TimerHandle | None = None
        self._published: tuple[Message, ...] = ()
        self._kept: dict[Address, frozenset[str]] = {}
        """The VIPs on lo, and the devices of their clients."""
        self._heartbeat_at: Micros = 0
        self._count_at: Micros = 0
        self._snapshot: bytes | None = None
        self._own_vips: frozenset[str] = frozenset()
        """The VIPs of which this director is the master in that snapshot."""

    @property
    def snapshots(self) -> tuple[DrainSnapshot, ...]:
        return tuple(map(_snapshot, self._drains.values()))

    # Commands

    async def hand_over(self, instances: Sequence[VrrpInstance], duration: Micros, *, force: bool) -> OldMaster:
        """Prepare both directors before this master gives up mastership. Raises BadRequestError."""
        drain = self._add(OldMaster, token_hex(8), instances)
        drain.duration, drain.is_forced = duration, force
        await self._offer(drain, self._link.directors, self._link.successor(instances[0].name))
        await self._wait_until(drain, lambda: drain.phase is not Phase.OFFERED)
        return drain

    async def take_over(self, instances: Sequence[VrrpInstance], duration: Micros, *, force: bool) -> NewMaster:
        """Prepare both directors before this backup preempts. Raises BadRequestError."""
        vips = survey.drained_addresses(instances)
        states = await self._read_states()
        drain = self._add(NewMaster, token_hex(8), instances)
        drain.is_forced = force
        with self._aborting(drain):
            drain.request(monotonic(), self._masters(states, vips)[0], duration)
        self.update()
        await self._wait_until(drain, lambda: drain.is_peer_ready)
        return drain

    def find_own(self, name: str) -> str | None:
        """The id of the running drain of this director's connections."""
        return next((drain.id for drain in self._running() if (drain.role, drain.name) == (Role.OLD, name)), None)

    def abort(self, drain: Drain, reason: str) -> None:
        drain.end(monotonic(), Result.ABORTED, reason)
        self.update()

    def end_returned(self, drain: OldMaster) -> None:
        """End a drain whose director is master again. Unlike `abort`, this never resets a connection."""
        drain.end(monotonic(), Result.RETURNED)
        self.update()

    def abort_all(self, reason: str) -> None:
        for drain in self._drains.values():
            drain.end(monotonic(), Result.ABORTED, reason)
        self.update()

    def configure(self, config: Config) -> None:
        """Follow renamed instances, and end the drains of VIPs that a reload has removed."""
        for drain in self._running():
            if instances := _instances_with(config, drain.addresses):
                drain.name = _name(config, instances[0])
            if not drain.addresses <= survey.drained_addresses(instances):
                self.abort(drain, "a reload has removed a VIP")

    async def _wait_until(self, drain: Drain, condition: Callable[[], bool]) -> None:
        with self._aborting(drain):
            while not (drain.has_ended or condition()):  # noqa: ASYNC110 - the machines have their own timeouts
                await asyncio.sleep(_POLL_SECONDS)
        if drain.has_ended:
            raise BadRequestError(drain.reason)

    # Messages

    def receive(self, peer: str, text: str) -> None:
        try:
            heartbeat = from_json(Heartbeat, parse_json(text), lenient=True)
        except ValueError:
            return
        for message in heartbeat.messages[-2 * _MAX_DRAINS :]:
            if _is_known(message) and message.is_valid:
                self._receive(peer, message)
        self.update()

    def _receive(self, peer: str, message: Message) -> None:
        drain, now = self._drains.get(message.id), monotonic()
        is_offer = message.role is Role.OLD and message.phase is Phase.OFFERED and bool(message.services)
        vips = {service.address for service in message.services} if is_offer else set(message.addresses)
        if isinstance(drain, NewMaster) and is_offer and drain.claim_offer(peer):
            self._start(self._accept(drain, peer, message, override="resume without --drain"))
        if drain is not None:
            drain.receive(now, peer, message)
        elif len(self._drains) >= _MAX_DRAINS:
            return
        elif is_offer:
            offered = self._add_for_peer(NewMaster, message.id, vips)
            self._start(self._accept(offered, peer, message, override="add --force"))
        elif message.role is Role.NEW and message.phase is Phase.REQUESTED:
            requested = self._add_for_peer(OldMaster, message.id, vips)
            requested.is_requested, requested.duration = True, message.duration
            self._start(self._offer(requested, (peer,), peer))

    def _start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    # Preparations

    def _add(self, kind: type[_D], drain_id: str, instances: Sequence[VrrpInstance]) -> _D:
        name = _name(self._link.config, instances[0]) if instances else ""
        vips = survey.drained_addresses(instances)
        drain = kind(monotonic(), drain_id=drain_id, name=name, addresses=vips, timeout=peer_timeout(instances))
        self._drains[drain_id] = drain
        return drain

    def _add_for_peer(self, kind: type[_D], drain_id: str, vips: Collection[str]) -> _D:
        drain = self._add(kind, drain_id, _instances_with(self._link.config, vips))
        if missing := sorted(set(vips) - drain.addresses):
            drain.end(monotonic(), Result.ABORTED, f"no instance there has the VIP {missing[0]}")
        drain.addresses = drain.addresses.intersection(vips)
        return drain

    @contextmanager
    def _aborting(self, drain: Drain) -> Iterator[None]:
        """End the drain with the cause of an error."""
        try:
            yield
        except (BadRequestError, KernelError, OSError) as error:
            drain.end(monotonic(), Result.ABORTED, reason_of(error))
        except BaseException:
            self.abort(drain, "the command was interrupted")
            raise

    async def _offer(self, drain: OldMaster, backups: Sequence[str], successor: str | None) -> None:
        with self._aborting(drain):
            states = await self._read_states()
            self._check_successors(drain, backups if successor is None else [successor])
            if drain.has_ended:
                return
            for state in _states_with(states, drain.addresses):
                if state.state != "MASTER":
                    raise BadRequestError(f"{state.name} is {state.state}, not MASTER")
            network = self._read_network(drain, states)
            self._replace_others(drain)
            services = await _in_child(partial(survey.read_offer, self._link.config, network))
            drain.offer(monotonic(), services, backups, successor)
            self._count_at = 0
        self.update()

    async def _accept(self, drain: NewMaster, peer: str, offer: Message, *, override: str) -> None:
        """`override`: how the operator can hand over to a closed port."""
        with self._aborting(drain):
            states = await self._read_states()
            if not drain.has_ended:
                drain.take_offer(monotonic(), peer, offer, self._masters(states, drain.addresses))
            services = [service for service in offer.services if service.address in drain.addresses]
            if not (drain.has_ended or drain.is_forced):
                await self._check_ports(services, override)
            if not drain.has_ended:
                survey.check_neighbor(peer)
                links = self._read_network(drain, states).links
                paths = survey.find_paths(links, services)
                self._replace_others(drain)
                if paths:
                    self._tables[drain.id] = ForwardingTable(drain.id, paths)
                    await self._load(drain)
                drain.rules_loaded(monotonic())
        self.update()

    async def _check_ports(self, services: Sequence[Service], override: str) -> None:
        """Raise BadRequestError if this director would refuse new connections that the master accepts."""
        if not any(service.required for service in services):
            return
        if closed := await _in_child(partial(survey.find_closed_port, self._link.config, services)):
            cause = f"{closed} has open connections on the master, but nothing listens on it on the backup"
            raise BadRequestError(f"{cause}: start its program, or {override}")

    async def _load(self, drain: Drain) -> None:
        """Create the table, add the connections of this director, and then let it forward."""
        table = self._tables[drain.id]
        self._loading.add(drain.id)
        with self._aborting(drain):
            try:
                self._kernel.create_table(table)
            except KernelError as error:
                raise BadRequestError(f"it needs {REQUIREMENTS}: {error}") from error
            vips = [vip for path in table.paths for vip in path.ports]
            flows = await _in_child(partial(survey.read_flows, vips))
            if not drain.has_ended:
                self._kernel.run(table.additions(flows) + table.renewal(_lifetime(drain)))
        self._loading.discard(drain.id)

    def _check_successors(self, drain: OldMaster, successors: Collection[str]) -> None:
        """Raise BadRequestError if the handover would break an earlier drain of the same VIPs."""
        for other in self._running():
            if not isinstance(other, NewMaster) or other.addresses.isdisjoint(drain.addresses):
                continue
            if obstacle := other.obstacle(successors):
                raise BadRequestError(obstacle)

    def _replace_others(self, drain: Drain) -> None:
        """A VIP has one drain in each direction at most. Raises BadRequestError if the present one must stay."""
        for other in self._running():
            if other is drain or other.role is not drain.role or other.addresses.isdisjoint(drain.addresses):
                continue
            if not other.give_way(monotonic(), drain):
                raise BadRequestError(f"another drain of {other.name} has just begun")

    def _read_network(self, drain: Drain, states: Sequence[InstanceSnapshot]) -> survey.Network:
        config = self._link.config
        survey.check_instances(_instances_with(config, drain.addresses))
        network = survey.read_network(config, _states_with(states, drain.addresses), drain.addresses)
        if len(network.links) < len(drain.addresses):
            raise BadRequestError("a reload is in progress")
        self._networks[drain.id], drain.senders = network, network.senders
        return network

    def _masters(self, states: Sequence[InstanceSnapshot], vips: Collection[str]) -> list[str]:
        """Return the addresses of the director that this backup follows for these VIPs.

        Raises BadRequestError if there is none.
        """
        own = _states_with(states, vips)
        for state in own:
            if state.state != "BACKUP":
                raise BadRequestError(f"{state.name} is {state.state}, not BACKUP")
            if state.master_address is None:
                raise BadRequestError(f"{state.name} has no master")
        if not own:
            raise BadRequestError("a reload is in progress")
        # The directors connect through one instance. Its master has other addresses in the other instances.
        linked = {i.name for i in self._link.config.vrrp_instances if i.options and i.options.keep_connections}
        followed = [state for state in states if state.name in linked and state.state == "BACKUP"]
        return [state.master_address for state in (*followed, *own) if state.master_address is not None]

    async def _read_states(self) -> Sequence[InstanceSnapshot]:
        snapshot = await self._workers.read_snapshot("vrrp")
        if snapshot is None:
            raise BadRequestError("the VRRP worker does not answer")
        return from_json(VrrpSnapshot, json.loads(snapshot), lenient=True).instances

    # Reconciliation

    def _running(self) -> list[Drain]:
        return [drain for drain in self._drains.values() if not drain.has_ended]

    def update(self) -> None:
        """Let the machines decide, change the kernel, and then inform the other directors."""
        if self._timer is not None:
            self._timer.cancel()
        if not self._drains:
            return
        self._timer = asyncio.get_running_loop().call_later(_TICK_SECONDS, self.update)
        now, own_vips = monotonic(), self._read_own_vips()
        if now >= self._count_at:
            self._count()
        for drain in self._running():
            drain.update(now, is_master=not own_vips.isdisjoint(drain.addresses))
        is_due = now >= self._heartbeat_at and bool(self._running())
        self._change_kernel(renew=is_due)
        for drain in list(self._drains.values()):
            for line in drain.take_logs():
                self._log(line.level, line.text)
                self._history.add([line.note] if line.note else [])
            if drain.has_ended and now - drain.since >= _KEEP_ENDED:
                del self._drains[drain.id]
        messages = tuple(drain.message for drain in self._drains.values())
        if is_due or messages != self._published:
            self._published = messages
            self._link.publish({DRAINS: to_json_text(Heartbeat(number=now, messages=messages))})
        if is_due:
            self._heartbeat_at = now + _HEARTBEAT

    def _read_own_vips(self) -> frozenset[str]:
        snapshot = self._workers.snapshot("vrrp")
        if snapshot is not None and snapshot != self._snapshot:
            # After a crash, the new VRRP worker is BACKUP for a moment, but keeps the addresses.
            self._snapshot = snapshot
            vips = (vip for instance in json.loads(snapshot)["instances"] for vip in instance["addresses"])
            self._own_vips = frozenset(vip["address"].partition("/")[0] for vip in vips if vip["present"])
        return self._own_vips

    def _count(self) -> None:
        """Count the open connections of this director."""
        timer = CpuTimer()
        for drain in self._running():
            if isinstance(drain, OldMaster) and drain.services:
                with suppress(KernelError):  # the last number stays
                    drain.connections = sum(found.is_open for found in _sockets(drain))
        self._count_at = monotonic() + round(SECOND * max(_TICK_SECONDS, _COUNTING.pause(timer.seconds())))

    def _change_kernel(self, *, renew: bool) -> None:
        for drain in (self._drains[drain_id] for drain_id in list(self._networks)):
            if drain.has_ended:
                del self._networks[drain.id]
                if isinstance(drain, OldMaster) and drain.must_reset:
                    with self._logging(drain.name):
                        reset(_sockets(drain))  # first, because a reset is sent from the VIP
        self._keep_addresses(renew=renew)
        running = {drain.id: drain for drain in self._running()}
        if self._tables.keys() - running.keys():
            self._tables = {drain_id: table for drain_id, table in self._tables.items() if drain_id in running}
            with self._logging("drain"):
                self._kernel.keep_tables([table.name for table in self._tables.values()])
        if renew:
            for drain_id in self._tables.keys() - self._loading:
                self._renew_table(running[drain_id])

    def _keep_addresses(self, *, renew: bool) -> None:
        wanted: dict[Address, frozenset[str]] = {}
        keepers = []
        for drain in self._running():
            if isinstance(drain, OldMaster) and drain.keeps_addresses:
                links = self._networks[drain.id].links
            elif drain.phase is Phase.READY and drain.moved_at is None:
                # Its first advertisement draws the frames for a virtual MAC address here, before it has added the VIPs.
                links = {vip: link for vip, link in self._networks[drain.id].links.items() if link.virtual_mac}
            else:
                continue
            wanted |= {vip: link.arp_devices for vip, link in links.items()}
            keepers += [drain] if links else []
        if wanted == self._kept and not (renew and wanted):
            return
        self._kept = wanted
        try:
            self._kernel.keep_addresses(wanted, max(map(_lifetime, keepers), default=0))
        except KernelError as error:
            self._log(Level.ERROR, f"drain: {error}")
            for drain in keepers:
                drain.end(monotonic(), Result.ABORTED, str(error))

    def _renew_table(self, drain: Drain) -> None:
        table = self._tables[drain.id]
        try:
            self._kernel.run(table.renewal(_lifetime(drain)))
        except KernelError:
            text = f"another program has removed the nftables table {table.name}: creating it again"
            self._log(Level.WARNING, f"({drain.name}) {text}")
            self._loading.add(drain.id)
            self._start(self._reload(drain))

    async def _reload(self, drain: Drain) -> None:
        if drain.id in self._tables:
            await self._load(drain)

    @contextmanager
    def _logging(self, subject: str) -> Iterator[None]:
        try:
            yield
        except KernelError as error:
            self._log(Level.ERROR, f"({subject}) {error}")


async def _in_child(read: Callable[[], _T]) -> _T:
    """Call `read` in a child process. Raises BadRequestError or OSError."""

    def run() -> _T:
        try:
            return read()
        except KernelError as error:  # it cannot be pickled
            raise BadRequestError(str(error)) from None

    return await in_child(run, _CHILD_TIMEOUT_SECONDS)


def _is_known(message: Message) -> bool:
    """A later version may have other values."""
    return message.role in list(Role) and message.phase in list(Phase) and message.result in (None, *Result)


def _lifetime(drain: Drain) -> int:
    return math.ceil(seconds(drain.timeout))


def _sockets(drain: OldMaster) -> list[TcpSocket]:
    """Return the connections whose packets the new master forwards. Raises KernelError."""
    ports = {ip_address(service.address): frozenset(service.ports) for service in drain.services}
    return [found for found in read_tcp_sockets(ports) if found.port in ports[found.address]]


def _instances_with(config: Config, vips: Collection[str]) -> list[VrrpInstance]:
    return [i for i in config.vrrp_instances if not survey.drained_addresses([i]).isdisjoint(vips)]


def _states_with(states: Sequence[InstanceSnapshot], vips: Collection[str]) -> list[InstanceSnapshot]:
    return [state for state in states if any(vip.address.partition("/")[0] in vips for vip in state.addresses)]


def _name(config: Config, instance: VrrpInstance) -> str:
    """The name of the instance in commands: that of its sync group, if it is in one."""
    return next((group.name for group in config.vrrp_sync_groups if instance.name in group.members), instance.name)


def _snapshot(drain: Drain) -> DrainSnapshot:
    return DrainSnapshot(
        id=drain.id,
        name=drain.name,
        role=drain.role,
        peer=drain.peer,
        connections=drain.connections,
        began=drain.moved_at,
        duration=drain.duration,
        result=drain.result,
        reason=drain.reason,
    )

"""Runs the drains of this director: passes messages and states to their machines, and makes the kernel match them."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Sequence
from dataclasses import replace
from functools import partial
from secrets import token_hex
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.core.drain.machines import PROBE_TIMEOUT, Drain, NewMaster, OldMaster, Terms, peer_timeout
from pyvrrp.core.drain.messages import MAX_OWN_ADDRESSES, Heartbeat, Message, Phase, Result, Role, Service
from pyvrrp.core.drain.rules import ForwardingTable
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.extensions.director_drain import probes, survey
from pyvrrp.extensions.director_drain.deprecation import Deprecate, Deprecation
from pyvrrp.extensions.director_drain.network import Network, read_network
from pyvrrp.extensions.director_drain.records import Record, Records, read_in_child
from pyvrrp.extensions.link.messages import DRAINS
from pyvrrp.kernel.sockets.tcp_sockets import check_reset
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import from_json, parse_json, to_json_text
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.status import DrainSnapshot
from pyvrrp.time_units import MINUTE, SECOND, Micros

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

_TICK_SECONDS: Final = 0.25
_POLL_SECONDS: Final = 0.02
_HEARTBEAT: Final[Micros] = SECOND
"""The time between two heartbeats, and between two renewals in the kernel."""
_PROBE_INTERVAL: Final[Micros] = SECOND // 4
_DEPRECATION_TIMEOUT: Final[Micros] = 5 * SECOND
"""How long an offer waits until the VRRP worker has deprecated the VIPs. A reload may be in progress."""
_KEEP_ENDED: Final[Micros] = MINUTE
"""How long the status and the heartbeats have a drain that has ended."""
_MAX_ATTEMPTS: Final = 32
"""In this time, other directors can begin this many drains that do not move a VIP, and one more for each instance."""


class Directors(Protocol):
    """What drains need of the connection between the directors."""

    @property
    def config(self) -> Config: ...
    @property
    def directors(self) -> Sequence[str]: ...
    def successor(self, name: str) -> str | None: ...
    def why_unreachable(self, address: str) -> str: ...
    def publish(self, texts: dict[str, str]) -> None: ...


class Drains:
    def __init__(self, link: Directors, workers: Workers, history: History, log: Log, deprecate: Deprecate) -> None:
        self._link, self._workers, self._history, self._log = link, workers, history, log
        self._records = Records(log, self.update)
        self._deprecation = Deprecation(deprecate)
        self._timer: asyncio.TimerHandle | None = None
        self._published: tuple[Message, ...] = ()
        self._refused: tuple[Message, ...] = ()
        """The last answers to drains beyond the limit, which have no record."""
        self._heartbeat_at: Micros = 0
        self._states: Sequence[InstanceSnapshot] = ()
        self._own_vips: frozenset[str] = frozenset()
        """The VIPs of which this director is the master in those states."""
        self._foreign_vips: frozenset[str] = frozenset()
        """The VIPs for which another director advertises."""

    @property
    def snapshots(self) -> tuple[DrainSnapshot, ...]:
        return tuple(_snapshot(record.drain) for record in self._records)

    @property
    def addresses(self) -> frozenset[str]:
        """The VIPs of the running drains."""
        return frozenset(vip for drain in self._running() for vip in drain.addresses)

    # Commands

    async def hand_over(
        self, instances: Sequence[VrrpInstance], duration: Micros, *, force: bool, allow_loss: bool = False
    ) -> OldMaster:
        """Prepare both directors before this master gives up mastership. Raises BadRequestError.

        `allow_loss` accepts connections that cannot be kept. `force` also accepts a backup that lacks a port.
        """
        terms = replace(self._terms(instances, duration), is_forced=force, allows_loss=force or allow_loss)
        successor = self._link.successor(instances[0].name)
        if successor is not None:
            self._check_reachable(successor)
        drain = OldMaster(monotonic(), terms)
        self._records.add(drain)
        await self._offer(drain, self._link.directors, successor)
        await self._wait_until(drain, lambda: drain.phase is not Phase.OFFERED)
        return drain

    async def take_over(
        self, instances: Sequence[VrrpInstance], duration: Micros, *, force: bool, allow_loss: bool = False
    ) -> NewMaster:
        """Prepare both directors before this backup preempts. See `hand_over`."""
        terms = replace(self._terms(instances, duration), is_forced=force, allows_loss=force or allow_loss)
        masters = self._masters(await self._read_states(), terms.addresses)
        for master in masters:
            self._check_reachable(master)
        drain = NewMaster(monotonic(), terms)
        drain.request(monotonic(), masters[0])
        self._records.add(drain)
        self.update()
        await self._wait_until(drain, lambda: drain.is_peer_ready)
        return drain

    def is_progressing(self, instances: Sequence[VrrpInstance]) -> bool:
        """Whether a drain of these instances is being prepared, and the other director answers.

        A preparation that is stuck on either director ends by itself.
        """
        now, vips = monotonic(), survey.drained_addresses(instances)
        return any(drain.is_progressing(now) and not vips.isdisjoint(drain.addresses) for drain in self._running())

    def is_prepared(self, instances: Sequence[VrrpInstance], duration: Micros) -> bool:
        """Whether a drain to the successor is ready, and lasts for at least this duration.

        The successor has requested such a drain if it is going to preempt this master.
        """
        vips = survey.drained_addresses(instances)
        successor = self._link.successor(instances[0].name)
        for drain in self._running():
            is_ready = drain.role is Role.OLD and drain.phase is Phase.READY
            is_same_handover = drain.addresses == vips and drain.peer == successor
            if is_ready and is_same_handover and drain.duration >= duration:
                return True
        return False

    def broken_by_handover(self, instances: Sequence[VrrpInstance]) -> list[NewMaster]:
        """Return the drains of former masters that would break if this master handed over now."""
        earlier = self._drains_as_new_master(survey.drained_addresses(instances))
        if not earlier:
            return []
        successor = self._link.successor(instances[0].name)
        possible_successors = [successor] if successor else self._link.directors
        return [drain for drain in earlier if drain.obstacle(possible_successors)]

    def find_own(self, name: str) -> str | None:
        """Return the id of the running drain of this director's connections."""
        return next((drain.id for drain in self._running() if (drain.role, drain.name) == (Role.OLD, name)), None)

    def abort(self, drain: Drain, reason: str) -> None:
        drain.end(monotonic(), Result.ABORTED, reason)
        self.update()

    def end_returned(self, drain: OldMaster) -> None:
        """End a drain whose director is master again. Unlike `abort`, this never resets a connection."""
        drain.end(monotonic(), Result.RETURNED)
        self.update()

    def abort_all(self, reason: str) -> None:
        for drain in self._running():
            drain.end(monotonic(), Result.ABORTED, reason)
        self.update()

    def configure(self, config: Config) -> None:
        """Follow renamed instances, and end the drains of VIPs that a reload has removed."""
        for drain in self._running():
            if instances := _instances_with(config, drain.addresses):
                drain.rename(_name(config, instances[0]))
            if not drain.addresses <= survey.drained_addresses(instances):
                self.abort(drain, "a reload has removed a VIP")

    async def _wait_until(self, drain: Drain, condition: Callable[[], bool]) -> None:
        with self._records.aborting(drain):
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
        for message in heartbeat.messages[-4 * self._max_attempts :]:
            if _is_known(message) and message.is_valid:
                self._receive(peer, message)
        self.update()

    def _receive(self, peer: str, message: Message) -> None:
        drain, now = self._records.find(message.id), monotonic()
        is_offer = message.role is Role.OLD and message.phase is Phase.OFFERED and bool(message.services)
        vips = {service.address for service in message.services} if is_offer else set(message.addresses)
        if isinstance(drain, NewMaster) and is_offer and drain.claim_offer(peer):
            self._records.start(self._accept(drain, peer, message))
        if drain is not None:
            drain.receive(now, peer, message)
            return
        if not is_offer and (message.role, message.phase) != (Role.NEW, Phase.REQUESTED):
            return
        instances = _instances_with(self._link.config, vips)
        terms = self._terms(instances, message.duration)
        terms = replace(
            terms, id=message.id, addresses=terms.addresses & vips, is_requested=True, allows_loss=message.allows_loss
        )
        begun = NewMaster(now, terms) if is_offer else OldMaster(now, terms)
        if self._is_over_limit(peer):
            begun.end(now, Result.ABORTED, f"{self._max_attempts} drains have failed within a minute: try again later")
            self._refused = tuple(dict.fromkeys((*self._refused, begun.message)))[-_MAX_ATTEMPTS:]
            return
        self._records.add(begun)
        if missing := vips - terms.addresses:
            begun.end(now, Result.ABORTED, f"no instance there has the VIP {min(missing)}")
        elif isinstance(begun, NewMaster):
            self._records.start(self._accept(begun, peer, message))
        else:
            self._records.start(self._offer(begun, (peer,), peer))

    @property
    def _max_attempts(self) -> int:
        return _MAX_ATTEMPTS + len(self._link.config.vrrp_instances)

    def _is_over_limit(self, peer: str) -> bool:
        """A master that this director follows has twice the limit, so that strangers cannot block it."""
        attempts = sum(record.drain.terms.is_requested and record.drain.moved_at is None for record in self._records)
        is_followed = any(state.master_address == peer for state in self._workers.instances())
        return attempts >= self._max_attempts * (2 if is_followed else 1)

    # Preparations

    def _terms(self, instances: Sequence[VrrpInstance], duration: Micros) -> Terms:
        return Terms(
            id=token_hex(8),
            name=_name(self._link.config, instances[0]) if instances else "",
            addresses=survey.drained_addresses(instances),
            timeout=peer_timeout(instances),
            duration=duration,
            actions=survey.backup_actions(self._link.config, instances),
        )

    async def _offer(self, drain: OldMaster, backups: Sequence[str], successor: str | None) -> None:
        with self._records.aborting(drain):
            states = await self._read_states()
            self._check_successors(drain, backups if successor is None else [successor])
            if drain.has_ended:
                return
            for state in _states_with(states, drain.addresses):
                if not state.is_master:
                    raise BadRequestError(f"{state.name} is {state.state}, not MASTER")
            record = self._records.of(drain)
            network = record.network = self._read_network(drain, states)
            self._replace_others(drain)
            self.update()  # this starts the timer, so that the time limit applies
            await read_in_child(drain, check_reset)
            await self._deprecate(record)
            offer = record.offer = await read_in_child(drain, partial(survey.read_offer, network))
            if not drain.has_ended:
                record.receiver = probes.Receiver(drain.id)
                drain.offer(
                    monotonic(),
                    offer.services,
                    offer.segments,
                    senders=network.senders,
                    backups=backups,
                    successor=successor,
                )

    async def _deprecate(self, record: Record) -> None:
        vips = record.deprecated = self._deprecation.choose(record.network)
        if vips:
            self.update()
            end = monotonic() + _DEPRECATION_TIMEOUT
            await self._wait_until(record.drain, lambda: self._deprecation.has_deprecated(vips) or monotonic() >= end)

    async def _accept(self, drain: NewMaster, peer: str, offer: Message) -> None:
        with self._records.aborting(drain):
            states = await self._read_states()
            if not drain.has_ended:
                drain.take_offer(monotonic(), peer, offer, self._masters(states, drain.addresses))
            services = [service for service in offer.services if service.address in drain.addresses and service.ports]
            if not (drain.has_ended or drain.terms.is_forced):
                await self._check_ports(drain, services)
            if drain.has_ended:
                return
            record = self._records.of(drain)
            record.network = self._read_network(drain, states)
            plan = probes.Plan(record.network, services, offer.segments or ())
            self._replace_others(drain)
            await self._send_probes(drain, record.network, plan)
            if plan.paths:
                await self._records.load(record, ForwardingTable(drain.id, plan.paths, plan.ports))
            drain.rules_loaded(monotonic())

    async def _send_probes(self, drain: NewMaster, network: Network, plan: probes.Plan) -> None:
        """Return when the master has checked the path and its connections. Raises BadRequestError if it refuses."""
        others = network.addresses.difference(network.links)
        own = sorted(others, key=lambda address: (address.is_link_local, address in network.virtual))
        drain.answer(probes=plan.numbers, senders=network.senders, own_addresses=map(str, own[:MAX_OWN_ADDRESSES]))

        def is_over(end: Micros) -> bool:
            return drain.is_checked or monotonic() >= end

        for _ in range(PROBE_TIMEOUT // _PROBE_INTERVAL):
            if not drain.is_checked:
                plan.send(drain.id)
                self.update()
                await self._wait_until(drain, partial(is_over, monotonic() + _PROBE_INTERVAL))
        await self._wait_until(drain, lambda: drain.is_checked)

    async def _check_ports(self, drain: NewMaster, services: Sequence[Service]) -> None:
        """Raise BadRequestError if this director would refuse new connections that the master accepts."""
        if not any(service.required for service in services):
            return
        if closed := await read_in_child(drain, partial(survey.find_closed_port, self._link.config, services)):
            cause = f"{closed} has open connections on the master, but nothing listens on it on the backup"
            raise BadRequestError(f"{cause}: start its program, or add --force")

    def _check_reachable(self, peer: str) -> None:
        """Raise BadRequestError if the messages of a drain would not reach this running director.

        Two backups of the instance with keep_connections have no connection to each other.
        """
        if cause := self._link.why_unreachable(peer):
            fix = "To drain all VIPs, put their instances into one vrrp_sync_group"
            raise BadRequestError(f"{cause}. {fix}")

    def _drains_as_new_master(self, vips: frozenset[str]) -> list[NewMaster]:
        """Return the running drains in which this director takes over any of these VIPs."""
        takeovers = [drain for drain in self._running() if isinstance(drain, NewMaster)]
        return [drain for drain in takeovers if not drain.addresses.isdisjoint(vips)]

    def _check_successors(self, drain: OldMaster, successors: Collection[str]) -> None:
        """Raise BadRequestError if the handover would break an earlier drain of the same VIPs."""
        for other in self._drains_as_new_master(drain.addresses):
            if obstacle := other.obstacle(successors):
                raise BadRequestError(obstacle)

    def _replace_others(self, drain: Drain) -> None:
        """A VIP has one drain in each direction at most. Raises BadRequestError if the present one must stay."""
        for other in self._running():
            if other is drain or other.role is not drain.role or other.addresses.isdisjoint(drain.addresses):
                continue
            if not other.give_way(monotonic(), drain):
                raise BadRequestError(f"another drain of {other.name} has just begun")

    def _read_network(self, drain: Drain, states: Sequence[InstanceSnapshot]) -> Network:
        config = self._link.config
        survey.check_instances(_instances_with(config, drain.addresses))
        network = read_network(config, _states_with(states, drain.addresses), drain.addresses)
        if len(network.links) < len(drain.addresses):
            raise BadRequestError("a reload is in progress")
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
        if not (states := await self._workers.read_instances()):
            raise BadRequestError("the VRRP worker does not answer")
        return states

    # Reconciliation

    def _running(self) -> list[Drain]:
        return [record.drain for record in self._records if not record.drain.has_ended]

    def update(self) -> None:
        """Let the machines decide, change the kernel, and then inform the other directors."""
        if self._timer is not None:
            self._timer.cancel()
        if not self._records:
            self._refused = ()
            return
        self._timer = asyncio.get_running_loop().call_later(_TICK_SECONDS, self.update)
        now, own_vips = monotonic(), self._read_own_vips()
        self._records.read_probes()
        for drain in self._running():
            drain.silence_cause = self._link.why_unreachable(drain.peer)
            drain.update(now, is_master=not own_vips.isdisjoint(drain.addresses))
        is_due = now >= self._heartbeat_at and bool(self._running())
        self._records.reconcile(own_vips, self._foreign_vips, renew=is_due)
        running = (record for record in self._records if not record.drain.has_ended)
        self._deprecation.request(frozenset(vip for record in running for vip in record.deprecated))
        for drain in [record.drain for record in self._records]:
            for line in drain.take_logs():
                self._log(line.level, line.text)
                self._history.add([line.note] if line.note else [])
            if drain.has_ended and now - drain.since >= _KEEP_ENDED:
                self._records.remove(drain)
        # A director reads only the last messages of a long heartbeat, so running drains come last.
        drains = sorted((record.drain for record in self._records), key=lambda d: (not d.has_ended, d.since))
        messages = (*self._refused, *(drain.message for drain in drains))
        if is_due or messages != self._published:
            self._published = messages
            self._link.publish({DRAINS: to_json_text(Heartbeat(number=now, messages=messages))})
        if is_due:
            self._heartbeat_at = now + _HEARTBEAT

    def _read_own_vips(self) -> frozenset[str]:
        states = self._workers.instances()
        if states and states is not self._states:
            # After a crash, the new VRRP worker is BACKUP for a moment, but keeps the addresses.
            self._states = states
            self._own_vips = frozenset(vip.ip for state in states for vip in state.addresses if vip.present)
            followers = (state for state in states if state.state == "BACKUP" and state.master_priority)
            self._foreign_vips = frozenset(vip.ip for state in followers for vip in state.addresses)
        return self._own_vips


def _is_known(message: Message) -> bool:
    """A later version may have other values."""
    return message.role in list(Role) and message.phase in list(Phase) and message.result in (None, *Result)


def _instances_with(config: Config, vips: Collection[str]) -> list[VrrpInstance]:
    return [i for i in config.vrrp_instances if not survey.drained_addresses([i]).isdisjoint(vips)]


def _states_with(states: Sequence[InstanceSnapshot], vips: Collection[str]) -> list[InstanceSnapshot]:
    return [state for state in states if any(vip.ip in vips for vip in state.addresses)]


def _name(config: Config, instance: VrrpInstance) -> str:
    """The name of the instance in commands: that of its sync group, if it is in one."""
    group = config.groups_by_member().get(instance.name)
    return instance.name if group is None else group.name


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
        ended=drain.ended,
        lost=drain.lost,
        warnings=drain.warnings,
    )

"""The supervisor's side of `keep_connections`.

It starts the helper (`program`), informs it which director is MASTER, and keeps the state that it reports.
"""

from __future__ import annotations

import json
import os
from collections.abc import Callable, Mapping, Sequence
from dataclasses import replace
from functools import cached_property, partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind
from pyvrrp.core.vrrp.snapshot import Membership
from pyvrrp.extensions.connection_copies.binding_pools import binding_pools
from pyvrrp.extensions.dhcp.watchdog import Watchdog
from pyvrrp.extensions.link.helper_settings import (
    BindingPool,
    HelperSettings,
    Keys,
    PoolSettings,
    has_mixed_families,
    make_settings,
    resets_connections,
    shared_address,
    start_requirements,
    vrrp_devices,
)
from pyvrrp.extensions.link.messages import (
    ANSWERS,
    DIRECTOR,
    DRAINS,
    QUESTIONS,
    STORED_DATA_ANSWERS,
    STORED_DATA_QUESTIONS,
    updated,
)
from pyvrrp.extensions.link.supervisor_reports import HEARD, INTERNET, POOL_STATE, RESET_STATE, PoolState
from pyvrrp.extensions.peers.other_directors import Peer, may_have_released_vips
from pyvrrp.extensions.peers.pair import Pair
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import ConnectionsSnapshot, DrainSnapshot, InternetSnapshot, ResetsSnapshot
from pyvrrp.runtime.messages import NoteCopies, NoteDhcpClient, NoteDirectorConnected
from pyvrrp.supervision.state_follower import StateFollower
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
    from pyvrrp.extensions.director_drain.deprecation import Deprecate
    from pyvrrp.extensions.director_drain.drains import Drains
    from pyvrrp.extensions.local_services.port_questions import Questions
    from pyvrrp.extensions.local_services.stored_data import StoredDataQuestions
    from pyvrrp.extensions.resets.settings import SettingsMaker
    from pyvrrp.extensions.resets.weightless import WeightlessServers
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.others import ClosedPort, OtherDirector, OtherUnit
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers


_MAX_TEXT_BYTES: Final = 1_000_000
"""Maximum length of a message in bytes."""
_RESTART_TIME: Final[Micros] = 15 * SECOND
"""A director that has disconnected within this time may be restarting."""
_FAILED: Final = "the connections worker does not work; see the log"


class ConnectionsProcess(StateFollower):
    name, kind, snapshot = "connections", Kind.CONNECTIONS, ConnectionsSnapshot

    def __init__(
        self,
        workers: Workers,
        history: History,
        log: Log,
        deprecate: Deprecate | None = None,
        read_units: Callable[[], Sequence[OtherUnit]] = tuple,
        is_testing: Callable[[], bool] = lambda: False,
    ) -> None:
        """Only drains need `deprecate`. `read_units` returns the units of this director, for the others. `is_testing`
        returns whether `pyvrrp failover --test` runs."""
        super().__init__(workers, history, log)
        self._deprecate = deprecate
        self._is_testing = is_testing
        self._reset_settings: SettingsMaker | None = None
        """It exists while `reset_broken_connections` is in effect."""
        self._resets: ResetsSnapshot | None = None
        self._pool_settings: PoolSettings | None = None
        self._weightless: WeightlessServers | None = None
        """It exists while the connections of pools get resets."""
        self._pools = PoolState()
        self._instance: VrrpInstance | None = None
        self._is_balancer = self._has_servers = self._has_mixed_families = False
        self._services: tuple[str, ...] = ()
        """The addresses of the virtual servers."""
        self._binding_pools: tuple[BindingPool, ...] = ()
        self._devices: tuple[str, ...] = ()
        self._state: ConnectionsSnapshot | None = None
        self.directors_changed_at: Instant | None = None
        """When a director last connected or disconnected."""
        self._seen_at: dict[str, Instant] = {}
        """When each director was last connected to this one or to its master, within the last minute."""
        self._internet: InternetSnapshot | None = None
        self._watchdog: Watchdog | None = None
        """It exists with `dhcp_address`."""
        self._is_master = False
        self._messages: dict[str, str] = {}
        self.listeners: dict[str, Callable[[str, str], None]] = {}
        """By topic: a function for the messages of other directors. It gets the director's address and the text.
        docs/reference/trust.md says who can send them."""
        self._pair = Pair(workers, history, log, self.publish, read_units)
        self.received_events = self._pair.received_events
        self._other_master: str | None = None
        """The address of another director that is MASTER of the instance."""
        self._virtual_addresses: tuple[str, ...] = ()
        self._own_name = ""
        """The name of this director."""
        self.own_title = ""
        """Its address and its name, as the other directors show it."""
        self.shares_drains = False
        self._config: Config
        self.listeners |= self._pair.listeners
        self.listeners |= {topic: partial(self._receive_question, topic) for topic in (QUESTIONS, ANSWERS)}
        for topic in (STORED_DATA_QUESTIONS, STORED_DATA_ANSWERS):
            self.listeners[topic] = partial(self._receive_database_message, topic)
        self.listeners[DRAINS] = lambda peer, text: self.drains.receive(peer, text)
        self._drains: Drains | None = None

    @property
    def config(self) -> Config:
        return self._config

    @property
    def is_configured(self) -> bool:
        """Whether an instance has `keep_connections`."""
        return self._instance is not None

    @property
    def directors(self) -> list[str]:
        """The addresses of the connected directors."""
        connected = () if self._state is None else self._state.directors
        return [director for director in connected if director not in self._virtual_addresses]

    @property
    def other_directors(self) -> Sequence[OtherDirector]:
        """What the other directors have reported about themselves."""
        return self._pair.others

    @property
    def peers(self) -> Mapping[str, Peer]:
        return self._pair.peers

    @property
    def missing_ports(self) -> Sequence[ClosedPort]:
        return self._pair.missing_ports

    def expects_director(self, at: Instant) -> bool:
        """Whether a director that was there shortly before `at` is not connected, and may be restarting."""
        if self.directors and not self._is_master:  # a backup connects only to the master
            return False
        missing = self._seen_at.keys() - self.directors
        return any(at - self._seen_at[address] < _RESTART_TIME for address in missing)

    def why_unreachable(self, address: str) -> str:
        """Say why a running director gets no messages of a drain from this one; empty if it gets them."""
        if self._instance is None or self._is_master:  # all directors connect to the master
            return ""
        if not self.directors or address in self.directors:
            return ""
        if address not in self._running_directors():
            return ""
        master = self.directors[0]
        return (
            f"this director has no connection to {address}, because keep_connections "
            f"connects both only to {master}, the master of {self._instance.name}"
        )

    def _running_directors(self) -> list[str]:
        """Return the addresses of the directors that are connected to this one or to its master."""
        return [other.address for other in self.other_directors if other.is_there]

    def _note_seen(self, addresses: Sequence[str], now: Instant) -> None:
        """Record that these directors are there, and forget those that left over a minute ago."""
        for address, seen_at in list(self._seen_at.items()):
            if now - seen_at >= MINUTE:
                del self._seen_at[address]
        for address in addresses:
            self._seen_at[address] = now

    def successor(self, name: str) -> str | None:
        return self._pair.successor(name)

    @property
    def drains(self) -> Drains:
        if self._drains is None:
            from pyvrrp.extensions.director_drain.drains import Drains  # most daemons never need it

            assert self._deprecate is not None
            self._drains = Drains(self, self._workers, self._history, self._log, self._deprecate)
        return self._drains

    @property
    def drain_snapshots(self) -> tuple[DrainSnapshot, ...]:
        return () if self._drains is None else self._drains.snapshots

    def abort_drains(self, reason: str) -> None:
        if self._drains is not None:
            self._drains.abort_all(reason)

    @property
    def questions(self) -> Questions | None:
        """What lets the other directors test ports. It is None if none is connected."""
        return self._questions if self._state is not None and self._state.directors else None

    @cached_property
    def _questions(self) -> Questions:
        from pyvrrp.extensions.local_services.port_questions import Questions  # only a failover test needs it

        return Questions(self._workers, self._log, lambda: self._config, self.publish)

    def _receive_question(self, topic: str, peer: str, text: str) -> None:
        if text:
            self._questions.receive(topic, peer, text)

    @cached_property
    def stored_data_questions(self) -> StoredDataQuestions:
        from pyvrrp.extensions.local_services.stored_data import (
            StoredDataQuestions,  # only a failover test or a drain needs it
        )

        return StoredDataQuestions(self)

    def _receive_database_message(self, topic: str, peer: str, text: str) -> None:
        if text:
            self.stored_data_questions.receive(topic, peer, text)

    @property
    def uncounted_servers(self) -> Sequence[str]:
        """See `PoolState.uncounted`."""
        return self._pools.uncounted

    @property
    def reports(self) -> dict[str, object]:
        resets = self._resets
        if resets is not None:
            problem = "; ".join(filter(None, (resets.problem, self._pools.problem)))
            resets = replace(resets, real_servers=self._pools.told, problem=problem)
        own = {"connections": self._state, "internet": self._internet, "resets": resets}
        return {**own, "drains": self.drain_snapshots, **self._pair.reports}

    def configure(self, config: Config) -> None:
        """Use this configuration. The process exists only if it is needed."""
        self._config, self._devices = config, vrrp_devices(config)
        self._instance = config.linked_instance
        self.shares_drains = config.shares_drains
        self._has_servers = bool(config.virtual_servers)
        self._is_balancer = self._has_servers and config.can_copy_ipvs
        self._has_mixed_families = self._is_balancer and has_mixed_families(config)
        self._binding_pools, self._pool_settings = (), None
        if self._is_balancer:
            from pyvrrp.extensions.resets.settings import pool_settings

            self._pool_settings = pool_settings(config)
            self._binding_pools = binding_pools(config, partial(self._workers.snapshot, "checkers"))
        self._own_name = config.global_defs.router_id or os.uname().nodename
        endpoints = (virtual.key.endpoint for virtual in config.virtual_servers)
        self._services = tuple(str(endpoint.address) for endpoint in endpoints if endpoint is not None)
        if shared_address(self._instance) is not None:
            self._watchdog = self._watchdog or Watchdog(self._dhcp_client_changed)
        elif self._watchdog is not None:
            self._watchdog.close()
            self._watchdog = self._internet = None
        if resets_connections(config):
            from pyvrrp.extensions.resets.settings import SettingsMaker

            self._reset_settings = SettingsMaker(config)
        else:
            self._reset_settings = self._resets = None
        if self._pool_settings is not None and self._pool_settings.resets:
            from pyvrrp.extensions.resets.weightless import WeightlessServers

            self._weightless = self._weightless or WeightlessServers(self._workers, self._send_task)
            self._weightless.configure(config)
        else:
            self._weightless = None
        if self._drains is not None:
            self._drains.configure(config)
        if self._instance is None:
            self.abort_drains("a reload has removed keep_connections")
            self.stop()
            self._state, self._pools = None, PoolState()
            self._pair.forget()
        else:
            self._messages |= self._pair.configure(config)
        self.status_changed()

    def undo(self, desired: HelperSettings) -> HelperSettings | None:
        """A killed process leaves the settings of the interface to the provider, and the sync daemon of IPVS."""
        if desired.dhcp_address is None and not desired.is_balancer:
            return None
        return replace(
            desired,
            is_master=False,
            master_address=None,
            others=(),
            keys=Keys(),
            messages=(),
            devices=(),
            binding_pools=(),
            pools=None,
        )

    def start_requirements(self, desired: HelperSettings) -> frozenset[str]:
        return start_requirements(desired)

    def desired(self, vrrp: VrrpSnapshot | None) -> HelperSettings | None:
        if self._instance is None or vrrp is None:
            return None
        own_address = None
        for instance in vrrp.instances:
            if instance.name == self._instance.name:
                own_address = instance.source_address
                self._is_master = instance.is_master
                self._other_master = other_master(instance)
        self.own_title = f"{own_address} ({self._own_name})" if own_address else self._own_name
        self._messages |= self._pair.describe(self._own_name, vrrp.instances, own_address)
        settings = make_settings(
            self._instance, self._is_balancer, self._services, vrrp.instances, self._pair.addresses
        )
        self._virtual_addresses = () if settings is None else settings.virtual_addresses
        resets = None
        if self._reset_settings is not None:
            drained = () if self._drains is None else self._drains.addresses
            resets = self._reset_settings.make(vrrp.instances, drained, is_testing=self._is_testing())
        pools = None
        if self._pool_settings is not None:
            from pyvrrp.extensions.resets.settings import with_held_vips

            pools = with_held_vips(self._pool_settings, vrrp.instances)
            if self._weightless is not None:
                pools = replace(pools, weightless=self._weightless.read())
        return settings and replace(
            settings,
            messages=tuple(self._messages.items()),
            devices=self._devices,
            shares_drains=self.shares_drains,
            has_mixed_families=self._has_mixed_families,
            binding_pools=() if settings.is_master else self._binding_pools,
            resets=resets,
            pools=pools,
        )

    def reported(self, snapshot: ConnectionsSnapshot) -> None:
        before, self._state = self.directors, snapshot
        now = monotonic()
        self._note_seen(before + self._running_directors(), now)
        if set(before) != set(self.directors):
            self.directors_changed_at = now
        if self._other_master is not None and self._other_master not in snapshot.directors:
            self._pair.unconnected(self._other_master, "it is master, too" if snapshot.sent else snapshot.problem)
        self._pair.connected(self.directors, is_master=snapshot.sent)
        if not snapshot.sent and snapshot.directors and snapshot.at is not None:
            self._workers.send(NoteCopies(snapshot.instance), "vrrp")  # it may take over from a lower priority

    def _dhcp_client_changed(self, failed: bool) -> None:
        """Let another director take over, and replace the last reports of the process, which are no longer true."""
        instance, address = self._instance, shared_address(self._instance)
        self._workers.send(NoteDhcpClient(instance.name if instance and failed else None), "vrrp")
        if instance is None or address is None or self._watchdog is None or not self._watchdog.has_expired:
            return
        name = instance.name
        self.reported(ConnectionsSnapshot(instance=name, copied=0, sent=False, directors=(), at=None, problem=_FAILED))
        self._internet = InternetSnapshot(
            instance=name,
            device=address.interface,
            is_here=self._is_master,
            address=None,
            router=None,
            at=None,
            end=None,
            problem=_FAILED,
        )

    def publish(self, texts: Mapping[str, str]) -> None:
        """Send messages to all other directors, now and when they connect. Each replaces the last one of its topic.

        `texts` has a text for each topic, a word that another release does not need to know. Raises ValueError if a
        text is too long.
        """
        if any(len(text.encode()) > _MAX_TEXT_BYTES for text in texts.values()):
            raise ValueError(f"a message of more than {_MAX_TEXT_BYTES:,} bytes")
        if not texts.items() <= self._messages.items():
            self._messages = updated(self._messages, texts)
            super().status_changed()

    def status_changed(self) -> None:
        if self._has_servers:
            self._pair.servers_changed()
        super().status_changed()
        if self._drains is not None:
            self._drains.update()

    def _should_announce_vips(self, peer: str, description: str) -> bool:
        """Whether to send gratuitous ARP because a director has just connected.

        A split brain may have ended, after which the neighbors still send to that director.
        """
        if may_have_released_vips(description):
            return True
        # A missing director may be a second master. An announcement would take its clients away.
        connected = {peer, *self.directors}
        return connected.issuperset(self._pair.addresses)

    def _received(self, word: str, text: str) -> None:
        if word == INTERNET:
            self._internet = from_json(InternetSnapshot, json.loads(text), lenient=True) if text else None
            if text and self._watchdog is not None:
                self._watchdog.reset()
            return
        if word == RESET_STATE:
            if self._reset_settings is not None:
                self._resets = from_json(ResetsSnapshot, json.loads(text), lenient=True)
            return
        if word == POOL_STATE:
            self._pools = from_json(PoolState, json.loads(text), lenient=True)
            return
        if word != HEARD:
            super()._received(word, text)
            return
        peer, topic, content = json.loads(text)
        if topic == DIRECTOR and self._should_announce_vips(peer, content):
            self._workers.send(NoteDirectorConnected(), "vrrp")
        if peer in self._virtual_addresses:  # a master that is asked for its own address
            if topic == DIRECTOR and self._pair.find(content):
                self.status_changed()
        elif topic in self.listeners:
            if topic == DIRECTOR and self._is_master:  # `directors` has it up to a second later
                self._seen_at[peer] = monotonic()
            self.listeners[topic](peer, content)


def other_master(state: InstanceSnapshot) -> str | None:
    """The other director that is master of an instance. A sender without any of our VIPs does not count."""
    if state.is_master:
        is_ours = state.second_master_membership in (None, Membership.OURS)
        return state.second_master_address if is_ours else None
    lacking = state.master_lacks
    if lacking and len(lacking) == sum(address.advertised for address in state.addresses):
        return None
    return state.master_address

"""Finds the pools with `fail_open` in which no server answers at all: neither the health checks nor the clients.

Only the checks may be at fault, as with a resolver that ignores their query. So while a pool is silent, the worker
listens for answers to its clients. With DR and TUN, those do not pass the director, so it asks the servers itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Mapping
from dataclasses import replace
from itertools import islice
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.ipvs_table import DestinationState, Dump, ServiceState
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.kernel.lvs.answer_listener import MAX_GROUPS, MAX_SENDERS, AnswerListener, Sender
from pyvrrp.kernel.netns import visit
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.time_units import MINUTE, SECOND, Instant, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.core.lvs.virtual_server import VirtualServerState
    from pyvrrp.workers.checkers.server_probes import Probe

_PAUSE: Final[Micros] = 2 * SECOND
"""After an answer, the worker does not listen to that pool for this time. So traffic costs it nothing."""
_SETTLED: Final[Micros] = _PAUSE + 3 * SECOND
"""After this time, the counters of IPVS have all clients that came during the pause."""
_MAX_AGE: Final[Micros] = 2 * MINUTE
"""How long an answer counts at most."""
_CLIENTS: Final = 3
"""An answer no longer counts when this many later clients have got none."""
_MIN_INTERVAL_SECONDS: Final = 0.1


class _Pool:
    """A pool whose checks get no answer."""

    def __init__(self, errors: frozenset[str], at: Instant) -> None:
        self.errors = errors
        """How the checks fail. If that changes, earlier answers prove nothing."""
        self.senders: list[Sender] = []
        self.since = at
        self.answered_at: Instant | None = None
        self._clients: dict[ServiceKey, int] = {}
        """The counter of each service some time after the last answer."""

    def note_answer(self, at: Instant) -> None:
        self.answered_at, self._clients = at, {}

    def is_served(self, key: ServiceKey, state: ServiceState, at: Instant) -> bool:
        """Whether a client has got an answer, and later clients do not contradict that."""
        if self.answered_at is None or at - self.answered_at > _MAX_AGE:
            return False
        if at - self.answered_at < _SETTLED:
            return True
        clients = state.traffic.in_packets if key.protocol is Protocol.UDP else state.traffic.connections
        return clients - self._clients.setdefault(key, clients) < _CLIENTS


class SilentPools:
    def __init__(
        self,
        virtual_servers: Callable[[], Iterable[VirtualServerState]],
        probe: Probe,
        log: Callable[[Level, str], None],
        namespace: str | None,
    ) -> None:
        """`namespace`: that of IPVS."""
        self._virtual_servers, self._probe, self._log, self._namespace = virtual_servers, probe, log, namespace
        self._pools: dict[ServiceKey, _Pool] = {}
        """By the key of the virtual server."""
        self._by_service: dict[ServiceKey, _Pool] = {}
        self._listener: AnswerListener | None = None
        self._listened: list[_Pool] = []
        """The pools for which it listens."""
        self._problem = ""
        self._loop = asyncio.get_running_loop()
        self._timer: asyncio.TimerHandle | None = None

    def review_soon(self, delay: float = _MIN_INTERVAL_SECONDS) -> None:
        """Call this when the state of a virtual server may have changed."""
        if self._timer is not None:
            if self._timer.when() <= self._loop.time() + delay:
                return
            self._timer.cancel()
        self._timer = self._loop.call_later(delay, self._review)

    def mark(self, dump: Dump, at: Instant) -> Dump:
        """Return the counters with the verdicts."""
        if not self._pools:
            return dump
        marked = dict(dump)
        for key, (state, servers) in dump.items():
            if (pool := self._by_service.get(key)) is not None and not pool.is_served(key, state, at):
                marked[key] = self._judge(pool, state, servers, at), servers
        return marked

    def _judge(
        self, pool: _Pool, state: ServiceState, servers: Mapping[Endpoint, DestinationState], at: Instant
    ) -> ServiceState:
        key = state.service.key
        if at - pool.since < _PAUSE:  # its clients may not have been heard yet
            return replace(state, is_probing=True)
        if key.protocol is None or key.endpoint is None:
            return replace(state, no_server_answers=True)
        probed = self._probe(key.protocol, key.endpoint, (server.destination for server in servers.values()), at)
        is_silent = not probed.answering and (probed.failing > 0 or not probed.is_running)
        return replace(state, no_server_answers=is_silent, is_probing=state.is_probing or probed.is_running)

    def _review(self) -> None:
        self._timer, at = None, monotonic()
        self._find_pools(at)
        try:
            self._listen(at)
        except (OSError, KernelError) as error:
            self._listened = []
            if (problem := reason_of(error)) != self._problem:
                self._log(Level.WARNING, f"fail_open: cannot see whether clients get answers: {problem}")
                self._problem = problem
        if self._pools:
            self.review_soon(seconds(_PAUSE) / 2)

    def _find_pools(self, at: Instant) -> None:
        before, self._pools, self._by_service = self._pools, {}, {}
        for virtual in self._virtual_servers():
            if errors := virtual.fail_open.silent_checks(virtual.servers.values()):
                pool = before.get(virtual.key) or _Pool(errors, at)
                if pool.errors != errors:
                    pool.errors, pool.answered_at = errors, None
                pool.senders = _senders(virtual)
                self._pools[virtual.key] = pool
                self._by_service |= dict.fromkeys(virtual.services, pool)

    def _listen(self, at: Instant) -> None:
        """Listen for the pools with the oldest answers."""
        if not self._pools:
            self._close()
            return
        if self._listener is None:
            with visit(self._namespace):
                self._listener = AnswerListener()
        self._note_answers(self._listener)
        due = [pool for pool in self._pools.values() if pool.answered_at is None or at - pool.answered_at >= _PAUSE]
        self._listened = sorted(due, key=lambda pool: pool.answered_at or 0)[:MAX_GROUPS]
        self._listener.listen([pool.senders for pool in self._listened])
        self._loop.add_reader(self._listener, self._answered, self._listener)

    def _answered(self, listener: AnswerListener) -> None:
        self._loop.remove_reader(listener)  # a busy pool would keep this process busy
        self._note_answers(listener)
        self.review_soon()

    def _note_answers(self, listener: AnswerListener) -> None:
        heard, at = listener.heard(), monotonic()
        for index, pool in enumerate(self._listened):
            if index in heard:
                pool.note_answer(at)

    def _close(self) -> None:
        if self._listener is not None:
            self._loop.remove_reader(self._listener)
            self._listener.close()
            self._listener, self._listened = None, []


def _senders(virtual: VirtualServerState) -> list[Sender]:
    """Where its answers come from. A firewall mark has no address, and a group may have thousands."""
    key = virtual.key
    endpoints: Iterable[Endpoint] = virtual.pool if key.endpoint is None or virtual.config.group else [key.endpoint]
    protocols = [protocol for protocol in (Protocol.TCP, Protocol.UDP) if key.protocol in (protocol, None)]
    senders = (Sender(protocol.value, endpoint) for endpoint in endpoints for protocol in protocols)
    return list(islice(senders, MAX_SENDERS))

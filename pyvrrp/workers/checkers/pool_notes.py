"""Notes when a pool has no working server for new clients, for the outages of `pyvrrp events --timeline`.

The quorum does not say that: a pool without it can still serve, and a removed pool loses it too. These notes reach the
status page and other directors, so their causes quote no health check.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Iterable, Sequence
from typing import Final

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.messages import ReportIpvs, ReportVirtualServer
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.core.lvs.virtual_server import VirtualServerState
from pyvrrp.core.notes import Kind, Note, PoolState
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.time_units import SECOND, Micros

_DELAY_SECONDS: Final = 0.2
"""Changes in this time are reviewed together, because thousands of servers can fail at once."""
BURST: Final = 300
PAUSE: Final[Micros] = 20 * SECOND
"""After a burst of outages, one is noted in this time. The rate limit of events could drop the end of an outage."""
_TEXTS: Final = {
    PoolState.UP: "serves clients again",
    PoolState.DOWN: "has no server for new clients",
    PoolState.SORRY: "sends new clients to the sorry server",
    PoolState.FAIL_OPEN: "sends new clients to servers that have failed their checks (fail_open)",
    PoolState.STOP: "is no longer balanced here",
}


class PoolNotes:
    def __init__(self, balancer: Balancer, happened: Callable[[Note], None]) -> None:
        self._balancer = balancer
        self._happened = happened
        self._keys: set[ServiceKey] = set()
        """The virtual servers that have had real servers."""
        self._emptied: set[ServiceKey] = set()
        """Those of them that have none now. The balancer removes them, but clients still want them."""
        self._suspects: set[ServiceKey] = set()
        """Those that may have an outage."""
        self._outages: dict[ServiceKey, PoolState] = {}
        """Those whose last note is about an outage."""
        self._inherited: set[ServiceKey] = set()
        """Those that had an outage when this worker took over. It can be over before the first review."""
        self._timer: asyncio.TimerHandle | None = None
        self._changed_at: Micros = 0
        self._spent_until: Micros = 0
        """Each outage adds a `PAUSE` to it."""

    def configure(self, config: Config, previous: LvsSnapshot | None = None) -> None:
        """Call it after a start and after a reload. `previous`: the state of the worker that this one replaces."""
        filled = {virtual.key for virtual in config.virtual_servers if virtual.real_servers}
        empty = {virtual.key for virtual in config.virtual_servers if not virtual.real_servers}
        self._emptied = (empty & self._keys) - filled
        self._keys = filled | self._emptied
        self._suspects = self._keys | self._outages.keys()
        self._review_soon()
        if previous is not None:
            self._end_former_outages(previous, filled, empty)
            has_ipvs, virtuals = previous.ipvs_problem is None, self._balancer.virtual_servers(filled)
            self._inherited = {pool.key for pool in virtuals if _judge(pool, has_ipvs=has_ipvs)[0] is not PoolState.UP}

    def _end_former_outages(self, previous: LvsSnapshot, filled: set[ServiceKey], empty: set[ServiceKey]) -> None:
        """The worker before may have noted outages of pools that this one does not balance."""
        former = {pool.name: pool.address for pool in previous.virtual_servers if not pool.quorum_up}
        former |= {str(key): str(key.endpoint or key) for key in empty}
        for name in sorted(former.keys() - map(str, filled) if former else ()):
            self._note(former[name], name, PoolState.STOP)

    def follow(self, reports: Sequence[object]) -> None:
        """Call it with the reports and log lines of an event. Each change of a server has one."""
        for report in reports:
            if isinstance(report, ReportVirtualServer):
                self._suspects.add(report.service)
            elif isinstance(report, ReportIpvs):
                self._suspects |= self._keys
        if self._suspects:
            self._review_soon()

    def flush(self) -> None:
        """Note the changes that are still waiting."""
        if self._timer is not None:
            self._timer.cancel()
            self._review()

    def stop(self) -> None:
        """End all outages. The worker also stops if a reload removes the last virtual server."""
        self.flush()
        self._changed_at, self._keys, self._emptied = monotonic(), set(), set()
        self._change((key, PoolState.STOP, "") for key in list(self._outages))

    def _review_soon(self) -> None:
        if self._timer is None:
            self._changed_at = monotonic()
            self._timer = asyncio.get_running_loop().call_later(_DELAY_SECONDS, self._review)

    def _review(self) -> None:
        self._timer = None
        suspects, has_ipvs = self._suspects, self._balancer.ready
        virtuals = list(self._balancer.virtual_servers(suspects & self._keys))
        self._suspects = {virtual.key for virtual in virtuals if not virtual.quorum_up or not has_ipvs}
        self._change((key, PoolState.STOP, "") for key in suspects - self._keys)
        self._change((key, PoolState.DOWN, "it has no real servers") for key in self._emptied)
        self._change((virtual.key, *_judge(virtual, has_ipvs=has_ipvs)) for virtual in virtuals)

    def _change(self, states: Iterable[tuple[ServiceKey, PoolState, str]]) -> None:
        for key, state, why in states:
            if state in (PoolState.UP, PoolState.STOP):
                if self._outages.pop(key, None) is None and key not in self._inherited:
                    continue
            elif self._outages.get(key) is state or not self._spend():
                continue
            else:
                self._outages[key] = state
            self._inherited.discard(key)
            self._note(str(key.endpoint or key), str(key), state, why)

    def _spend(self) -> bool:
        """Whether the rate limit allows another outage."""
        if self._spent_until - self._changed_at > (BURST - 1) * PAUSE:
            return False
        self._spent_until = max(self._spent_until, self._changed_at) + PAUSE
        return True

    def _note(self, address: str, name: str, state: PoolState, why: str = "") -> None:
        text, at = _TEXTS[state], self._changed_at
        self._happened(
            Note(kind=Kind.POOL, subject=address, text=text, why=why, state=state.value, names=(name,), at=at)
        )


def _judge(virtual: VirtualServerState, *, has_ipvs: bool) -> tuple[PoolState, str]:
    """What new clients get, and why."""
    if not has_ipvs:
        return PoolState.DOWN, "IPVS is not available"
    if virtual.quorum_up:
        return PoolState.UP, ""
    alive = [server for server in virtual.servers.values() if server.alive]
    if any(server.takes_connections for server in alive):
        return (
            (PoolState.SORRY, "too few real servers are up for the quorum")
            if virtual.sorry_in_use
            else (PoolState.UP, "")
        )
    why = "each real server that is up is drained, or has the weight 0" if alive else "no real server is up"
    if virtual.fail_open.is_active:
        return PoolState.FAIL_OPEN, why
    return PoolState.SORRY if virtual.sorry_in_use else PoolState.DOWN, why

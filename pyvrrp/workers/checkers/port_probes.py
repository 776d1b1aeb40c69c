"""Probes the ports of real servers for the balancer: connects `ProbeSchedule` with the sockets and a timer."""

from __future__ import annotations

import asyncio
import os
from collections.abc import Callable
from typing import Final

from pyvrrp.checkers.connection import NETWORK_REASONS
from pyvrrp.checkers.syn import SynSender
from pyvrrp.core.lvs.messages import PortsProbed, ProbeOnce, StartProbes, StopProbes
from pyvrrp.core.lvs.probe_schedule import SOURCE_PORTS, Probe, ProbeSchedule
from pyvrrp.core.notes import Level
from pyvrrp.errors import reason_of
from pyvrrp.kernel.timer import monotonic
from pyvrrp.time_units import MINUTE, Micros, seconds

_ROUTE_AGE: Final[Micros] = MINUTE
"""How long the source address for a server that answers is kept."""
_WARNING_INTERVAL: Final[Micros] = 60 * MINUTE


class PortProbes:
    """It has sockets and a timer only while there are ports to probe."""

    def __init__(self, report: Callable[[PortsProbed], None], log: Callable[[Level, str], None]) -> None:
        self._report = report
        self._log = log
        self._schedule = ProbeSchedule(int.from_bytes(os.urandom(4)))
        self._sender = SynSender(SOURCE_PORTS, self._work)
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due: Micros | None = None
        self._routes_expire: Micros = 0
        self._next_warning: Micros = 0

    def perform(self, action: StartProbes | StopProbes | ProbeOnce) -> None:
        match action:
            case StartProbes():
                self._schedule.start(action)
            case StopProbes():
                self._schedule.stop(action)
            case ProbeOnce():
                self._schedule.ask_once(action)
        self._set_timer(0)

    def close(self) -> None:
        self._set_timer(None)
        self._sender.close()

    def _wake(self) -> None:
        self._timer = self._timer_due = None
        self._work()

    def _work(self) -> None:
        # The time comes first: a stall after reading the answers must not look like a silence of the servers.
        at = monotonic()
        self._receive(at)
        if probes := self._schedule.advance(at):
            for probe in probes:
                self._send(probe, at)
            self._receive(at)  # near servers have answered already, which saves a wake-up
        if results := self._schedule.take_results():
            self._report(PortsProbed(monotonic(), results))
        if self._schedule.is_idle:
            self._sender.close()
        elif at >= self._routes_expire:
            self._routes_expire = at + _ROUTE_AGE
            self._sender.forget_routes()
        self._set_timer(self._schedule.deadline())

    def _receive(self, at: Micros) -> None:
        for answer in self._sender.receive():
            self._schedule.answered(answer.sender, answer.sequence, accepts=answer.accepts, at=at)

    def _send(self, probe: Probe, at: Micros) -> None:
        try:
            self._sender.send(*probe)
        except OSError as error:
            self._schedule.not_sent(probe)
            if at >= self._next_warning:
                self._next_warning = at + _WARNING_INTERVAL
                effect = "so only its health checks can take it out of the pool"
                reason = NETWORK_REASONS.get(error.errno or 0) or reason_of(error)
                self._log(Level.WARNING, f"cannot probe {probe.options.target}, {effect}: {reason}")

    def _set_timer(self, due: Micros | None) -> None:
        if due == self._timer_due:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer_due = due
        self._timer = None if due is None else asyncio.get_running_loop().call_at(seconds(due), self._wake)

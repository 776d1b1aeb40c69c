"""Runs the daemon's health checks for directors with `track_virtual_servers`.

A check succeeds at once, or times out while its director is cut off from the real servers. When no result can change
any more, the clock of the checks pauses, so that a simulated hour stays fast.
"""

from __future__ import annotations

from collections.abc import Callable

from pyvrrp.core.lvs import messages as lvs
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.vrrp.messages import PoolsChanged
from pyvrrp.model.checkers import BfdCheck, MiscCheck
from pyvrrp.time_units import Micros
from pyvrrp.tools.simulate.chaos import check_time
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.simulation import CHECK, Simulation


class HealthChecks:
    """The checkers worker of one director."""

    def __init__(self, world: Simulation, director: Director, report: Callable[[Director, PoolsChanged], None]) -> None:
        self._world = world
        self._director = director
        self._report = report
        self._balancer = Balancer(world.random.randrange(1 << 32))
        self._paused: Micros = 0
        """How long the clock has been paused."""
        self._pause_at = world.now
        self._next_wake_up: Micros | None = None
        self._handle(lvs.Started(self._now, director.config))
        self.servers_changed()

    @property
    def _now(self) -> Micros:
        return min(self._world.now, self._pause_at) - self._paused

    def servers_changed(self) -> None:
        """The director has lost its real servers, or reaches them again."""
        config = self._director.config
        self._paused += max(0, self._world.now - self._pause_at)
        self._pause_at = self._world.now + 2 * check_time(config)
        servers = (server for virtual in config.virtual_servers for server in virtual.real_servers.kinds())
        sessions = {check.name for server in servers for check in server.tracked_checks if isinstance(check, BfdCheck)}
        for name in sorted(sessions):
            self._handle(lvs.TrackedValueChanged(self._now, name, int(self._director.reaches_servers)))
        self._arm()

    def reload(self) -> None:
        self._handle(lvs.Reconfigured(self._now, self._director.config))
        self.servers_changed()

    def report_again(self) -> None:
        """Report all results to a new VRRP worker."""
        self._perform(self._balancer.track_pools())

    def stop(self) -> None:
        self._handle(lvs.StopRequested(self._now, release=False))

    def _handle(self, event: lvs.Event) -> None:
        self._perform(self._balancer.handle(event))
        self._arm()

    def _perform(self, actions: list[lvs.Action]) -> None:
        director, now = self._director, self._world.now
        for action in actions:
            match action:
                case lvs.StartCheck(number) if director.reaches_servers:
                    self._world.put(now, CHECK, self._finish, number, None)
                case lvs.StartCheck(number, checker):
                    timeout = checker.timeout if isinstance(checker, MiscCheck) else checker.connect.connect_timeout
                    self._world.put(now + timeout, CHECK, self._finish, number, "no answer")
                case lvs.ReportPools(results):
                    self._report(director, PoolsChanged(director.clock.local(now), results))

    def _finish(self, number: int, error: str | None) -> None:
        self._handle(lvs.CheckFinished(self._now, number, error))

    def _arm(self) -> None:
        if (due := self._balancer.deadline()) is not None:
            at = max(self._world.now, due + self._paused)
            if at < self._pause_at and (self._next_wake_up is None or at < self._next_wake_up):
                self._next_wake_up = at
                self._world.put(at, CHECK, self._wake_up, at)

    def _wake_up(self, planned: Micros) -> None:
        if planned == self._next_wake_up:
            self._next_wake_up = None
            self._handle(lvs.TimePassed(self._now))

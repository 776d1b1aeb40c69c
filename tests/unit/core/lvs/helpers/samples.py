"""Small configurations and a balancer for tests."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address
from typing import Any

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_table import Operation, Table
from pyvrrp.core.lvs.messages import (
    Action,
    ApplyTable,
    CheckFinished,
    Event,
    Reconfigured,
    StartCheck,
    Started,
    TableRead,
    TimePassed,
)
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.core.notes import Log
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, MiscCheck, TcpCheck
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, SorryServer, VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.time_units import SECOND, Micros


def endpoint(text: str) -> Endpoint:
    """``10.0.0.1:80``, ``fd00::1@80``."""
    host, port = text.rsplit("@" if "@" in text else ":", 1)
    return Endpoint(ip_address(host), int(port))


VIP = ServiceKey.of(endpoint("192.0.2.10:80"), Protocol.TCP)
RS1 = endpoint("10.0.0.1:80")
RS2 = endpoint("10.0.0.2:80")
RS3 = endpoint("10.0.0.3:80")
SORRY = SorryServer(endpoint=endpoint("10.0.0.9:80"))
TIMING = CheckTiming(delay_loop=6 * SECOND, retry=3, delay_before_retry=2 * SECOND, warmup=4 * SECOND)
NAME = "[192.0.2.10]:tcp:80"


def tcp_check(target: Endpoint, **timing: Any) -> TcpCheck:
    return TcpCheck(timing=replace(TIMING, **timing), connect=ConnectOptions(target=target))


def real_server(at: Endpoint, checks: int = 1, timing: dict[str, Any] | None = None, **options: Any) -> RealServer:
    checkers = tuple(tcp_check(Endpoint(at.address, at.port + extra), **(timing or {})) for extra in range(checks))
    return RealServer(endpoint=at, checkers=checkers, **options)


def virtual_server(*servers: RealServer, key: ServiceKey = VIP, **options: Any) -> VirtualServer:
    return VirtualServer(key=key, scheduler="rr", real_servers=servers, **options)


def config(*servers: VirtualServer, **global_defs: Any) -> Config:
    return Config(global_defs=GlobalDefs(**global_defs), virtual_servers=servers)


def target_of(check: StartCheck) -> Endpoint:
    assert not isinstance(check.checker, MiscCheck)
    return check.checker.connect.target


class Driver:
    """A balancer with a clock, its last actions, and the IPVS table after them."""

    def __init__(
        self,
        configuration: Config,
        *,
        table: Table | None = None,
        previous: LvsSnapshot | None = None,
        marking: bool = False,
    ) -> None:
        self.balancer = Balancer(seed=1)
        self.at: Micros = 100 * SECOND
        self.actions: list[Action] = []
        self.dead: set[Endpoint] = set()
        """Real servers whose checks fail."""
        self.handle(Started(self.at, configuration, previous, marking=marking))
        started = self.actions
        if table is not None:
            self.actions = [*started, *self.balancer.handle(TableRead(self.at, table))]

    def handle(self, event: Event) -> list[Action]:
        """Handle an event. Returns the actions, which are also in `actions`."""
        self.actions = self.balancer.handle(event)
        return self.actions

    @property
    def logs(self) -> list[str]:
        return [action.text for action in self.actions if isinstance(action, Log)]

    @property
    def operations(self) -> list[Operation]:
        return [op for action in self.actions if isinstance(action, ApplyTable) for op in action.operations]

    @property
    def weights(self) -> dict[str, int]:
        """The wanted pool of the only virtual server."""
        ((_, pool),) = self.balancer.wanted().values()
        return {str(at): destination.weight for at, destination in pool.items()}

    def run_until(self, end: Micros, fails: Callable[[StartCheck], bool] | None = None) -> list[Action]:
        """Let time pass, and return the actions after the results of checks. By default, those of `dead` fail."""
        actions = []
        while (due := self.balancer.deadline()) is not None and due <= end:
            self.at = max(self.at, due)
            for check in self.handle(TimePassed(self.at)):
                if isinstance(check, StartCheck):
                    has_failed = fails(check) if fails else target_of(check) in self.dead
                    actions += self.handle(CheckFinished(self.at, check.id, "refused" if has_failed else None))
        self.at = end
        return actions

    def next_check(self, target: Endpoint | None = None) -> StartCheck:
        """Let time pass until a check (of this target) is due. The results of the others follow from `dead`."""
        while True:
            deadline = self.balancer.deadline()
            assert deadline is not None
            self.at = max(self.at, deadline)
            for action in self.handle(TimePassed(self.at)):
                if isinstance(action, StartCheck):
                    if target is None or target_of(action) == target:
                        return action
                    self._finish(action)

    def check(self, target: Endpoint, error: str | None) -> list[Action]:
        """Set the result of the next check of this target, and of later ones."""
        (self.dead.add if error else self.dead.discard)(target)
        return self._finish(self.next_check(target))

    def take_down(self, target: Endpoint) -> list[Action]:
        for _ in range(10):
            self.check(target, "connection refused")
            if any(text.startswith(("Removing service", "Disabling service")) for text in self.logs):
                return self.actions
        raise AssertionError(f"{target} did not go down")

    def _finish(self, check: StartCheck) -> list[Action]:
        error = "connection refused" if target_of(check) in self.dead else None
        return self.handle(CheckFinished(self.at, check.id, error))

    def reload(self, configuration: Config) -> list[Action]:
        return self.handle(Reconfigured(self.at, configuration))

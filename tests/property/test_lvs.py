"""Plans for IPVS tables, and the balancer with random events."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import replace
from ipaddress import IPv4Address

import pytest
from hypothesis import given
from hypothesis import strategies as st

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_table import Destination, Operation, RemoveService, Service, SetService, Table, plan
from pyvrrp.core.lvs.messages import (
    ApplyTable,
    CancelCheck,
    CheckFinished,
    Event,
    IpvsFailed,
    IpvsRefused,
    ReadTable,
    Reconfigured,
    Refusal,
    StartCheck,
    Started,
    StopRequested,
    TableRead,
    TimePassed,
)
from pyvrrp.core.lvs.snapshot import CheckerSnapshot, VirtualServerSnapshot
from pyvrrp.errors import KernelError
from pyvrrp.model.checkers import Checker, CheckTiming, ConnectOptions, TcpCheck
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, SorryServer, VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.time_units import SECOND
from tests.fakes.ipvs import FakeIpvs

ENDPOINTS = [Endpoint(IPv4Address(f"10.0.0.{n}"), 80) for n in range(1, 5)]
KEYS = [ServiceKey.of(Endpoint(IPv4Address(f"192.0.2.{n}"), 80), Protocol.TCP) for n in range(1, 4)]
OTHER = ServiceKey(2, None, None, 7)

destinations = st.builds(
    Destination,
    endpoint=st.sampled_from(ENDPOINTS),
    forwarding=st.sampled_from(Forwarding),
    weight=st.integers(0, 3),
)


def services(key: ServiceKey) -> st.SearchStrategy[tuple[Service, Mapping[Endpoint, Destination]]]:
    return st.tuples(
        st.builds(Service, key=st.just(key), scheduler=st.sampled_from(["rr", "wlc"])),
        st.lists(destinations, max_size=4).map(lambda some: {real.endpoint: real for real in some}),
    )


def tables(keys: list[ServiceKey]) -> st.SearchStrategy[Table]:
    return st.fixed_dictionaries({}, optional={key: services(key) for key in keys})


def kernel_with(table: Table) -> FakeIpvs:
    kernel = FakeIpvs()
    kernel.services = {key: (service, dict(pool)) for key, (service, pool) in table.items()}
    return kernel


@given(wanted=tables(KEYS), present=tables([*KEYS, OTHER]), once=st.sets(st.sampled_from(KEYS)))
def test_a_plan_creates_the_wanted_table_and_changes_nothing_else(
    wanted: Table, present: Table, once: set[ServiceKey]
) -> None:
    kernel = kernel_with(present)
    operations = plan(wanted, present, once)
    assert kernel.apply(operations) == []
    others = {key: held for key, held in present.items() if key not in wanted and key not in once}
    assert kernel.table() == {**others, **wanted}
    assert plan(wanted, kernel.table(), once) == []


@given(wanted=tables(KEYS), present=tables(KEYS))
def test_a_plan_never_leaves_a_wanted_service_without_destinations(wanted: Table, present: Table) -> None:
    kernel = kernel_with(present)
    for operation in plan(wanted, present, KEYS):
        assert not (isinstance(operation, RemoveService) and operation.key in wanted)
        kernel.apply([operation])
        for key, (_, pool) in wanted.items():
            if key in present and pool and present[key][1]:
                assert kernel.services[key][1]


@given(wanted=tables(KEYS), present=tables(KEYS))
def test_a_plan_has_no_unnecessary_operations(wanted: Table, present: Table) -> None:
    def facts(table: Table) -> set[object]:
        return {service for service, _ in table.values()} | {
            (key, real) for key, (_, pool) in table.items() for real in pool.values()
        }

    # Each operation changes one entry. The removal of a service removes its destinations too.
    staying = {key: held for key, held in present.items() if key in wanted}
    removed = sum(key not in wanted for key in present)
    changed = {_subject(fact) for fact in facts(wanted) ^ facts(staying)}
    assert len(plan(wanted, present, KEYS)) == len(changed) + removed


def _subject(fact: object) -> object:
    if isinstance(fact, Service):
        return fact.key
    assert isinstance(fact, tuple)
    return fact[0], fact[1].endpoint


timings = st.builds(
    CheckTiming,
    delay_loop=st.integers(1, 5).map(lambda n: n * SECOND),
    retry=st.integers(0, 2),
    warmup=st.just(2 * SECOND),
    alpha=st.booleans(),
)


@st.composite
def real_servers(draw: st.DrawFn) -> RealServer:
    at = draw(st.sampled_from(ENDPOINTS))
    ports = draw(st.lists(st.sampled_from([80, 81]), max_size=2))
    return RealServer(
        endpoint=at,
        weight=draw(st.integers(0, 3)),
        inhibit_on_failure=draw(st.booleans()),
        checkers=tuple(
            TcpCheck(timing=draw(timings), connect=ConnectOptions(target=Endpoint(at.address, port))) for port in ports
        ),
    )


@st.composite
def virtual_servers(draw: st.DrawFn) -> VirtualServer:
    sorry = draw(st.none() | st.builds(SorryServer, endpoint=st.sampled_from(ENDPOINTS), inhibit=st.booleans()))
    return VirtualServer(
        key=draw(st.sampled_from(KEYS)),
        scheduler=draw(st.sampled_from(["rr", "wlc"])),
        quorum=draw(st.integers(1, 4)),
        hysteresis=draw(st.integers(0, 1)),
        sorry_server=sorry,
        fail_open=draw(st.booleans()),
        slow_start=draw(st.sampled_from([0, 3 * SECOND, 20 * SECOND])),
        real_servers=tuple(draw(st.lists(real_servers(), min_size=1, max_size=4, unique_by=lambda one: one.endpoint))),
    )


configs = st.lists(virtual_servers(), max_size=3, unique_by=lambda one: one.key).map(
    lambda some: Config(virtual_servers=tuple(some))
)


class World:
    """A balancer with a fake kernel. The tests choose failed servers, refusals, and whether IPVS is loaded."""

    def __init__(self, config: Config) -> None:
        self.balancer = Balancer(1)
        self.kernel = FakeIpvs()
        self.running: dict[int, Endpoint] = {}
        self.asked: dict[int, Checker] = {}
        self.at = 0
        self.handle(Started(0, config))

    def handle(self, event: Event) -> None:
        events = [event]
        while events:
            for action in self.balancer.handle(events.pop(0)):
                match action:
                    case StartCheck(number, checker):
                        assert number not in self.running
                        assert checker not in self.asked.values(), "identical checks are made once"
                        self.asked[number] = checker
                        assert isinstance(checker, TcpCheck)
                        self.running[number] = checker.connect.target
                    case CancelCheck(number):
                        del self.running[number], self.asked[number]
                    case ReadTable():
                        events.append(self._read())
                    case ApplyTable(operations):
                        events += self._apply(operations)
                    case _:
                        pass

    def _read(self) -> Event:
        try:
            return TableRead(self.at, self.kernel.table())
        except KernelError as error:
            return IpvsFailed(self.at, str(error))

    def _apply(self, operations: tuple[Operation, ...]) -> list[Event]:
        assert operations
        try:
            refused = self.kernel.apply(operations)
        except KernelError as error:
            return [IpvsFailed(self.at, str(error))]
        return [IpvsRefused(self.at, tuple(Refusal(op, str(error)) for op, error in refused))] if refused else []

    def pass_time(self, dead: set[Endpoint]) -> None:
        deadline = self.balancer.deadline()
        if deadline is not None:
            self.at = max(self.at, deadline)
            self.handle(TimePassed(self.at))
        self.answer(dead)

    def answer(self, dead: set[Endpoint]) -> None:
        for number, target in list(self.running.items()):
            if number in self.running:
                del self.running[number], self.asked[number]
                self.handle(
                    CheckFinished(self.at, number, *(("failed", 0, self.at % 2 == 0) if target in dead else (None,)))
                )

    def check_invariants(self, config: Config) -> None:
        wanted = self.balancer.wanted()
        assert list(wanted) == [virtual.key for virtual in config.virtual_servers]
        shown = {virtual.name: virtual for virtual in self.balancer.snapshot(None).virtual_servers}
        for virtual in config.virtual_servers:
            pool = wanted[virtual.key][1]
            servers = [server for server in shown[str(virtual.key)].real_servers if not server.sorry]
            alive = {server.address for server in servers if server.alive}
            serving = {str(at) for at, destination in pool.items() if destination.weight}
            usable = {server.address for server in servers if server.weight}
            failed = all(any(checker.checked and not checker.up for checker in server.checkers) for server in servers)
            if shown[str(virtual.key)].failing_open or (virtual.fail_open and failed and usable):
                assert virtual.fail_open
                assert not alive
                assert set() < serving == {server.address for server in servers if server.failing_open} <= usable
            elif virtual.sorry_server and not shown[str(virtual.key)].quorum_up:
                assert serving == {str(virtual.sorry_server.endpoint)}
            else:
                assert serving == {
                    str(server.endpoint)
                    for server in virtual.real_servers
                    if str(server.endpoint) in alive and server.weight
                }
            for server in servers:
                assert server.alive == all(checker.up for checker in server.checkers)
            check_slow_starts(shown[str(virtual.key)], pool)


def check_slow_starts(virtual: VirtualServerSnapshot, pool: Mapping[Endpoint, Destination]) -> None:
    in_ipvs = {str(at): destination.weight for at, destination in pool.items()}
    servers = [server for server in virtual.real_servers if server.alive and not server.sorry]
    if any(server.slow_start_percent for server in servers):
        assert sum(server.weight for server in servers if server.warm_at is None) >= virtual.quorum
    if virtual.quorum_up:
        for server in servers:
            factor = (server.slow_start_percent or 100) // 10 if virtual.slow_start else 1
            assert in_ipvs[server.address] == server.weight * factor


TARGETS = [Endpoint(at.address, port) for at in ENDPOINTS for port in (80, 81)]
steps = st.lists(
    st.one_of(
        st.sets(st.sampled_from(TARGETS)).map(lambda dead: ("time", dead)),
        configs.map(lambda config: ("reload", config)),
        st.sampled_from([("absent", None), ("present", None), ("refusing", None), ("willing", None), ("wiped", None)]),
    ),
    max_size=25,
)


@pytest.mark.slow
@given(config=configs, steps=steps)
def test_the_kernel_always_gets_the_wanted_table(config: Config, steps: list[tuple[str, object]]) -> None:
    world = World(config)
    for kind, argument in steps:
        match kind, argument:
            case "time", set():
                world.pass_time(argument)
            case "reload", Config():
                config = argument
                world.handle(Reconfigured(world.at, config))
            case "absent", _:
                world.kernel.absent = KernelError(2, "initialize ipvs", None, "absent")  # type: ignore[arg-type]
            case "present", _:
                world.kernel.absent = None
            case "refusing", _:
                world.kernel.refuses = lambda operation: True
            case "willing", _:
                world.kernel.refuses = lambda operation: False
            case "wiped", _:
                world.kernel.services.clear()
        world.check_invariants(config)
    world.kernel.absent, world.kernel.refuses = None, lambda operation: False
    world.handle(Reconfigured(world.at, config))
    world.check_invariants(config)
    assert world.kernel.table() == world.balancer.wanted()
    world.handle(StopRequested(world.at))
    assert world.kernel.services == {}
    assert world.running == {}


@pytest.mark.slow
@given(config=configs)
def test_a_stop_keeps_services_of_other_programs(config: Config) -> None:
    world = World(config)
    foreign = Service(key=OTHER, scheduler="rr")
    world.kernel.services[OTHER] = (foreign, {})
    world.handle(Reconfigured(world.at, replace(config, virtual_servers=config.virtual_servers[1:])))
    world.handle(StopRequested(world.at))
    assert world.kernel.services == {OTHER: (foreign, {})}
    assert SetService(foreign) not in world.kernel.applied


@given(
    timed=st.lists(
        st.builds(
            CheckTiming,
            delay_loop=st.integers(1, 5).map(lambda n: n * SECOND),
            retry=st.integers(0, 2),
            delay_before_retry=st.integers(1, 3).map(lambda n: n * SECOND),
            warmup=st.integers(0, 3).map(lambda n: n * SECOND),
            alpha=st.booleans(),
        ),
        min_size=1,
        max_size=5,
    ),
    story=st.lists(st.booleans(), max_size=30),
)
def test_shared_checks_have_the_same_results_and_times_as_separate_ones(
    timed: list[CheckTiming], story: list[bool]
) -> None:
    """The same check in several virtual servers. Each element of the story says whether the server has failed then."""
    connect = ConnectOptions(target=ENDPOINTS[0])
    world = World(
        Config(
            virtual_servers=tuple(
                VirtualServer(
                    key=ServiceKey(2, None, None, mark),
                    real_servers=(
                        RealServer(endpoint=ENDPOINTS[0], checkers=(TcpCheck(timing=timing, connect=connect),)),
                    ),
                )
                for mark, timing in enumerate(timed, 1)
            )
        )
    )

    def shown() -> list[CheckerSnapshot]:
        return [virtual.real_servers[0].checkers[0] for virtual in world.balancer.snapshot(None).virtual_servers]

    failures = [0] * len(timed)
    for dead in story:
        before = shown()
        world.pass_time({ENDPOINTS[0]} if dead else set())
        for at, (timing, old, new) in enumerate(zip(timed, before, shown(), strict=True)):
            first = SECOND + timing.warmup if old.last_run is None else 0
            assert world.at - (old.last_run or 0) <= max(first, timing.delay_loop, timing.delay_before_retry)
            if new.last_run == old.last_run:
                assert new.up == old.up
                continue
            failures[at] = failures[at] + 1 if dead else 0
            assert new.up == (not dead or (old.up and old.checked and failures[at] <= timing.retry))

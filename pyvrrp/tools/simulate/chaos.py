"""Makes scenarios: random faults from a seed, and the default scenario."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from random import Random

from pyvrrp.core.vrrp.timing import master_down_interval
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from pyvrrp.tools.simulate.steps import (
    Crash,
    Cut,
    Heal,
    Kill,
    Link,
    Partition,
    Quality,
    RemoveAddress,
    Servers,
    SetClockRate,
    SetRouter,
    Stall,
    Start,
    Step,
    Stop,
    TimedStep,
    Track,
)
from pyvrrp.tools.simulate.topology import Port, Topology

Fault = list[tuple[float, Step]]
"""Steps, with their times as fractions of the fault's length."""


def check_time(config: Config) -> Micros:
    """A time in which all health checks for `track_virtual_servers` notice a change; 0 without that keyword."""
    if not config.tracked_pools:
        return 0
    servers = (server for virtual in config.virtual_servers for server in virtual.real_servers.kinds())
    warmup = max((checker.timing.warmup for server in servers for checker in server.checkers), default=0)
    return warmup + max(pools.hold for pools in config.tracked_pools)


def settle_time(configs: Mapping[str, Config]) -> Micros:
    """A time that is long enough for each of these directors to become MASTER."""
    waits = [
        config.global_defs.vrrp_startup_delay
        + instance.preempt_delay
        + master_down_interval(instance.version, 1, instance.advert_int, instance.down_timer_adverts)
        for config in configs.values()
        for instance in config.vrrp_instances
    ]
    checks = max(map(check_time, configs.values()), default=0)
    return (2 * (max(waits, default=0) + checks) // SECOND + 2) * SECOND


def _ports_with_track_gateway(configs: Mapping[str, Config]) -> list[Port]:
    ports = (
        (name, instance.interface)
        for name, config in configs.items()
        for instance in config.vrrp_instances
        if instance.track_gateway
    )
    return list(dict.fromkeys(ports))


def default_scenario(configs: Mapping[str, Config]) -> tuple[list[TimedStep], Micros]:
    """The default scenario and its length.

    The best director crashes, returns, is disconnected, reconnected, stopped and started. With
    `track_virtual_servers`, each director is then cut off from its real servers for a while, and with `track_gateway`
    from the network of its router.
    """
    pause = settle_time(configs)
    best = max(configs, key=lambda name: max((i.priority for i in configs[name].vrrp_instances), default=0))
    steps: list[Step] = [Crash(best), Start(best)]
    if len(configs) > 1:
        steps += [Partition((frozenset((best,)), frozenset(configs) - {best})), Heal()]
    steps += [Stop(best), Start(best)]
    steps += [Servers(name, up) for name in configs if configs[name].tracked_pools for up in (False, True)]
    for name, interface in _ports_with_track_gateway(configs):
        steps += [Cut(name, interface), Heal()]
    return [TimedStep(n * pause, step) for n, step in enumerate(steps, 1)], (len(steps) + 1) * pause


def random_faults(
    seed: int, configs: Mapping[str, Config], topology: Topology, duration: Micros, every: Micros
) -> list[TimedStep]:
    """Make random faults. `every`: the average time between them. All are repaired `settle_time` before the end."""
    random = Random(f"chaos {seed}")
    faults = _Faults(random, configs, topology)
    last = duration - settle_time(configs)
    steps = [TimedStep(0, SetClockRate(name, random.randint(-500, 500))) for name in configs]
    at = round(random.expovariate(1 / every))
    while at < last:
        length = round(random.choice((0.05, 0.5, 2)) * random.expovariate(1 / every)) + MILLISECOND
        for part, step in random.choice(faults.kinds)():
            steps.append(TimedStep(min(last, at + round(part * length)), step))
        at += max(MILLISECOND, round(random.expovariate(1 / every)))
    steps += [TimedStep(last, step) for step in faults.repaired()]
    return sorted(steps, key=lambda timed: timed.at)


class _Faults:
    def __init__(self, random: Random, configs: Mapping[str, Config], topology: Topology) -> None:
        self._random = random
        self._names = list(configs)
        self._links = list(topology.facts)
        self._segments = list(dict.fromkeys(topology.segments.values()))
        self._trackers = [
            (name, kind, track.name)
            for name, config in configs.items()
            for kind, track in dict.fromkeys(t for i in config.vrrp_instances for t in i.tracked)
            if kind is not Tracker.INTERFACE
        ]
        self._addresses: list[tuple[str, Address]] = [
            (name, a.address) for name, config in configs.items() for i in config.vrrp_instances for a in i.addresses
        ]
        self.kinds: list[Callable[[], Fault]] = [
            self._crash, self._stop, self._kill, self._stall, self._link, self._loss, self._slow, self._drift,
            self._take,
        ]  # fmt: skip
        if len(self._names) > 1:
            self.kinds += [self._partition, self._one_way]
        if self._trackers:
            self.kinds += [self._track, self._track]
        self._with_pools = [name for name, config in configs.items() if config.tracked_pools]
        if self._with_pools:
            self.kinds += [self._lose_servers, self._lose_servers]
        self._with_router = _ports_with_track_gateway(configs)
        if self._with_router:
            self.kinds += [self._cut, self._cut, self._lose_router]

    def repaired(self) -> list[Step]:
        """The steps that repair everything."""
        return [
            Heal(),
            *(Link(name, dev, True) for name, dev in self._links),
            *(Track(name, kind, tracked, _good_value(kind)) for name, kind, tracked in self._trackers),
            *(Servers(name, True) for name in self._with_pools),
            *(Start(name) for name in self._names),
        ]

    def _any_director(self) -> str:
        return self._random.choice(self._names)

    def _lose_servers(self) -> Fault:
        name = self._random.choice(self._with_pools)
        return [(0, Servers(name, False)), (1, Servers(name, True))]

    def _cut(self) -> Fault:
        name, interface = self._random.choice(self._with_router)
        return [(0, Cut(name, interface, self._random.choice(("", "in", "out")))), (1, Heal())]

    def _lose_router(self) -> Fault:
        return [(0, SetRouter(False)), (1, SetRouter(True))]

    def _crash(self) -> Fault:
        who = self._any_director()
        return [(0, Crash(who)), (1, Start(who))]

    def _stop(self) -> Fault:
        who = self._any_director()
        return [(0, Stop(who)), (1, Start(who))]

    def _kill(self) -> Fault:
        return [(0, Kill(self._any_director()))]

    def _stall(self) -> Fault:
        return [(0, Stall(self._any_director(), self._random.randint(MILLISECOND, 10 * SECOND)))]

    def _link(self) -> Fault:
        name, dev = self._random.choice(self._links)
        return [(0, Link(name, dev, False)), (1, Link(name, dev, True))]

    def _loss(self) -> Fault:
        return [(0, Quality("loss", self._random.randint(1, 400_000))), (1, Quality("loss", 0))]

    def _one_way(self) -> Fault:
        sender, other = self._random.sample(self._names, 2)
        share = self._random.choice((500_000, 1_000_000))
        return [(0, Quality("loss", share, (sender, other))), (1, Quality("loss", 0, (sender, other)))]

    def _slow(self) -> Fault:
        what, value = self._random.choice(
            (("delay", 20 * MILLISECOND), ("jitter", 20 * MILLISECOND), ("duplicate", 200_000), ("reorder", 200_000))
        )
        usual = 200 if what == "delay" else 0
        return [(0, Quality(what, value)), (1, Quality(what, usual))]

    def _drift(self) -> Fault:
        return [(0, SetClockRate(self._any_director(), self._random.randint(-2000, 2000)))]

    def _take(self) -> Fault:
        return [(0, RemoveAddress(*self._random.choice(self._addresses)))] if self._addresses else []

    def _partition(self) -> Fault:
        names = self._random.sample(self._names, len(self._names))
        cut = self._random.randint(1, len(names) - 1)
        segment = self._random.choice([None, *self._segments])
        return [(0, Partition((frozenset(names[:cut]), frozenset(names[cut:])), segment)), (1, Heal())]

    def _track(self) -> Fault:
        name, kind, tracked = self._random.choice(self._trackers)
        if kind is Tracker.FILE:
            value: bool | int = self._random.choice((-60, 1, 60))
        else:
            value = False
        return [(0, Track(name, kind, tracked, value)), (1, Track(name, kind, tracked, _good_value(kind)))]


def _good_value(kind: Tracker) -> bool | int:
    return 0 if kind is Tracker.FILE else True

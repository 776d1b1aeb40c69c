"""Checks of a unit that runs on the MASTER only (`run_unit`), on two simulated directors."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.messages import InterfaceChanged, InterfaceFacts, TrackerChanged
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracked, Tracker
from pyvrrp.model.vrrp import Failover, InstanceOptions, State
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.tools.simulate.steps import Reload, Track
from pyvrrp.tools.simulate.world import World
from tests.conformance.helpers.play import SimulatedDirector, instance, us
from tests.unit.config.helpers.files import source
from tests.unit.tools.simulate.helpers.stage import steps

TRACKERS = """
vrrp_script chk {{
    script "/usr/bin/killall -0 nginx"
}}
vrrp_instance V {{
    interface eth0
    virtual_router_id 5
    priority {}
    run_unit nginx
    track_script {{
        chk {}
    }}
    {}
    virtual_ipaddress {{
        192.0.2.10/24
    }}
}}
"""


WITHOUT: dict[str, Any] = {"track_script": (), "unit_checks": (), "options": None}


class Pair:
    """Director a has priority 150, b 100. A unit is up one second after its director has become MASTER."""

    def __init__(self, weight: str = "", more: str = "") -> None:
        self.broken: set[str] = set()
        """The directors on which the unit does not work."""
        priorities = {"a": 150, "b": 100}
        self._texts = {name: TRACKERS.format(number, weight, more) for name, number in priorities.items()}
        self._results = dict.fromkeys(priorities, True)
        self.now = self.longest_gap = self.gap = 0
        """Time without a master, in tenths of a second."""
        configs = {name: self.config(name) for name in priorities}
        self.world = World(configs, steps("", *priorities), reload=lambda name, file: self._config)

    def config(self, name: str) -> Config:
        return load(source(self._texts[name])).config

    def run(self, seconds: float) -> str:
        """Returns the masters."""
        for _ in range(round(seconds * 10)):
            self.now += 100 * MILLISECOND
            self.world.run(self.now)
            for name, director in self.world.directors.items():
                (machine,) = director.router.machines
                since = director.clock.local(self.now) - machine.instance.since
                up = machine.state is State.MASTER and since >= SECOND
                if (result := up and name not in self.broken) != self._results[name]:
                    self._results[name] = result
                    self.world.take(Track(name, Tracker.SCRIPT, "chk", result))
            self.gap = 0 if self.masters else self.gap + 1
            self.longest_gap = max(self.longest_gap, self.gap)
        return self.masters

    @property
    def masters(self) -> str:
        states = {name: next(iter(director.router.machines)).state for name, director in self.world.directors.items()}
        return "".join(name for name, state in states.items() if state is State.MASTER)

    def takeovers(self, name: str) -> int:
        return next(iter(self.world.directors[name].router.machines)).instance.stats.become_master

    def resume(self, name: str) -> None:
        """`pyvrrp resume` ends a failover, perhaps one that it has begun itself."""
        for how in Failover.ON, Failover.OFF:
            config = self.config(name)
            (instance,) = config.vrrp_instances
            self.reload(name, replace(config, vrrp_instances=(replace(instance, failover=how),)))

    def reload(self, name: str, config: Config) -> None:
        self._config = config
        self.world.take(Reload(name, ""))

    def fail(self, name: str) -> None:
        """The check fails now, until `run` finds the unit running again."""
        self._results[name] = False
        self.world.take(Track(name, Tracker.SCRIPT, "chk", False))

    def priority(self, name: str) -> int:
        return next(iter(self.world.directors[name].router.machines)).instance.priority


def test_the_best_director_is_master_and_runs_the_unit() -> None:
    pair = Pair()
    assert pair.run(10) == "a"
    assert pair.run(30) == "a"
    assert (pair.priority("a"), pair.priority("b")) == (150, 100)


@pytest.mark.slow
@pytest.mark.parametrize("more", ["", "nopreempt"])
@pytest.mark.parametrize("starts", [True, False])
def test_a_unit_that_does_not_work_moves_the_address_once(starts: bool, more: str) -> None:
    pair = Pair(more=more)
    if starts:
        assert pair.run(10) == "a"
    pair.broken.add("a")
    assert pair.run(25) == "b", "it fails at once, or does not start within 15 s"
    assert pair.run(60) == "b", "a does not take it back, although its check counts no longer"
    pair.broken.add("b")
    pair.longest_gap = 0
    pair.run(1000)
    assert pair.longest_gap < 20, "it works on neither, and one still has the address"
    assert sum(map(pair.takeovers, "ab")) < 15, "they do not pass it to each other all the time"
    pair.broken.remove("b")
    pair.run(1000)
    assert (pair.masters, pair.priority("b")) == ("b", 100), "it works again on b"
    pair.broken.clear()
    assert pair.run(60) == "b"
    pair.resume("a")
    assert pair.run(60) == ("b" if more else "a")


def test_a_unit_that_a_reload_adds_has_time_to_start() -> None:
    pair = Pair()
    with_unit = pair.config("a")
    pair.reload("a", replace(with_unit, vrrp_instances=(replace(with_unit.vrrp_instances[0], **WITHOUT),)))
    assert pair.run(60) == "a"
    pair.fail("a")
    pair.reload("a", with_unit)
    assert (pair.run(10), pair.takeovers("b")) == ("a", 0)


@pytest.mark.parametrize(("own", "states"), [("192.0.2.1", {"BACKUP"}), ("192.0.2.100", {"MASTER"})])
def test_an_address_owner_keeps_its_only_address(own: str, states: set[str]) -> None:
    """Without it, it could not advertise, and not take the address back."""
    owner = instance(priority=255, track_script=(Tracked(name="chk"),), unit_checks=((Tracker.SCRIPT, "chk"),))
    director = SimulatedDirector(Config(vrrp_instances=(owner,)), address=own)
    director.start()
    for at, works in ((1, True), (2, False)):
        director.do(TrackerChanged(us(at), Tracker.SCRIPT, "chk", works))
    assert {shown.state for shown in director.router.snapshot().instances} == states


def test_a_check_without_the_name_of_the_unit() -> None:
    """It keeps each director in FAULT. The status names the cure."""
    web = instance(track_script=(Tracked(name="chk"),), options=InstanceOptions(run_unit=("vpn@home.service",)))
    director = SimulatedDirector(Config(vrrp_instances=(web,)))
    director.start()
    director.do(TrackerChanged(us(1), Tracker.SCRIPT, "chk", False))
    (found,) = director.router.snapshot().instances
    cure = "if chk checks vpn@home.service, which runs on the MASTER only, call it chk_vpn"
    assert (found.state, found.warnings) == ("FAULT", (cure,))


def test_weights_move_the_address_too() -> None:
    pair = Pair(weight="weight -60")
    assert pair.run(10) == "a"
    pair.broken.add("a")
    assert pair.run(10) == "b"
    assert pair.run(60) == "b"
    assert (pair.priority("a"), pair.priority("b")) == (90, 100)


TUNNEL = instance(
    track_interface=(Tracked(name="wg0"),), options=InstanceOptions(run_unit=("vpn.service",)), runs_unit=True
)


@pytest.mark.parametrize("weight", [0, -60])
def test_a_device_that_the_unit_makes(weight: int) -> None:
    """It is missing on a backup, and down at first. A device that exists at the start counts always."""
    tracked = Tracked(name="wg0", weight=weight), Tracked(name="eth1")
    up = InterfaceFacts(9, True, bytes(6))
    director = SimulatedDirector(
        Config(vrrp_instances=(replace(TUNNEL, track_interface=tracked),)), interfaces={"eth1": up}
    )

    def status() -> tuple[str, int]:
        (found,) = director.router.snapshot().instances
        return found.state, found.effective_priority

    def change(at: float, name: str, facts: InterfaceFacts | None) -> None:
        director.run(at)
        director.do(InterfaceChanged(us(at), name, facts))

    director.start()
    director.run(5)
    assert status() == ("MASTER", 100)
    change(6, "wg0", replace(up, up=False))
    assert status() == ("MASTER", 100)
    change(7, "wg0", up)
    director.run(60)
    assert status() == ("MASTER", 100)
    change(60, "wg0", None)
    assert status() == (("MASTER", 40) if weight else ("BACKUP", 1))
    change(61, "eth1", replace(up, up=False))
    assert status()[0] == "FAULT"

"""Drains among three real directors, with VIPs of both families and the timing of `pyvrrp init`."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing

import pytest

from pyvrrp.observe.control import read_status, run_command
from pyvrrp.time_units import MINUTE
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.drains import Pair, ended
from tests.topology.helpers.echo import Echo, works
from tests.topology.helpers.lab import PRIORITY_ZERO, VIP, Lab, instance

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)]

VIP6, CROSSED = "2001:db8::100", "192.0.2.102"
PRIORITIES = {"d1": 100, "d2": 90, "d3": 80}


class ThreeDirectors(Pair):
    def __init__(self, lab: Lab, stack: ExitStack) -> None:
        super().__init__(lab, stack)
        self.more = "nopreempt"
        self.down_timers = dict.fromkeys(PRIORITIES, 15)

    def start_all(self) -> None:
        self.echo = self._stack.enter_context(closing(Echo(self.lab, VIP)))
        for name in PRIORITIES:
            self.lab.start(name, OURS, self.conf(name))
            self.lab.until_master("d1")
        self.until_all_connected("d1")

    def timers(self, name: str) -> str:
        return f"down_timer_adverts {self.down_timers[name]}\ndrain_timeout 600\n"

    def conf(self, name: str) -> str:
        more = f"{self.timers(name)}keep_connections\n{self.more}\nvirtual_ipaddress_excluded {{\n{VIP6}/64\n}}"
        return instance("web", priority=PRIORITIES[name], interval=0.2, more=more)

    def until_all_connected(self, name: str) -> None:
        daemon = self.lab.daemons[name]
        self.lab.until(lambda: daemon.count_connected() == 2, within=60, lasting=1, what=f"{name} knows both others")

    def connect(self, name: str) -> list[socket.socket]:
        connections = []
        for self.echo.vip in (VIP6, VIP):
            self.lab.until(lambda: self.echo.server() == name, what=f"new connections reach {name}")
            connections.append(self.echo.connect(name))
        return connections

    def finish(self, connections: list[socket.socket]) -> None:
        self.lab.holds_for(lambda: all(map(works, connections)), seconds=1, what="the connections continue")
        for connection in connections:
            connection.close()

    def until_stopped(self, name: str) -> None:
        self.lab.until(lambda: self.lab.daemons[name].process.poll() == 0, within=40, what=f"{name} has stopped")


@pytest.fixture
def site(lab: Lab) -> Iterator[ThreeDirectors]:
    with ExitStack() as stack:
        yield ThreeDirectors(lab, stack)


@pytest.mark.release
def test_a_stop_and_a_command_wait_for_a_director_that_restarts(site: ThreeDirectors, lab: Lab) -> None:
    site.start_all()
    lab.make_late("d3", after="d1")
    lab.make_late("d3", after="d2")
    connections = site.connect("d1")
    lab.stop("d2")
    lab.until(lambda: len(read_status(site.socket("d1")).connections.directors) == 1, what="d1 has noticed that")
    site.start_again("d2")
    lab.daemons["d1"].process.terminate()
    site.until_serving("d2")
    site.finish(connections)

    connections = site.connect("d2")
    site.until_stopped("d1")
    lab.until(lambda: len(read_status(site.socket("d2")).connections.directors) == 1, what="d2 has noticed that")
    site.start_again("d1")
    run_command(site.socket("d2"), "failover", {"name": "web", "drain": 5 * MINUTE}, 60)
    site.until_serving("d1")
    site.finish(connections)


@pytest.mark.release
def test_a_successor_that_has_just_lost_its_cable_does_not_prevent_the_drain(site: ThreeDirectors, lab: Lab) -> None:
    site.start_all()
    connections = site.connect("d1")
    lab.set_cable("d2", up=False)
    lab.daemons["d1"].process.terminate()
    site.until_serving("d3")
    site.finish(connections)


@pytest.mark.release
def test_a_successor_that_has_just_got_a_new_address_keeps_the_connections(site: ThreeDirectors, lab: Lab) -> None:
    site.start_all()
    lab.make_late("d3", after="d1")
    connections = site.connect("d1")
    successor = lab.hosts["d2"]
    successor.run("sysctl", "-w", "net.ipv4.conf.eth0.promote_secondaries=1")
    successor.run_ip("address add 192.0.2.77/24 dev eth0", "address delete 192.0.2.2/24 dev eth0")
    lab.daemons["d1"].process.terminate()
    site.until_serving("d2")
    lab.until(lambda: site.drains("d1")[-1].peer == "192.0.2.77", what="d1 accepts the new address")
    site.finish(connections)


@pytest.mark.release
def test_the_drain_continues_if_the_expected_successor_loses_the_election(site: ThreeDirectors, lab: Lab) -> None:
    site.start_all()
    lab.make_late("d2", after="d1")
    connections = site.connect("d1")
    lab.daemons["d1"].process.terminate()
    site.until_serving("d3")
    lab.until(lambda: site.drains("d2")[-1].result, within=60, what="d2 has ended the drain that it has prepared")
    assert site.drains("d1")[-1].peer == "192.0.2.3"
    site.finish(connections)
    site.until_stopped("d1")


def test_a_new_master_stops_after_the_drain_of_the_former_one(site: ThreeDirectors, lab: Lab) -> None:
    site.start_all()
    lab.make_late("d3", after="d1")
    first = site.connect("d1")
    lab.daemons["d1"].process.terminate()
    site.until_forwarding("d2")
    second = site.connect("d2")
    lab.daemons["d2"].process.terminate()
    lab.until_logged("d2", "the stop waits for up to 600 s until the drain of 192.0.2.1 has ended")
    second += site.connect("d2")
    site.finish(first)
    site.until_serving("d3")
    site.finish(second)
    site.until_stopped("d2")


def test_a_lost_priority_zero_and_a_stop_just_before_a_preemption(site: ThreeDirectors, lab: Lab) -> None:
    site.more = "preempt_delay 0"
    site.down_timers["d3"] = 30  # so d2 wins the election, also without the priority 0
    site.start_all()
    lab.make_late("d3", after="d2")
    connections = site.connect("d1")
    for name in ("d2", "d3"):
        lab.drop_adverts(name, f"ip saddr {lab.address('d1')} {PRIORITY_ZERO}")
    lab.daemons["d1"].process.terminate()
    site.until_serving("d2")
    assert "received priority 0" not in lab.daemons["d2"].log()
    site.finish(connections)
    site.until_stopped("d1")

    connections = site.connect("d2")
    site.start_again("d1")
    lab.until_logged("d1", "discarding")
    lab.daemons["d2"].process.terminate()
    site.until_serving("d1")
    assert len(site.drains("d1")) == 1, "the stop uses the drain that is ready for the preemption"
    site.finish(connections)


def test_crossed_vips_are_refused_with_the_true_reason(site: ThreeDirectors, lab: Lab) -> None:
    def conf(name: str) -> str:
        priority = {"d1": 50, "d2": 150, "d3": 100}[name]
        vips = (f"{CROSSED}/24",)
        mail = instance("mail", vrid=52, priority=priority, interval=0.2, vips=vips, more=site.timers(name))
        return ThreeDirectors.conf(site, name) + mail

    site.conf = conf
    lab.start("d1", OURS, conf("d1"))
    lab.until_master("d1")
    for name in ("d2", "d3"):
        lab.start(name, OURS, conf(name))
    lab.until(lambda: lab.holders(CROSSED) == ["d2"], within=60, what="d2 has the second VIP")
    site.until_all_connected("d2")
    lab.make_late("d1", after="d2")
    reason = "this director has no connection to 192.0.2.3, because keep_connections connects both only to 192.0.2.1"
    status, output = ended(site.command("failover", "mail", "--drain", "5m", on="d2"))
    assert (status, reason in " ".join(output.split())) == (1, True), output
    assert ended(site.command("failover", "mail", on="d2"))[0] == 0
    status, output = ended(site.command("resume", "mail", "--drain", "5m", on="d2"))
    assert (status, reason in " ".join(output.split())) == (1, True), output
    assert ended(site.command("resume", "mail", on="d2"))[0] == 0
    lab.until_master("d2", CROSSED, lasting=1)
    lab.stop("d2")
    assert f"(mail) stopping without a drain: {reason}" in lab.daemons["d2"].log()

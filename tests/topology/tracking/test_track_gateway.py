"""`track_gateway` with real directors, whose switch ports stop forwarding while their links stay up."""

from __future__ import annotations

import os
import signal
import socket
from contextlib import ExitStack, suppress
from itertools import pairwise

import pytest

from pyvrrp.kernel.sockets.packet_socket import ALL_PROTOCOLS
from pyvrrp.wire import neighbors
from tests.topology.helpers.commands import events, restart, until_reloaded
from tests.topology.helpers.daemons import BIN, OURS, crash, pyvrrp, show
from tests.topology.helpers.drains import Pair, ended
from tests.topology.helpers.echo import works
from tests.topology.helpers.findings import doctor, of
from tests.topology.helpers.lab import VIP, Lab, instance, sync_group
from tests.topology.helpers.net import inside
from tests.topology.helpers.tap import SO_TIMESTAMPNS, receive_with_time

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)]

ROUTER = "192.0.2.254"
GATEWAY = "198.51.100.254"
GATEWAY_6 = "2001:db8:1::254"
TIMERS = "nopreempt\ndown_timer_adverts 15"
INSIDE = f"virtual_ipaddress_excluded {{\n{GATEWAY}/24 dev eth1\n}}"
CAUSE = f"the router {ROUTER} does not answer on eth0, and another machine has {GATEWAY} on eth1"
SOL_PACKET, PACKET_IGNORE_OUTGOING = 263, 23
VMACS = "use_vmac\nuse_vmac_addr"


def nat(more: str = "", gateway: str = GATEWAY) -> str:
    vips = ("fe80::100/64", f"{gateway}/64 dev eth1") if ":" in gateway else (f"{VIP}/24", f"{gateway}/24 dev eth1")
    return instance(interval=0.2, vips=vips, more=f"{TIMERS}\ntrack_gateway\n{more}")


class PairWithRouter:
    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self.router = lab.net.add_host("router")
        lab.net.connect(self.router, "eth0", "br0", f"{ROUTER}/24", "192.0.2.253/24")
        self.router.run_ip("address add fe80::254/64 dev eth0 nodad")
        for host in lab.hosts.values():
            host.run_ip(f"route add default via {ROUTER} metric 100", "route add default via fe80::254 dev eth0")

    def start(self, conf: str, gateway: str = GATEWAY) -> None:
        self.lab.start("d1", OURS, conf)
        self.lab.until_master("d1", gateway)
        self.lab.start("d2", OURS, conf)
        self.until_tracker("d2", router_answers=True)

    def set_port(self, name: str, *, forwards: bool) -> None:
        port = self.lab.net.port(self.lab.hosts.get(name, self.router), "eth0")
        self.lab.net.switch.run_ip(f"link set {port} {'master br0' if forwards else 'nomaster'}")

    def until_tracker(self, name: str, **wanted: object) -> None:
        def is_so() -> bool:
            return wanted.items() <= self.lab.daemons[name].instance("VI_1")["track_gateway"].items()

        self.lab.until(is_so, what=f"track_gateway on {name} has {wanted}")

    def until_state(self, name: str, state: str, lasting: float = 0) -> None:
        daemon = self.lab.daemons[name]
        self.lab.until(lambda: set(daemon.states().values()) == {state}, lasting=lasting, what=f"{name} is {state}")

    def has_entered(self, name: str, state: str) -> bool:
        return f"Entering {state}" in self.lab.daemons[name].log()


class ArpCounter:
    """The ARP packets that a director sends to its switch port."""

    def __init__(self, lab: Lab, name: str, device: str) -> None:
        with inside(lab.net.switch.namespace):
            self._port = socket.socket(socket.AF_PACKET, socket.SOCK_RAW | socket.SOCK_NONBLOCK)
            self._port.setsockopt(socket.SOL_SOCKET, SO_TIMESTAMPNS, 1)
            self._port.setsockopt(SOL_PACKET, PACKET_IGNORE_OUTGOING, 1)
            self._port.bind((lab.net.port(lab.hosts[name], device), ALL_PROTOCOLS))
        self._packets: list[tuple[bytes, float]] = []

    def __enter__(self) -> ArpCounter:
        return self

    def __exit__(self, *_: object) -> None:
        self._port.close()

    def _read(self) -> list[tuple[bytes, float]]:
        with suppress(BlockingIOError):
            while True:
                frame, at = receive_with_time(self._port, 100)[:2]
                if int.from_bytes(frame[12:14]) == neighbors.ETHERTYPE_ARP:
                    self._packets.append((frame, at))
        return self._packets

    def times(self) -> list[float]:
        return [at for _, at in self._read()]

    def announcements(self) -> list[float]:
        """The times of the gratuitous ones."""
        decoded = ((neighbors.decode_arp(frame), at) for frame, at in self._read())
        return [at for arp, at in decoded if arp.sender == arp.target]

    def peak(self) -> int:
        """The most packets in one second."""
        times = self.times()
        return max(sum(first <= at <= first + 1 for at in times) for first in times)


@pytest.fixture
def site(lab: Lab) -> PairWithRouter:
    return PairWithRouter(lab)


GROUP = (
    instance(interval=0.2, more=f"{TIMERS}\ntrack_gateway")
    + instance("VI_2", vrid=52, interval=0.2, vips=(f"{GATEWAY}/24 dev eth1",), more=TIMERS)
    + sync_group("G", "VI_1", "VI_2")
)


@pytest.mark.parametrize(
    ("conf", "gateway"),
    [
        pytest.param(nat(VMACS), GATEWAY, id="vmac"),
        pytest.param(nat("", GATEWAY_6), GATEWAY_6, id="ipv6"),
        pytest.param(nat(VMACS, GATEWAY_6), GATEWAY_6, id="ipv6-vmac", marks=pytest.mark.release),
        pytest.param(GROUP, GATEWAY, id="group", marks=pytest.mark.release),
    ],
)
def test_each_director_is_cut_off_in_turn(lab: Lab, site: PairWithRouter, conf: str, gateway: str) -> None:
    site.start(conf, gateway)
    site.set_port("d2", forwards=False)
    site.until_state("d2", "FAULT")
    site.set_port("d2", forwards=True)
    site.until_state("d2", "BACKUP")
    assert not site.has_entered("d2", "MASTER")

    site.set_port("d1", forwards=False)
    site.until_state("d1", "FAULT")
    site.set_port("router", forwards=False)
    site.set_port("d1", forwards=True)  # the answer of the new master is enough
    site.until_state("d1", "BACKUP")
    assert lab.holders(gateway) == ["d2"]


def test_the_fault_is_explained_and_outlasts_reload_restart_and_crash(lab: Lab, site: PairWithRouter, tmp_path) -> None:
    site.start(nat())
    backup, tape = lab.daemons["d2"], str(tmp_path / "tape")
    lab.hosts["d2"].run(f"{BIN}/pyvrrp", "record", "start", tape)
    site.set_port("d2", forwards=False)
    lab.until_logged("d2", CAUSE)
    lab.reload("d2", nat("garp_master_repeat 2"))
    until_reloaded(lab, "d2")
    lab.hosts["d2"].run(f"{BIN}/pyvrrp", "record", "stop")
    assert "all decisions as in the recording" in pyvrrp("replay", "--verify", tape).stdout
    assert f"nobody answered for {ROUTER} on eth0" in pyvrrp("replay", tape).stdout
    assert CAUSE in " ".join(show("--socket", backup.socket).stdout.split())
    assert CAUSE in str(events(backup))
    findings = doctor(lab.hosts["d2"])
    assert CAUSE in str(of(findings, "cut-off"))
    assert of(findings, "address-in-use", "no-master", "vip-unreachable", "track-gateway") == []

    restart(lab, name="d2")
    faults = backup.log().count("Entering FAULT")
    crash(backup.worker_pids()["vrrp"])
    lab.until(lambda: backup.log().count("Entering FAULT") > faults, what="the new worker has the fault")
    site.until_state("d2", "FAULT", lasting=2)
    assert backup.log().count("Entering BACKUP") == 1
    site.set_port("d2", forwards=True)
    site.until_state("d2", "BACKUP")


def test_a_pause_and_a_dead_router_cause_no_fault(lab: Lab, site: PairWithRouter) -> None:
    site.start(nat("down_timer_adverts 30"))
    for daemon in lab.daemons.values():
        worker = daemon.worker_pids()["vrrp"]
        os.kill(worker, signal.SIGSTOP)
        lab.holds_for(lambda: lab.holders(GATEWAY) == ["d1"], seconds=2, what="d1 is master")
        with suppress(ProcessLookupError):  # the supervisor may have replaced it
            os.kill(worker, signal.SIGCONT)
    site.set_port("router", forwards=False)
    site.until_tracker("d2", router_answers=False, is_armed=False)
    silence = f"the router {ROUTER} does not answer on eth0"
    assert f"no effect: {silence}" in " ".join(show("--socket", lab.daemons["d2"].socket).stdout.split())
    assert silence in str(of(doctor(lab.hosts["d2"]), "track-gateway"))
    lab.stop("d1")
    lab.until_master("d2", GATEWAY)
    assert not site.has_entered("d1", "FAULT")
    assert not site.has_entered("d2", "FAULT")


def test_a_reload_adds_the_keyword_and_devices_and_routes_change(lab: Lab, site: PairWithRouter) -> None:
    host = lab.hosts["d2"]
    lab.hosts["d1"].add_address("eth1", f"{GATEWAY}/24")
    host.run_ip("route add default via 198.51.100.1 metric 1")  # a better route on another interface
    conf = nat("down_timer_adverts 100\nadvert_int 1")
    lab.start("d2", OURS, conf.replace("track_gateway", ""))
    lab.reload("d2", conf)
    until_reloaded(lab, "d2")
    site.until_tracker("d2", router=ROUTER, router_answers=True)
    for segment in (0, 1):
        host.run_ip(f"link delete eth{segment}")
        lab.net.connect(host, f"eth{segment}", f"br{segment}", f"{lab.address('d2', segment)}/24")
    host.run_ip("route add default via 192.0.2.253")
    site.until_tracker("d2", router="192.0.2.253", router_answers=True)
    site.set_port("d2", forwards=False)
    site.until_tracker("d2", is_cut_off=True)
    lab.reload("d2", conf.replace("track_gateway", ""))
    site.until_state("d2", "BACKUP")


def test_a_switch_that_drops_probes_and_a_cut_off_master(lab: Lab, site: PairWithRouter) -> None:
    rules = "add table bridge ports; add chain bridge ports probes { type filter hook forward priority 0; }"
    lab.net.switch.run("nft", f"{rules}; add rule bridge ports probes arp saddr ip 0.0.0.0 drop")
    site.start(nat("garp_master_delay 0"))
    site.until_tracker("d2", unanswered_on=["eth0", "eth1"])
    cause = "the master has not answered probes on eth0 and eth1"
    assert cause in str(of(doctor(lab.hosts["d2"]), "track-gateway"))
    assert f"no effect: {cause}" in " ".join(show("--socket", lab.daemons["d2"].socket).stdout.split())
    with ArpCounter(lab, "d1", "eth1") as counter:
        site.set_port("d1", forwards=False)
        site.until_state("d2", "MASTER", lasting=4)
        assert counter.announcements() == []


def test_short_silences_of_the_router_keep_the_arp_limit_of_a_switch(lab: Lab, site: PairWithRouter) -> None:
    vips = f"{VIP}/24", "192.0.2.101/24"
    site.start(instance(interval=0.2, vips=vips, more=f"{TIMERS}\ngarp_master_delay 0\ntrack_gateway\n{INSIDE}"))
    with ArpCounter(lab, "d1", "eth0") as counter:
        for forwards in (False, True, False, True):
            site.set_port("router", forwards=forwards)
            site.until_tracker("d1", router_answers=forwards)
        assert 3 <= counter.peak() < 15


def test_the_successor_stays_if_its_route_comes_with_the_vip(lab: Lab, site: PairWithRouter) -> None:
    site.set_port("router", forwards=False)  # as a router that ignores the directors' own addresses
    for host in lab.hosts.values():
        host.run_ip("route delete default", "route delete default via fe80::254 dev eth0")
    conf = nat(f"virtual_routes {{\ndefault via {ROUTER} dev eth0\n}}")
    lab.start("d1", OURS, conf)
    lab.until_master("d1", GATEWAY)
    lab.start("d2", OURS, conf)
    site.until_tracker("d2", router=ROUTER, is_armed=False)
    site.set_port("d1", forwards=False)
    site.until_state("d2", "MASTER", lasting=3)
    assert not site.has_entered("d2", "FAULT")


def test_with_a_standby_router_the_new_master_keeps_drawing_the_servers(lab: Lab, site: PairWithRouter) -> None:
    site.start(nat("garp_master_delay 0"))
    site.set_port("router", forwards=False)
    site.set_port("d1", forwards=False)
    site.until_tracker("d1", is_armed=False)
    site.set_port("router", forwards=True)
    lab.until_logged("d2", "Entering MASTER")
    with ArpCounter(lab, "d1", "eth1") as old, ArpCounter(lab, "d2", "eth1") as new:
        lab.until(lambda: len({round(at) for at in new.announcements()}) >= 2, what="d2 announces again and again")
        assert old.announcements() == []
    assert lab.holders(GATEWAY) == ["d1", "d2"]


def test_the_questions_keep_a_limit_for_arp(lab: Lab, site: PairWithRouter) -> None:
    site.start("global_defs {\nvrrp_garp_interval 0.05\n}\n" + nat("down_timer_adverts 20"))
    with ArpCounter(lab, "d2", "eth0") as counter:
        site.set_port("d2", forwards=False)
        site.until_state("d2", "FAULT")
        times = counter.times()
    assert len(times) >= 4
    assert min(later - earlier for earlier, later in pairwise(times)) >= 0.05
    assert not site.has_entered("d2", "MASTER")


@pytest.mark.release
@pytest.mark.parametrize("limit", [0, 0.1])
def test_a_failover_test_and_a_drain_cause_no_fault(lab: Lab, site: PairWithRouter, limit: float) -> None:
    with ExitStack() as stack:
        pair = Pair(lab, stack)
        limits = f"global_defs {{\nvrrp_garp_interval {limit}\n}}\n"
        echo = pair.start(f"nopreempt\ntrack_gateway\n{INSIDE}", other=limits)
        lab.hosts["d1"].run(f"{BIN}/pyvrrp", "failover", "--test")
        pair.until_connected("d1", "d2")
        connection = echo.connect("d1")
        drain = pair.drain()
        site.set_port("router", forwards=False)  # the VIPs on lo of d1 must not count as a rival
        for name in lab.hosts:
            lab.until_logged(name, "does not answer on eth0")
        site.until_state("d2", "MASTER", lasting=2)
        assert works(connection)
        connection.close()
        assert ended(drain)[0] == 0
    assert not site.has_entered("d1", "FAULT")
    assert not site.has_entered("d2", "FAULT")

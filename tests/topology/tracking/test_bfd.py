"""BFD sessions of running daemons, and instances that track them."""

from __future__ import annotations

import contextlib
import os
import signal
import socket

import pytest

from pyvrrp.time_units import SECOND
from pyvrrp.wire.bfd import ControlPacket, SessionState, encode
from tests.topology.helpers.bfd_blocks import bfd, track
from tests.topology.helpers.daemons import OURS, PROGRAMS, Daemon
from tests.topology.helpers.lab import VIP, VIP_2, Lab, instance, sync_group
from tests.topology.helpers.net import Net, inside
from tests.waiting import until

pytestmark = pytest.mark.root


def until_session(lab: Lab, name: str, state: str, of: str = "S") -> None:
    lab.until(lambda: lab.daemons[name].session(of)["state"] == state, what=f"{of} of {name} is {state}")


def test_a_master_without_its_session_gives_up_the_address(lab: Lab) -> None:
    """d1 tracks a session with d2. d2 does not track it."""
    lab.start("d2", OURS, bfd(lab.address("d1")), instance(priority=100))
    lab.start("d1", OURS, bfd(lab.address("d2")), instance(priority=150, more=track("S")))
    lab.until_master("d1")
    lab.until(lambda: lab.daemons["d1"].session("S")["detection_time"] == 3 * SECOND, what="d2 has left its idle rate")
    worker = lab.daemons["d2"].worker_pids()["bfd"]
    os.kill(worker, signal.SIGSTOP)
    lab.until_master("d2")
    view = lab.daemons["d1"].instance("VI_1")
    assert (view["state"], view["cause"]) == ("FAULT", "tracked BFD session down")
    assert view["detail"] == "S: no packet from 192.0.2.2 for 3 s"
    lab.until_logged("d1", "VRRP_Instance(VI_1) Tracked BFD instance S is DOWN")
    with contextlib.suppress(ProcessLookupError):  # it may have been replaced
        os.kill(worker, signal.SIGCONT)
    lab.until_master("d1")


@pytest.mark.parametrize(
    ("line", "up", "down"),
    [("S weight 20", 120, 100), ("S weight -20", 100, 80), ("S weight 20 reverse", 80, 100), ("S", 107, 100)],
)
def test_weights(lab: Lab, line: str, up: int, down: int) -> None:
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, bfd(lab.address("d2"), more="weight 7"), instance(priority=100, more=track(line)))

    def priority() -> int:
        return lab.daemons["d1"].instance("VI_1")["effective_priority"]

    lab.until(lambda: priority() == up, what=f"priority {up} with the session")
    lab.kill("d2")
    lab.until(lambda: priority() == down, what=f"priority {down} without it")


def test_a_session_tracked_by_a_sync_group(lab: Lab) -> None:
    group = sync_group("G", "V", "W").replace("group {", f"{track('S')}\n    group {{", 1)
    members = instance("V", vrid=51), instance("W", vrid=52, vips=(f"{VIP_2}/24",))
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, bfd(lab.address("d2")), *members, group)
    lab.until(lambda: lab.holders(VIP) == lab.holders(VIP_2) == ["d1"], what="both are MASTER")
    lab.kill("d2")
    lab.until(lambda: lab.holders(VIP) == lab.holders(VIP_2) == [], what="neither is master")


def test_a_clean_stop_of_the_neighbor_causes_no_failover(lab: Lab) -> None:
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, bfd(lab.address("d2")), instance(more=track("S")))
    lab.until_master("d1")
    faults = lab.daemons["d1"].log().count("Entering FAULT STATE")  # one if the session was not up at the start
    lab.stop("d2")
    until_session(lab, "d1", "Down")
    assert lab.daemons["d1"].session("S")["disabled"]
    lab.start("d2", OURS, bfd(lab.address("d1")))
    until_session(lab, "d1", "Up")
    assert lab.daemons["d1"].log().count("Entering FAULT STATE") == faults


def test_killed_workers_cause_no_failover(lab: Lab) -> None:
    lab.start("d1", OURS, bfd(lab.address("d2")), instance(more=track("S")))
    lab.until_logged("d1", "Entering FAULT STATE")  # not if the session were up before the VRRP worker
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.until_master("d1")
    before = lab.daemons["d1"].session("S")
    worker = lab.daemons["d1"].worker_pids()
    os.kill(worker["bfd"], signal.SIGKILL)
    lab.until(lambda: "bfd worker was killed" in lab.daemons["d1"].log(), what="it is replaced")
    until_session(lab, "d1", "Up")
    after = lab.daemons["d1"].session("S")
    assert (after["discriminator"], after["source_port"]) == (before["discriminator"], before["source_port"])
    os.kill(worker["vrrp"], signal.SIGKILL)
    lab.until(lambda: "vrrp worker was killed" in lab.daemons["d1"].log(), what="it is replaced")
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["state"] == "MASTER", what="its successor is MASTER")
    causes = {change["cause"] for change in lab.daemons["d1"].instance("VI_1")["transitions"]}
    assert [cause for cause in causes if "BFD" in cause] == ["tracked BFD session down"], "at the first start only"
    assert lab.daemons["d1"].log().count("Entering FAULT STATE") == 1


def test_a_reload_keeps_sessions_and_a_new_session_causes_no_failover(lab: Lab) -> None:
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    lab.reload("d1", bfd(lab.address("d2")), instance(more=track("S")))
    until_session(lab, "d1", "Up")
    before = lab.daemons["d1"].session("S")
    lab.reload("d1", bfd(lab.address("d2")), bfd("192.0.2.99", "T"), instance(more=track("S")))
    lab.until(lambda: lab.daemons["d1"].log().count("Reload complete") == 2, what="another session")
    after = lab.daemons["d1"].session("S")
    for snapshot in (before, after):
        for transition in snapshot["transitions"]:
            del transition["at_time"]  # made from `at` with the present clocks, so the microseconds can differ
    assert (after["since"], after["transitions"]) == (before["since"], before["transitions"])
    assert "FAULT" not in lab.daemons["d1"].log()
    assert lab.daemons["d1"].session("T")["state"] == "Down"


def test_a_port_in_use_is_logged_and_tried_again(lab: Lab) -> None:
    with inside(lab.hosts["d1"].namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as other:
        other.bind(("", 3784))
        lab.start("d1", OURS, bfd(lab.address("d2")))
        lab.until(
            lambda: "listen on UDP port 3784 for BFD over IPv4: Address already in use" in lab.daemons["d1"].log(),
            what="the log says so",
        )
        assert "Address already in use" in lab.daemons["d1"].part("bfd")["problem"]
    lab.start("d2", OURS, bfd(lab.address("d1")))
    until_session(lab, "d1", "Up")
    assert lab.daemons["d1"].part("bfd")["problem"] is None


@pytest.mark.normal_priority
def test_the_session_survives_a_flood_of_wrong_packets(lab: Lab) -> None:
    """20,000 packets with the neighbor's address and a wrong discriminator."""
    lab.start("d2", OURS, bfd(lab.address("d1")))
    lab.start("d1", OURS, bfd(lab.address("d2")))
    until_session(lab, "d1", "Up")
    bad = encode(
        ControlPacket(
            state=SessionState.DOWN,
            multiplier=3,
            my_discriminator=9,
            your_discriminator=lab.daemons["d1"].session("S")["discriminator"] ^ 1,
            desired_min_tx=1,
            required_min_rx=1,
        )
    )
    with inside(lab.hosts["d2"].namespace), socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as wire:
        wire.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 255)
        for _ in range(20_000):
            wire.sendto(bad, (lab.address("d1"), 3784))
    lab.until(lambda: "unexpected packets in a second" in lab.daemons["d1"].log(), what="the log line")
    view = lab.daemons["d1"].session("S")
    assert (view["state"], [change["new"] for change in view["transitions"]].count("Down")) == ("Up", 0)
    assert view["last_reject"].startswith("no session")


@pytest.mark.parametrize(
    ("more", "state"), [("multihop", "Up"), ("", "Down"), ("max_hops 1", "Up"), ("multihop\n    max_hops 0", "Down")]
)
def test_ttl_of_packets_that_passed_a_router(tmp_path, more: str, state: str) -> None:
    """Single hop packets are accepted with a TTL of 255 only, unless max_hops says otherwise."""
    net = Net()
    try:
        left, router, right = (net.add_host(name) for name in ("d1", "router", "d2"))
        for number, host in ((1, left), (2, right)):
            net.add_bridge(f"br{number}")
            net.plug(host, "eth0", f"br{number}")
            net.plug(router, f"eth{number}", f"br{number}")
            host.set_link("eth0", up=True)
            router.set_link(f"eth{number}", up=True)
            host.add_address("eth0", f"10.0.{number}.1/24")
            router.add_address(f"eth{number}", f"10.0.{number}.254/24")
            host.run("ip", "route", "add", "default", "via", f"10.0.{number}.254")
        router.set_sysctls("net.ipv4.ip_forward=1")
        with (
            Daemon(OURS, left, tmp_path, bfd("10.0.2.1", more=more)) as one,
            Daemon(OURS, right, tmp_path, bfd("10.0.1.1", more=more)) as other,
        ):
            for daemon in (one, other):
                until(lambda: "Startup complete" in daemon.log(), "start")  # noqa: B023
            if state == "Up":
                until(lambda: one.session("S")["state"] == "Up", "the session is up")
            else:
                until(lambda: one.session("S")["refused"], "packets are refused")
                assert one.session("S")["last_reject"].startswith("TTL too low: 254")
                assert one.session("S")["state"] == "Down"
    finally:
        net.close()


def test_without_the_bfd_worker_sessions_count_as_down(lab: Lab) -> None:
    conf = lab.directory / "conf"
    conf.write_text(bfd(lab.address("d2")) + instance(more=track("S")))
    log = lab.directory / "log"
    files = [word for flag in "prc" for word in (f"-{flag}", f"{lab.directory}/{flag}.pid")]
    with log.open("w") as file:
        command = lab.hosts["d1"].command(PROGRAMS[OURS], "-B", "-n", "-l", "-G", "-f", str(conf), *files)
        process = Daemon._start(command, file)
    lab.until(lambda: "Entering FAULT STATE" in log.read_text(), what="FAULT")
    assert "bfd worker" not in log.read_text()
    process.terminate()
    assert process.wait(60) == 0

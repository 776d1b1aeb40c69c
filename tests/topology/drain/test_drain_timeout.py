"""`drain_timeout` with real directors and TCP connections. tests/packaging/test_reboot.py has it under systemd."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing, suppress
from pathlib import Path

import pytest

from pyvrrp.observe.control import ControlError, run_command
from tests.topology.helpers.daemons import OURS, show
from tests.topology.helpers.drains import Pair, ended, is_reset, traces
from tests.topology.helpers.echo import works
from tests.topology.helpers.lab import CALM, VIP, Lab, instance, sync_group
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

LONG = "drain_timeout 600\npreempt_delay 0"
"""A stop that waits for this time fails the test."""


@pytest.fixture
def pair(lab: Lab) -> Iterator[Pair]:
    with ExitStack() as stack:
        yield Pair(lab, stack)


def add_blocks(pair: Pair, text: str) -> None:
    """Add them to both configurations. d1 gets the higher priority."""
    usual = pair.conf
    pair.conf = lambda name: (text.replace("priority 100", "priority 150") if name == "d1" else text) + usual(name)


def begin_stop(pair: Pair) -> None:
    pair.lab.daemons["d1"].process.terminate()
    pair.until_serving("d2")


def until_stopped(lab: Lab, name: str, line: str) -> None:
    daemon = lab.daemons[name]
    lab.until(lambda: daemon.process.poll() is not None, within=40, what=f"{name} has stopped")
    assert (daemon.process.returncode, line in daemon.log()) == (0, True), daemon.log()


def test_no_client_notices_a_stop_and_a_start(pair: Pair, lab: Lab, tmp_path: Path) -> None:
    script, causes = tmp_path / "script", tmp_path / "causes"
    script.write_text(f'#!/bin/sh\necho "$1: $VRRP_CAUSE" >>{causes}\n')
    script.chmod(0o755)
    others = instance("member", vrid=52, interval=CALM, vips=("192.0.2.102/24",))
    others += sync_group("both", "web", "member").replace("{", f'{{\nnotify_backup "{script} group"\n', 1)
    others += instance("plain", vrid=53, interval=CALM, vips=("192.0.2.103/24",))
    add_blocks(pair, others)
    echo = pair.start(f'{LONG}\nnotify_backup "{script} web"')
    before = traces(lab.hosts["d1"])
    first = echo.connect("d1")
    echo.start_traffic()
    assert "drain" not in causes.read_text()

    begin_stop(pair)
    lab.until_master("d2", "192.0.2.103")
    expected = {"web: drain before the stop", "group: drain before the stop"}
    lab.until(lambda: expected <= set(causes.read_text().splitlines()), what="the scripts know the cause")
    lab.reload("d1")
    for command, arguments in (("resume", {"name": "both"}), ("failover-test", {"name": "both"}), ("restart", {})):
        with pytest.raises(ControlError, match="the daemon is stopping"):
            run_command(pair.socket("d1"), command, arguments)
    shown = " ".join(show("--socket", pair.socket("d1")).stdout.split())
    assert ("stops here after its drain" in shown, "resume" in shown) == (True, False), shown
    lab.holds_for(lambda: works(first), seconds=3, what="the stop waits")
    first.close()
    until_stopped(lab, "d1", "drain ended")
    assert traces(lab.hosts["d1"]) == before

    second = echo.connect("d2")
    pair.start_again("d1")
    pair.until_forwarding("d1")
    assert lab.daemons["d1"].instance("web")["effective_priority"] == 150

    # A rolling reboot: d2 is a backup now, but still serves a client.
    lab.daemons["d2"].process.terminate()
    lab.holds_for(lambda: works(second), seconds=3, what="the stop waits")
    second.close()
    until_stopped(lab, "d2", "drain ended")
    echo.stop_traffic()
    assert (echo.failures, echo.opened > 10) == ([], True)


def test_many_instances_share_their_drains(pair: Pair, lab: Lab) -> None:
    many = (instance(f"i{n}", vrid=n, interval=CALM, vips=(f"192.0.2.{n}/24",), more=LONG) for n in range(110, 150))
    add_blocks(pair, "".join(many))
    connection = pair.start(LONG).connect("d1")
    begin_stop(pair)
    assert (works(connection), len(pair.drains("d1"))) == (True, 1)
    connection.close()
    until_stopped(lab, "d1", "(i110 and 40 more) draining")

    connection = pair.echo.connect("d2")
    pair.start_again("d1")
    pair.until_forwarding("d1")
    lab.until(lambda: set(lab.daemons["d1"].states().values()) == {"MASTER"}, what="all instances have preempted")
    assert works(connection)
    assert "without a drain" not in lab.daemons["d1"].log()


def test_a_stop_keeps_the_connections_that_it_can(pair: Pair, lab: Lab) -> None:
    kept = pair.start(LONG).connect("d1")
    with inside(lab.hosts["d2"].namespace):
        lost = socket.create_connection(kept.getpeername(), 30)
    with lost:
        assert lost.recv(1)
        begin_stop(pair)
        assert works(kept)
        kept.close()
        until_stopped(lab, "d1", "the client runs on the next master")


@pytest.mark.release
def test_a_preemption_that_waits_for_health_checks_drains_too(pair: Pair, lab: Lab) -> None:
    server = 'real_server 192.0.2.21 81 {\nMISC_CHECK {\nmisc_path "/bin/sleep 3"\nmisc_timeout 20\nwarmup 0\n}\n}'
    add_blocks(pair, f"virtual_server {VIP} 81 {{\nprotocol TCP\nlb_algo rr\nlb_kind DR\n{server}\n}}\n")
    echo = pair.start(f"{LONG}\ntrack_virtual_servers")
    lab.daemons["d1"].process.terminate()
    until_stopped(lab, "d1", "Stopping")
    lab.until(lambda: lab.holders() == ["d2"] and echo.server() == "d2", what="d2 serves")
    connection = echo.connect("d2")
    pair.start_again("d1")
    pair.until_forwarding("d1")
    assert works(connection)


def test_a_director_in_maintenance_is_only_a_last_resort(pair: Pair, lab: Lab) -> None:
    echo = pair.start("nopreempt\ndrain_timeout 600")
    assert ended(pair.command("failover", "web"))[0] == 0
    lab.daemons["d2"].process.terminate()
    until_stopped(lab, "d2", "Stopping")
    lab.until(lambda: lab.holders() == ["d1"] and echo.server() == "d1", what="d1 serves")
    connection = echo.connect("d1")
    pair.start_again("d2")
    pair.until_serving("d2")
    assert works(connection)
    assert lab.daemons["d1"].instance("web")["failover"] == "on"

    # A service is stopped on d1, and no tracker shows that. Then d2 must not drain for long.
    echo.connect("d2")
    pair.until_connected("d2", "d1")
    with closing(Listeners()) as listeners:
        listeners.tcp(lab.hosts["d2"], 81, address=VIP)
        lab.daemons["d2"].process.terminate()
        until_stopped(lab, "d2", f"192.0.2.1 is master, but TCP port 81 of {VIP} is closed there")


def test_the_time_is_a_limit(pair: Pair, lab: Lab) -> None:
    connection = pair.start("drain_timeout 3").connect("d1")
    lab.daemons["d1"].process.terminate()
    until_stopped(lab, "d1", "draining for up to 3 s")
    assert is_reset(connection)


def test_a_second_signal_stops_at_once(pair: Pair, lab: Lab) -> None:
    connection = pair.start(LONG).connect("d1")
    before = traces(lab.hosts["d1"])
    begin_stop(pair)
    lab.daemons["d1"].process.terminate()
    until_stopped(lab, "d1", "does not wait for a drain: a second signal")
    assert (is_reset(connection), traces(lab.hosts["d1"])) == (True, before)


def test_a_backup_and_a_master_that_is_alone_stop_at_once(pair: Pair, lab: Lab) -> None:
    pair.start(LONG).connect("d1")
    for name, reason in (("d2", "this director is not the master"), ("d1", "no other director is connected")):
        lab.daemons[name].process.terminate()
        until_stopped(lab, name, f"stopping without a drain: {reason}")
    assert not lab.holders()


@pytest.mark.parametrize("is_draining", [pytest.param(False, marks=pytest.mark.release), True])
def test_two_directors_that_stop_together_do_not_wait(pair: Pair, lab: Lab, is_draining: bool) -> None:
    pair.start(LONG).connect("d1")
    lab.daemons["d1"].process.terminate()
    if is_draining:
        pair.until_serving("d2")
        pair.echo.connect("d2")
    lab.daemons["d2"].process.terminate()
    until_stopped(lab, "d2", "drain")
    until_stopped(lab, "d1", "no other director is master" if is_draining else "drain")
    assert (lab.holders(), lab.daemons["d1"].log().count("Entering MASTER")) == ([], 1)


@pytest.mark.release
def test_two_masters_that_stop_together_do_not_wait(pair: Pair, lab: Lab) -> None:
    pair.start(LONG).connect("d1")
    vip = pair.echo.vip = "192.0.2.102"
    for name, priority in (("d2", 150), ("d1", 100)):
        mail = instance("mail", vrid=52, priority=priority, interval=CALM, vips=(f"{vip}/24",), more=LONG)
        lab.reload(name, pair.conf(name), mail)
    lab.until_master("d2", vip, lasting=1)
    pair.echo.connect("d2")
    for daemon in lab.daemons.values():
        daemon.process.terminate()
    for name in lab.daemons:
        until_stopped(lab, name, "drain")
    assert lab.holders() == lab.holders(vip) == []


def test_a_signal_to_all_processes_starts_no_new_worker(pair: Pair, lab: Lab) -> None:
    pair.start(LONG).connect("d1")
    pid = lab.daemons["d1"].pid
    for process in (pid, *map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())):
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGTERM)
    until_stopped(lab, "d1", "a drain: ")
    assert lab.daemons["d1"].log().count("Entering BACKUP") == 1
    lab.until_master("d2")


def test_a_path_that_fails_its_test_delays_neither_stop_nor_preemption(pair: Pair, lab: Lab) -> None:
    """As in a switch that checks source addresses, frames of a director pass only with its own address."""
    echo = pair.start(LONG)
    for name, other in (("d1", "d2"), ("d2", "d1")):
        rule = f"ether saddr {lab.mac(other)} ip daddr {echo.vip} ip saddr != {lab.address(other)} drop"
        chain = f"chain in {{ type filter hook ingress device eth0 priority -500; {rule}; }}"
        lab.hosts[name].run("nft", f"table netdev switch {{ {chain}; }}")
    echo.connect("d1")
    lab.daemons["d1"].process.terminate()
    until_stopped(lab, "d1", "stopping without a drain: ")
    lab.until(lambda: lab.garps("d2"), what="d2 has announced the VIP")
    echo.connect("d2")
    lab.start("d1", OURS, pair.conf("d1"))
    lab.until_logged("d1", "preempted without a drain: ")
    lab.until_master("d1")


@pytest.mark.release
def test_a_master_with_a_failed_tracker_is_not_drained(pair: Pair, lab: Lab) -> None:
    for host in lab.hosts.values():
        host.run_ip("link add uplink up type veth peer name modem")
        host.run_ip("link set modem up")
    pair.start(f"{LONG}\ntrack_interface {{\n uplink weight -60\n}}")
    lab.hosts["d1"].run_ip("link set uplink down")
    lab.until_master("d2")
    assert not pair.drains("d2")

    # After a start, only the master's report shows the failure.
    lab.stop("d2")
    lab.until_master("d1")
    lab.start("d2", OURS, pair.conf("d2"))
    lab.until_logged("d2", "preempted without a drain: 192.0.2.1 was master, and track_interface uplink is down")
    lab.until_master("d2")

"""`pyvrrp failover --test` with real directors. d1 is master, and runs the test."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shlex
import signal
import subprocess
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.failover import failover, resume, try_failover
from pyvrrp.observe.control import read_status
from pyvrrp.time_units import SECOND
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, crash, pyvrrp
from tests.topology.helpers.lab import CALM, VIP, VIP_2, Lab, instance, master_down, sync_group
from tests.topology.helpers.listeners import Listeners
from tests.topology.helpers.net import inside
from tests.waiting import lives

pytestmark = pytest.mark.root

VIP_6 = "2001:db8::100"
SCRIPTS = "global_defs {\n script_user root\n}\n"
UNTESTED_DATA = f"the data of {Path('/proc/self/comm').read_text().strip()} was not tested"
"""The process of the tests has the listening sockets."""
Run = Callable[..., tuple[int, str]]


def socket_of(lab: Lab, name: str = "d1") -> str:
    return lab.daemons[name].socket


@pytest.fixture
def run(lab: Lab, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs the test on d1, or another command. Returns the exit status and all output."""

    def run(
        *ports: str,
        command: Callable[..., int] = try_failover,
        on: str = "d1",
        timeout: float | None = 1,
        **options: Any,
    ) -> tuple[int, str]:
        capsys.readouterr()
        if command is try_failover:
            options |= {"ports": ports, "timeout": None if timeout is None else int(timeout * SECOND)}
        status = command(None, socket=socket_of(lab, on), **options)
        return status, "".join(capsys.readouterr())

    return run


@pytest.fixture
def listeners() -> Iterator[Listeners]:
    """No process of a director has these sockets. They count if they are bound to a VIP."""
    with contextlib.closing(Listeners()) as made:
        yield made


def start(lab: Lab, first: str, second: str, program: str = OURS) -> None:
    lab.start("d1", OURS, first)
    lab.until_master("d1")
    lab.start("d2", program, second)
    lab.until_backup("d2")


def calm(priority: int, more: str = "", **options: Any) -> str:
    return instance(priority=priority, interval=CALM, more=more, **options)


def rows(output: str) -> list[str]:
    """The rows of the table, with | between the cells."""
    return [re.sub("  +", "|", line) for line in output.splitlines() if re.match(r"[\d.:a-f]+  ", line)]


def until_unchanged(lab: Lab, priority: int, name: str = "VI_1") -> None:
    lab.until_master("d1")

    def is_as_before() -> bool:
        state = lab.daemons["d1"].instance(name)
        return (state["state"], state["failover"], state["effective_priority"]) == ("MASTER", "off", priority)

    lab.until(is_as_before, what="d1 is as before")
    assert not list(Path(os.environ["STATE_DIRECTORY"]).rglob("overrides.json"))


def block(lab: Lab, name: str, rules: str) -> None:
    lab.hosts[name].run("nft", f"table inet f {{ chain i {{ type filter hook input priority 0; {rules}; }}; }}")


def until_connected(lab: Lab) -> None:
    def is_connected() -> bool:
        state = read_status(socket_of(lab)).connections
        return state is not None and state.sent and bool(state.directors)

    lab.until(is_connected, what="d2 is connected")


def test_a_pair_that_works_then_mistakes(lab: Lab, run: Run, listeners: Listeners) -> None:
    d1, d2 = lab.hosts.values()
    for host in (d1, d2):
        listeners.tcp(host, 80, address=VIP)
        listeners.dns(host, VIP)
        listeners.udp(host, 123, VIP)
    start(lab, calm(150), calm(100))
    status, output = run()
    assert rows(output) == [
        f"{VIP}|ARP|here|answers",
        f"{VIP}|53/udp|answers|answers",
        f"{VIP}|80/tcp|answers|answers",
        f"{VIP}|123/udp|cannot be tested|cannot be tested",
    ]
    assert output.splitlines()[-1].startswith("The test only connected")
    passed = f"192.0.2.2 took over, and answered on {VIP} 53/udp and 80/tcp; 1 more port was not tested"
    assert (status, output.splitlines()[-2]) == (0, f"The test passed: {passed}; {UNTESTED_DATA}.")
    (gap,) = re.findall(r"Nobody had the addresses for ([\d.]+) s", output)
    zero = next(advert for advert in lab.adverts("d1") if advert.priority == 0)
    assert float(gap) == pytest.approx(lab.adverts("d2")[0].at - zero.at, abs=0.5)
    assert lab.holders() == ["d1"]
    assert {advert.priority for advert in lab.adverts("d1")} == {0, 150}
    until_unchanged(lab, 150)

    listeners.tcp(d1, 443, 8404, address=VIP)
    listeners.udp(d1, 500, VIP)
    block(lab, "d2", "tcp dport 8404 drop")
    status, output = run()
    assert (status, rows(output)[4:]) == (
        1,
        [
            f"{VIP}|443/tcp|answers|refused",
            f"{VIP}|500/udp|cannot be tested|refused",
            f"{VIP}|8404/tcp|answers|no answer",
        ],
    )
    assert f"A firewall may open {VIP} 8404/tcp only to some clients" in output
    assert lab.holders() == ["d1"]

    # The result outlasts the daemon, and the printed options work.
    assert pyvrrp("restart", "--socket", socket_of(lab)).returncode == 0
    last = f"ago, failed: 192.0.2.2 took over, but does not serve {VIP} 443/tcp, 500/udp and 8404/tcp"
    lab.until(lambda: last in pyvrrp("show", "--socket", socket_of(lab)).stdout, what="show has the last test")
    *options, check = shlex.split(output.splitlines()[-1].partition(", use ")[2].removesuffix("."))
    assert options == ["--port", "53/udp", "--port", "80", "--check"]
    assert check == "ssh CLIENT COMMAND"
    assert pyvrrp("failover", "--test", *options, "true", "--timeout", "1", "--socket", socket_of(lab)).returncode == 0
    events = map(json.loads, pyvrrp("events", "--json", "--socket", socket_of(lab)).stdout.splitlines())
    assert [event["state"] for event in events if event["kind"] == "test"][:2] == ["passed", "failed"]

    status, output = run(command=failover)
    assert (status, rows(output)[2], rows(output)[3]) == (0, f"{VIP}|80/tcp|answers", f"{VIP}|123/udp|cannot be tested")
    assert f"This director gets no answer from {VIP} 443/tcp and 8404/tcp." in output
    assert run() == (1, "pyvrrp: pyvrrp failover is in effect for VI_1. End it first: pyvrrp resume VI_1\n")
    assert run(command=resume)[0] == 0
    lab.until_master("d1")
    assert run(on="d2")[1].startswith("pyvrrp: VI_1 is BACKUP here. Run the test on the master")


@pytest.mark.parametrize("program", [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
def test_lower_priority_with_nopreempt_in_a_sync_group_with_vmacs(
    lab: Lab, run: Run, listeners: Listeners, program: str
) -> None:
    def conf(priority: int) -> str:
        four = calm(priority, "nopreempt\n use_vmac", version=2)
        six = calm(priority, "nopreempt", name="VI_6", vrid=52, vips=(f"{VIP_6}/64",))
        return four + six + sync_group("both", "VI_1", "VI_6")

    for number, host in enumerate(lab.hosts.values(), 1):
        host.run_ip(*(f"address add {prefix}::{number}/64 dev eth0 nodad" for prefix in ("fe80", "2001:db8")))
        listeners.tcp(host, 80, address=VIP)
        listeners.tcp(host, 443, address=VIP_6)
    start(lab, conf(90), conf(254), program)
    status, output = run()
    assert (status, rows(output)) == (
        0,
        [
            f"{VIP}|ARP|here|answers",
            f"{VIP}|80/tcp|answers|answers",
            f"{VIP_6}|ND|here|answers",
            f"{VIP_6}|443/tcp|answers|answers",
        ],
    )
    until_unchanged(lab, 90)
    lab.holds_for(
        lambda: lab.holders() == lab.holders(VIP_6) == ["d1"], seconds=master_down(90, interval=CALM), what="d1 stays"
    )
    assert lab.daemons["d2"].log().count("(VI_1) Entering MASTER STATE") == 1
    assert lab.tap.adverts(51, source=lab.address("d1"))[-1].priority == 90


def test_nobody_takes_over(lab: Lab, run: Run) -> None:
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    status, output = run()
    assert status == 1
    assert "This director is master of VI_1.\nThe test failed: no other director took over.\n" in output
    until_unchanged(lab, 150)


def test_no_split_brain_if_the_advertisements_of_the_other_director_are_dropped(lab: Lab, run: Run) -> None:
    start(lab, calm(90, "nopreempt"), calm(100, "nopreempt"))
    lab.drop_adverts("d1")
    status, output = run()
    assert (status, "no other director took over" in output) == (1, True)
    assert lab.adverts("d2")
    until_unchanged(lab, 90)


@pytest.mark.release
def test_without_known_ports(lab: Lab, run: Run, listeners: Listeners) -> None:
    """A router passes, but not a service that nothing tracks, or an address that the other director lacks."""
    vips = (f"{VIP}/24", f"{VIP_2}/32")
    start(lab, calm(150, vips=vips), calm(100, vips=vips))
    listeners.tcp(lab.hosts["d1"], 22)
    status, output = run(timeout=0)
    assert (status, output.splitlines()[-2]) == (0, "The test passed: 192.0.2.2 took over; no port was tested.")
    listeners.tcp(lab.hosts["d1"], 80)
    status, output = run(timeout=0)
    assert (status, rows(output)[1]) == (1, f"{VIP}|80/tcp|answers|refused")
    assert output.endswith("name the ports that they use with --port.\n")
    for host in lab.hosts.values():
        listeners.tcp(host, 443, address=VIP)
    assert run("443", timeout=0)[0] == 0, "the other VIP does not have this port here either"
    assert run(f"{VIP_2}:443", timeout=0)[0] == 1
    assert run("192.0.2.2:22") == (1, "pyvrrp: --port: 192.0.2.2 is not a virtual address of VI_1\n")
    lab.reload("d2", calm(100))
    lab.until_logged("d2", "Reload complete")
    status, output = run("none", timeout=0)
    assert (status, rows(output)) == (1, [f"{VIP}|ARP|here|answers", f"{VIP_2}|ARP|here|no answer"])


@pytest.mark.release
def test_notify_scripts_start_and_stop_the_service(lab: Lab, run: Run, listeners: Listeners) -> None:
    """The firewall stands for the service: the scripts open and close its port."""

    def conf(name: str, priority: int, master: str) -> str:
        script = lab.directory / f"{name}.sh"
        close = "nft 'table inet f { chain i { type filter hook input priority 0; tcp dport 80 reject; }; }'"
        script.write_text(f'#!/bin/sh\nclose() {{ {close}; }}\nif [ "$3" = MASTER ]; then {master}; else close; fi\n')
        script.chmod(0o755)
        return SCRIPTS + calm(priority, f"notify {script}")

    for host in lab.hosts.values():
        listeners.tcp(host, 80, address=VIP)
    start(lab, conf("d1", 150, "nft flush ruleset"), conf("d2", 100, "sleep 4; nft flush ruleset"))
    assert run(timeout=60)[0] == 0
    conf("d2", 100, "nft flush ruleset; sleep 1; close")
    status, output = run(timeout=4)
    assert (status, rows(output)[1]) == (1, f"{VIP}|80/tcp|answers|refused")
    conf("d1", 150, "true")
    conf("d2", 100, "nft flush ruleset")
    status, output = run(timeout=3)
    assert (status, f"this director is master again, but no longer serves {VIP} 80/tcp" in output) == (1, True)


def test_name_server_that_refuses_clients(lab: Lab, run: Run, listeners: Listeners) -> None:
    listeners.dns(lab.hosts["d1"], VIP)
    listeners.dns(lab.hosts["d2"], VIP, rcode=5)
    start(lab, calm(150), calm(100))
    status, output = run(timeout=0)
    assert (status, "the name server answers with REFUSED" in output) == (1, True)


def test_a_dead_port_ends_the_test_early_if_nothing_starts_it(lab: Lab, run: Run, listeners: Listeners) -> None:
    listeners.tcp(lab.hosts["d1"], 80, address=VIP)
    start(lab, calm(150), calm(100))
    status, output = run(timeout=None)
    assert (status, f"does not serve {VIP} 80/tcp" in output) == (1, True)
    adverts = lab.adverts("d2")
    assert adverts[-1].at - adverts[0].at < 8.5, "the default timeout is 10 s"


def test_check(lab: Lab, run: Run, listeners: Listeners) -> None:
    """The check runs in the namespace of d1, as that of an operator there does."""
    d1, d2 = lab.hosts.values()
    listeners.tcp(d1, 80)
    start(lab, calm(150), calm(100))

    def run_check(command: str) -> tuple[int, str]:
        with inside(d1.namespace):
            return run("none", check=f"echo the output; {command}", timeout=None)

    status, output = run_check("exit 3")
    assert (status, "the check fails already (exit status 3), so nothing was handed over" in output) == (1, True)
    assert not lab.adverts("d2")

    status, output = run_check(f"ip -o address | grep -q {VIP} || exit 22")
    assert (status, "Check on the other director: failed (exit status 22)\n    the output\n" in output) == (1, True)
    assert "Check after the way back: succeeded" in output

    connect = f"bash -c ': connect < /dev/tcp/{VIP}/80'"
    listeners.tcp(d2, 80)
    status, output = run_check(connect)
    passed = f"192.0.2.2 took over, and the check succeeded; {UNTESTED_DATA}"
    assert (status, output.splitlines()[-1]) == (0, f"The test passed: {passed}.")

    # This machine answers itself.
    d1.set_sysctls("net.ipv4.conf.all.arp_ignore=1")
    d1.run_ip(f"address add {VIP}/32 dev lo")
    status, output = run_check(connect)
    assert (status, "inconclusive: 192.0.2.2 took over, but the check does not count" in output) == (1, True)


def test_a_router_with_a_closed_outside_passes(lab: Lab, run: Run, listeners: Listeners) -> None:
    outer = "198.51.100.10"
    lab.net.add_bridge("br1")
    for number, (name, host) in enumerate(lab.hosts.items(), 1):
        lab.net.connect(host, "eth1", "br1", f"198.51.100.{number}/24")
        block(lab, name, "iif eth1 drop")
        listeners.tcp(host, 80)
    start(lab, *(calm(priority, vips=(f"{VIP}/24", f"{outer}/24 dev eth1")) for priority in (150, 100)))
    status, output = run(timeout=0)
    assert (status, rows(output)[3]) == (0, f"{outer}|80/tcp|answers|no answer"), output


def test_connected_backup_asks_before_the_handover(lab: Lab, run: Run, listeners: Listeners) -> None:
    for name, host in lab.hosts.items():
        block(lab, name, "iif eth0 tcp dport { 8404, 9000 } drop")
        listeners.tcp(host, 8404, address=VIP)
    start(lab, calm(150, "keep_connections"), calm(100, "keep_connections"))
    until_connected(lab)
    status, output = run()
    assert (status, "The test was inconclusive: 192.0.2.2 took over, but none of the ports" in output) == (1, True)

    for host in lab.hosts.values():
        listeners.tcp(host, 80, address=VIP)
    until_connected(lab)
    status, output = run()
    assert (status, rows(output)[2]) == (0, f"{VIP}|8404/tcp|answers|no answer")
    assert "does not count: the backup got no answer from this director either" in output

    listeners.tcp(lab.hosts["d1"], 9000, address=VIP)
    until_connected(lab)
    lab.until(lambda: read_status(socket_of(lab)).other_failures, what="d1 knows that the port is closed on d2")
    takeovers = lab.daemons["d2"].log().count("Entering MASTER STATE")
    status, output = run()
    assert (status, "stays master here" in output, "add --force" in output) == (1, True, True)
    assert lab.daemons["d2"].log().count("Entering MASTER STATE") == takeovers
    status, output = run(force=True)
    assert (status, f"does not serve {VIP} 9000/tcp." in output) == (1, True)
    assert "the other director has tested it locally: nothing listens there" in output


@pytest.mark.normal_priority
def test_the_other_director_runs_the_last_release(
    lab: Lab, run: Run, listeners: Listeners, monkeypatch: pytest.MonkeyPatch
) -> None:
    add_release(LAST_VERSION, lab.directory, monkeypatch)
    for host in lab.hosts.values():
        listeners.tcp(host, 80, address=VIP)
    link = "keep_connections"
    start(lab, calm(150, link), calm(100, link), LAST_VERSION)
    until_connected(lab)
    assert run()[0] == 0


@contextlib.contextmanager
def running_test(lab: Lab) -> Iterator[subprocess.Popen[str]]:
    """A test that has handed over, and waits for a port."""
    command = [BIN / "pyvrrp", "failover", "--test", "--port", "81", "--timeout", "5m", "--socket", socket_of(lab)]
    with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as process:
        try:
            lab.until_master("d2")
            yield process
        finally:
            process.kill()


def test_a_director_whose_tracker_has_begun_to_fail_leaves_the_address(lab: Lab) -> None:
    file = lab.directory / "health"
    file.write_text("0")
    track = f"vrrp_track_file health {{\n file {file}\n}}\n"
    start(lab, track + calm(150, "track_file {\n health weight -60\n}"), calm(100))
    with running_test(lab) as process:
        file.write_text("1")
        lab.until(lambda: read_status(socket_of(lab)).instances[0].failed_trackers, what="the tracker fails")
        lab.until(
            lambda: lab.daemons["d1"].instance("VI_1")["master_address"] == "192.0.2.2", lasting=1, what="follows"
        )
        process.send_signal(signal.SIGINT)
        assert "track_file health is 1 here, so the addresses stay on 192.0.2.2" in process.communicate()[0]
    lab.until_master("d2")
    assert 255 not in {advert.priority for advert in lab.adverts("d1")}
    file.write_text("0")
    until_unchanged(lab, 150)


@pytest.mark.parametrize("number", [signal.SIGINT, signal.SIGKILL], ids=["Ctrl-C", "killed"])
def test_the_address_comes_back_if_the_caller_ends_during_its_check(lab: Lab, number: int) -> None:
    start(lab, calm(150), calm(100))
    first, pid = lab.directory / "first", lab.directory / "pid"
    check = f"mkdir {first} || {{ echo $$ > {pid}; exec sleep 300; }}"
    command = [BIN / "pyvrrp", "failover", "--test", "--check", check, "--timeout", "5m", "--socket", socket_of(lab)]
    with subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL) as process:
        try:
            lab.until(lambda: pid.exists() and pid.read_text(), what="the check runs while d2 is master")
            process.send_signal(number)
            until_unchanged(lab, 150)
            process.wait(60)
        finally:
            process.kill()
    if number == signal.SIGINT:
        assert not Path("/proc", pid.read_text().strip()).exists()
    else:
        lab.until(lambda: not lives(int(pid.read_text())), what="the guard has killed the check")


def test_the_address_comes_back_whatever_happens(lab: Lab, run: Run) -> None:
    start(lab, calm(90, "nopreempt\n down_timer_adverts 2"), calm(100, "nopreempt"))
    with running_test(lab) as process:
        assert run() == (1, "pyvrrp: the failover test of VI_1 is still running\n")
        assert run(command=failover)[1].startswith("pyvrrp: the failover test of VI_1 is running")
        lab.reload("d1", calm(80, "nopreempt", name="web"))
        lab.until_logged("d1", "Reload complete")
        crash(next(worker.pid for worker in read_status(socket_of(lab)).daemon.workers if worker.pid))
        process.kill()
    until_unchanged(lab, 80, "web")

    with running_test(lab) as process:
        process.send_signal(signal.SIGINT)
        assert "This director is master of web" in process.communicate()[0]
        assert (process.returncode, lab.holders()) == (130, ["d1"])

    with running_test(lab) as process:
        assert pyvrrp("restart", "--socket", socket_of(lab)).returncode == 0
        assert "The test was interrupted: pyvrrp restart was run." in process.communicate()[0]
    until_unchanged(lab, 80, "web")

    with running_test(lab) as process:
        lab.until(
            lambda: lab.daemons["d1"].instance("web")["master_address"] == "192.0.2.2", lasting=0.5, what="follows"
        )
        lab.kill("d2")
        lab.set_cable("d2", up=False)
        assert "The test failed: 192.0.2.2 took over, but did not stay master" in process.communicate()[0]
    assert lab.daemons["d1"].instance("web")["effective_priority"] == 80

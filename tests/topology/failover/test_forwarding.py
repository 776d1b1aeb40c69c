"""A pair of gateways between a LAN on eth0 and the outside on eth1, whose backup d2 does not forward."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.failover import failover, try_failover
from pyvrrp.observe.control import read_status
from pyvrrp.observe.others import Outlook
from pyvrrp.observe.summary import summarize
from pyvrrp.time_units import SECOND
from tests.releases import LAST_VERSION
from tests.topology.helpers import ufw
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.fake_systemd import Systemd, bus
from tests.topology.helpers.lab import CALM, VIP, VIP_2, Lab, instance
from tests.topology.helpers.net import inside
from tests.topology.helpers.private_bus import Bus

pytestmark = [pytest.mark.root, pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True, ids=[""])]

__all__ = ["bus"]
Run = Callable[..., tuple[int, str]]
FORWARD_4, FORWARD_6 = "net.ipv4.ip_forward", "net.ipv6.conf.all.forwarding"
ROUTER = "198.51.100.200"
TWO_SIDES = f"virtual_ipaddress_excluded {{\n{VIP_2}/24 dev eth1\nfe80::1/64\n}}"
NEIGHBORS = "icmpv6 type { nd-neighbor-solicit, nd-neighbor-advert } accept; ip protocol 112 accept"


def chain(hook: str, rules: str, priority: int = 0) -> str:
    return f"table inet f {{ chain {hook} {{ type filter hook {hook} priority {priority}; {rules}; }}; }}"


CLOSED = [
    chain("input", f"policy drop; ct state established,related accept; {NEIGHBORS}"),
    chain("forward", "policy drop; ct state established,related accept"),
    chain("prerouting", "fib saddr . iif oif missing drop; ct state invalid drop; ip protocol icmp drop", -150),
]
"""A firewall that accepts nothing new, and filters forged packets and all incoming ICMP."""
ONLY_ANSWERS = chain("output", f"policy drop; ct state established,related accept; {NEIGHBORS}")
RAISE_TTL = chain("prerouting", "ip ttl 1 ip ttl set 64; udp dport 33434 ip6 hoplimit set 64", -150)
NO_ERRORS = chain("output", f"policy drop; {NEIGHBORS}")


@pytest.fixture
def run(lab: Lab, capsys: pytest.CaptureFixture[str]) -> Run:
    """Runs the test on d1, or another command. Returns the exit status and all output."""

    def run(command: Callable[..., int] = try_failover, **options: Any) -> tuple[int, str]:
        lab.until_master("d1")
        capsys.readouterr()
        status = command(None, socket=lab.daemons["d1"].socket, **options)
        return status, "".join(capsys.readouterr())

    return run


def start(
    lab: Lab,
    first: str,
    second: str | None = None,
    rules: list[str] | None = None,
    programs: tuple[str, str] = (OURS, OURS),
    blocks: str = "",
) -> None:
    """`first` and `second` are the further lines of the instance on each director. `blocks` come before it."""
    for host in lab.hosts.values():
        host.set_sysctls(f"{FORWARD_4}=1", f"{FORWARD_6}=1")
        host.run_ip(f"route add default via {ROUTER}", "route add default via fe80::200 dev eth1")
        host.run_ip(f"address add fe80::{host.name}/64 dev eth0 nodad")
        for rule in rules or ():
            host.run("nft", rule)
    lab.start("d1", programs[0], blocks, instance(priority=150, interval=CALM, more=first))
    lab.until_master("d1")
    lab.start(
        "d2", programs[1], blocks, instance(priority=100, interval=CALM, more=first if second is None else second)
    )
    lab.until_backup("d2")


def outlook(lab: Lab) -> Outlook | None:
    takeover = read_status(lab.daemons["d1"].socket).takeovers.get("VI_1")
    return takeover.outlook if takeover else None


def until_reported(lab: Lab, forwards: tuple[int, ...]) -> None:
    def has_reported() -> bool:
        others = read_status(lab.daemons["d1"].socket).other_directors or ()
        return [theirs.forwards for other in others for theirs in other.instances] == [forwards]

    lab.until(has_reported, what="d2 has reported what it forwards")


@contextlib.contextmanager
def client_traffic(lab: Lab) -> Iterator[None]:
    """A client in the LAN sends datagrams through its gateway."""
    client = lab.net.add_host("client")
    lab.net.connect(client, "eth0", "br0", "192.0.2.50/24")
    client.run_ip(f"route add default via {VIP}")
    with inside(client.namespace):
        line = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
    stop = threading.Event()

    def send() -> None:
        while not stop.wait(0.1):
            line.sendto(b"x", (ROUTER, 9))

    thread = threading.Thread(target=send)
    thread.start()
    try:
        yield
    finally:
        stop.set()
        thread.join()
        line.close()


def test_the_probe_finds_what_the_backup_lacks_behind_a_firewall(lab: Lab, run: Run) -> None:
    start(lab, TWO_SIDES, rules=CLOSED)
    status, output = run()
    assert status == 0, output
    assert "The other director forwards IPv4 and IPv6, and has a default route for IPv4 and IPv6." in output
    assert "Its forward rules, its source NAT and its other routes were not tested." in output

    lab.hosts["d2"].set_sysctls(f"{FORWARD_6}=0")
    lab.hosts["d2"].run_ip("route del default")
    status, output = run()
    assert status == 1
    assert "took over, but has no default route for IPv4 and does not forward IPv6" in output


@pytest.mark.release
@pytest.mark.parametrize("more", ["", "use_vmac"])
def test_the_probe_finds_the_same_for_the_other_versions(lab: Lab, run: Run, more: str) -> None:
    start(lab, f"{more}\n{TWO_SIDES}")
    status, output = run()
    assert status == 0, output
    assert "The other director forwards IPv4 and IPv6, and has a default route for IPv4 and IPv6." in output

    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
    lab.hosts["d2"].run("ip", "-6", "route", "del", "default")
    assert "and has no default route for IPv6" in run()[1]


@pytest.mark.release
@pytest.mark.parametrize(
    ("output_chain", "words"),
    [(ONLY_ANSWERS, "The other director forwards IPv4 and IPv6"), (NO_ERRORS, "a firewall may drop the answer")],
    ids=["only answers", "no errors"],
)
def test_a_firewall_that_filters_its_output_causes_no_false_alarm(
    lab: Lab, run: Run, output_chain: str, words: str
) -> None:
    start(lab, TWO_SIDES, rules=[*CLOSED, output_chain])
    status, output = run()
    assert status == 0, output
    assert words in output


@pytest.mark.release
@pytest.mark.parametrize("outgoing", ["allow", "deny"])
def test_the_probe_passes_ufw(lab: Lab, run: Run, tmp_path: Path, outgoing: str) -> None:
    rules = (f"default {outgoing} outgoing", "allow to 224.0.0.18", "allow out to 224.0.0.18", "--force enable")
    for name, host in lab.hosts.items():
        ufw.run(host, tmp_path / f"ufw-{name}", "; ".join(f"ufw {rule}" for rule in rules))
    start(lab, TWO_SIDES)
    status, output = run()
    assert status == 0, output
    assert "The other director forwards IPv4 and IPv6, and has a default route for IPv4 and IPv6." in output

    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
    words = (
        "but does not forward IPv4" if outgoing == "allow" else "not tested whether the other director forwards IPv4"
    )
    assert words in run()[1]


@pytest.mark.parametrize(
    ("rule", "redirects"),
    [
        (chain("prerouting", "ip saddr 192.0.2.1 ip daddr 192.0.2.1 drop", -300), 1),
        (RAISE_TTL, 0),
        pytest.param(f"{RAISE_TTL}; {chain('forward', 'policy drop')}", 1, marks=pytest.mark.release),
    ],
    ids=["packets to their sender are dropped", "the TTL is raised", "the TTL is raised, and all is dropped"],
)
def test_the_probe_of_a_gateway_without_a_default_route(lab: Lab, run: Run, rule: str, redirects: int) -> None:
    start(lab, TWO_SIDES, rules=[rule])
    for host in lab.hosts.values():
        host.run_ip("route del default")
        host.set_sysctls(*(f"net.ipv4.conf.{name}.send_redirects={redirects}" for name in ("all", "eth0", "eth1")))
    status, output = run()
    assert status == 0, output
    assert "The other director forwards IPv4 and IPv6" in output


@pytest.mark.release
def test_a_raised_ttl_does_not_hide_that_the_backup_forwards_nothing(lab: Lab, run: Run) -> None:
    start(lab, TWO_SIDES, rules=[RAISE_TTL])
    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0", f"{FORWARD_6}=0")
    status, output = run()
    assert status == 1
    assert "does not forward IPv4" in output
    assert "does not forward IPv6" in output


def test_a_backup_that_does_not_forward_is_refused_until_a_service_shows_a_proxy(lab: Lab, run: Run) -> None:
    start(lab, f"keep_connections\n{TWO_SIDES}")
    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
    lab.until(lambda: outlook(lab) is Outlook.IMPAIRED, within=60, what="d1 knows that d2 does not forward")
    status, output = run(failover)
    assert status == 1
    assert f"192.0.2.2 would take over, but sysctl {FORWARD_4} is 0 there" in output
    first = summarize(read_status(lab.daemons["d2"].socket))[0]
    assert first.text.startswith("After a takeover, clients would be cut off: 192.0.2.1 forwards IPv4")

    with contextlib.ExitStack() as stack:
        for host in lab.hosts.values():
            with inside(host.namespace):
                stack.enter_context(socket.create_server(("", 80)))
        lab.until(lambda: outlook(lab) is Outlook.SERVED, within=60, what="d1 knows that d2 need not forward")
        status, output = run(failover)
    assert status == 0, output


@pytest.mark.parametrize(
    ("more", "sysctl", "version"),
    [
        pytest.param("keep_connections\nnotify_master {script}", FORWARD_4, 4, id="in doubt"),
        pytest.param("", FORWARD_6, 6, id="not connected", marks=pytest.mark.release),
    ],
)
def test_a_plain_failover_returns_from_a_gateway_that_does_not_forward(
    lab: Lab, run: Run, tmp_path: Path, more: str, sysctl: str, version: int
) -> None:
    """With nopreempt, the VIPs would not return by themselves."""
    script, helper = tmp_path / "takeover", tmp_path / "helper"
    script.write_text(f"#!/bin/sh\n{helper}\n")
    helper.write_text("#!/bin/sh\n")
    for program in (script, helper):
        program.chmod(0o755)
    start(lab, f"nopreempt\n{more.format(script=script)}\n{TWO_SIDES}")
    lab.hosts["d2"].set_sysctls(f"{sysctl}=0")
    if more:
        until_reported(lab, (6,))
    status, output = run(failover)
    assert status == 1, output
    assert f"192.0.2.2 took over VI_1, but does not forward IPv{version}" in " ".join(output.split())
    lab.until(lambda: lab.holders() == ["d1"], what="d1 has the VIP again")
    state = lab.daemons["d1"].instance("VI_1")
    assert (state["failover"], state["effective_priority"]) == ("off", 150)

    if more:
        helper.write_text(f"#!/bin/sh\necho 1 > /proc/sys/{sysctl.replace('.', '/')}\n")
        lab.until(lambda: outlook(lab) is Outlook.SERVED, what="the directors are connected again")
    else:
        lab.hosts["d2"].set_sysctls(f"{sysctl}=1")
    status, output = run(failover)
    assert status == 0, output
    assert lab.holders() == ["d2"]
    assert lab.daemons["d1"].instance("VI_1")["stats"]["become_master"] == state["stats"]["become_master"]


@pytest.mark.parametrize("tracker_fails", [False, pytest.param(True, marks=pytest.mark.release)])
def test_a_tracked_script_does_not_turn_the_probe_off(lab: Lab, run: Run, tracker_fails: bool) -> None:
    """A tracker that fails may belong to a proxy that has ended, and whose backup need not forward."""
    script = f"vrrp_script uplink {{\nscript /bin/{'false' if tracker_fails else 'true'}\nweight -10\n}}\n"
    start(lab, f"nopreempt\ntrack_script {{\nuplink\n}}\n{TWO_SIDES}", blocks=script)
    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
    priority = 140 if tracker_fails else 150
    lab.until(lambda: lab.daemons["d1"].instance("VI_1")["effective_priority"] == priority, what="the script has run")
    status, output = run(failover)
    assert status == (0 if tracker_fails else 1), output
    assert tracker_fails or "or its firewall drops the probe" in " ".join(output.split())
    lab.until(lambda: lab.holders() == ["d2" if tracker_fails else "d1"], what="one director has the VIP")


@pytest.mark.release
def test_the_probe_only_reports_what_a_pair_with_one_vip_lacks(lab: Lab, run: Run) -> None:
    with client_traffic(lab):
        start(lab, "keep_connections")
        lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
        until_reported(lab, ())
        lab.holds_for(lambda: outlook(lab) is Outlook.SERVED, seconds=7, what="d2 would take over")
        status, output = run()
    assert status == 0, output
    assert "The other director does not forward IPv4" in output


@pytest.mark.release
def test_docker_on_the_master_does_not_make_a_proxy_with_two_sides_a_gateway(lab: Lab, run: Run) -> None:
    lab.hosts["d1"].run_ip("link add docker0 type bridge")
    start(lab, f"keep_connections\n{TWO_SIDES}")
    lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
    until_reported(lab, (6,))
    lab.holds_for(lambda: outlook(lab) is Outlook.SERVED, seconds=7, what="d2 would take over")
    status, output = run()
    assert status == 0, output


@pytest.mark.release
def test_the_probe_reports_what_a_gateway_with_docker_and_a_port_lacks(lab: Lab, run: Run) -> None:
    lab.hosts["d1"].run_ip("link add docker0 type bridge")
    with contextlib.ExitStack() as stack:
        for host in lab.hosts.values():
            with inside(host.namespace):
                stack.enter_context(socket.create_server(("", 3128)))
        start(lab, TWO_SIDES)
        lab.hosts["d2"].set_sysctls(f"{FORWARD_4}=0")
        status, output = run()
    assert status == 0, output
    assert "The other director does not forward IPv4" in output


@pytest.mark.release
@pytest.mark.parametrize("programs", [(OURS, LAST_VERSION), (LAST_VERSION, OURS)], ids=["old backup", "old master"])
def test_a_pair_with_the_last_release_gets_no_alarm(
    lab: Lab, run: Run, programs: tuple[str, str], monkeypatch: pytest.MonkeyPatch
) -> None:
    """Neither director forwards IPv6."""
    add_release(LAST_VERSION, lab.directory, monkeypatch)
    start(lab, f"keep_connections\n{TWO_SIDES}", programs=programs)
    for host in lab.hosts.values():
        host.set_sysctls(f"{FORWARD_6}=0")
    lab.until(lambda: outlook(lab) is Outlook.SERVED, lasting=4, what="d2 would take over")
    status, output = run()
    assert status == 0, output


def test_a_unit_that_fails_on_the_new_master_fails_the_test(lab: Lab, run: Run, bus: Bus, tmp_path: Path) -> None:
    bus.start()
    systemd = Systemd(bus, tmp_path / "units")
    try:
        lab.until(lambda: bus.has("org.freedesktop.systemd1"), what="systemd is on the bus")
        start(lab, "keep_connections\nrun_unit one", "keep_connections\nrun_unit broken")
        until_reported(lab, (4,))
        status, output = run(timeout=3 * SECOND)
    finally:
        systemd.stop()
    assert status == 1
    verdict = "The test failed: 192.0.2.2 took over, but its unit broken.service"
    between_attempts, during_an_attempt = "should run, but is failed.", "has failed, and starts again."
    assert f"{verdict} {between_attempts}" in output or f"{verdict} {during_an_attempt}" in output

"""`pyvrrp failover --drain` and `pyvrrp resume --drain` with real directors and TCP connections. d1 is master first."""

from __future__ import annotations

import json
import signal
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing
from ipaddress import ip_address
from pathlib import Path

import pytest

from pyvrrp import api
from pyvrrp.cli.failover import failover, resume
from pyvrrp.observe.control import RefusedError, read_status, run_command
from pyvrrp.reachability.neighborhood import Neighborhood
from pyvrrp.time_units import MINUTE, SECOND
from tests.topology.helpers.commands import events, restart, until_reloaded
from tests.topology.helpers.daemons import BIN, OURS, show
from tests.topology.helpers.drains import Pair, ended, is_reset, traces
from tests.topology.helpers.echo import works
from tests.topology.helpers.lab import CALM, VIP, Lab, instance, sync_group
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

VIP_6 = "2001:db8::100"
FIREWALL = """table inet filter { chain input { type filter hook input priority 0; policy drop;
 ct state invalid drop; ct state established,related accept; iif lo accept; meta l4proto { 112, icmpv6 } accept;
 tcp flags & (syn | ack) == syn tcp dport { 80, 3780 } accept; }; }"""


@pytest.fixture
def pair(lab: Lab) -> Iterator[Pair]:
    with ExitStack() as stack:
        yield Pair(lab, stack)


@pytest.mark.parametrize(
    ("vip", "more"),
    [
        (VIP, ""),
        pytest.param(VIP, "use_vmac", marks=pytest.mark.release),
        pytest.param(VIP_6, "", marks=pytest.mark.release),
        (VIP_6, "use_vmac"),
    ],
)
def test_no_client_notices_the_handover_and_the_way_back(pair: Pair, lab: Lab, vip: str, more: str) -> None:
    for host in lab.hosts.values():
        host.run("nft", FIREWALL)
        host.set_sysctls("net.ipv4.conf.all.rp_filter=1", "net.netfilter.nf_conntrack_tcp_loose=0")
    echo = pair.start(f"preempt_delay 1\n{more}", vip)
    before = {name: traces(host) for name, host in lab.hosts.items()}
    first = echo.connect("d1")
    echo.start_traffic()

    there = pair.drain()
    pair.until_serving("d2")
    second = echo.connect("d2")
    assert works(first)
    # d1 sends ARP requests for its answers. Neither they nor its replies may draw the client back.
    for host in (echo.client, lab.hosts["d1"]):
        host.run_ip("neighbor flush dev eth0")
    assert works(first)
    assert works(second)
    assert lab.mac("d1") not in echo.client.run("ip", "neighbor", "show", vip)
    assert there.poll() is None

    back = pair.command("resume", "--drain", "5m")
    pair.until_forwarding("d1")
    assert works(first)
    assert works(second)
    status, output = ended(there)
    assert (status, "this director is master again, and keeps its" in output) == (1, True), output
    assert works(second)
    second.close()
    status, output = ended(back)
    assert (status, "The drain is complete" in output) == (0, True), output
    assert " 0 lost\nThese numbers count only connections. A drain copies no data" in output

    echo.stop_traffic()
    assert works(first)
    assert (echo.failures, echo.opened > 10) == ([], True)
    for name in lab.hosts:
        pair.until_clean(name, before[name])


@pytest.mark.parametrize(("vip", "more"), [(VIP, "vmac_xmit_base"), pytest.param(VIP_6, "", marks=pytest.mark.release)])
def test_a_switch_floods_the_frames_for_the_virtual_mac(pair: Pair, lab: Lab, vip: str, more: str) -> None:
    for host in lab.hosts.values():
        lab.net.switch.run_ip(f"link set dev {lab.net.port(host, 'eth0')} type bridge_slave learning off")
    echo = pair.start(f"preempt_delay 1\nuse_vmac\n{more}", vip)
    echo.client.run_ip(f"neighbor replace {vip} lladdr 00:00:5e:00:0{1 + (vip == VIP_6)}:33 dev eth0")
    first = echo.connect("d1")
    pair.drain()
    assert all(works(echo.connect("d2")) for _ in range(20))
    assert works(first)

    def filters(name: str) -> bool:
        return "pyvrrp_drain_vmac" in lab.hosts[name].run("nft", "list tables")

    lab.hosts["d1"].run("nft", "flush ruleset")
    lab.until(lambda: filters("d1"), what="d1 has restored its filter")
    second = echo.connect("d2")
    pair.command("resume", "--drain", "5m")
    pair.until_forwarding("d1")
    lab.until(lambda: filters("d2"), what="d2 has a filter")
    assert all(works(echo.connect("d1")) for _ in range(20))
    assert works(first)
    assert works(second)


def test_the_drain_survives_a_fault_a_reload_and_ctrl_c(pair: Pair, lab: Lab, tmp_path: Path) -> None:
    health = tmp_path / "health"
    health.write_text("0")
    tracked = "nopreempt\ntrack_file {\n health weight 0\n}"
    echo = pair.start(tracked, other=f"track_file health {{\n file {health}\n}}\n")
    lab.reload("d2", pair.conf("d2").replace(str(health), f"{health}2\n init_file 0"))
    until_reloaded(lab, "d2")
    before = {name: traces(host) for name, host in lab.hosts.items()}

    def findings(name: str) -> set[tuple[str, str]]:
        doctor = [str(BIN / "pyvrrp"), "doctor", "--json", "--listen", "2", str(lab.daemons[name].conf)]
        found = json.loads(lab.hosts[name].run(*doctor, check=False))["findings"]
        return {(finding["check"], finding["severity"]) for finding in found}

    usual = findings("d1")
    connection = echo.connect("d1")
    command = pair.drain()
    command.send_signal(signal.SIGINT)
    assert ended(command)[0] == 130

    for name in lab.hosts:  # the VIP on lo is no problem
        assert findings(name) - usual <= {("failover", "notice")}

    health.write_text("1")
    lab.until_logged("d1", "Entering FAULT STATE")
    for name in lab.hosts:
        lab.reload(name)
    own = echo.connect("d2")
    lab.hosts["d2"].run("nft", "flush ruleset")
    lab.until_logged("d2", "another program has removed the nftables table")
    lab.until(lambda: "expires" in lab.hosts["d2"].run("nft", "list ruleset"), what="d2 forwards again")
    lab.holds_for(lambda: works(connection, 1) and works(own, 1), seconds=11, what="longer than all lifetimes")

    lab.until(lambda: [pair.drains(name)[0].connections for name in lab.hosts] == [1, 1], what="both know the number")
    shown = {name: " ".join(show("--socket", pair.socket(name)).stdout.split()) for name in lab.hosts}
    assert "A drain of web is in progress: this director still serves 1 open connection." in shown["d1"]
    assert "in progress: forwarding the packets of 1 open connection to 192.0.2.1." in shown["d2"]

    again = pair.command("failover", "--drain", "5m")  # it follows the same drain
    assert again.stdout is not None
    assert any("Draining" in line for line in again.stdout)
    connection.close()
    assert ended(again)[0] == 0
    for name, daemon in lab.daemons.items():
        pair.until_clean(name, before[name])
        lab.until(lambda d=daemon: "drain ended" in str(events(d)), what=f"the events of {name} have the end")
        assert "drain began" in str(events(daemon))


def test_a_vmac_that_is_added_during_a_drain_restores_the_arp_settings(pair: Pair, lab: Lab) -> None:
    def arp_ignore() -> str:
        return lab.hosts["d1"].run("sysctl", "-n", "net.ipv4.conf.eth0.arp_ignore").strip()

    before = arp_ignore()
    connection = pair.start().connect("d1")
    command = pair.drain()
    lab.reload("d1", pair.conf("d1").replace("nopreempt", "nopreempt\nuse_vmac"))
    lab.until(lambda: arp_ignore() == "1", what="d1 has a VMAC")
    connection.close()
    ended(command)
    assert arp_ignore() == "1"
    lab.reload("d1", pair.conf("d1"))
    lab.until(lambda: arp_ignore() != "1", what="d1 has removed the VMAC")
    assert arp_ignore() == before


def test_both_ends_get_a_reset_after_the_duration(pair: Pair, lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    echo = pair.start()
    connection = echo.connect("d1")
    assert failover(drain=SECOND, socket=pair.socket("d1")) == 1
    assert "the time is over: this director has reset 1 open connection" in capsys.readouterr().err
    assert is_reset(connection)
    lab.until(lambda: echo.aborted == ["d1"], what="the server gets an error")

    assert resume(drain=MINUTE, socket=pair.socket("d1")) == 0
    assert "does not preempt" in capsys.readouterr().out
    assert echo.server() == "d2"

    # With nopreempt, the way back begins on the other director.
    pair.until_connected("d2", "d1")
    connection = echo.connect("d2")
    assert api.failover("web", drain=MINUTE, socket=pair.socket("d2")).drain is not None
    assert works(connection)
    connection.close()
    last = api.wait_for_drain("web", socket=pair.socket("d2"))
    assert (last and last.result, echo.server()) == ("finished", "d1")


def test_a_sync_group_with_both_ip_versions_and_a_second_cable(pair: Pair, lab: Lab) -> None:
    first = lab.hosts["d1"]
    second_instance = instance("six", vrid=52, interval=CALM, vips=("fe80::100/64", f"{VIP_6}/64"), more="nopreempt")
    echo = pair.start(other=second_instance + sync_group("both", "web", "six"))
    lab.net.connect(first, "eth1", "br0", "192.0.2.11/24 metric 100", mac=lab.mac("d1", 1))
    connections = [echo.connect("d1")]
    echo.vip = VIP_6
    connections.append(echo.connect("d1"))

    command = pair.command("failover", "both", "--drain", "5m")
    pair.until_forwarding("d2")
    assert all(map(works, connections))
    # Neither cable of d1 answers ARP for the VIP.
    with inside(echo.client.namespace), closing(Neighborhood([("eth0", ip_address(VIP))])) as neighborhood:
        lab.until(lambda: (list(neighborhood.adverts(0.2)), neighborhood.answers)[1], what="d2 answers ARP")
    assert [mac.hex(":") for macs in neighborhood.all_answers.values() for mac in macs] == [lab.mac("d2")]
    for connection in connections:
        connection.close()
    assert ended(command)[0] == 0


def test_connections_survive_if_nobody_takes_over(pair: Pair, lab: Lab) -> None:
    unchanged = traces(lab.hosts["d1"])
    connection = pair.start().connect("d1")
    lab.hosts["d2"].run(
        "nft", "table ip mute { chain last { type filter hook output priority 0; ip protocol 112 drop; }; }"
    )
    status, output = ended(pair.command("failover", "--drain", "5m"))
    assert (status, "no other director took over" in output) == (1, True), output
    pair.until_clean("d1", unchanged)
    assert works(connection)


def test_a_client_behind_a_virtual_route_needs_a_static_one(pair: Pair, lab: Lab) -> None:
    echo = pair.start("nopreempt\nvirtual_routes {\n default via 192.0.2.50\n}")
    echo.connect("d1")  # the director has a route of its own to this client
    echo.client.run_ip("address add 203.0.113.5/32 dev lo", f"route add {VIP} dev eth0 src 203.0.113.5")
    connection = echo.connect("d1")
    status, output = ended(pair.command("failover", "--drain", "5m"))
    assert (status, echo.server()) == (1, "d1")
    assert "1 of 2 open connections cannot be kept: only the master has the route to" in " ".join(output.split())
    assert "0.0.0.0/0 (give each director a static one with a higher metric)" in " ".join(output.split())

    lab.hosts["d1"].run_ip("route add default via 192.0.2.50 metric 2000")
    pair.drain()
    assert works(connection)


def test_a_backup_whose_service_is_down_is_refused(pair: Pair, lab: Lab) -> None:
    unchanged = traces(lab.hosts["d1"])
    echo = pair.start()
    connection = echo.connect("d1")
    echo.stop_listening("d2")
    for more in ((), ("--test",)):
        status, output = ended(pair.command("failover", "--drain", "5m", *more))
        assert (status, echo.server()) == (1, "d1")
        assert f"192.0.2.2 refuses: TCP port 80 of {VIP} has open connections" in " ".join(output.split())
        assert "start its program, or add --force" in " ".join(output.split())
        assert [traces(host) for host in lab.hosts.values()] == [unchanged, unchanged]
    assert api.failover("web", drain=MINUTE, force=True, socket=pair.socket("d1")).drain is not None
    assert works(connection)


def test_resume_is_refused_while_the_service_is_down(pair: Pair) -> None:
    echo = pair.start("")
    assert ended(pair.command("failover"))[0] == 0
    connection = echo.connect("d2")
    echo.stop_listening("d1")
    pair.until_connected("d2", "d1")
    status, output = ended(pair.command("resume", "--drain", "5m"))
    assert (status, echo.server(), works(connection)) == (1, "d2", True)
    assert "on the backup: start its program, or add --force" in " ".join(output.split())


def test_no_client_notices_a_test(pair: Pair, lab: Lab) -> None:
    unchanged = traces(lab.hosts["d1"])
    echo = pair.start()
    first = echo.connect("d1")
    echo.start_traffic()
    # The check keeps the VIP on d2 until this test has opened a connection there.
    opened = lab.directory / "opened"
    check = f"ip netns exec {lab.hosts['d1'].namespace} ip address show eth0 | grep -q {VIP} || test -e {opened}"
    command = pair.command("failover", "--test", "--drain", "5m", "--timeout", "2m", "--check", check)
    pair.until_serving("d2")
    second = echo.connect("d2")
    assert works(first)
    opened.touch()
    pair.until_forwarding("d1")
    lab.until_logged("d1", "failover test passed")
    assert works(second)
    assert command.poll() is None
    second.close()
    status, output = ended(command)
    assert (status, "The drain is complete: 192.0.2.2 has no open connection left" in output) == (0, True), output
    echo.stop_traffic()
    assert (works(first), echo.failures) == (True, [])
    for name in lab.hosts:
        pair.until_clean(name, unchanged)

    # While d1 keeps the VIP on lo, its own request shows nothing about d2.
    request = f"ip netns exec {lab.hosts['d1'].namespace} bash -c 'head -c 2 </dev/tcp/{VIP}/80'"
    pair.until_connected("d1", "d2")
    status, output = ended(pair.command("failover", "--test", "--drain", "1s", "--check", request))
    assert (status, "inconclusive" in output) == (1, True), output
    assert works(first)  # the test has taken longer than the duration


@pytest.mark.release
@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_a_third_director_waits_for_the_end_of_a_drain(pair: Pair, lab: Lab) -> None:
    connection = pair.start().connect("d1")
    pair.drain()
    lab.start("d3", OURS, pair.conf("d3").replace("priority 100", "priority 50"))

    def is_next() -> bool:
        return [found.address for found in read_status(pair.socket("d2")).successors.values()] == ["192.0.2.3"]

    lab.until(is_next, within=60, what="d3 would take over")
    with pytest.raises(RefusedError, match=r"192\.0\.2\.1 would lose 1 open connection if 192\.0\.2\.3 took over"):
        api.failover("web", drain=MINUTE, socket=pair.socket("d2"))
    assert works(connection)


def kill_daemon(lab: Lab, name: str) -> None:
    lab.kill(name)


def test_a_restart_is_refused_until_the_drain_has_ended(pair: Pair, lab: Lab) -> None:
    connection = pair.start().connect("d1")
    command = pair.drain()
    for name in ("d1", "d2"):
        for options in ((), ("--plan",)):
            assert "a restart would end the drain" in restart(lab, *options, name=name, status=1)
    with pytest.raises(RefusedError, match="would end the drain"):  # the daemon itself
        run_command(pair.socket("d2"), "restart", {}, 100)
    assert works(connection)
    connection.close()
    assert ended(command)[0] == 0
    lab.until(lambda: all(drain.result for drain in pair.drains("d2")), what="d2 knows that")
    assert "runs again" in restart(lab, name="d2")
    assert "was a backup already" in ended(pair.command("failover"))[1]


@pytest.mark.parametrize("end", [pytest.param(Lab.stop, marks=pytest.mark.release), kill_daemon])
def test_the_old_master_keeps_its_connections_if_the_new_one_ends(
    pair: Pair, lab: Lab, end: Callable[[Lab, str], object]
) -> None:
    unchanged = traces(lab.hosts["d1"])
    echo = pair.start()
    connection = echo.connect("d1")
    command = pair.drain()
    end(lab, "d2")
    assert works(connection)
    status, output = ended(command)
    assert (status, "this director is master again, and keeps its 1 open connection" in output) == (1, True), output
    assert works(connection)
    pair.until_clean("d1", unchanged)
    if end is kill_daemon:
        lab.start("d2", OURS, pair.conf("d2"))
    pair.until_clean("d2", unchanged)


@pytest.mark.parametrize("end", [pytest.param(Lab.stop, marks=pytest.mark.release), kill_daemon])
def test_nothing_is_left_if_the_old_master_ends(pair: Pair, lab: Lab, end: Callable[[Lab, str], object]) -> None:
    unchanged = traces(lab.hosts["d1"])
    echo = pair.start()
    connection = echo.connect("d1")
    command = pair.drain()
    end(lab, "d1")
    assert ended(command)[0] != 0
    pair.until_clean("d2", unchanged)
    if end is kill_daemon:
        lab.until(lambda: not lab.hosts["d1"].holds(VIP), what="the VIP on lo expires")
        lab.start("d1", OURS, pair.conf("d1"))
    else:
        assert is_reset(connection)
    pair.until_clean("d1", unchanged)
    assert echo.server() == "d2"


def test_refusals_change_nothing(lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
    def refusal() -> str:
        unchanged = traces(lab.hosts["d1"])
        assert failover(drain=MINUTE, force=True, socket=lab.daemons["d1"].socket) == 1
        assert (traces(lab.hosts["d1"]), "Entering BACKUP" in lab.daemons["d1"].log().partition("MASTER")[2]) == (
            unchanged,
            False,
        )
        return " ".join(capsys.readouterr().err.split())

    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    assert "add keep_connections to the instance on both. Nothing was changed" in refusal()

    lab.reload("d1", instance(priority=150, more="keep_connections"))
    until_reloaded(lab, "d1")
    assert "no other director is connected" in refusal()

    lab.start("d2", OURS, instance(more="keep_connections\nno_accept\ndown_timer_adverts 100"))
    lab.until_logged("d1", "copied to 192.0.2.2")
    assert "192.0.2.2 refuses: VI_1 has no_accept" in refusal()

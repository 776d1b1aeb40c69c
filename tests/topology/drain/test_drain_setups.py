"""A drain keeps each connection, or refuses before anything changes: containers, routers, switches and scripts."""

from __future__ import annotations

import re
import socket
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from ipaddress import ip_address

import pytest

from pyvrrp.reachability.neighborhood import Neighborhood
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release
from tests.topology.helpers.drains import Pair, ended, is_reset, traces
from tests.topology.helpers.echo import PORT, TIMEOUT, works
from tests.topology.helpers.lab import PREFIXES, VIP, Lab
from tests.topology.helpers.net import Host, inside

pytestmark = pytest.mark.root
VIP_6 = "2001:db8::100"


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


@pytest.fixture
def pair(lab: Lab) -> Iterator[Pair]:
    with ExitStack() as made:
        yield Pair(lab, made)


def connect(stack: ExitStack, host: Host, address: str = VIP, port: int = PORT) -> socket.socket:
    with inside(host.namespace):
        return stack.enter_context(socket.create_connection((address, port), TIMEOUT))


def connect_echo(stack: ExitStack, host: Host, address: str = VIP, port: int = PORT) -> socket.socket:
    sock = connect(stack, host, address, port)
    sock.recv(2)
    return sock


def listen(stack: ExitStack, host: Host, port: int) -> socket.socket:
    with inside(host.namespace):
        server = stack.enter_context(socket.create_server(("::", port), family=socket.AF_INET6, dualstack_ipv6=True))
    server.settimeout(TIMEOUT)
    return server


def talk(client: socket.socket, server: socket.socket) -> bool:
    server.settimeout(TIMEOUT)
    return all(one.send(b"x") and other.recv(1) == b"x" for one, other in ((server, client), (client, server)))


def refusal(pair: Pair, *words: str) -> str:
    hosts = pair.lab.hosts.values()
    before = list(map(traces, hosts)), pair.echo.server()
    status, output = ended(pair.command(*words, "--drain", "5m"))
    assert (status, (list(map(traces, hosts)), pair.echo.server())) == (1, before), output
    return " ".join(output.split())


@pytest.mark.release
@pytest.mark.parametrize(("vip", "inner"), [(VIP, "203.0.113.{}/24"), (VIP_6, "2001:db8:c::{}/64 nodad")])
def test_containers_and_redirect_there_and_back(pair: Pair, lab: Lab, stack: ExitStack, vip: str, inner: str) -> None:
    gateway, target = (inner.format(number).partition("/")[0] for number in (1, 2))
    servers = {}
    for name, host in lab.hosts.items():
        container = lab.net.add_host(f"in{name}")
        host.run_ip(
            "link add docker0 up type bridge",
            f"link add port0 up master docker0 type veth peer name eth0 netns {container.namespace}",
        )
        container.run_ip(
            "link set eth0 up", f"address add {inner.format(2)} dev eth0", f"route add default via {gateway}"
        )
        host.run_ip(f"address add {inner.format(1)} dev docker0")
        host.set_sysctls("net.ipv4.ip_forward=1", "net.ipv6.conf.all.forwarding=1")
        rules = f"type nat hook prerouting priority -100; tcp dport 81 dnat to {target}; tcp dport 82 redirect to 80;"
        host.run("nft", f"table {'ip' if vip == VIP else 'ip6'} nat {{ chain first {{ {rules} }}; }}")
        servers[name] = listen(stack, container, 81)
    echo = pair.start("preempt_delay 1", vip)

    def open_to(name: str) -> tuple[socket.socket, socket.socket]:
        return connect(stack, echo.client, vip, 81), stack.enter_context(servers[name].accept()[0])

    first, redirected = open_to("d1"), connect_echo(stack, echo.client, vip, 82)
    there = pair.drain()
    pair.until_serving("d2")
    second, late = open_to("d2"), connect_echo(stack, echo.client, vip, 82)
    pair.until_connected("d2", "d1")
    assert (talk(*first), talk(*second), works(redirected)) == (True, True, True)

    back = pair.command("resume", "--drain", "4s")
    pair.until_forwarding("d1")
    assert "2 still open, 0 lost" in ended(there)[1]
    assert "2 reset, 0 lost" in ended(back)[1]
    assert (talk(*first), works(redirected), is_reset(late)) == (True, True, True)
    second[0].send(b"x")
    assert is_reset(second[0])


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_each_network_of_the_clients_is_tested(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    for host in lab.hosts.values():
        host.set_sysctls("net.ipv4.conf.all.rp_filter=1")
    pair.start(f"nopreempt\nvirtual_ipaddress_excluded {{\n{PREFIXES[1]}254/24 dev eth1\n}}")
    inner = lab.net.add_host("inner")
    lab.net.plug(inner, "eth0", "br1")
    inner.run_ip(
        "link set eth0 up", f"address add {PREFIXES[1]}50/24 dev eth0", f"route add default via {PREFIXES[1]}254"
    )
    connection = connect_echo(stack, inner)

    rule = f"type filter hook ingress device d2-eth1 priority 0; ip saddr != {lab.address('d2', 1)} drop;"
    lab.net.switch.run("nft", f"table netdev security {{ chain port {{ {rule} }}; }}")
    assert "packets that 192.0.2.2 forwards do not arrive on eth1" in refusal(pair, "failover", "--force")
    lab.net.switch.run("nft", "delete table netdev security")
    pair.drain()
    assert works(connection)


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_a_client_whose_router_is_the_next_master(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    lab.hosts["d2"].set_sysctls("net.ipv4.ip_forward=1")
    lab.hosts["d1"].set_sysctls("net.ipv4.conf.all.rp_filter=2")
    pair.start()
    inner = lab.net.add_host("inner")
    lab.net.plug(inner, "eth0", "br1")
    inner.run_ip(
        "link set eth0 up", f"address add {PREFIXES[1]}50/24 dev eth0", f"route add default via {PREFIXES[1]}2"
    )
    connection = connect_echo(stack, inner)
    pair.drain()
    assert works(connection)
    assert connect(stack, inner).recv(2) == b"d2"


def test_a_client_on_the_next_master_needs_force(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    echo = pair.start("preempt_delay 1\nuse_vmac")
    for words, name in (("failover", "d2"), ("resume", "d1")):
        kept, lost = connect_echo(stack, echo.client), connect_echo(stack, lab.hosts[name])
        assert f"cannot be kept: the client runs on the next master, {lab.address(name)}." in refusal(pair, words)
        assert works(lost)
        command = pair.command(words, "--drain", "5m", "--force")
        assert any(line.startswith("Draining") for line in command.stdout)
        lab.holds_for(partial(works, kept), seconds=2, what="the other connection continues")
        kept.close()
        status, output = ended(command)
        assert (status, "Connections: 1 ended, 0 reset, 1 lost" in output) == (1, True), output


def test_a_closed_connection_counts_only_if_its_client_answers(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    """A program that closes connections while the VIP is on the other director leaves such sockets."""
    master = lab.hosts["d1"]
    master.set_sysctls("net.ipv4.tcp_orphan_retries=15")
    server, _ = (listen(stack, host, 81) for host in lab.hosts.values())
    echo = pair.start()
    slow = connect(stack, echo.client, port=81)
    with server.accept()[0] as accepted:
        accepted.setsockopt(socket.SOL_SOCKET, socket.SO_SNDBUF, 1_000_000)  # more than the client can buffer
        size = accepted.send(bytes(10_000_000), socket.MSG_DONTWAIT)
    for host in (lab.hosts["d2"], echo.client):
        port = connect(stack, host, port=81).getsockname()[1]
        host.run(
            "nft", f"table ip gone {{ chain in {{ type filter hook input priority 0; tcp dport {port} drop; }}; }}"
        )
        with server.accept()[0] as accepted:
            accepted.send(b"400 Bad request")
    retransmitting = re.compile(r"timer:\(on,.*,[2-9]\)")
    lab.until(lambda: len(retransmitting.findall(master.run("ss", "-Htno"))) == 2, what="two clients do not answer")

    command = pair.drain()
    lab.until(lambda: pair.drains("d1")[0].connections == 1, what="only the slow client counts")
    with slow.makefile("rb") as download:
        assert len(download.read()) == size
    status, output = ended(command)
    assert status == 0, output


@pytest.mark.parametrize(
    ("vip", "router", "far", "selector"),
    [
        (VIP, "192.0.2.50", "203.0.113.5", "fwmark 7"),
        pytest.param(VIP_6, "2001:db8::3", "2001:db8:f::5", f"from {VIP_6}", marks=pytest.mark.release),
    ],
)
def test_answers_that_need_a_virtual_rule(pair: Pair, *, vip: str, router: str, far: str, selector: str) -> None:
    first = pair.lab.hosts["d1"]
    routing = (
        f"virtual_routes {{\n{far} via {router} table 300\n}}\nvirtual_rules {{\n{selector} table 300 priority 9\n}}"
    )
    echo = pair.start(f"nopreempt\n{routing}", vip)
    marks = "type route hook output priority 0; tcp sport 80 ct mark set 7 meta mark set 7;"
    first.run("nft", f"table ip marks {{ chain last {{ {marks} }}; }}")
    first.run_ip(f"route add {far} dev eth0")
    echo.client.run_ip(f"address add {far} dev lo nodad")
    echo.client.run_ip(f"route add {vip} dev eth0 src {far}")
    connection = echo.connect("d1")
    assert "only the master has the rule for table 300" in refusal(pair, "failover")
    for host in pair.lab.hosts.values():
        host.run_ip(f"route replace {far} via {router}")
    pair.drain()
    assert works(connection)


@pytest.mark.release
def test_a_program_that_stops_after_a_notify_script(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    echo = pair.start("nopreempt\nnotify_backup /bin/true root")
    server, _ = (listen(stack, host, 81) for host in lab.hosts.values())
    connect(stack, echo.client, port=81)
    with server.accept()[0], server:
        command = pair.command("failover", "--drain", "5m")
        pair.until_forwarding("d2")
    status, output = ended(command)
    assert output.startswith("pyvrrp: warning: notify_backup /bin/true runs on the old master")
    assert (status, output.count("warning"), "0 reset, 1 lost" in output) == (1, 1, True), output
    assert "closed its listener and all its connections after notify_backup ran" in " ".join(output.split())


@pytest.mark.release
def test_the_old_master_answers_arp_for_a_local_range(pair: Pair, lab: Lab, stack: ExitStack) -> None:
    lab.hosts["d1"].run_ip("route add local 192.0.2.224/28 dev lo")
    unchanged = traces(lab.hosts["d1"])
    echo = pair.start()
    connection = echo.connect("d1")
    command = pair.drain()
    assert connect(stack, echo.client, "192.0.2.225").recv(2) == b"d1"
    with inside(echo.client.namespace), closing(Neighborhood([("eth0", ip_address(VIP))])) as neighborhood:
        lab.until(lambda: (list(neighborhood.adverts(0.2)), neighborhood.answers)[1], what="d2 answers ARP")
    assert [mac.hex(":") for macs in neighborhood.all_answers.values() for mac in macs] == [lab.mac("d2")]
    connection.close()
    assert ended(command)[0] == 0
    pair.until_clean("d1", unchanged)


@pytest.mark.release
@pytest.mark.normal_priority
def test_both_directions_with_the_last_release(pair: Pair, lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    add_release(LAST_VERSION, lab.directory, monkeypatch)
    echo = pair.start("preempt_delay 1", program=LAST_VERSION)
    for word, old, new in (("failover", "d1", "d2"), ("resume", "d2", "d1")):
        connection = echo.connect(old)
        command = pair.command(word, "--drain", "5m")
        pair.until_forwarding(new)
        assert works(connection)
        connection.close()
        status, output = ended(command)
        assert (status, "not tested" in output) == (0, False), output

"""Source addresses in a drain: that of a proxy beside an IPv6 VIP, and that of a probe beside a bogon filter."""

from __future__ import annotations

import socket
from collections.abc import Iterator
from contextlib import ExitStack

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.drains import Pair, ended
from tests.topology.helpers.echo import PORT, TIMEOUT, works
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root
VIP, SERVER = "2001:db8::100", "2001:db8::3"


@pytest.fixture
def stack(lab: Lab) -> Iterator[ExitStack]:
    with ExitStack() as made:
        yield made


def source(lab: Lab) -> str:
    """Return the address from which programs on d1 connect to the server."""
    with inside(lab.hosts["d1"].namespace), socket.socket(socket.AF_INET6, socket.SOCK_DGRAM) as sock:
        sock.connect((SERVER, PORT))
        return sock.getsockname()[0]


@pytest.mark.normal_priority
def test_a_busy_proxy_is_drained_unless_it_must_connect_from_the_vip(lab: Lab, stack: ExitStack) -> None:
    pair = Pair(lab, stack)
    echo = pair.start(vip=VIP)
    client, connections = echo.connect("d1"), []
    with inside(echo.client.namespace):
        server = stack.enter_context(socket.create_server((SERVER, PORT), family=socket.AF_INET6))

    def connect(address: str = "::") -> None:
        with inside(lab.hosts["d1"].namespace):
            proxy = stack.enter_context(socket.create_connection((SERVER, PORT), TIMEOUT, (address, 0)))
        connections.append((proxy, stack.enter_context(server.accept()[0])))
        if len(connections) > 200:  # the first ones, which come from the VIP, stay open
            for sock in connections.pop(10):
                sock.close()

    # The first two probes are lost, so that the proxy connects between the offer and the check.
    rule = "type filter hook ingress device eth0 priority 0; tcp sport 9 numgen inc mod 3 < 2 drop;"
    lab.hosts["d1"].run("nft", f"table netdev slow {{ chain in {{ {rule} }}; }}")
    assert source(lab) == VIP
    refused = pair.command("failover", "--drain", "5m")
    lab.until(lambda: connect(VIP) or refused.poll() is not None, within=60, what="the drain is refused")
    assert f"another local program connects from the VIP {VIP}" in " ".join(ended(refused)[1].split())
    lab.until(lambda: source(lab) == VIP, what="the VIP is preferred again")

    command = pair.command("failover", "--drain", "5m")
    lab.until(lambda: connect() or pair.drains("d2")[-1].began, within=60, what="d2 takes over")
    assert works(client)
    client.close()
    for proxy, accepted in connections:
        accepted.close()
        assert proxy.recv(1) == b""
        proxy.close()
    status, output = ended(command)
    assert status == 0, output


def test_an_idle_pair_with_a_bogon_filter_and_a_crash_before_the_preemption(lab: Lab, stack: ExitStack) -> None:
    pair = Pair(lab, stack)
    pair.start("preempt_delay 1000", VIP)
    rule = "type filter hook ingress device eth0 priority -500; ip6 saddr 2001:db8:ffff::/48 drop;"
    for host in lab.hosts.values():
        host.run("nft", f"table netdev bogons {{ chain in {{ {rule} }}; }}")
    status, output = ended(pair.command("failover", "--drain", "5m"))
    assert status == 0, output
    assert "the path through eth0 was not tested, because no client is connected" in " ".join(output.split())

    def flags() -> str:
        return lab.hosts["d2"].run("ip", "-o", "address", "show", "dev", "eth0", "to", VIP)

    pair.command("resume", "--drain", "5m")
    lab.until(lambda: "deprecated" in flags(), within=60, what="d2 has deprecated the VIP")
    for name in lab.hosts:
        lab.kill(name)
    lab.start("d2", OURS, pair.conf("d2"))
    lab.until(lambda: "preferred_lft forever" in flags(), within=60, what="the next daemon has a preferred VIP")

"""Plays the pair of gateways of docs/gateways.md as it is printed, and breaks its backup in several ways.

All tests share one site. Each leaves it healthy, with the first director as master.
"""

from __future__ import annotations

import json
import socket
import subprocess
import threading
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from socketserver import BaseRequestHandler, StreamRequestHandler, TCPServer
from typing import NamedTuple

import pytest

from tests.packaging.helpers.director import BootedDirector
from tests.packaging.helpers.gateway_site import FAILOVER_TEST, PAGE, SERVERS, GatewaySite
from tests.topology.helpers.gateways import PORT, Talk
from tests.topology.helpers.net import Host, inside

pytestmark = [pytest.mark.root, pytest.mark.timeout(600)]

PLAIN_TEST = FAILOVER_TEST.partition(" --check")[0]
SSH = """#!/bin/bash
exec 3<>/dev/tcp/$1/22
echo "$2" >&3
read -r status <&3
exit $status
"""
"""It replaces ssh, and sends its command to `RemoteShell`."""
RELOAD_FIREWALL = "systemctl reload nftables"
APPLY_SAVED_SYSCTLS = "/lib/systemd/systemd-sysctl --prefix /net"
"""A boot runs the same program."""


class WebSite(BaseHTTPRequestHandler):
    def do_HEAD(self) -> None:
        self.send_response_only(200)
        self.end_headers()


class Server(TCPServer):
    """It accepts both IP versions."""

    address_family = socket.AF_INET6


@contextmanager
def serving(host: Host, port: int, handler: type[BaseRequestHandler]) -> Iterator[None]:
    with inside(host.namespace):
        server = Server(("::", port), handler)
    with server:
        threading.Thread(target=server.serve_forever).start()
        try:
            yield
        finally:
            server.shutdown()


def remote_shell(client: Host, directory: Path) -> type[StreamRequestHandler]:
    """For its curl, example.com is the web site of the test."""
    (directory / ".curlrc").write_text(f"resolve example.com:80:{SERVERS[4]},[{SERVERS[6]}]\nmax-time 2\nnoproxy *\n")

    class RemoteShell(StreamRequestHandler):
        def handle(self) -> None:
            command = client.command("env", f"CURL_HOME={directory}", "sh", "-c", self.rfile.readline().decode())
            self.wfile.write(b"%d\n" % subprocess.run(command, check=False).returncode)

    return RemoteShell


@pytest.fixture(scope="module")
def running_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[GatewaySite]:
    directory = tmp_path_factory.mktemp("gateways")
    with ExitStack() as stack:
        site = GatewaySite(stack, directory)
        stack.enter_context(serving(site.internet, 80, WebSite))
        stack.enter_context(serving(site.client, 22, remote_shell(site.client, directory)))
        site.first.write("/usr/local/bin/ssh", SSH)
        site.first("chmod +x /usr/local/bin/ssh")
        site.start()
        yield site


@pytest.fixture
def site(running_site: GatewaySite) -> GatewaySite:
    running_site.until_ready()
    return running_site


def findings(director: BootedDirector) -> list[dict[str, str]]:
    """The clock belongs to the machine that runs the tests."""
    report = json.loads(director("pyvrrp doctor --json", None))
    return [finding for finding in report["findings"] if finding["check"] != "clock"]


def test_the_healthy_pair_gets_no_notice_and_passes_the_test(site: GatewaySite) -> None:
    assert "default via fe80::1 dev eth0 proto ra" in site.client.run("ip", "-6", "route")
    assert findings(site.first) == []
    assert findings(site.second) == []
    said = site.first(FAILOVER_TEST)
    assert "Check on the other director: succeeded" in said
    assert "The test passed: 10.9.0.3 took over" in said


class Fault(NamedTuple):
    cause: str
    cure: str
    by_doctor: str = ""
    """The notice of `doctor` on the backup. It is no problem, because a unit might switch forwarding on."""
    by_test: str = ""
    """What the test says without `--check`."""
    untested: str = ""
    """The words with which the page says that only `--check` finds it."""


FAULTS = {
    "IPv4 forwarding": Fault(
        "sysctl net.ipv4.ip_forward=0",
        APPLY_SAVED_SYSCTLS,
        by_doctor="this machine does not forward IPv4",
        by_test="took over, but does not forward IPv4",
    ),
    "IPv6 forwarding": Fault(
        "sysctl net.ipv6.conf.all.forwarding=0",
        APPLY_SAVED_SYSCTLS,
        by_doctor="this machine does not forward IPv6",
        by_test="took over, but does not forward IPv6",
    ),
    "forward rule": Fault("nft flush chain inet filter forward", RELOAD_FIREWALL, untested="forward rules"),
    "source NAT": Fault("nft delete table ip nat", RELOAD_FIREWALL, untested="source NAT"),
    "IPv4 default route": Fault(
        "ip route delete default", "ip route add default via 203.0.113.254", by_test="has no default route for IPv4"
    ),
    "IPv6 default route": Fault(
        "ip -6 route delete default", "ip route add default via 2001:db8::254", by_test="has no default route for IPv6"
    ),
    "unit": Fault(
        "sed -i s/AdvSendAdvert/Typo/ /etc/radvd.conf",
        "sed -i s/Typo/AdvSendAdvert/ /etc/radvd.conf; systemctl reset-failed",
        by_test="its unit radvd.service",
    ),
}
SIMILAR_FAULTS = ("IPv4 forwarding", "forward rule", "IPv6 default route")
"""CI has another fault of the same kind."""


@pytest.mark.parametrize(
    "fault",
    [
        pytest.param(fault, id=name, marks=pytest.mark.release if name in SIMILAR_FAULTS else ())
        for name, fault in FAULTS.items()
    ],
)
def test_a_broken_backup_does_not_pass(site: GatewaySite, fault: Fault) -> None:
    site.second(fault.cause)
    try:
        if fault.by_doctor:
            site.second.until("pyvrrp show | grep -q harmless")
            notices = [found["message"] for found in findings(site.second) if found["severity"] == "notice"]
            assert any(fault.by_doctor in notice for notice in notices), notices
        if fault.by_test:
            assert fault.by_test in site.first(f"{PLAIN_TEST} --timeout 8", 1)
        else:
            limits = " ".join(PAGE.split()).partition("the test does not cover")[2].partition(".")[0]
            assert fault.untested in limits
            assert "Check on the other director: failed" in site.first(FAILOVER_TEST, 1)
    finally:
        site.second(fault.cure)
    site.until_served()


def test_connections_of_both_ip_versions_survive_a_power_loss(site: GatewaySite) -> None:
    with ExitStack() as stack:
        talks = [
            stack.enter_context(closing(Talk(site.client, site.internet, socket.SOCK_STREAM, (server, PORT))))
            for server in SERVERS.values()
        ]
        assert all(talk.works() for talk in talks)
        site.second.until(f"[ $(grep -c 'ESTABLISHED .* dport={PORT} ' /proc/net/nf_conntrack) = 2 ]")
        site.set_cables(site.first, up=False)
        stack.callback(site.set_cables, site.first, up=True)
        site.until_master(site.second)
        site.until_served()
        assert all(talk.works(server_first=True) for talk in talks)  # a firewall without the copies would drop that
        site.second.until("systemctl is-active -q radvd")

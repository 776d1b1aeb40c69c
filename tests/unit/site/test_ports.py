"""The ports on which this machine serves a VIP."""

from __future__ import annotations

import socket
from typing import Any

import pytest

from pyvrrp.kernel.sockets.listeners import Listener, read_sockets
from pyvrrp.site.ports import find_ports, guess_ports
from tests.unit.observe.helpers.listeners import VIP, configuration, listener, program

HAPROXY = "/usr/bin/killall -0 haproxy"


def found(*sockets: str | Listener, **config: Any) -> list[str]:
    listeners = [listener(socket) if isinstance(socket, str) else socket for socket in sockets]
    ports = find_ports(configuration(**config), listeners, {}.get)["main"]
    return [f"{port.number}/{port.protocol} {port.origin.name} {port.program}".strip() for port in ports]


def test_each_origin() -> None:
    server = f"virtual_server {VIP} 25 {{\nprotocol TCP\nreal_server 192.0.2.21 25 {{\n}}\n}}"
    sockets = ("sshd 0.0.0.0:22", "haproxy 0.0.0.0:80", f"unbound {VIP}:53/udp", "haproxy 192.0.2.1:8404")
    expected = ["25/tcp VIRTUAL_SERVER", "53/udp BOUND unbound", "80/tcp TRACKED haproxy"]
    assert found(*sockets, outside=server, check=HAPROXY) == expected
    assert found(*sockets) == ["53/udp BOUND unbound"]


def test_a_port_is_listed_once() -> None:
    assert found("haproxy 0.0.0.0:80", "haproxy :::80", f"haproxy {VIP}:80", check=HAPROXY) == ["80/tcp BOUND haproxy"]


def test_wildcards_of_the_other_ip_version_or_another_device() -> None:
    sockets = ("haproxy 0.0.0.0:80", "haproxy :::81", listener("haproxy :::82", ipv6_only=True))
    assert [text[:2] for text in found(*sockets, check=HAPROXY)] == ["80", "81"]
    assert [text[:2] for text in found(*sockets, check=HAPROXY, vip="2001:db8::10")] == ["81", "82"]
    assert not found(listener("haproxy 0.0.0.0:80", device="eth1"), check=HAPROXY)


def test_a_check_of_one_port_tracks_its_program_but_not_systemd() -> None:
    systemd, check = program("systemd"), "/usr/bin/curl -f http://localhost:8080/"
    web, ssh = listener("web :::8080", owners=(systemd, program("web"))), listener("sshd :::22", owners=(systemd,))
    assert found(web, ssh, "web :::443", check=check) == ["443/tcp TRACKED web", "8080/tcp TRACKED web"]


@pytest.mark.parametrize(
    ("sockets", "expected"),
    [
        (["haproxy 0.0.0.0:40000/udp"], []),
        (["haproxy 0.0.0.0:40000"], ["40000"]),
        (["haproxy 0.0.0.0:40000", "haproxy 0.0.0.0:80"], ["80"]),
        ([f"haproxy {VIP}:40000", "haproxy 0.0.0.0:40001/udp", "haproxy 0.0.0.0:80"], ["80", "40000"]),
        (["haproxy 0.0.0.0:80", "haproxy 0.0.0.0:7311/udp"], ["80"]),  # for its log, with a wide ip_local_port_range
        ([f"ntpd {VIP}:123/udp", "ntpd 127.0.0.1:123/udp"], []),
        ([f"named {VIP}:53/udp", "named 127.0.0.1:53/udp"], ["53"]),
        ([listener(f"python3 {VIP}:9165", owners=(program("python3", "-m", "pyvrrp.exporters.web.program"),))], []),
    ],
)
def test_sockets_that_are_not_for_clients(sockets: list[str | Listener], expected: list[str]) -> None:
    assert [text.partition("/")[0] for text in found(*sockets, check=HAPROXY)] == expected


def guessed(*sockets: str | Listener, **config: Any) -> list[str]:
    listeners = [listener(socket) if isinstance(socket, str) else socket for socket in sockets]
    ports = guess_ports(configuration(**config), listeners, {}.get)["main"]
    return [f"{port.number}/{port.protocol} {port.origin.name}" for port in ports]


def test_the_guess_has_the_ports_that_can_answer() -> None:
    sockets = ("sshd 0.0.0.0:2222", "dropbear :::22", "chronyd 0.0.0.0:123/udp", "web 192.0.2.1:81", "web :::80")
    expected = ["80/tcp GUESSED", "53/udp GUESSED", "5060/udp GUESSED"]
    assert guessed(*sockets, "dnsmasq 0.0.0.0:53/udp", "asterisk 0.0.0.0:5060/udp") == expected


def test_the_guess_has_high_ports_only_if_there_are_no_others() -> None:
    kernel = [listener(f"kernel 0.0.0.0:{port}", owners=()) for port in (2049, 41017)]
    assert guessed(*kernel, "rpc.mountd 0.0.0.0:20517", "agent 0.0.0.0:50000") == ["2049/tcp GUESSED"]
    assert guessed("sshd 0.0.0.0:22", "api 0.0.0.0:50051") == ["50051/tcp GUESSED"]
    assert guessed("node_exporter :::9100", "api 0.0.0.0:50051") == ["50051/tcp GUESSED"]


def test_the_guess_has_the_ports_of_a_tracked_program_that_lacks_the_vip() -> None:
    sockets = ("kamailio 127.0.0.1:5060/udp", "kamailio 192.0.2.1:5060/udp", "kamailio 127.0.0.1:2049")
    check = "/usr/bin/pidof kamailio"
    assert not found(*sockets, check=check)
    assert guessed(*sockets, check=check) == ["5060/udp ELSEWHERE"]
    assert not guessed(*sockets, check=check, vip="2001:db8::10")
    assert not guessed(*sockets)


@pytest.mark.parametrize("dualstack", [False, True])
def test_the_kernel_says_whether_an_ipv6_socket_accepts_ipv4(dualstack: bool) -> None:
    if not socket.has_dualstack_ipv6():
        pytest.skip("no IPv6")
    with socket.create_server(("::", 0), family=socket.AF_INET6, dualstack_ipv6=dualstack) as server:
        port = server.getsockname()[1]
        assert listener(f"x :::{port}", owners=(), ipv6_only=not dualstack) in read_sockets().by_inode.values()

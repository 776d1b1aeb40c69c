"""PING_CHECK with this machine's kernel."""

from __future__ import annotations

import socket
from ipaddress import ip_address

import pytest

from pyvrrp.checkers import connection, ping
from pyvrrp.checkers.connection import open_socket
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, PingCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MILLISECOND
from pyvrrp.wire.icmp import echo_request

pytestmark = pytest.mark.root


def check(host: str, **options: object) -> PingCheck:
    connect = ConnectOptions(target=Endpoint(ip_address(host), 80), **options)  # type: ignore[arg-type]
    return PingCheck(timing=CheckTiming(), connect=connect)


@pytest.fixture(params=["datagram", "raw"])
def way(request: pytest.FixtureRequest, monkeypatch: pytest.MonkeyPatch) -> None:
    """Both types of sockets, with any value of net.ipv4.ping_group_range."""

    def refuse(options: ConnectOptions, kind: socket.SocketKind, protocol: int) -> socket.socket:
        if kind == socket.SOCK_DGRAM and request.param == "raw":
            raise CannotCheck("refused") from PermissionError()
        return open_socket(options, kind, protocol)

    monkeypatch.setattr(connection, "open_socket", refuse)


@pytest.mark.usefixtures("way")
@pytest.mark.parametrize("host", ["127.0.0.1", "::1"])
async def test_a_host_that_answers(host: str) -> None:
    await ping.check(check(host))


@pytest.mark.usefixtures("way")
async def test_a_host_that_does_not_answer(monkeypatch: pytest.MonkeyPatch) -> None:
    """The answer has the sequence number of the request."""
    monkeypatch.setattr(ping, "echo_reply", lambda *_: (0, 2, b""))
    with pytest.raises(CheckFailed, match=r"^no answer in 0\.1 s$"):
        await ping.check(check("127.0.0.1", connect_timeout=100 * MILLISECOND))


async def test_a_host_that_never_stops_answering(monkeypatch: pytest.MonkeyPatch) -> None:
    """Each answer makes the host send another one."""
    opened: list[socket.socket] = []

    def keep(*arguments: object) -> socket.socket:
        opened.append(open_socket(*arguments))  # type: ignore[arg-type]
        return opened[-1]

    def ask_again(*_: object) -> None:
        opened[-1].send(echo_request(4, 1, 1, b"other data"))

    monkeypatch.setattr(connection, "open_socket", keep)
    monkeypatch.setattr(ping, "echo_reply", ask_again)
    with pytest.raises(CheckFailed, match=r"^sent 1000 messages that do not answer the request$"):
        await ping.check(check("127.0.0.1", connect_timeout=100 * MILLISECOND))


async def test_a_check_that_cannot_be_made_is_not_a_failure_of_the_host() -> None:
    with pytest.raises(CannotCheck, match="cannot bind"):
        await ping.check(check("127.0.0.1", bind_if="nosuchdevice"))
    with pytest.raises(CannotCheck, match="cannot connect to"):
        await ping.check(check("fe80::1"))

"""ha_suspend with pyvrrpd and with keepalived: no checks while the host does not have the virtual address."""

from __future__ import annotations

import contextlib
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15

CONF = """virtual_server {0} 80 {{
    lvs_sched rr
    lvs_method TUN
    protocol TCP
    ha_suspend
    real_server 127.0.0.1 80 {{
        TCP_CHECK {{
            connect_timeout 10
            delay_loop 1
            warmup 0
        }}
    }}
}}
"""
VIPS = {"inet": ("10.77.0.1", 32), "inet6": ("fd77::1", 128)}
HERE = "Activating healthchecker for service [127.0.0.1]:tcp:80 for VS "
GONE = "Suspending healthchecker for service [127.0.0.1]:tcp:80 for VS "


class Server:
    """A real server that counts its health checks."""

    def __init__(self, host: Host) -> None:
        with inside(host.namespace):
            self._listener = socket.socket()
        self._listener.bind(("127.0.0.1", 80))
        self._listener.listen(100)
        self._listener.setblocking(False)
        self._checks = 0

    def checks(self) -> int:
        """The number of checks until now."""
        with contextlib.suppress(BlockingIOError):
            while True:
                self._listener.accept()[0].close()
                self._checks += 1
        return self._checks

    def close(self) -> None:
        self._listener.close()


@pytest.fixture
def host() -> Iterator[Host]:
    with contextlib.closing(Net()) as net:
        made = net.add_host("d1")
        made.netlink.link("add", ifname="dummy0", kind="dummy")
        made.set_link("dummy0", up=True)
        made.set_sysctls("net.ipv6.conf.dummy0.accept_dad=0")
        yield made


def rests(server: Server, daemon: Daemon) -> None:
    """Wait until no check has come during two intervals."""
    seen = [server.checks()]

    def is_quiet() -> bool:
        seen.append(server.checks())
        return seen[-1] == seen[-2]

    until(is_quiet, "the checks pause", lasting=2.5, describe=daemon.describe)


# keepalived counts an IPv6 address twice, because the kernel reports it twice. Its checks never pause again.
@pytest.mark.parametrize(("program", "families"), [(OURS, ["inet", "inet6"]), (KEEPALIVED, ["inet"])])
def test_checks_pause_while_another_director_has_the_address(
    host: Host, tmp_path: Path, program: str, families: list[str]
) -> None:
    conf = "".join(CONF.format(VIPS[family][0]) for family in families)
    with contextlib.closing(Server(host)) as server, Daemon(program, host, tmp_path, conf) as daemon:
        until(lambda: "Startup complete" in daemon.log(), "it has started", describe=daemon.describe)
        rests(server, daemon)
        assert server.checks() == 0
        for family in families:
            move_address(host, server, daemon, *VIPS[family])
        assert daemon.stop() == 0


def move_address(host: Host, server: Server, daemon: Daemon, vip: str, length: int) -> None:
    """The address comes, goes, and comes for a moment. Checks run only while it is here."""
    name = f"[{vip}]:tcp:80"

    def move(what: str, address: str = vip) -> None:
        host.run("ip", "address", what, f"{address}/{length}", "dev", "dummy0")

    before = server.checks()
    move("add", vip[:-1] + "2")  # an address of another program
    move("add")
    until(lambda: HERE + name in daemon.log(), "the log line", describe=daemon.describe)
    until(lambda: server.checks() >= before + 2, "the checks come", describe=daemon.describe)
    move("del")
    until(lambda: GONE + name in daemon.log(), "the log line", describe=daemon.describe)
    rests(server, daemon)
    before = server.checks()
    move("add")
    until(lambda: server.checks() > before, "the checks come again", describe=daemon.describe)
    move("del")

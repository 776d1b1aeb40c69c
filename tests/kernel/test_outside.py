"""keepalived and pyvrrpd with the same pool: the same table, kernel settings and scripts, and no later changes.

Both run at the same time, each in a namespace of its own. tests/interop/test_outside.py compares VRRP.
"""

from __future__ import annotations

import contextlib
import json
import socket
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.role import EARLY
from tests.outside import differences, kernel_state, probe_directory, scripts, until_same
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Net, inside
from tests.waiting import stretched, until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 25

SERVERS = 24
PORT = 8080
INTERVAL = 1
"""Seconds between two checks, and before the only retry."""
SERVER = """
    real_server 10.9.0.{number} {port} {{
        weight {number}
        notify_up /bin/true
        notify_down /bin/true
        TCP_CHECK {{
            connect_timeout 10
            retry 1
            delay_before_retry {interval}
        }}
    }}"""
CONF = """
global_defs {{
    script_user root
    lvs_timeouts tcp 700 tcpfin 50 udp 200
}}
virtual_server 192.0.2.10 80 {{
    lb_algo wrr
    lb_kind NAT
    protocol TCP
    delay_loop {interval}
    sorry_server 10.9.1.1 80
    quorum_down "{probe} quorum"
    {servers}
}}
virtual_server fwmark 7 {{
    lb_algo sh
    sh-port
    lb_kind DR
    persistence_timeout 60
    persistence_granularity 255.255.255.0
    delay_loop {interval}
    real_server 10.9.0.101 {port} {{
        uthreshold 100
        lthreshold 50
        inhibit_on_failure
        notify_down "{probe} down" nobody
        TCP_CHECK {{
            connect_timeout 10
            retry 0
        }}
    }}
    real_server 10.9.0.102 {port} {{
        MISC_CHECK {{
            misc_path "{probe} check"
            misc_timeout 60
        }}
    }}
}}
virtual_server 2001:db8::10 53 {{
    lb_algo rr
    lb_kind NAT
    protocol UDP
    ops
    delay_loop {interval}
    real_server 2001:db8:9::1 53 {{
        MISC_CHECK {{
            misc_path "{probe} check-as-nobody"
            misc_timeout 60
            user nobody
        }}
    }}
}}
"""
PROBES = {"quorum", "down", "check", "check-as-nobody"}


def accept_all(listener: socket.socket) -> None:
    with contextlib.suppress(OSError):  # until it is shut down
        while True:
            listener.accept()[0].close()


class WatchedBalancer:
    """A daemon, and one socket that answers for all its real servers."""

    def __init__(self, program: str, net: Net, directory: Path, probes: Path) -> None:
        self.host = net.add_host(program)
        self.probes = probes / program
        self.host.run_ip("route add local 10.9.0.0/24 dev lo")
        self.set_servers(up=True)
        values = {"port": PORT, "interval": INTERVAL}
        servers = "".join(SERVER.format(number=number, **values) for number in range(1, SERVERS + 1))
        self.daemon = Daemon(
            program, self.host, directory, CONF.format(probe=probes / "probe", servers=servers, **values)
        )

    def set_servers(self, *, up: bool) -> None:
        if not up:
            with self._listener, contextlib.suppress(OSError):  # it is closed already
                self._listener.shutdown(socket.SHUT_RDWR)
            return
        with inside(self.host.namespace):
            self._listener: socket.socket = socket.create_server(("", PORT), backlog=4096)
        threading.Thread(target=accept_all, args=(self._listener,), daemon=True).start()

    def servers_in_table(self) -> int:
        """How many of the SERVERS are in the table."""
        table = Path(f"/proc/{self.daemon.pid}/net/ip_vs").read_text()
        return sum(f"-> 0A0900{number:02X}:" in table for number in range(1, SERVERS + 1))

    def state(self) -> set[str]:
        table = self.host.run("ipvsadm", "--save", "--numeric") + self.host.run("ipvsadm", "--list", "--timeout")
        return kernel_state(self.host) | {f"IPVS: {line}" for line in table.splitlines()}


@pytest.fixture
def directors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[list[WatchedBalancer]]:
    with probe_directory() as probes, contextlib.closing(Net()) as net:
        both = []
        for program in (KEEPALIVED, OURS):
            monkeypatch.setenv("PROBES", str(probes / program))
            both.append(WatchedBalancer(program, net, tmp_path, probes))
        yield both
        for director in both:
            director.set_servers(up=False)
            director.daemon.kill()


def switch_servers(directors: list[WatchedBalancer], *, up: bool) -> list[list[float]]:
    """Start or stop all servers. Returns for each daemon the seconds after which each server entered or left."""
    began = time.monotonic()
    times: list[list[float]] = [[] for _ in directors]
    for director in directors:
        director.set_servers(up=up)

    def is_done() -> bool:
        for director, seconds in zip(directors, times, strict=True):
            changed = director.servers_in_table() if up else SERVERS - director.servers_in_table()
            seconds += [time.monotonic() - began] * (changed - len(seconds))
        return all(len(seconds) == SERVERS for seconds in times)

    until(is_done, "all servers have entered" if up else "all servers have left", describe=lambda: str(times))
    return times


def test_the_pool_looks_the_same(directors: list[WatchedBalancer]) -> None:
    theirs, ours = directors
    until(lambda: all((director.probes / "check").exists() for director in directors), "both check their servers")
    until(
        lambda: '"checked": false' not in json.dumps(ours.daemon.part("lvs")),
        "the first checks, which have no retry, are done",
    )
    until_same(theirs.state, ours.state, "kernel with all servers")

    delays = []
    for _ in range(3):  # a busy machine may delay one daemon once
        left = switch_servers(directors, up=False)
        assert min(left[1]) >= INTERVAL - EARLY / SECOND, "a server leaves only after the retry"
        until_same(theirs.state, ours.state, "kernel without the servers")
        entered = switch_servers(directors, up=True)
        delays.append([round(times[1][-1] - times[0][-1], 1) for times in (left, entered)])
        if max(delays[-1]) < stretched(INTERVAL):  # the checks have their own places in the interval
            break
    else:
        pytest.fail(f"the last server left and entered so many seconds later than with keepalived: {delays}")
    until_same(theirs.state, ours.state, "kernel after the servers have returned")

    assert differences(scripts(theirs.probes, PROBES), scripts(ours.probes, PROBES)) == []

    assert [director.daemon.stop() for director in directors] == [0, 0]
    assert differences(theirs.state(), ours.state()) == []

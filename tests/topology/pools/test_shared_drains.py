"""`share_drains` and `undrain --wait` with real daemons. tests/kernel has a deployment under traffic."""

from __future__ import annotations

import os
import signal
import socket
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from functools import partial

import pytest

from pyvrrp import api
from pyvrrp.cli.drain import drain, undrain
from pyvrrp.observe.control import read_status
from pyvrrp.observe.views import notes
from pyvrrp.time_units import SECOND
from tests.releases import LAST_VERSION
from tests.topology.helpers.commands import add_release, restart
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import VIP, Lab
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

FIRST, SECOND_SERVER = "192.0.2.21:80", "192.0.2.22:80"
KEY = f"auth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n}}\n"
SHARED = f"keep_connections\nshare_drains\n{KEY}"
CHECK = "TCP_CHECK {\nconnect_ip 127.0.0.1\nconnect_port 8080\ndelay_loop 0.3\nretry 0\n}\n"
"""It passes only on a director that listens on this port, so the directors can disagree."""

drain_unless_last = partial(drain, unless_last=True)
drain_by_force = partial(drain, force=True)


def configuration(name: str, lines: str = SHARED, check: str = "") -> str:
    return f"""global_defs {{\nrouter_id {name}\n}}
vrrp_instance web {{
interface eth0\nvirtual_router_id 51\nversion 3\nadvert_int 0.2\ndown_timer_adverts 15\nnopreempt
priority {110 - 10 * int(name[1])}\n{lines}
virtual_ipaddress {{\n{VIP}/24\n}}
}}
virtual_server {VIP} 80 {{
protocol TCP\nlb_algo rr\nlb_kind DR
real_server 192.0.2.21 80 {{\n{check}}}
real_server 192.0.2.22 80 {{\n}}
}}
"""


class SharingSite:
    def __init__(self, lab: Lab, capsys: pytest.CaptureFixture[str]) -> None:
        self.lab, self._capsys = lab, capsys

    def start(self, *files: str) -> None:
        for number, file in enumerate(files, 1):
            self.lab.start(f"d{number}", OURS, file)
            self.lab.until_master("d1")
        self.until_connected(len(files))

    def until_connected(self, count: int) -> None:
        daemons = [self.lab.daemons[f"d{number}"] for number in range(1, count + 1)]
        self.lab.until(lambda: all(each.count_connected() == count - 1 for each in daemons), what="all are connected")

    def socket(self, name: str) -> str:
        return self.lab.daemons[name].socket

    def run(self, name: str, command: Callable[..., int], server: str, wait: int = 0, status: int = 0) -> str:
        found = command(server, virtual_server=None, wait=wait * SECOND or None, socket=self.socket(name), netns=None)
        output = " ".join("".join(self._capsys.readouterr()).split())
        assert found == status, output
        return output

    def drained(self, name: str) -> list[str]:
        (pool,) = self.lab.daemons[name].part("lvs")["virtual_servers"]
        return [server["address"] for server in pool["real_servers"] if server["drained"]]

    def until_drained(self, name: str, *servers: str) -> None:
        self.lab.until(lambda: self.drained(name) == list(servers), what=f"{name} has drained {servers}")

    def shown(self, name: str) -> str:
        return " ".join(piece.text for line in notes(read_status(self.socket(name))) for piece in line)


@pytest.fixture
def site(lab: Lab, capsys: pytest.CaptureFixture[str]) -> SharingSite:
    return SharingSite(lab, capsys)


@pytest.mark.parametrize("lab", [{"directors": 3}], indirect=True)
def test_orders_reach_all_directors_also_one_that_returns(site: SharingSite) -> None:
    site.start(*map(configuration, ("d1", "d2", "d3")))
    assert "Confirmed by 192.0.2.1 and 192.0.2.3" in site.run("d2", drain, FIRST)
    assert site.drained("d1") == site.drained("d3") == [FIRST]
    assert f"a command on 192.0.2.2 (d2) has drained {FIRST}" in site.shown("d3")

    site.lab.stop("d3")
    output = site.run("d1", undrain, FIRST)
    assert "Confirmed by 192.0.2.2" in output
    assert "not confirmed by 192.0.2.3" in output
    site.run("d1", drain, SECOND_SERVER)
    site.lab.start("d3", OURS, configuration("d3"))
    site.until_drained("d3", SECOND_SERVER)
    assert site.drained("d1") == site.drained("d2") == [SECOND_SERVER]


def test_a_backup_judges_by_the_master(site: SharingSite) -> None:
    site.start(configuration("d1", check=CHECK), configuration("d2", check=CHECK))
    with ExitStack() as stack:
        with inside(site.lab.hosts["d2"].namespace):
            stack.enter_context(socket.create_server(("127.0.0.1", 8080), backlog=1000))
        assert "Using the connections of the master 192.0.2.1" in site.run("d2", drain, FIRST, wait=30)
        site.lab.until_logged("d1", "Removing service")
        output = site.run("d2", undrain, FIRST, wait=2, status=1)
        assert "on the master 192.0.2.1, TCP_CHECK 127.0.0.1:8080 fails: connection refused. It stays drained" in output
        assert site.drained("d1") == site.drained("d2") == [FIRST]

        assert "on the master 192.0.2.1, it is the last server" in site.run("d2", drain, SECOND_SERVER, status=1)
        output = site.run("d2", drain_by_force, SECOND_SERVER, wait=1, status=1)
        assert f"not confirmed by 192.0.2.1: {SECOND_SERVER} is not drained there, because it is the last" in output
        assert "this director has not applied that, because it is the last server" in site.shown("d1")
        site.run("d2", undrain, SECOND_SERVER)

        api.failover("web", force=True, socket=site.socket("d1"))
        assert "Using the health checks of the master 192.0.2.2" in site.run("d1", undrain, FIRST, wait=30)
        site.until_drained("d2")

        site.run("d2", drain, SECOND_SERVER)
        site.lab.until(lambda: "has not applied" in site.shown("d1"), what="d1 keeps its only server that is up")
        with inside(site.lab.hosts["d1"].namespace):
            stack.enter_context(socket.create_server(("127.0.0.1", 8080), backlog=1000))
        site.until_drained("d1", SECOND_SERVER)


def test_unless_last_lets_one_of_two_jobs_pass(site: SharingSite) -> None:
    def passes(name: str, server: str) -> bool:
        try:
            api.drain(server, unless_last=True, socket=site.socket(name))
        except api.RefusedError as error:
            if "is the last server" not in str(error):
                raise
            return False
        return True

    site.start(configuration("d1"), configuration("d2"))
    with ThreadPoolExecutor() as threads:
        results = list(threads.map(passes, ("d1", "d2"), (FIRST, SECOND_SERVER)))
    assert sorted(results) == [False, True]
    winner, loser = (FIRST, SECOND_SERVER) if results[0] else (SECOND_SERVER, FIRST)
    for name in ("d1", "d2"):
        site.until_drained(name, winner)
        output = site.run(name, drain_unless_last, loser, wait=1, status=1)
        assert f"takes new connections: {winner} is drained. Nothing was changed" in output
        assert api.drain(winner, unless_last=True, socket=site.socket(name)).was_drained
    assert site.drained("d1") == site.drained("d2") == [winner]


@pytest.mark.release
@pytest.mark.parametrize("old", ["d1", "d2"], ids=["master", "backup"])
def test_unless_last_beside_the_last_release(site: SharingSite, monkeypatch: pytest.MonkeyPatch, old: str) -> None:
    lab, new = site.lab, "d2" if old == "d1" else "d1"
    add_release(LAST_VERSION, lab.directory, monkeypatch)
    lab.start("d1", LAST_VERSION if old == "d1" else OURS, configuration("d1", check=CHECK))
    lab.until_master("d1")
    lab.start("d2", LAST_VERSION if old == "d2" else OURS, configuration("d2"))
    site.until_connected(2)
    lab.until_logged("d1", "Removing service")

    assert "is the last server" in site.run(new, drain_unless_last, SECOND_SERVER, status=1)
    for name in ("d1", "d2"):
        site.until_drained(name)
        lab.until(lambda name=name: "has drained" not in site.shown(name), what=f"no order waits on {name}")

    site.run(new, drain_unless_last, FIRST, wait=30)
    site.until_drained(old, FIRST)


@pytest.mark.parametrize("is_last", [True, False])
def test_a_drain_waits_for_the_next_checkers_worker(site: SharingSite, is_last: bool) -> None:
    def is_first_down() -> bool:
        (pool,) = site.lab.daemons["d1"].part("lvs")["virtual_servers"]
        return not pool["real_servers"][0]["alive"]

    site.start(configuration("d1", check=CHECK if is_last else ""), configuration("d2"))
    if is_last:  # the state for the next worker is saved shortly after the change
        site.lab.until(is_first_down, lasting=1, what="d1 has only one server that is up")
    pid = site.lab.daemons["d1"].worker_pids()["checkers"]
    os.kill(pid, signal.SIGSTOP)  # the daemon replaces it after 10 s
    site.run("d2", drain_by_force, SECOND_SERVER)
    site.lab.until(lambda: "has drained" in site.lab.daemons["d1"].log(), within=60, what="d1 has decided")
    if is_last:
        site.lab.until(lambda: "it is the last server" in site.shown("d1"), within=60, what="d1 keeps the server")
        assert site.drained("d1") == []
        restart(site.lab)
        site.lab.until(lambda: "it is the last server" in site.shown("d1"), lasting=2, what="a restart keeps it too")
    else:
        site.until_drained("d1", SECOND_SERVER)


def test_a_daemon_with_only_vrrp_does_not_wait_for_health_checks(site: SharingSite) -> None:
    site.lab.start("d1", OURS, configuration("d1"), flags=("--vrrp",))
    site.lab.until_master("d1")
    site.lab.start("d2", OURS, configuration("d2"))
    site.until_connected(2)
    site.run("d2", drain, FIRST)
    site.lab.until(lambda: read_status(site.socket("d1")).drain_orders, what="d1 has the order")
    (order,) = read_status(site.socket("d1")).drain_orders
    assert not order.is_pending


def test_sender_and_receiver_need_the_keyword(site: SharingSite) -> None:
    site.start(configuration("d1"), configuration("d2", f"keep_connections\n{KEY}"))
    output = site.run("d2", drain, FIRST, wait=5)
    assert "does not see the connections of the master 192.0.2.1" in output
    assert "192.0.2.2: it does not use share_drains" in site.run("d1", drain, SECOND_SERVER)
    assert site.drained("d2") == [FIRST]

    site.lab.reload("d2", configuration("d2"))
    site.lab.until(lambda: "has not applied" in site.shown("d2"), what="d2 has the earlier order")
    assert site.drained("d1") == [SECOND_SERVER], "a drain from before the keyword is not spread"
    assert "was not drained" in site.run("d1", undrain, FIRST)
    site.until_drained("d2", SECOND_SERVER)

"""New clients avoid a real server whose port accepts no connections, long before its checks take it down."""

from __future__ import annotations

import os
import signal
import socket
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.kernel.helpers.init_bed import InitBed
from tests.kernel.helpers.traffic_bed import NAMES, PORT, VIP, Connection, pool, private, virtual
from tests.topology.helpers.daemons import pyvrrp
from tests.topology.helpers.net import inside
from tests.waiting import stretched

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 30
ALL = set(NAMES)


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[InitBed]:
    with closing(InitBed(tmp_path)) as made:
        made.start_web_servers()
        made.answer_through("NAT")
        made.hold_vip()
        made.directors["d1"].set_sysctls("net.ipv4.vs.expire_nodest_conn=1", "net.ipv4.icmp_ratelimit=0")
        yield made


def conf(more: str = "", scheduler: str = "rr") -> str:
    """A failed check is retried only in ten minutes, so only probes can restore a weight.

    A reload or a drain brings one retry forward. So there are many, and no server goes down.
    """
    check = "TCP_CHECK {\n connect_timeout 3\n retry 20\n delay_before_retry 600\n}"
    return virtual(pool(more=check), more=more, scheduler=scheduler)


def start(bed: InitBed, text: str) -> None:
    bed.start(text)
    wait_for_checks(bed, has_failed=set())


def wait_for_checks(bed: InitBed, *, has_failed: set[str]) -> None:
    def failed() -> set[str] | None:
        checks = {name: server["checkers"][0] for name, server in shown(bed).items()}
        is_known = all(check["checked"] for check in checks.values())
        return {name for name, check in checks.items() if check["last_error"]} if is_known else None

    bed.until(lambda: failed() == has_failed, what=f"the checks of {has_failed or 'no server'} have failed")


def shown(bed: InitBed) -> dict[str, dict]:
    (virtual_server,) = bed.daemons["d1"].part("lvs")["virtual_servers"]
    assert virtual_server["drift"] == []
    return dict(zip(NAMES, virtual_server["real_servers"], strict=True))


def wait_for_weights(bed: InitBed, servers: set[str]) -> None:
    bed.until(lambda: bed.in_use() == servers, what=f"new clients go to {sorted(servers)}")


def weights_during(bed: InitBed, seconds: float) -> set[frozenset[str]]:
    seen, end = set(), time.monotonic() + seconds
    while time.monotonic() < end:
        seen.add(frozenset(bed.in_use()))
        time.sleep(0.05)
    return seen


def test_a_rolling_restart_with_a_file_of_keepalived(bed: InitBed) -> None:
    start(bed, conf())
    with ExitStack() as stack:
        sessions = [stack.enter_context(closing(bed.connect())) for _ in NAMES]
        assert {session.ask() for session in sessions} == ALL
        for name in NAMES[:2]:
            bed.answers.die(name, "inet")
            wait_for_weights(bed, ALL - {name})
            assert set(bed.asked(4)) == ALL - {name}
            assert {session.ask() for session in sessions} == ALL
            assert (shown(bed)[name]["alive"], shown(bed)[name]["withheld_reason"]) == (True, "connection refused")
            bed.answers.serve(bed.servers[name], "inet")
            wait_for_weights(bed, ALL)
    assert "Removing service" not in bed.daemons["d1"].log()


def test_redispatch_with_failures_of_the_servers_and_of_the_director(bed: InitBed) -> None:
    start(bed, conf("redispatch"))
    daemon = bed.daemons["d1"]

    bed.cut_off(bed.servers["rs1"])
    with ExitStack() as stack, inside(bed.client.namespace):
        clients = [stack.enter_context(socket.socket()) for _ in range(6)]
        for client in clients:
            client.setblocking(False)
            client.connect_ex((VIP, PORT))
            client.settimeout(stretched(20))
        assert {Connection(client).ask() for client in clients} == {"rs2", "rs3"}, "repeated SYNs go to the others"

    assert not pyvrrp("drain", private("rs2"), "--socket", daemon.socket).returncode
    done = pyvrrp("drain", private("rs3"), "--socket", daemon.socket)
    assert done.returncode
    assert f"{private('rs1')}:{PORT} accepts no connections" in " ".join(done.stderr.split())
    assert bed.in_use() == {"rs3"}
    assert not pyvrrp("undrain", private("rs2"), "--socket", daemon.socket).returncode
    wait_for_weights(bed, {"rs2", "rs3"})

    worker = daemon.worker_pids()["checkers"]
    os.kill(worker, signal.SIGKILL)
    bed.until(lambda: daemon.worker_pids().get("checkers", worker) != worker, what="another worker runs")
    assert shown(bed)["rs1"]["withheld_since"] is not None
    bed.net.switch.run_ip(f"link set {bed.net.port(bed.servers['rs1'], 'eth1')} master private")
    wait_for_weights(bed, ALL)

    bed.cut_off(bed.directors["d1"])
    assert weights_during(bed, 2) == {frozenset(ALL)}
    assert "ipvsadm" not in daemon.log()


def test_clients_that_belong_to_a_server_stay_and_a_dead_pool_refuses_at_once(bed: InitBed) -> None:
    start(bed, conf("redispatch", scheduler="sh"))
    bed.answers.die("rs1", "inet")
    wait_for_checks(bed, has_failed={"rs1"})
    assert bed.in_use() == ALL

    bed.answers.serve(bed.servers["rs1"], "inet")
    bed.reload(conf("redispatch"))
    bed.answers.die("rs2", "inet")
    wait_for_weights(bed, {"rs1", "rs3"})
    bed.answers.die("rs3", "inet")
    wait_for_weights(bed, ALL)
    bed.answers.die("rs1", "inet")
    for _ in NAMES:
        with pytest.raises(ConnectionRefusedError):
            bed.connect()


def test_overload_pauses_the_probes_and_unanswered_clients_change_no_weight(bed: InitBed) -> None:
    start(bed, conf("redispatch"))
    for host in bed.servers.values():
        host.run_ip("route add blackhole 10.77.0.101")
    bed.client.run_ip("address add 10.77.0.101/24 dev eth0")
    with ExitStack() as stack, inside(bed.client.namespace):
        for _ in range(30):
            ignored = stack.enter_context(socket.socket())
            ignored.bind(("10.77.0.101", 0))
            ignored.setblocking(False)
            ignored.connect_ex((VIP, PORT))
        assert weights_during(bed, 1.5) == {frozenset(ALL)}

    # A full backlog and a lossy link look the same: some SYNs get no answer.
    bed.servers["rs1"].run("tc", "qdisc", "add", "dev", "eth1", "root", "netem", "loss", "40%")
    bed.until(lambda: shown(bed)["rs1"]["probes_paused_until"], what="the probes of rs1 pause")
    assert weights_during(bed, 1) == {frozenset(ALL)}
    assert bed.daemons["d1"].log().count("gets no probes for 1 min") == 1
    assert shown(bed)["rs1"]["alive"]

"""The open connections of pools: who gets a reset, who must not, and what a drain counts after a failover.

`tests/unit/extensions/resets` has the times, and more cases.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp.extensions.resets.core.dead_servers import PATIENCE
from pyvrrp.time_units import seconds
from tests.kernel.helpers.lasting_bed import LastingBed, ask
from tests.kernel.helpers.traffic_bed import CLIENT, FAMILIES, PORT, VIP
from tests.topology.helpers.waiting_clients import KEYWORD, LINK, is_established

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 210

VERDICT_IS_OVER = seconds(PATIENCE) + 3


def release(*values: object) -> object:
    return pytest.param(*values, marks=pytest.mark.release)


def holds_for(seconds: float, condition: Callable[[], bool]) -> None:
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        assert condition()
        time.sleep(0.2)


@pytest.mark.parametrize(
    ("method", "has_mark"), [("NAT", False), release("DR", False), release("DR", True), release("TUN", True)]
)
def test_only_the_connections_of_the_dead_server_end_on_both_sides(tmp_path: Path, method: str, has_mark: bool) -> None:
    """The second server has stopped listening, and is drained for IPv6. The first one returns, drained for IPv6."""
    with closing(LastingBed(tmp_path, method)) as bed:
        if has_mark:
            bed.mark_packets_to_vips()
        bed.start_pools("".join(bed.pool(family, has_mark=has_mark) for family in FAMILIES))
        ipv4, ipv6, sending = bed.open(), bed.open("inet6"), bed.open()
        bed.until_tracked(9)
        bed.answers.die("rs2", "inet")
        assert bed.command("d1", "drain", bed.address("rs2", "inet6"))[0] == 0
        ports = {clients["rs1"].getsockname()[1] for clients in (ipv4, ipv6, sending)}
        bed.set_cable("rs1", up=False)
        sending["rs1"].sendall(b"who\n")
        bed.until_reset(*(clients.pop("rs1") for clients in (ipv4, ipv6, sending)))
        told = (
            f"for 2 broken connections of the real server {bed.address('rs1')}:{PORT}, because it does not answer ARP"
        )
        bed.until(lambda: told in bed.command("d1", "show")[1], what="show has the number")
        others = [pair for clients in (ipv4, ipv6, sending) for pair in clients.items()]
        assert bed.sessions("rs1") == ports
        assert bed.command("d1", "drain", bed.address("rs1", "inet6"))[0] == 0
        bed.set_cable("rs1", up=True)
        bed.until(lambda: not bed.sessions("rs1"), what="the server ends its sessions")
        assert len(bed.sessions("rs2")) == len(bed.sessions("rs3")) == len(ports)
        assert [ask(client) for _, client in others] == [name for name, _ in others]
        assert bed.command("d1", "drain", bed.address("rs1", "inet6"), "--wait", "30s")[0] == 0


@pytest.mark.release
@pytest.mark.parametrize("method", ["NAT", "DR"])
@pytest.mark.parametrize("more", ["inhibit_on_failure", ""])
def test_a_server_with_a_firewall_ends_its_sessions(tmp_path: Path, method: str, more: str) -> None:
    """It drops the plain ACK. Without `inhibit_on_failure`, the server has left the table meanwhile."""
    with closing(LastingBed(tmp_path, method)) as bed:
        bed.start_pools(bed.pool(more=more))
        clients = bed.open()
        bed.until_tracked(3)
        bed.set_cable("rs1", up=False)
        bed.until_reset(clients.pop("rs1"))
        assert bed.sessions("rs1")
        server, ingress = bed.servers["rs1"], f"dev {'eth1' if method == 'NAT' else 'eth0'} ingress"
        plain_ack = f"match ip src {CLIENT}/32 match u8 0x10 0xff at 33"
        server.run(*f"tc qdisc add {ingress}".split())
        server.run(*f"tc filter add {ingress} protocol ip u32 {plain_ack} action drop".split())
        bed.set_cable("rs1", up=True)
        bed.until(lambda: not bed.sessions("rs1"), what="the server ends its session")
        assert [ask(client) for client in clients.values()] == list(clients)


def test_a_short_silence_keeps_the_connections_and_a_reboot_or_a_removal_ends_them(tmp_path: Path) -> None:
    with closing(LastingBed(tmp_path)) as bed:
        bed.start_pools(bed.pool() + bed.pool("inet6"))
        ipv4, ipv6 = bed.open(), bed.open("inet6")
        bed.until_tracked(6)
        assert bed.command("d1", "server", "remove", f"[{bed.address('rs3', 'inet6')}]:{PORT}")[0] == 0
        for name in ("rs1", "rs2"):
            bed.set_cable(name, up=False)
        bed.forget_connections("rs2")
        bed.until(lambda: sum(bed.weights()) == 1, what="the checks fail")
        for name in ("rs1", "rs2"):
            bed.set_cable(name, up=True)
        bed.until_reset(ipv4.pop("rs2"), ipv6.pop("rs2"), ipv6.pop("rs3"))
        assert [ask(client) for client in (ipv4["rs1"], ipv4["rs3"], ipv6["rs1"])] == ["rs1", "rs3", "rs1"]


@pytest.mark.parametrize("more", ["inhibit_on_failure", release("inhibit_on_failure\nfail_open")])
def test_a_master_that_has_lost_all_servers_resets_nothing(tmp_path: Path, more: str) -> None:
    with closing(LastingBed(tmp_path)) as bed:
        bed.start_pools(bed.pool(more=more))
        clients = bed.open()
        bed.until_tracked(3)
        bed.set_cable("d1", up=False)
        bed.until(lambda: bed.command("d1", "show")[1].count("DOWN") >= 3, what="the checks fail")
        holds_for(VERDICT_IS_OVER, lambda: all(map(is_established, clients.values())))
        bed.set_cable("d1", up=True)
        assert [ask(client) for client in clients.values()] == list(clients)


@pytest.mark.parametrize(
    ("method", "lines"), [("NAT", f"{LINK}{KEYWORD}"), release("DR", "keep_connections")], ids=["NAT", "DR"]
)
def test_after_a_failover(tmp_path: Path, method: str, lines: str) -> None:
    """A drain counts the open connections, and not those that ended unseen. Only the old master had rs2."""
    with closing(LastingBed(tmp_path, method, directors=2)) as bed:
        bed.start_pools(bed.pool(), lines)
        assert bed.command("d2", "server", "remove", f"{bed.address('rs2')}:{PORT}")[0] == 0
        clients, leaving = bed.open(), bed.open()
        bed.until_tracked(6, "d2")
        bed.daemons["d1"].kill()
        leaving["rs1"].close()  # the kernel of d1 still forwards that
        bed.until(lambda: bed.directors["d1"].read_net("ip_vs_conn").count("ESTABLISHED") == 5, what="it has ended")
        bed.directors["d1"].run_ip("link set eth0 down", "link set eth1 down")
        bed.until(lambda: bed.directors["d2"].holds(VIP), what="d2 is master")

        def count() -> str:
            return bed.command("d2", "drain", bed.address("rs1"), "--wait", "6s")[1]

        assert "still has active connections" in count()
        bed.until(lambda: f"{bed.address('rs1')}: 1 " in count(), what="the drain counts one connection")
        clients.pop("rs1").close()
        assert bed.command("d2", "drain", bed.address("rs1"), "--wait", "30s")[0] == 0
        if KEYWORD in lines:
            assert bed.command("d2", "undrain", bed.address("rs1"))[0] == 0
            bed.set_cable("rs3", up=False)
            bed.until_reset(clients.pop("rs3"), leaving["rs3"])
        assert [ask(client) for client in clients.values()] == list(clients)


def test_a_drain_counts_idle_connections_after_a_takeover_without_copies(tmp_path: Path) -> None:
    """The kernel of a lone director keeps its entries when the daemon is killed."""
    with closing(LastingBed(tmp_path)) as bed:
        bed.start_pools(bed.pool(), "keep_connections")
        director, client = bed.directors["d1"], bed.open()["rs1"]
        bed.until_tracked(3)
        bed.daemons["d1"].kill()
        bed.start_pools(bed.pool(), "keep_connections")
        bed.until(lambda: director.read_net("ip_vs_conn").count("NONE") == 3, what="IPVS counts no connection")
        drain = ("drain", bed.address("rs1"), "--wait")
        assert "still has active connections" in bed.command("d1", *drain, "6s")[1]
        assert ask(client) == "rs1"
        client.close()
        assert bed.command("d1", *drain, "30s")[0] == 0


def test_the_tickles_of_a_drain_leave_the_entries_of_direct_routing_intact(tmp_path: Path) -> None:
    """In SYN_SENT, an open connection would expire after two minutes, and a closed one would count until then."""
    with closing(LastingBed(tmp_path, "DR", directors=2)) as bed:
        bed.start_pools(bed.pool() + bed.pool("inet6"), "keep_connections")
        clients = {family: bed.open(family)["rs1"] for family in FAMILIES}
        bed.until_tracked(6, "d2")
        bed.daemons["d1"].kill()
        bed.directors["d1"].run_ip("link set eth0 down", "link set eth1 down")
        bed.until(lambda: bed.directors["d2"].holds(VIP), what="d2 is master")
        for family, client in clients.items():
            drain = ("drain", bed.address("rs1", family), "--wait")
            assert "still has active connections" in bed.command("d2", *drain, "4s")[1]
            assert "SYN_SENT" not in bed.directors["d2"].read_net("ip_vs_conn")
            assert ask(client) == "rs1"
            client.close()
            assert bed.command("d2", *drain, "30s")[0] == 0

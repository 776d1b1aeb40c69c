"""nftables_ipvs: which packets get a firewall mark. tests/kernel tests what IPVS does with them."""

from __future__ import annotations

import contextlib
import re
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

pytestmark = pytest.mark.root

TABLES = ("ip", "ip6")
GROUP = "virtual_server_group G {\n 10.77.0.5-6 80\n fd77::5-6 80\n}\n"
ANY = "virtual_server_group H {\n 10.77.0.9\n}\n"
SERVER = (
    "virtual_server group {0} {{\n lvs_sched rr\n lvs_method TUN\n protocol {1}\n persistence_timeout 60\n"
    " real_server 10.71.12.11 80 {{\n }}\n}}\n"
)
CONF = GROUP + ANY + SERVER.format("G", "UDP") + SERVER.format("H", "TCP") + SERVER.format("G", "SCTP")


def conf(text: str = CONF, words: str = "nftables_ipvs") -> str:
    return f"global_defs {{\n {words}\n}}\n{text}"


@pytest.fixture
def host() -> Iterator[Host]:
    with contextlib.closing(Net()) as net:
        made = net.add_host("d1")
        for address in ("10.77.0.5/32", "10.77.0.6/32", "10.77.0.7/32", "10.77.0.9/32", "fd77::6/128"):
            made.add_address("lo", address)
        # After the chain of the daemon, and before IPVS.
        for family in TABLES:
            made.run("nft", f"add table {family} watch")
            made.run("nft", f"add chain {family} watch in {{ type filter hook input priority 50; }}")
            for mark in (1000, 1001, 1002):
                made.run("nft", f"add rule {family} watch in meta mark {mark} counter comment m{mark}")
        yield made


def seen(host: Host) -> list[int]:
    """Number of packets with the marks 1000, 1001 and 1002, first over IPv4, then over IPv6."""
    found = []
    for family in TABLES:
        output = host.run("nft", "list", "chain", family, "watch", "in")
        found += [int(number) for number in re.findall(r"counter packets (\d+)", output)]
    return found


def until_seen(host: Host, packets: list[int]) -> None:
    """A busy kernel may deliver a packet after the call that sends it."""
    until(lambda: seen(host) == packets, f"packets with the marks: {packets}", describe=lambda: str(seen(host)))


def send(host: Host, address: str, port: int, kind: int = socket.SOCK_DGRAM) -> None:
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with inside(host.namespace):
        made = socket.socket(family, kind)
    with made, contextlib.suppress(ConnectionRefusedError):
        # Not from the virtual address itself: the packets that refuse a connection would be sent to it and marked too.
        made.bind(("::1" if family == socket.AF_INET6 else "127.0.0.1", 0))
        made.connect((address, port))
        made.send(b"x")


def has_table(host: Host, name: str = "keepalived_ipvs") -> list[str]:
    output = host.run("nft", "list", "tables").splitlines()
    return [line.split()[1] for line in output if line.split()[2] == name]


def unread(host: Host) -> int:
    """Bytes that wait in the sockets for changes of nftables."""
    rows = [line.split() for line in host.run("cat", "/proc/net/netlink").splitlines()[1:]]
    waiting = [int(row[4]) for row in rows if row[1] == "12" and int(row[3], 16)]
    assert waiting, rows
    return sum(waiting)


def test_only_packets_to_addresses_of_a_group_get_its_mark(host: Host, tmp_path: Path) -> None:
    daemon = Daemon(OURS, host, tmp_path, conf())
    until(lambda: has_table(host) == ["ip", "ip6"], "both tables are there", describe=daemon.describe)
    send(host, "10.77.0.6", 80)
    until_seen(host, [1, 0, 0, 0, 0, 0])
    for address, port in (("10.77.0.6", 81), ("10.77.0.7", 80), ("10.77.0.9", 80)):
        send(host, address, port)
    send(host, "10.77.0.6", 80, socket.SOCK_STREAM)  # no virtual server for TCP
    until_seen(host, [1, 0, 0, 0, 0, 0])
    send(host, "fd77::6", 80)
    send(host, "10.77.0.9", 4711, socket.SOCK_STREAM)  # any port
    until_seen(host, [1, 1, 0, 1, 0, 0])
    # One group is removed, and the range of the other one changes. Its mark stays, and all packets have it.
    daemon.reload(conf(CONF.replace("10.77.0.5-6", "10.77.0.6-7").replace(SERVER.format("H", "TCP"), "")))
    until(
        lambda: "10.77.0.6/31 . 80" in host.run("nft", "list", "ruleset"), "the reload counts", describe=daemon.describe
    )
    for address in ("10.77.0.5", "10.77.0.7"):
        send(host, address, 80)
    send(host, "10.77.0.9", 4711, socket.SOCK_STREAM)
    until_seen(host, [2, 1, 0, 1, 0, 0])
    assert daemon.stop() == 0
    assert has_table(host) == []
    assert has_table(host, "watch") == ["ip", "ip6"]


def test_a_flushed_table_is_restored(host: Host, tmp_path: Path) -> None:
    daemon = Daemon(OURS, host, tmp_path, conf(words="nftables_ipvs own\nnftables_ipvs_start_fwmark 1002"))
    until(lambda: has_table(host, "own") == ["ip", "ip6"], "both tables are there", describe=daemon.describe)
    host.run("nft", "delete table ip own")
    until(lambda: has_table(host, "own") == ["ip", "ip6"], "it is there again", describe=daemon.describe)
    send(host, "10.77.0.6", 80)
    until_seen(host, [0, 0, 1, 0, 0, 0])
    assert "another program removed rules of nftables table own: creating it again" in daemon.log()
    # Without the keyword, the table is removed. Changes by others are still read, or the worker would never wait.
    daemon.reload(CONF)
    until(lambda: has_table(host, "own") == [], "they are gone", describe=daemon.describe)
    host.run("nft", "add table ip other")
    until(lambda: unread(host) == 0, "the announcement is read", describe=daemon.describe)
    assert daemon.stop() == 0


def test_the_table_of_a_killed_daemon_is_replaced(host: Host, tmp_path: Path) -> None:
    daemon = Daemon(OURS, host, tmp_path, conf())
    until(lambda: has_table(host) == ["ip", "ip6"], "both tables are there", describe=daemon.describe)
    daemon.kill()
    assert has_table(host) == ["ip", "ip6"]
    daemon = Daemon(OURS, host, tmp_path, conf(CONF.replace(" fd77::5-6 80\n", "")))
    until(lambda: has_table(host) == ["ip"], "IPv6 has nothing to mark", describe=daemon.describe)
    send(host, "10.77.0.5", 80)
    until_seen(host, [1, 0, 0, 0, 0, 0])
    assert daemon.stop() == 0

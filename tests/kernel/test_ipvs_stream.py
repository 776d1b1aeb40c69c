"""With a large table, `keep_connections` gets the changes from the kernel's sync daemon."""

from __future__ import annotations

import os
import signal
import socket
import struct
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.errors import KernelError
from pyvrrp.extensions.connection_copies import ipvs_stream
from pyvrrp.extensions.connection_copies.ipvs_stream import ForgedReportError, Stream
from pyvrrp.kernel.lvs import ipvs_connections
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_listing import Listing, read_connections
from pyvrrp.kernel.saved_settings import SYNC, SavedSettings, saved_files
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.model.globals import SyncDaemon
from pyvrrp.wire import ipvs_connections as wire
from pyvrrp.workers.vrrp.ipvs_sync import IpvsSync
from tests.kernel.helpers.copying_pair import INSIDE, configuration, copied
from tests.kernel.helpers.traffic_bed import CLIENT, IP_PKTINFO, VIP, VIP6, TrafficBed, pool, private, public, virtual
from tests.releases import LAST_RELEASE, unpack
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import install_program
from tests.topology.helpers.net import Host, inside
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import record

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 45

GROUP = "224.0.0.82"
CUSTOM = {"threshold": "2\t10", "refresh_period": "0", "persist_mode": "1", "version": "0", "ports": "1"}
"""Sysctls with which the stream would not work."""


@pytest.fixture
def bed(tmp_path: Path) -> Iterator[TrafficBed]:
    with closing(TrafficBed(tmp_path, directors=2)) as made:
        made.directors["d1"].run("ipvsadm", "-Ln")  # it loads the module
        with inside(made.directors["d1"].namespace):
            for name, value in CUSTOM.items():
                LinuxSysctls().write(f"net/ipv4/vs/sync_{name}", value)
        yield made


def sysctls(host: Host) -> dict[str, str | None]:
    with inside(host.namespace):
        return {name: LinuxSysctls().read(f"net/ipv4/vs/sync_{name}") for name in CUSTOM}


def sync_daemons(host: Host) -> str:
    return host.run("ipvsadm", "-L", "--daemon").strip()


def rows() -> list[list[bytes]]:
    return [line.split() for line in read_connections(max_rows=10_000, max_seconds=60).lines]


@pytest.mark.parametrize("method", ["NAT", "DR"])
def test_the_kernel_reports_what_its_table_shows(bed: TrafficBed, method: str) -> None:
    host, known = bed.directors["d1"], dict[bytes, bytes]()
    bed.hold_vip()
    bed.answer_through(method)
    address, flag = (private, "-m") if method == "NAT" else (public, "-g")
    for service, server in ((f"{VIP}:80", address("rs1")), (f"[{VIP6}]:80", f"[{address('rs1', 'inet6')}]")):
        host.run("ipvsadm", "-A", "-t", service, "-s", "rr", "-p", "600")
        host.run("ipvsadm", "-a", "-t", service, "-r", f"{server}:80", flag)

    def count_open() -> int:
        for datagram in stream.read(100):
            for report, is_open, _ in wire.read_reports(datagram, 1000):
                known[wire.flow(report)] = report if is_open else b""
        return sum(map(bool, known.values()))

    with inside(host.namespace), closing(Stream(SavedSettings(str(bed.directory)))) as stream:
        with closing(bed.connect("inet")), closing(bed.connect("inet6")):
            bed.until(lambda: count_open() == 4, what="two silent connections and their templates are reported")
            methods = ipvs_connections.services().methods
            assert set(known.values()) == {wire.encode(fields, methods, 1000) for fields in rows()}
            assert ipvs_connections.counters() == (2, 2, 0, 900, 900)
            assert ipvs_connections.ConnectionTable().destinations() == set(map(wire.destination, known.values()))
            assert ipvs_connections.scheduled() == 2
        bed.until(lambda: count_open() == 2, what="only the templates are left")
        assert not stream.is_full()
    assert sysctls(host) == CUSTOM
    assert sync_daemons(host) == ""


def test_a_director_needs_no_ipv4_address(bed: TrafficBed) -> None:
    host, service = bed.directors["d1"], f"[{VIP6}]:80"
    bed.hold_vip()
    bed.answer_through("DR")
    host.run("ip", "-4", "address", "flush", "scope", "global")
    host.run("ipvsadm", "-A", "-t", service, "-s", "rr")
    host.run("ipvsadm", "-a", "-t", service, "-r", f"[{public('rs1', 'inet6')}]:80")
    with inside(host.namespace), closing(Stream(SavedSettings(str(bed.directory)))) as stream:
        assert stream.can_send()
        bed.connect("inet6").close()
        bed.until(lambda: stream.read(1), what="the connection is reported")


@pytest.mark.parametrize("family", ["inet", "inet6"])
def test_a_former_master_can_end_a_template_that_has_connections(bed: TrafficBed, family: str) -> None:
    host, server = bed.directors["d1"], public("rs1", family)
    service, server = (f"{VIP}:80", server) if family == "inet" else (f"[{VIP6}]:80", f"[{server}]")
    bed.hold_vip()
    bed.answer_through("DR")
    host.run("ipvsadm", "-A", "-t", service, "-s", "rr", "-p", "600")
    host.run("ipvsadm", "-a", "-t", service, "-r", f"{server}:80")
    bed.connect(family).close()
    with closing(bed.connect(family)) as kept, inside(host.namespace), closing(ipvs_connections.Receiver()) as receiver:
        answer = kept.ask()
        (template,) = ipvs_connections.templates()
        receiver.detach([template])
        receiver.add([wire.ended(template)])
        bed.until(lambda: len(rows()) == 1, what="only the open connection is left")
        assert kept.ask() == answer


def test_the_loss_of_the_source_address_is_noticed(bed: TrafficBed) -> None:
    host = bed.directors["d1"]
    host.run_ip("address add 203.0.113.9/32 dev lo")
    with inside(host.namespace), closing(Stream(SavedSettings(str(bed.directory)))) as stream:
        LinuxSysctls().write("net/ipv4/ip_nonlocal_bind", "1")
        assert stream.can_send()
        host.run_ip("address del 203.0.113.9/32 dev lo")
        assert not stream.can_send()


def test_other_programs_can_neither_read_nor_send_reports(bed: TrafficBed) -> None:
    def send(source_port: int, ttl: int) -> None:
        with socket.socket(type=socket.SOCK_DGRAM) as user:
            user.bind(("127.0.0.2", source_port))
            user.setsockopt(socket.IPPROTO_IP, socket.IP_MULTICAST_TTL, ttl)
            source = struct.pack("=i4s4x", 1, address.to_bytes(4, "big"))
            datagram = wire.message([record(1)], stream._id)
            user.sendmsg([datagram], [(socket.IPPROTO_IP, IP_PKTINFO, source)], 0, (GROUP, port))

    with inside(bed.directors["d1"].namespace), closing(Stream(SavedSettings(str(bed.directory)))) as stream:
        port = stream._socket.getsockname()[1]
        address, kernel_port = ipvs_stream._find_sender(port)
        with socket.socket(type=socket.SOCK_DGRAM) as listener:
            listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            with pytest.raises(OSError, match="in use"):
                listener.bind(("", port))
        send(kernel_port + 1, stream._ttl)
        assert stream.read(1) == []
        send(kernel_port, stream._ttl % 255 + 1)
        with pytest.raises(ForgedReportError):
            bed.until(lambda: stream.read(1), what="the datagram arrives")


def test_the_daemon_of_another_program_is_left_alone(bed: TrafficBed) -> None:
    host, saved = bed.directors["d1"], SavedSettings(str(bed.directory))
    for role, device in (("master", "eth1"), ("master", "lo"), ("backup", "eth1")):
        host.run("ipvsadm", "--start-daemon", role, "--mcast-interface", device)
        with inside(host.namespace):
            with pytest.raises(KernelError, match="another program"):
                Stream(saved)
            ipvs_stream.stop_stream(saved)
        assert role in sync_daemons(host)
        assert sysctls(host) == CUSTOM
        host.run("ipvsadm", "--stop-daemon", role)


def test_lvs_sync_daemon_does_not_wait_for_the_helper(bed: TrafficBed) -> None:
    """The helper may be dead, and it learns of a reload after the workers."""
    host = bed.directors["d1"]
    with inside(host.namespace), closing(Stream(SavedSettings(suffix=SYNC))), closing(LinuxIpvs()) as ipvs:
        sync = IpvsSync(ipvs, print)
        sync.configure(SyncDaemon(interface="eth1", instance="VI"))
        sync.state_changed("VI", "MASTER")
        assert sysctls(host) == CUSTOM
    assert "master sync daemon (mcast=eth1" in sync_daemons(host)


def test_lvs_sync_daemon_without_an_instance_does_not_wait_either(bed: TrafficBed) -> None:
    """The checkers worker starts it."""
    host = bed.directors["d1"]
    with inside(host.namespace):
        stream = Stream(SavedSettings(suffix=SYNC))
    try:
        bed.start("global_defs {\n lvs_sync_daemon eth1\n}\n" + virtual(pool()))
        bed.until(lambda: "master sync daemon (mcast=eth1" in sync_daemons(host), what="lvs_sync_daemon runs")
        assert sysctls(host) == CUSTOM
    finally:
        with inside(host.namespace):
            stream.close()


def add_copies(bed: TrafficBed) -> list[bytes]:
    """Give d1 the copies of three open connections, and return their records."""
    copies = list(map(record, range(1, 4)))
    with inside(bed.directors["d1"].namespace), closing(ipvs_connections.Receiver()) as receiver:
        receiver.add(copies)
        bed.until(lambda: [fields[7] for fields in rows()] == 3 * [b"ESTABLISHED"], what="IPVS has the copies")
    return copies


def test_a_takeover_uses_the_copies_if_the_listing_is_slow(bed: TrafficBed, monkeypatch: pytest.MonkeyPatch) -> None:
    copies = add_copies(bed)
    monkeypatch.setattr(ipvs_connections, "_list", lambda: Listing([b"the first row"], is_complete=False))
    with inside(bed.directors["d1"].namespace), closing(ipvs_connections.take_over(copies)) as steps:
        next(steps)
        bed.until(lambda: [fields[7] for fields in rows()] == 3 * [b"NONE"], what="they are inactive")


def test_a_takeover_waits_for_the_thread_of_the_kernel(bed: TrafficBed, monkeypatch: pytest.MonkeyPatch) -> None:
    """As on a busy machine, that thread gets no CPU time while the updates are sent."""
    copies = add_copies(bed)
    monkeypatch.setattr(ipvs_connections, "_SEND_INTERVAL_SECONDS", 0)
    with inside(bed.directors["d1"].namespace):
        os.sched_setscheduler(0, os.SCHED_FIFO, os.sched_param(1))  # noqa: TID251
        try:
            for is_busy in ipvs_connections.take_over(copies):
                if not is_busy:
                    time.sleep(0.2)  # the pause of IpvsTracker
        finally:
            os.sched_setscheduler(0, os.SCHED_OTHER, os.sched_param(0))  # noqa: TID251
        assert [fields[7] for fields in rows()] == 3 * [b"NONE"]
    assert not sync_daemons(bed.directors["d1"])


def test_a_takeover_does_not_reopen_a_new_connection(bed: TrafficBed, monkeypatch: pytest.MonkeyPatch) -> None:
    """It closes between the listing and the update. `drain --wait` could then wait for it for 15 minutes."""
    host, copies, listings = bed.directors["d1"], add_copies(bed), []
    bed.hold_vip()
    bed.answer_through("DR")
    host.run("ipvsadm", "--set", "5000", "0", "0")
    host.run("ipvsadm", "-A", "-t", f"{VIP}:80", "-s", "rr")
    host.run("ipvsadm", "-a", "-t", f"{VIP}:80", "-r", f"{public('rs1', 'inet')}:80")

    def is_listed_just_after_a_packet() -> bool:
        connection.ask()
        listings.append(ipvs_connections._list())
        return any(int(line.split()[8]) >= 4999 for line in listings[-1].lines)

    def count(state: bytes) -> int:
        return sum(fields[7] == state for fields in rows())

    with inside(host.namespace):
        with closing(bed.connect("inet")) as connection:
            bed.until(is_listed_just_after_a_packet, what="the connection is listed")
        bed.until(lambda: count(b"ESTABLISHED") == 3, what="only the copies are open")
        monkeypatch.setattr(ipvs_connections, "_list", lambda: listings[-1])
        with closing(ipvs_connections.take_over(copies)) as steps:
            next(steps)
            bed.until(lambda: count(b"ESTABLISHED") == 0, what="the copies are inactive")
        assert count(b"NONE") == 3


def fill(bed: TrafficBed) -> None:
    """Give d1 a large table of ended connections."""
    ended = [copy[:10] + b"\x04" + copy[11:] for copy in map(record, range(1, 1200))]
    with inside(bed.directors["d1"].namespace), closing(ipvs_connections.Receiver()) as receiver:
        bed.until(lambda: receiver.add(ended) or len(rows()) == len(ended), what="IPVS has the entries")


def test_the_sync_daemon_and_its_sysctls_are_cleaned_up(bed: TrafficBed) -> None:
    host, conf = bed.directors["d1"], configuration(150)

    def wait_for_stream(other_than: str = "") -> None:
        bed.until(lambda: GROUP in (found := sync_daemons(host)) and found != other_than, what="the stream runs")

    fill(bed)
    daemon = bed.start(conf)
    wait_for_stream()
    first = sync_daemons(host)
    with inside(host.namespace):
        (file,) = saved_files(suffix=SYNC)
    os.kill(int(file.split(".")[-2].partition("-")[0]), signal.SIGKILL)  # the name has the helper's process ID
    wait_for_stream(other_than=first)
    bed.reload("global_defs {\n lvs_sync_daemon eth1 VI\n}\n" + conf)
    bed.until(lambda: sysctls(host) == CUSTOM, what="lvs_sync_daemon has the original sysctls")
    assert "master sync daemon (mcast=eth1" in sync_daemons(host)
    bed.reload(conf)
    wait_for_stream()
    daemon.kill()
    daemon = bed.start(conf.replace("keep_connections", ""))
    bed.until(lambda: sysctls(host) == CUSTOM, what="the next start restores the sysctls")
    assert sync_daemons(host) == ""
    bed.reload(conf)
    wait_for_stream()
    daemon.stop()
    assert sysctls(host) == CUSTOM
    assert sync_daemons(host) == ""
    with inside(host.namespace):
        assert saved_files(suffix=SYNC) == []


@pytest.mark.release
def test_a_pair_with_the_last_release_works_in_both_roles(bed: TrafficBed, monkeypatch: pytest.MonkeyPatch) -> None:
    bed.answer_through("DR")
    for server in bed.servers.values():
        server.run_ip(f"route replace {CLIENT}/32 via {INSIDE}")
    fill(bed)
    bed.start(configuration(150, signed=True), "d1")
    bed.until(lambda: GROUP in sync_daemons(bed.directors["d1"]), what="the stream runs")
    bed.until(lambda: len(bed.table("d1")) == 12, what="d1 balances")
    install_program(bed.directory / "pyvrrpd", unpack(LAST_RELEASE, bed.directory / "old"))
    monkeypatch.setitem(daemons.PROGRAMS, daemons.OURS, str(bed.directory / "pyvrrpd"))
    with ExitStack() as stack:
        opened = []
        for master, backup, priority in (("d1", "d2", 50), ("d2", "d1", 150)):
            opened.extend(stack.enter_context(closing(bed.connect(family))) for family in ("inet", "inet6"))
            answers = [connection.ask() for connection in opened]
            if backup not in bed.daemons:
                bed.start(configuration(100, adverts=30, signed=True), backup)
            bed.until(lambda name=backup: copied(bed, name) == len(opened), what=f"{backup} has the connections")
            bed.reload(configuration(priority, adverts=30, signed=True), "d1")
            bed.until(lambda name=master: copied(bed, name) == len(opened), what="the roles have changed")
            assert [connection.ask() for connection in opened] == answers, bed.describe()

"""The fakes of IPVS agree with a real kernel. The cases are in tests/fakes/ipvs_cases.py."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.core.lvs.ipvs_settings import SetTimeouts
from pyvrrp.core.lvs.ipvs_table import (
    AddDestination,
    AddService,
    Destination,
    Operation,
    RemoveDestination,
    Service,
)
from pyvrrp.extensions.connection_copies.ipvs_stream import Stream
from pyvrrp.kernel.lvs import ipvs_connections
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.lvs.ipvs_listing import read_connections
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.globals import IpvsTimeouts
from pyvrrp.model.lvs import Protocol, ServiceFlag, ServiceKey
from pyvrrp.wire import ipvs_connections as wire
from tests.fakes.ipvs import FakeIpvs
from tests.fakes.ipvs_cases import BINDINGS, COPIES, KEY, LISTINGS, OPERATIONS, TRAFFIC, Case
from tests.kernel.helpers.packet_host import CLIENT, SERVER, VIP, PacketHost
from tests.topology.helpers.net import inside
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import (
    BackupTable,
    Kernel,
    mark_template,
    record,
    row,
)
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.waiting import until

COST = 10
MARKER_PORT = 81
"""The flows to this port come last. When one is reported, all reports of the case have arrived."""


def real(test):
    return pytest.mark.uml(pytest.mark.root(test))


@pytest.fixture
def director() -> Iterator[PacketHost]:
    with closing(PacketHost()) as made, inside(made.host.namespace):
        yield made


def listed() -> Sequence[bytes]:
    return read_connections(max_rows=1000, max_seconds=60).lines


def states(lines: Iterable[bytes]) -> list[str]:
    return sorted("template" if fields[2] == b"0000" else fields[7].decode() for fields in map(bytes.split, lines))


def reports(datagrams: Iterable[bytes]) -> set[str]:
    def name(report: bytes, is_open: bool, _seconds: int) -> str:
        if int.from_bytes(report[13:15]) == MARKER_PORT:
            return "marker"
        return "ended" if not is_open else "template" if wire.is_template(report) else "open"

    return {name(*report) for datagram in datagrams for report in wire.read_reports(datagram)}


def check_counters(counters: ipvs_connections.Counters, case: Case) -> None:
    assert (counters.active, counters.entries - counters.active) == case.counters
    assert counters.udp == case.rows.count("UDP")


@pytest.mark.parametrize("name", TRAFFIC)
def test_traffic_in_the_fake(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    case, kernel = TRAFFIC[name], Kernel(monkeypatch)
    kernel.expire_nodest = case.expire_nodest
    stream = kernel._start_stream(None)
    if case.is_persistent:
        kernel.set(2, "NONE", port=0)
    for step in case.steps.split():
        match step.split(":"):
            case ["stream"]:
                stream = kernel._start_stream(None)
            case ["remove"]:
                kernel.remove_server()
            case ["return"]:
                kernel.removed.clear()
            case [packet, state]:
                kernel.set(1, state, is_reported=not packet.startswith("<"), timeout=case.timeout)
    assert states(kernel.rows.values()) == case.rows.split()
    check_counters(kernel.counters(), case)
    assert sorted(reports(stream.read(100))) == case.reports.split()


@real
@pytest.mark.parametrize("name", TRAFFIC)
def test_traffic_in_the_kernel(name: str, director: PacketHost, tmp_path: Path) -> None:
    def apply(*operations: Operation) -> None:
        assert director.ipvs.apply(operations) == []

    case, saved = TRAFFIC[name], SavedSettings(str(tmp_path))
    key = ServiceKey.of(Endpoint.parse(f"{VIP}:80"), Protocol.UDP if "UDP" in case.steps else Protocol.TCP)
    server = Destination(endpoint=Endpoint.parse(f"{SERVER}:80"), forwarding=case.method, weight=1)
    persistence = {"flags": ServiceFlag.PERSISTENT, "timeout": 900} if case.is_persistent else {}
    apply(AddService(Service(key=key, scheduler="rr", **persistence)), AddDestination(key, server))
    apply(SetTimeouts(IpvsTimeouts(tcp=case.timeout, udp=case.timeout)))
    director.host.set_sysctls(f"net.ipv4.vs.expire_nodest_conn={case.expire_nodest}")
    with ExitStack() as stack:
        for step in ("stream", *case.steps.split()):
            match step.split(":"):
                case ["stream"]:
                    stack.close()
                    stream = stack.enter_context(closing(Stream(saved)))
                case ["remove"]:
                    apply(RemoveDestination(key, server.endpoint))
                case ["return"]:
                    apply(AddDestination(key, server))
                case [packet, state]:
                    ends = ((SERVER, 80), (CLIENT, 1024)) if packet.startswith("<") else ((CLIENT, 1024), (VIP, 80))
                    director.send(packet.lstrip("<"), *ends)
                    until(lambda state=state: state in states(listed()), step, describe=lambda: str(listed()))
        until(lambda: states(listed()) == case.rows.split(), case.rows, describe=lambda: str(listed()))
        check_counters(ipvs_connections.counters(), case)

        markers = ServiceKey.of(Endpoint.parse(f"{VIP}:{MARKER_PORT}"), Protocol.UDP)
        apply(AddService(Service(key=markers, scheduler="rr")), AddDestination(markers, server))
        apply(SetTimeouts(IpvsTimeouts(udp=300)))
        for port in range(2000, 2030):  # the kernel sends a full datagram at once
            director.send("UDP", (CLIENT, port), (VIP, MARKER_PORT))
        seen: set[str] = set()
        until(lambda: seen.update(reports(stream.read(100))) or "marker" in seen, "a marker is reported")
        assert sorted(seen - {"marker"}) == case.reports.split()


def batches(port: int, steps: str) -> list[list[bytes]]:
    """Return the records before and after each `wait`."""
    forms = {"open": bytes, "ended": wire.ended, "inactive": wire.inactive}
    parts = ([step.split(":") for step in part.split()] for part in steps.split("wait"))
    return [[forms[form](record(1, port=port, server=int(server))) for form, server in part] for part in parts]


@pytest.mark.parametrize("name", COPIES)
def test_copies_in_the_fake(name: str) -> None:
    port, steps, servers = COPIES[name]
    table, now = BackupTable(), 0
    for batch in batches(port, steps):
        table.add(batch, now)
        now += 2
    assert [copy[-1] for copy in table.records(now)] == servers


@real
@pytest.mark.usefixtures("director")
@pytest.mark.parametrize("name", COPIES)
def test_copies_in_the_kernel(name: str) -> None:
    def rows(client: int) -> list[list[bytes]]:
        return [fields for fields in map(bytes.split, listed()) if int(fields[1], 16) == client]

    port, steps, servers = COPIES[name]
    with closing(ipvs_connections.Receiver()) as receiver:
        for marker, batch in enumerate(batches(port, steps), 2):
            receiver.add([*batch, record(marker)])
            until(lambda marker=marker: rows(marker), "the kernel has read the records")
            until(lambda: all(int(fields[8]) > 2 for fields in rows(1)), "the ended entries expire")
    assert [int(fields[5][-2:], 16) for fields in rows(1)] == servers


def marked_records(steps: str) -> Iterator[bytes]:
    for step in steps.split():
        kind, mark, port = step.split(":")
        copy = mark_template() if kind == "template" else record(1)
        yield wire.with_real_port(wire.with_mark(copy, int(mark)), int(port))


@pytest.mark.parametrize("name", BINDINGS)
def test_bindings_in_the_fake(name: str) -> None:
    port, steps, is_bound = BINDINGS[name]
    table = BackupTable()
    table.add(marked_records(steps), 0)
    assert table.count_bound(7, port, 0) == int(is_bound)


@real
@pytest.mark.parametrize("name", BINDINGS)
def test_bindings_in_the_kernel(name: str, director: PacketHost) -> None:
    port, steps, is_bound = BINDINGS[name]
    director.ipvsadm("-A", "-f", "7", "-s", "rr", "-p")
    director.ipvsadm("-a", "-f", "7", "-r", f"{SERVER}:{port}", "-m")
    with closing(ipvs_connections.Receiver()) as receiver:
        receiver.add([*marked_records(steps), record(2)])
        until(lambda: len(listed()) == 2, "the kernel has read the records")
    counters = director.ipvsadm("-Ln", "--persistent-conn")[-1].split()[-3:]
    assert sum(map(int, counters)) == int(is_bound)


def check_listing(count: int, limit: int, is_complete: bool) -> None:
    listing = read_connections(max_rows=limit, max_seconds=60)
    rows = {tuple(line.split()[:-1]) for line in listing.lines}  # without the timer
    assert listing.is_complete == is_complete
    assert len(rows) == min(count, limit)
    assert rows <= {tuple(row(client).split()[:-1]) for client in range(count)}


@pytest.mark.parametrize("name", LISTINGS)
def test_listings_of_the_fake(name: str, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_connections(monkeypatch, (row(client).decode().split() for client in range(LISTINGS[name][0])))
    check_listing(*LISTINGS[name])


@real
@pytest.mark.usefixtures("director")
@pytest.mark.parametrize("name", LISTINGS)
def test_listings_of_the_kernel(name: str) -> None:
    records = list(map(record, range(LISTINGS[name][0])))
    with closing(ipvs_connections.Receiver()) as receiver:
        receiver.add(records)
        # Linux 7 resizes its table a moment later, and a listing can be short meanwhile.
        until(lambda: len(listed()) == len(records), "the kernel has the rows", lasting=0.2)
    check_listing(*LISTINGS[name])


def check_operations(ipvs: FakeIpvs | LinuxIpvs, name: str) -> None:
    operations, errors, servers = OPERATIONS[name]
    assert [error.errno for _, error in ipvs.apply(operations)] == errors
    pools = {key: list(pool.values()) for key, (_, pool) in ipvs.table().items()}
    assert pools == ({} if servers is None else {KEY: servers})
    assert ipvs.settings().daemons == {}
    assert ipvs.settings().timeouts == IpvsTimeouts(tcp=900, tcpfin=120, udp=300)


@pytest.mark.parametrize("name", OPERATIONS)
def test_operations_on_the_fake(name: str) -> None:
    check_operations(FakeIpvs(), name)


@real
@pytest.mark.parametrize("name", OPERATIONS)
def test_operations_on_the_kernel(name: str, director: PacketHost) -> None:
    check_operations(director.ipvs, name)

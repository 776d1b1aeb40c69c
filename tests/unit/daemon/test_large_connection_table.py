"""How much of a large table of IPVS connections a status, doctor, a drain and a failover test read."""

from __future__ import annotations

import subprocess
from collections.abc import Iterable
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.lvs.ipvs_table import Destination, DestinationState, Dump, Service, ServiceState
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.errors import Severity
from pyvrrp.extensions.director_drain import clients
from pyvrrp.kernel.lvs import ipvs_clients
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding
from pyvrrp.reachability import local
from pyvrrp.time_units import MINUTE
from pyvrrp.tools.diagnosis.pools import ipvs_buckets, pool_traffic
from pyvrrp.tools.diagnosis.pools.answers import judge_answers
from pyvrrp.workers.checkers import unanswered_clients
from pyvrrp.workers.checkers.unanswered_clients import UnansweredClients
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST

VIP = ip_address("192.0.2.10")
SERVER = Destination(endpoint=Endpoint.parse("10.0.0.1:80"), forwarding=Forwarding.DR, weight=1)
POOL = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nlb_kind DR\nreal_server 10.0.0.1 80 {\n}\n}\n"


def key(port: int) -> ServiceKey:
    return ServiceKey.of(Endpoint(VIP, port), Protocol.TCP)


def rows(ports: Iterable[int], state: str = "SYN_RECV") -> list[list[str]]:
    return [["TCP", "C6336464", "9C40", "C000020A", f"{port:04X}", "0A000001", "0050", state, "50"] for port in ports]


def counters(port: int, active: int) -> Dump:
    state = ServiceState(service=Service(key=key(port), scheduler="rr"), traffic=Traffic(connections=active))
    return {key(port): (state, {SERVER.endpoint: DestinationState(SERVER, active)})}


def test_a_status_reads_the_table_once_and_page_by_page(monkeypatch: pytest.MonkeyPatch) -> None:
    table = fake_connections(monkeypatch, rows(range(1, 200), "FIN_WAIT") * 45 + rows([200] * 45))
    monkeypatch.setattr(unanswered_clients, "monotonic", partial(next, iter(range(0, 999 * MINUTE, MINUTE))))
    watch = UnansweredClients(lambda _: False)
    judge = watch.for_status()
    pages = {table.read.call_count for port in range(1, 201) for _ in judge(counters(port, 45), 0)}
    assert table.open.call_count == 1
    assert pages == set(range(1, table.read.call_count + 1))
    assert list(watch.missing) == [key(200)]


@pytest.mark.parametrize("active", [0, 2, 150_000])
def test_the_counters_make_the_table_needless(active: int, monkeypatch: pytest.MonkeyPatch) -> None:
    table = fake_connections(monkeypatch)
    list(UnansweredClients(lambda _: False).for_status()(counters(80, active), 0))
    table.open.assert_not_called()


def test_a_small_pool_beside_a_busy_one_is_not_judged(monkeypatch: pytest.MonkeyPatch) -> None:
    table = fake_connections(monkeypatch, rows([443] * 3) + rows([80]) * 30_000 + rows([443], "ESTABLISHED"))
    monkeypatch.setattr(unanswered_clients, "monotonic", lambda: 0)
    watch = UnansweredClients(lambda _: False)
    for _ in range(3):  # the later ones use the first listing
        list(watch.for_status()(counters(443, 3), 0))
    assert not watch.missing
    assert table.read.call_count < 150


@pytest.mark.parametrize("is_large", [False, True])
def test_doctor_does_not_judge_a_part_of_the_table(is_large: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_connections(monkeypatch, rows([80]) * (100 + is_large))
    monkeypatch.setattr(ipvs_clients, "_MAX_ROWS", 100)
    case = case_of(POOL, HOST)
    assert bool(list(judge_answers(case))) != is_large
    assert ("not tested" in "".join(pool_traffic.untested_clients(case))) == is_large


@pytest.mark.parametrize(
    ("buckets", "entries", "bits"), [(4096, 131_072, 0), (4096, 131_073, 18), (4096, 9**7, 20), (2**20, 9**9, 0)]
)
def test_too_few_buckets(
    buckets: int, entries: int, bits: int, monkeypatch: pytest.MonkeyPatch, tmp_path: Path
) -> None:
    monkeypatch.setattr(ipvs_buckets, "count_buckets", lambda: buckets)
    monkeypatch.setattr(pool_traffic, "_read_counters", lambda: counters(80, entries))
    found = list(ipvs_buckets.hash_table(case_of(POOL, HOST)))
    assert [notice.severity for notice in found] == [Severity.NOTICE] * bool(bits)
    for notice in found:
        subprocess.run(["sh", "-c", notice.command.replace("/etc/modprobe.d", str(tmp_path))], check=True)
        assert (tmp_path / "pyvrrp-ip_vs.conf").read_text() == f"options ip_vs conn_tab_bits={bits}\n"


@pytest.mark.parametrize(
    ("limit", "entries", "severities"),
    [
        (None, 100_000, []),
        (1 << 30, 100_000, []),
        (100_000, 79_999, []),
        (100_000, 80_000, [Severity.NOTICE]),
        (100_000, 100_000, [Severity.WARNING]),
        (0, 0, [Severity.WARNING]),
    ],
)
def test_the_limit_for_connections(
    limit: int | None, entries: int, severities: list[Severity], monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(pool_traffic, "_read_counters", lambda: counters(80, entries))
    host = replace(HOST, sysctls={} if limit is None else {"net/ipv4/vs/conn_max": limit})
    found = list(ipvs_buckets.connection_limit(case_of(POOL, host)))
    assert [one.severity for one in found] == severities
    for one in found:
        assert one.command.startswith(f"sysctl -w net.ipv4.vs.conn_max={200_000 if limit else 65_536} ")


@pytest.mark.parametrize(
    ("service", "reads_all"),
    [(key(80), False), (key(22), True), (key(0), True), (ServiceKey(key(80).family, None, None, 7), True)],
)
def test_a_drain_reads_all_only_if_it_must(
    service: ServiceKey, reads_all: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    fake_connections(monkeypatch, rows([80]) * 1000 + rows([22]))
    monkeypatch.setattr(clients, "_SAMPLE_SECONDS", 0.002)
    monkeypatch.setattr(clients, "LinuxIpvs", lambda: Mock(table=lambda: {service: None}))
    tables = clients.Tables([VIP], flows_of=[(VIP, 22)])
    assert len(list(tables.balanced_flows((VIP, 22)))) == reads_all


def test_a_running_drain_keeps_the_ports_of_its_offer(monkeypatch: pytest.MonkeyPatch) -> None:
    table = fake_connections(monkeypatch, rows([80]) * 20_000 + rows([22]))
    tables = clients.Tables([VIP], offer=clients.Offer(balanced_ports=frozenset({(VIP, 22)})))
    assert tables.balanced_ports == {(VIP, 22), (VIP, 80)}
    assert table.read.call_count == 100


@pytest.mark.parametrize("more", [0, 1])
async def test_the_counters_show_whether_a_check_stayed_here(more: int, monkeypatch: pytest.MonkeyPatch) -> None:
    fake_connections(monkeypatch, rows([80], "FIN_WAIT LOCAL") * 30_000)
    ipvs = Mock(table=dict, dump=Mock(side_effect=[counters(80, 9), counters(80, 9 + more)]))
    monkeypatch.setattr(local, "LinuxIpvs", lambda: ipvs)
    monkeypatch.setattr(local, "_UPDATE_SECONDS", 0)
    read = partial(local._connections_to, [VIP])
    assert bool(await local._compare(read(), AsyncMock(side_effect=read))) == bool(more)

"""A backup adds the real port and the firewall mark that IPVS needs to bind a copy to its server."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address
from socket import IPPROTO_UDP
from time import thread_time
from unittest.mock import Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.extensions.connection_copies.binding import Binder
from pyvrrp.extensions.connection_copies.binding_pools import binding_pools
from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
from pyvrrp.extensions.link.helper_settings import BindingPool, PoolVips
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.observe.codec import from_json, to_json
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import Kind, frames
from tests.unit.config.helpers.files import source
from tests.unit.extensions.connection_copies.helpers.simulated_backup import COMPLETE, Follower
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import (
    IPV4,
    IPV6,
    BackupTable,
    mark_template,
    record,
    row,
)
from tests.unit.extensions.peers.helpers.directors import state

pytestmark = pytest.mark.parametrize("prefix", [IPV4, IPV6], ids=["IPv4", "IPv6"])

PERSISTENT = "persistence_timeout 600"
NFTABLES = "global_defs {\nnftables_ipvs\nnftables_ipvs_start_fwmark 7\n}\n"


def pool(name: str, *ports: int, more: str = "", method: str = "NAT", protocol: str = "UDP") -> str:
    servers = "".join(f"real_server SERVER {port} {{\n}}\n" for port in ports)
    return f"virtual_server {name} {{\nlb_kind {method}\nprotocol {protocol}\n{more}\n{servers}}}\n"


def group(name: str, *entries: str) -> str:
    return "\n".join((f"virtual_server_group {name} {{", *entries, "}\n"))


def config_of(text: str, prefix: str) -> Config:
    """VIP and SERVER stand for the addresses of `record`."""
    sample = record(1, prefix=prefix)
    text = text.replace("VIP", str(ip_address(ipvs.virtual_address(sample))))
    text = text.replace("SERVER", str(ip_address(ipvs.real_address(sample))))
    return load(source(text)).config


def pools_of(text: str, prefix: str, snapshot: bytes | None = None) -> tuple[BindingPool, ...]:
    return binding_pools(config_of(text, prefix), lambda: snapshot)


TEMPLATE_PORTS = {
    "a port": (pool("fwmark 7", 80), 80),
    "no port": (pool("fwmark 7", 0), 0),
    "DR ignores the port": (pool("fwmark 7", 80, method="DR"), 0),
    "one address with two ports": (pool("fwmark 7", 81, 80), 81),
    "two marks": (pool("fwmark 6", 25) + pool("fwmark 7", 80), 80),
    "an unknown mark": (pool("fwmark 6", 25), 0),
    "a group of marks": (group("g", "fwmark 6", "fwmark 7") + pool("group g", 80), 80),
    "nftables_ipvs": (NFTABLES + group("g", "VIP 80") + pool("group g", 80), 80),
    "nftables_ipvs with DR": (NFTABLES + group("g", "VIP 80") + pool("group g", 80, method="DR"), 80),
}
CONNECTION_MARKS = {
    "the same port": (pool("fwmark 7", 80), 7),
    "no port": (pool("fwmark 7", 0), 7),
    "the port decides": (pool("fwmark 6", 25) + pool("fwmark 7", 80), 7),
    "two possible pools": (pool("fwmark 6", 0) + pool("fwmark 7", 80), 0),
    "a persistent pool has any port": (pool("fwmark 6", 25, more=PERSISTENT) + pool("fwmark 7", 0), 0),
    "a service for the VIP": (pool("VIP 80", 80) + pool("fwmark 7", 0), 0),
    "a service for all ports": (pool("VIP 0", 0, more=PERSISTENT) + pool("fwmark 7", 0), 0),
    "a service for another port": (pool("VIP 81", 80) + pool("fwmark 7", 0), 7),
    "a service for another protocol": (pool("VIP 80", 80, protocol="TCP") + pool("fwmark 7", 0), 7),
    "a group of marks": (group("g", "fwmark 6", "fwmark 7") + pool("group g", 80), 6),
    "the address of a mixed group": (group("g", "fwmark 7", "VIP 80") + pool("group g", 80), 0),
    "nftables_ipvs": (
        NFTABLES + group("f", "VIP 81") + group("g", "VIP 80") + pool("group f", 80) + pool("group g", 80),
        8,
    ),
}


@pytest.mark.parametrize("name", TEMPLATE_PORTS)
def test_the_port_of_a_template(name: str, prefix: str) -> None:
    text, port = TEMPLATE_PORTS[name]
    template = mark_template(21, prefix)
    assert Binder(pools_of(text, prefix)).complete(template) == ipvs.with_real_port(template, port)


def test_the_port_of_a_template_for_all_ports_of_a_vip(prefix: str) -> None:
    template = ipvs.encode(row(1, port=0, prefix=prefix).replace(b"0050", b"0000").split(), {})
    text = pool("VIP 25", 25, protocol="TCP") + pool("VIP 0", 80, more=PERSISTENT, protocol="TCP")
    binder = Binder(pools_of(text, prefix))
    assert binder.complete(template) == ipvs.with_real_port(template, 80)


@pytest.mark.parametrize("name", CONNECTION_MARKS)
def test_the_mark_of_a_udp_flow(name: str, prefix: str) -> None:
    text, mark = CONNECTION_MARKS[name]
    assert ipvs.mark(Binder(pools_of(text, prefix)).complete(record(1, "UDP", prefix=prefix))) == mark


def test_a_tcp_connection_gets_no_mark(prefix: str) -> None:
    """With expire_nodest_conn, a check that fails briefly on the backup would delete a bound copy."""
    connection = record(1, prefix=prefix)
    assert Binder(pools_of(pool("fwmark 7", 0), prefix)).prepare([connection]) == [connection]


@pytest.mark.parametrize(("port", "mark"), [(b"0050", 7), (b"9000", 0)], ids=["web", "FTP transfer"])
def test_a_tunneled_connection_gets_the_mark_of_its_own_pool(prefix: str, port: bytes, mark: int) -> None:
    methods = {ipvs.real_address(record(1, prefix=prefix)): int(Forwarding.TUN)}
    connection = ipvs.encode(row(1, prefix=prefix).replace(b"0050", port).split(), methods)
    ftp = pool("VIP 21", 21, more=PERSISTENT, method="TUN", protocol="TCP")
    binder = Binder(pools_of(ftp + pool("fwmark 7", 0, method="TUN"), prefix))
    assert ipvs.mark(binder.complete(connection)) == mark


@pytest.mark.parametrize("protocol", ["TCP", "UDP"])
@pytest.mark.parametrize("more", ["", PERSISTENT])
def test_a_tunneled_flow_of_two_possible_pools_gets_the_lower_mark(prefix: str, protocol: str, more: str) -> None:
    fields = row(1, "UDP" if protocol == "UDP" else "ESTABLISHED", prefix=prefix).split()
    methods = {ipvs.real_address(record(1, prefix=prefix)): int(Forwarding.TUN)}
    text = pool("fwmark 8", 80, method="TUN") + pool("fwmark 7", 443, more=more, method="TUN")
    binder = Binder(pools_of(text, prefix))
    assert ipvs.mark(binder.complete(ipvs.encode(fields, methods))) == 7


@pytest.mark.parametrize(("role", "marks"), [("BACKUP", [(7,)]), ("MASTER", [])])
def test_only_a_worker_that_receives_copies_gets_the_pools(prefix: str, role: str, marks: list) -> None:
    instance = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 5\nkeep_connections\n}\n"
    process = ConnectionsProcess(Mock(vrrp_snapshot=lambda: None), Mock(), Mock())
    process.configure(config_of(instance + pool("fwmark 7", 80), prefix))
    place = process.desired(VrrpSnapshot(instances=(state(state=role, master_address=None, addresses=[]),)))
    assert [found.marks for found in place.binding_pools] == marks


def test_servers_and_vips_reach_the_worker_as_arrays(prefix: str) -> None:
    """The supervisor of 0.9.0 writes them in this form."""
    (sent,) = pools_of(pool("VIP 0", 80, more=PERSISTENT), prefix)
    message = to_json(sent)
    vip = sent.ranges[0].first
    assert message["servers"] == [[sent.servers[0].address, 80]]
    assert message["ranges"] == [[vip, vip, 0]]
    received = from_json(BindingPool, message)
    assert received == sent
    assert received.servers[0].port == 80


@pytest.mark.slow
def test_many_pools_with_the_same_server_do_not_stall_the_backup(prefix: str) -> None:
    (marked,) = pools_of(pool("fwmark 7", 0), prefix)
    flow = record(1, "UDP", prefix=prefix)
    vip = ipvs.virtual_address(flow)
    others = [ip_address(vip) + number for number in range(1, 1001)]
    pools = [marked]
    for other in map(str, others):
        ranges = (PoolVips(other, other, 80),)
        pools.append(replace(marked, marks=(), protocol=IPPROTO_UDP, ranges=ranges))
    flows = [flow.replace(vip, other.packed) for other in others]
    began = thread_time()
    assert Binder(pools).prepare(flows) == flows
    assert thread_time() - began < 2  # CPU seconds; it needs about 0.1


def test_a_udp_flow_of_a_mark_gets_its_new_server_and_is_inactive(prefix: str) -> None:
    binder = Binder(pools_of(pool("fwmark 7", 0), prefix))
    flow = record(1, "UDP", prefix=prefix)
    table = BackupTable()
    table.add(binder.prepare([record(1, "UDP", server=22, prefix=prefix), flow]), 0)
    assert table.records(0) == [ipvs.inactive(ipvs.with_mark(flow, 7))]


def test_a_reported_mark_stays(prefix: str) -> None:
    reported = ipvs.with_mark(record(1, "UDP", prefix=prefix), 9)
    assert Binder(pools_of(pool("fwmark 7", 80), prefix)).complete(reported) == reported


def test_a_group_keeps_the_mark_from_before_a_reload(prefix: str) -> None:
    snapshot = json.dumps({"marks": [["g", "UDP", 9]]}).encode()
    (found,) = pools_of(NFTABLES + group("g", "VIP 80") + pool("group g", 80), prefix, snapshot)
    assert found.marks == (9,)


def test_the_worker_gets_no_pools_that_ipvs_can_bind_alone(prefix: str) -> None:
    assert pools_of(pool("VIP 80", 80) + group("g", "VIP 81") + pool("group g", 80), prefix) == ()


def template_row(prefix: str, real_port: int, origin: str = "") -> list[bytes]:
    fields = row(1, f"NONE {origin}", port=0, prefix=prefix).split()
    fields[0] = b"IP"
    fields[3:5] = ipvs.virtual_address(mark_template(21, prefix)).hex().encode(), b"0000"
    fields[6] = b"%04X" % real_port
    return fields


def test_a_new_master_sends_its_templates_without_the_port(prefix: str) -> None:
    template = mark_template(21, prefix)
    assert ipvs.encode(template_row(prefix, 80), {}) == template
    assert ipvs.read_reports(ipvs.message([ipvs.with_real_port(template, 80)])) == [(template, True, 900)]
    assert b"\xff\xff" in ipvs.read_row(template_row(prefix, 0xFFFF), {})[0], "a void template keeps its port"


@pytest.mark.parametrize(("origin", "listed", "port"), [("LOCAL", 0, 80), ("SYNC", 0, 0), ("SYNC", 81, 81)])
def test_only_a_local_template_works_without_its_port(prefix: str, origin: str, listed: int, port: int) -> None:
    binder = Binder(pools_of(pool("fwmark 7", 80), prefix))
    (found,) = ipvs.read_templates([template_row(prefix, listed, origin)], binder.complete)
    assert found == ipvs.with_real_port(mark_template(21, prefix), port)


@pytest.mark.parametrize("former_port", [None, 0, 80, 81], ids=["new", "upgrade", "restart", "reload"])
async def test_a_backup_replaces_only_a_copy_with_another_port(
    monkeypatch: pytest.MonkeyPatch, prefix: str, former_port: int | None
) -> None:
    monkeypatch.setattr("pyvrrp.extensions.connection_copies.backup.process_time", lambda: 0)
    template = mark_template(21, prefix)
    follower = Follower(monkeypatch, [])
    follower.can_list = True
    if former_port is not None:
        follower.kernel.add([ipvs.with_real_port(template, former_port)], 0)
    follower._role.use_pools(pools_of(pool("fwmark 7", 80), prefix))
    await follower.follow(*frames(Kind.PRESENT, [template]), *20 * [COMPLETE])
    assert follower.kernel.records(follower.now) == [ipvs.with_real_port(template, 80)]
    ends = sum(len(times) for copy, times in follower.written.items() if copy == ipvs.ended(copy))
    assert ends == (1 if former_port in (0, 81) else 0)

    await follower.follow(*frames(Kind.ENDED, [template]), *3 * [COMPLETE])
    assert follower.kernel.records(follower.now) == []

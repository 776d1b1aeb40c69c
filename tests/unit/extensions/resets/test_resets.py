"""What `reset_broken_connections` needs, who may send its messages, and their formats."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from ipaddress import ip_address
from unittest.mock import Mock

import pytest
from scapy.layers.inet import IP, TCP
from scapy.layers.inet6 import IPv6

from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
from pyvrrp.extensions.link.helper_settings import PoolSettings, resets_connections
from pyvrrp.extensions.link.messages import MAX_MESSAGE_LENGTH, RESET_LISTS, RESET_REPORT, Messages
from pyvrrp.extensions.link.supervisor_reports import POOL_STATE, PoolState
from pyvrrp.extensions.resets.core.connection_list import PARTS, RECORDS
from pyvrrp.extensions.resets.core.messages import PART_SIZE, Report, decode_part, encode_part
from pyvrrp.extensions.resets.core.tickles import encode_probe, encode_tickle
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.reset_servers import ResetServer
from pyvrrp.observe.status import ResetsSnapshot
from pyvrrp.wire.connections import FourTuple
from tests.unit.config.helpers.files import loaded
from tests.unit.observe.helpers.example_status import MASTER

KEY = f"auth_hmac {{\nkey 1 {'k' * 32}\nactive_key 1\n%s}}"


def way(client: str, vip: str) -> FourTuple:
    return FourTuple(ip_address(client).packed, ip_address(vip).packed, 40000, 443)


@pytest.mark.parametrize(
    ("lines", "need"),
    [
        (f"keep_connections\n{KEY % ''}", None),
        (KEY % "", "keep_connections"),
        ("keep_connections", "auth_hmac, so that no stranger can make a master send packets"),
        ("keep_connections\n" + KEY % "mode permissive\n", "auth_hmac with `mode enforce`"),
    ],
)
def test_it_needs_a_signed_link(lines: str, need: str | None) -> None:
    vip = "virtual_ipaddress {\n192.0.2.10/24\n}"
    found = loaded(
        f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\nreset_broken_connections\n{lines}\n{vip}\n}}\n"
    )
    messages = [problem.message for problem in found.problems if "reset_broken_connections" in problem.message]
    assert resets_connections(found.config) == (need is None)
    assert [f"needs {need}" in message for message in messages] == ([] if need is None else [True])


@pytest.mark.parametrize("topic", [RESET_REPORT, *RESET_LISTS[::12]])
@pytest.mark.parametrize("has_key", [True, False])
def test_only_a_director_with_the_key_is_heard_and_relayed(topic: str, has_key: bool) -> None:
    messages = Messages(Mock())
    sender, third = (Mock(peer=peer, is_master=True, is_known=has_key) for peer in ("192.0.2.2", "192.0.2.3"))
    messages.join(sender)
    messages.join(third)
    third.publish.reset_mock()
    messages.receive(sender, topic, "text")
    assert (messages.heard.called, third.publish.called) == (has_key, has_key)


def test_each_part_fits_into_a_relayed_message() -> None:
    connections = [way(f"2001:db8::{number:x}", "2001:db8::a") for number in range(PART_SIZE)]
    text = encode_part([RECORDS[16].pack(*connection) for connection in connections])
    assert len(text) <= MAX_MESSAGE_LENGTH
    assert decode_part(text) == connections
    assert len(RESET_LISTS) == PARTS


@pytest.mark.parametrize("text", ["", "AAAA ", "ä ä", "a b c", "[]", '{"held": 1}', '{"held": ["x"]}', "[" * 99_999])
def test_damaged_messages_mean_nothing(text: str) -> None:
    assert (decode_part(text), Report.decode(text)) == ([], None)


@pytest.mark.parametrize(
    ("layer", "client", "vip"), [(IP, "10.0.0.1", "192.0.2.10"), (IPv6, "2001:db8::1", "2001:db8::a")]
)
@pytest.mark.parametrize(("has_syn", "flags"), [(True, "SA"), (False, "A")])
def test_a_tickle_is_what_scapy_builds(layer: type, client: str, vip: str, has_syn: bool, flags: str) -> None:
    packet = layer(src=vip, dst=client) / TCP(sport=443, dport=40000, seq=1, ack=1, flags=flags, window=1024)
    assert encode_tickle(way(client, vip), has_syn=has_syn) == bytes(packet)[-20:]


@pytest.mark.parametrize(
    ("layer", "client", "vip"), [(IP, "10.0.0.1", "192.0.2.10"), (IPv6, "2001:db8::1", "2001:db8::a")]
)
def test_a_probe_is_what_scapy_builds(layer: type, client: str, vip: str) -> None:
    packet = layer(src=client, dst=vip) / TCP(sport=40000, dport=443, seq=1, ack=1, flags="S", window=1024)
    assert encode_probe(way(client, vip)) == bytes(packet)[-20:]


def test_show_has_the_newest_resets_and_claims_only_what_was_sent() -> None:
    server = ResetServer(address="10.0.0.1:80", reason="it has left the pool", connections=1200, at=20)
    snapshot = ResetsSnapshot(instance="web", told=1, told_at=10, is_recent=True, real_servers=(server,))
    assert snapshot.view.news == (
        "This director sent tickle ACKs for 1,200 broken connections of the real server 10.0.0.1:80,"
        " because it has left the pool"
    )
    later = replace(snapshot, told_at=30).view
    assert later.news == "After the takeover, this director sent tickle ACKs for 1 broken connection"
    assert server.text in later.text


def test_show_names_each_real_server_of_a_dead_machine() -> None:
    addresses = ("10.0.0.1:80", "10.0.0.1:443", "[fd00::1]:80")
    servers = tuple(
        ResetServer(address=each, reason="it has left the pool", connections=2, at=20) for each in addresses
    )
    news = ResetsSnapshot(instance="web", real_servers=servers).view.news
    assert all(server.text in news for server in servers)


def test_show_warns_beyond_the_limit() -> None:
    view = ResetsSnapshot(instance="web", listed=50_000, left_out=7, has_partner=True).view
    assert view.is_news
    assert "only the clients of the oldest 50,000 of 50,007 connections" in view.news


@pytest.mark.slow
def test_the_link_alone_loads_none_of_it() -> None:
    modules = "pyvrrp.extensions.keep_connections.program, pyvrrp.extensions.keep_connections.follower"
    modules += ", pyvrrp.extensions.director_drain.drains"
    script = f"import sys, {modules}; print([name for name in sys.modules if 'resets' in name or 'tickles' in name])"
    assert subprocess.check_output([sys.executable, "-c", script], text=True) == "[]\n"


def test_the_supervisor_passes_a_drain_a_test_and_the_pools_on() -> None:
    vip = "virtual_ipaddress {\n192.0.2.10/24\n}"
    lines = f"interface eth0\nvirtual_router_id 5\nreset_broken_connections\nkeep_connections\n{KEY % ''}\n{vip}"
    pool = "virtual_server 192.0.2.10 80 {\nprotocol TCP\nreal_server 10.0.0.1 80 {\n}\n}\n"
    link = ConnectionsProcess(
        Mock(vrrp_snapshot=lambda: None, snapshot=lambda _: None), Mock(), Mock(), is_testing=lambda: True
    )
    link.configure(loaded(f"vrrp_instance V {{\n{lines}\n}}\n{pool}").config)
    link._drains = Mock(addresses={"192.0.2.10"})
    address = replace(MASTER.addresses[0], address="192.0.2.10/24", dev="eth0")
    place = link.desired(VrrpSnapshot(instances=(replace(MASTER, name="V", addresses=(address,)),)))
    assert (place.resets.drained, place.resets.is_testing) == (("192.0.2.10",), True)
    assert place.pools == PoolSettings(devices=(("192.0.2.10", "eth0"),), weightless=(), resets=True)


def test_the_status_has_what_the_helper_reports_about_pools() -> None:
    server = ResetServer(address="10.0.0.1:80", reason="it has left the pool", connections=2, at=20)
    link = ConnectionsProcess(Mock(), Mock(), Mock())
    link._resets = ResetsSnapshot(instance="V")
    link._received(POOL_STATE, to_json_text(PoolState(told=(server,), uncounted=("10.0.0.2",), problem="refused")))
    assert link.reports["resets"] == ResetsSnapshot(instance="V", real_servers=(server,), problem="refused")
    assert link.uncounted_servers == ("10.0.0.2",)

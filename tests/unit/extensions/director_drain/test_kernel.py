"""What a drain reads from the kernel and changes in it, with a kernel made of data."""

from __future__ import annotations

import socket
import struct
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import MagicMock

import pytest

from pyvrrp.core.drain.accounting import Forwarding
from pyvrrp.core.drain.messages import Segment, Service
from pyvrrp.core.drain.ports import Flow
from pyvrrp.core.drain.rules import VmacAddress, sample_table
from pyvrrp.extensions.director_drain import clients, replies
from pyvrrp.extensions.director_drain.network import Device, Link, Network
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.kernel.routes import drain_changes as changes
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.kernel.sockets import tcp_sockets
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.wire.connections import Connection, FourTuple
from tests.unit.kernel.helpers.connection_table import fake_connections

VIP, OWN, PEER, CLIENT = (ip_address(f"192.0.2.{number}") for number in (10, 1, 2, 50))
CONTAINER, SERVER, MAC = ip_address("203.0.113.2"), ip_address("198.51.100.7"), "02:00:00:00:00:01"
ESTABLISHED, FIN_WAIT1, FIN_WAIT2, CLOSE_WAIT, LAST_ACK = 1, 4, 5, 8, 9
NETWORK = Network(
    links={VIP: Link(device="eth0")},
    devices=dict.fromkeys(("eth0", "eth1", "docker0"), Device(mac=MAC)),
    names=dict(enumerate(("eth0", "eth1", "docker0", "tun0"))),
    vrrp_devices=frozenset({"eth0", "eth1"}),
    addresses=frozenset({VIP, OWN}),
    virtual=frozenset({VIP}),
)
OFFER = clients.Offer([Service(address=str(VIP), mac=MAC, ports=(80,))], [Segment(device="eth0", version=4, mac=MAC)])


def sock(
    local: Any = (VIP, 80), remote: Any = (CLIENT, 40000), state: int = ESTABLISHED, inode: int = 1, retries: int = 0
) -> bytes:
    name = struct.pack("!HH16s16s12x", local[1], remote[1], local[0].packed, remote[0].packed)
    return struct.pack("=BBxB48s16xI", socket.AF_INET, state, retries, name, inode)


def nat(server: Any, client: Any = CLIENT) -> Connection:
    there, back = FourTuple(CLIENT.packed, VIP.packed, 40000, 80), FourTuple(server.packed, client.packed, 8080, 40000)
    return Connection(conntrack.TCP, 0, 0, there, back, conntrack.OPEN, (0, 0), 0)


@pytest.mark.parametrize(
    ("facts", "kept", "cause"),
    [
        ({}, 1, ""),
        ({"sockets": [sock(state=FIN_WAIT2)]}, 1, ""),  # half-closed: the program still reads
        ({"sockets": [sock(state=CLOSE_WAIT)]}, 1, ""),
        ({"sockets": [sock(state=FIN_WAIT1, inode=0)]}, 1, ""),  # closed, but the client lacks data
        ({"sockets": [sock(state=FIN_WAIT2, inode=0)]}, 0, ""),
        ({"sockets": [sock(state=LAST_ACK, inode=0, retries=2)], "abandoned": [CLIENT]}, 0, ""),
        ({"sockets": [sock(remote=(PEER, 40000), state=LAST_ACK, inode=0, retries=2)], "abandoned": [PEER]}, 0, ""),
        ({"sockets": [sock(state=LAST_ACK, inode=0, retries=1)], "abandoned": [CLIENT]}, 1, ""),  # it is back
        ({"sockets": [sock(state=LAST_ACK, inode=0, retries=5)]}, 1, ""),  # the handover may be the cause
        ({"sockets": [sock(retries=5)], "abandoned": [CLIENT]}, 1, ""),  # the program still waits for it
        ({"sockets": [sock((OWN, 80)), sock((VIP, 3780))]}, 0, ""),
        ({"sockets": [sock(remote=(VIP, 40000)), sock((VIP, 40000), (VIP, 80))]}, 1, ""),
        ({"sockets": [sock(remote=(PEER, 40000))]}, 0, "runs on the next master"),
        ({"sockets": [sock((VIP, 81))]}, 0, "came into use after"),
        ({"sockets": [sock((VIP, 50000), (SERVER, 80))]}, 0, f"connects from the VIP {VIP}"),
        ({"hop": None}, 1, ""),
        ({"hop": (0, PEER)}, 0, "behind the next master"),
        ({"hop": (1, None)}, 0, "through eth1"),
        ({"hop": (2, None)}, 1, ""),
        ({"hop": (3, None)}, 0, "through tun0"),
        ({"sockets": [], "nat": [nat(CONTAINER)]}, 1, ""),
        ({"sockets": [sock((OWN, 8080))], "nat": [nat(OWN)]}, 1, ""),
        ({"sockets": [sock((VIP, 8080))], "nat": [nat(VIP)]}, 1, ""),
        ({"sockets": [], "nat": [nat(OWN)]}, 0, ""),
        ({"sockets": [], "nat": [nat(SERVER)]}, 0, ""),  # keep_connections moves it
        ({"sockets": [], "nat": [nat(SERVER, OWN)]}, 0, "masquerade"),
        ({"network": {"balanced": {VIP: {80}}}}, 1, ""),
        ({"network": {"balanced": {VIP: {80}}, "permanent": {VIP}}}, 0, ""),
        ({"network": {"balances_marks": True, "permanent": {VIP}}}, 0, ""),
        ({"network": {"balanced": {VIP: {443}}, "permanent": {VIP}}}, 1, ""),
    ],
)
def test_each_connection_is_counted(
    monkeypatch: pytest.MonkeyPatch, facts: dict[str, Any], kept: int, cause: str
) -> None:
    monkeypatch.setattr(tcp_sockets, "_dump", lambda *_: facts.get("sockets", [sock()]))
    monkeypatch.setattr(conntrack.Conntrack, "read_translated", lambda *_, **__: facts.get("nat", []))
    fake_connections(monkeypatch, [["TCP", "C0000232", "D431", "C000020A", "0050", "C0000201", "0050"]])
    monkeypatch.setattr(clients, "Containers", lambda _: {CONTAINER.packed})
    monkeypatch.setattr(clients, "read_listeners", lambda: {9: Listener(protocol="tcp", address=VIP, port=81)})
    monkeypatch.setattr(clients, "find_route", lambda _: (2, None))
    monkeypatch.setattr(replies, "next_hops", lambda packets: [facts.get("hop", (0, None))] * len(packets))
    forwarding = Forwarding(peer=str(PEER), peer_addresses=frozenset({str(PEER)}), segments={0: True})
    offer = replace(OFFER, abandoned=frozenset(Flow(client, 40000, VIP, 80) for client in facts.get("abandoned", ())))
    count = clients.count(replace(NETWORK, **facts.get("network", {})), offer, forwarding, {}, with_nat=True)
    assert sum(count.kept.values()) == kept
    assert [cause in text for text in count.lost.values()] == [True] * bool(cause)


@pytest.mark.parametrize(("sockets", "listeners"), [([], set()), ([sock()], {9})])
def test_a_program_stops_during_a_count(
    monkeypatch: pytest.MonkeyPatch, sockets: list[bytes], listeners: set[int]
) -> None:
    before = {9: Listener(protocol="tcp", address=VIP, port=80)}
    monkeypatch.setattr(clients, "read_listeners", MagicMock(side_effect=[before, {}]))
    monkeypatch.setattr(tcp_sockets, "_dump", lambda *_: sockets)
    assert clients.count(NETWORK, OFFER, None, {}, with_nat=False).all_listeners == listeners


def test_the_renewal_does_not_make_nftables_read_the_sets_of_other_tables() -> None:
    assert "add element" not in sample_table().renewal(10)


@pytest.mark.parametrize("has_ranges", [False, True])
@pytest.mark.parametrize(("on_loopback", "arp_ignore"), [(set(), "0"), ({VIP}, "1")])
def test_only_the_changes_of_the_drain_are_undone(
    monkeypatch: pytest.MonkeyPatch, tmp_path: Path, on_loopback: set[Any], arp_ignore: str, has_ranges: bool
) -> None:
    before = {"net/ipv4/conf/eth0/arp_ignore": arp_ignore, "net/ipv4/conf/eth0/arp_announce": "0"}
    present, sysctls, firewall = set(on_loopback), dict(before), MagicMock()

    def change(_netlink: object, vips: list[Any], _encode: object, *, adding: bool) -> list[object]:
        (present.update if adding else present.difference_update)(vip.address for vip in vips)
        return []

    monkeypatch.setattr(changes, "SavedSettings", lambda suffix: SavedSettings(str(tmp_path), suffix=suffix))
    monkeypatch.setattr(changes, "LinuxSysctls", lambda: SimpleNamespace(read=sysctls.get, write=sysctls.__setitem__))
    monkeypatch.setattr(changes, "LinuxFirewall", lambda: firewall)
    monkeypatch.setattr(changes, "has_local_ranges", lambda: has_ranges)
    monkeypatch.setattr(changes, "change_addresses", change)
    monkeypatch.setattr(changes.rt, "dump_addresses", lambda *_: [SimpleNamespace(address=vip) for vip in present])
    kernel = changes.KernelChanges()
    kernel.keep_addresses({VIP: ["eth0"]}, 10, held=[VIP])
    assert str(VIP) not in str(firewall.mock_calls)
    kernel.keep_addresses({VIP: ["eth0"]}, 10)
    assert (present, str(VIP) in str(firewall.mock_calls)) == ({VIP}, has_ranges)
    assert list(sysctls.values()) == [arp_ignore if has_ranges or on_loopback else "3", "2"]
    kernel.keep_addresses({}, 0)
    assert (present, sysctls, list(tmp_path.iterdir())) == (on_loopback, before, [])


def test_the_filter_for_a_virtual_mac_outlasts_the_vip_on_lo(monkeypatch: pytest.MonkeyPatch) -> None:
    firewall = MagicMock()
    monkeypatch.setattr(changes, "SavedSettings", MagicMock())
    monkeypatch.setattr(changes, "LinuxFirewall", lambda: firewall)
    changes.KernelChanges().filter_vmacs(frozenset({VmacAddress(VIP, "eth0", MAC, has_master=True)}), 10, renew=False)
    assert f"{VIP} timeout 12s" in firewall.apply.call_args.args[0]

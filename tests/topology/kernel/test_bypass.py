"""Advertisements beside a real firewall. A rule of nftables plays the full conntrack table, whose limit all namespaces
share. tests/kernel/test_full_tables.py has the real table."""

from __future__ import annotations

import select
import socket
from collections.abc import Iterator
from ipaddress import IPv4Address, ip_address
from itertools import count

import pytest

from pyvrrp.config.load import load
from pyvrrp.core.kernel_tables import CONNTRACK, KernelTable
from pyvrrp.core.vrrp.advertiser import Advertiser
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netfilter import tables
from pyvrrp.kernel.sockets.packets import LinuxPackets
from pyvrrp.kernel.sockets.raw_sockets import Datagram
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, Address
from pyvrrp.time_units import MINUTE
from pyvrrp.wire.checksum import checksum
from pyvrrp.wire.ip import encode_ipv4_header
from pyvrrp.workers.vrrp import listening
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside
from tests.unit.config.helpers.files import source
from tests.waiting import until

pytestmark = pytest.mark.root

LIMIT = 1000


class Conntrack:
    """What the kernel reports about its table."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.entries, self.is_dropping = 10, False
        self._drops = count()
        monkeypatch.setattr(listening, "conntrack_size", lambda: (self.entries, LIMIT))
        monkeypatch.setattr(tables, "read_conntrack", lambda: KernelTable(CONNTRACK, self.entries, LIMIT))
        monkeypatch.setattr(tables, "count_conntrack_drops", lambda: next(self._drops) if self.is_dropping else -1)


class BypassDirector:
    """The sockets of one instance."""

    def __init__(self, lab: Lab, name: str, version: int, *, unicast: bool, vip: str = "", protocol: int) -> None:
        self.host = lab.hosts[name]
        number = int(name[1:])
        self.address, peer = (
            ip_address(f"192.0.2.{n}" if version == 4 else f"fd00::{n}") for n in (number, 3 - number)
        )
        if version == 6:
            self.host.run_ip(f"address add {self.address}/64 dev eth0 nodad")
        vip = vip or (VIP if version == 4 else "fe80::100")
        self._vip, self._peers = vip, f"unicast_peer {{\n{peer}\n}}" if unicast else ""
        self._protocol = protocol
        self.priorities: list[int] = []
        self.hop_limits: set[int] = set()
        facts = InterfaceFacts(self.host.index("eth0"), True, b"", (self.address,))
        self._group: Address = type(peer)(0) if unicast else ip_address("224.0.0.18" if version == 4 else "ff02::12")
        with inside(self.host.namespace):
            self.packets = LinuxPackets()
        self._tables = listening.TablePoll(self.packets, {"eth0": facts}, tuple, lambda logs: None)
        self.configure(51)

    def configure(self, vrid: int) -> None:
        """Start the instance, or replace it as a reload does."""
        instances = load(source(instance(vrid=vrid, vips=(self._vip,), more=self._peers))).config.vrrp_instances
        self._advertiser = Advertiser(instances[0])
        self._advertiser.configure(instances[0], self.address, (ip_address(self._vip),), None)
        with inside(self.host.namespace):
            self.packets.open("eth0", self.host.index("eth0"), self._group, [vrid], self._protocol)
            self._tables.configure(instances)

    def send(self, priority: int) -> None:
        (advert,) = self._advertiser.prepare(priority)
        header = bytes((IPPROTO_VRRP, 4)).ljust(24, b"\0") if self._protocol == IPPROTO_AH else b""
        with inside(self.host.namespace):
            self.packets.send(
                "eth0", self.address, advert.destinations, header + advert.message, 0, advert.ttl, self._protocol
            )

    def read(self) -> list[int]:
        def take(*datagram: object) -> None:
            _, _, _, _, ttl, payload, protocol, _, _ = datagram
            self.priorities.append(payload[26 if protocol == IPPROTO_AH else 2])
            self.hop_limits.add(ttl)

        with inside(self.host.namespace):
            self._tables.poll()
            select.select(self.packets.filenos(), [], [], 0.02)
            self.packets.receive(take)
        return self.priorities

    def count_packet_sockets(self) -> int:
        return len(self.host.read_net("packet").splitlines()) - 1

    def drop(self, table: str, *hooks: str, match: str = "") -> None:
        rule = (
            f"meta l4proto {{ vrrp, ah }} {match} drop"
            if self.address.version == 6
            else f"ip protocol {{ vrrp, ah }} {match} drop"
        )
        chains = "".join(f"chain {hook}s {{ type filter hook {hook} priority 0; {rule}; }}; " for hook in hooks)
        self.host.run("nft", f"table inet {table} {{ {chains}}}")

    def accept(self, table: str) -> None:
        self.host.run("nft", f"delete table inet {table}")


class BypassSite:
    def __init__(self, lab: Lab, conntrack: Conntrack) -> None:
        self.lab, self.conntrack = lab, conntrack
        self.directors: list[BypassDirector] = []

    def pair(
        self, version: int = 4, *, unicast: bool = False, protocol: int = IPPROTO_VRRP, other_vip: str = ""
    ) -> list[BypassDirector]:
        """d1 sends, and d2 receives."""
        for name, vip in (("d1", other_vip), ("d2", "")):
            self.directors.append(BypassDirector(self.lab, name, version, unicast=unicast, vip=vip, protocol=protocol))
        self.deliver(1)
        return self.directors

    def fill(self, *directors: BypassDirector) -> None:
        for director in directors:
            director.drop("conntrack", "input", "output")
        self.conntrack.entries, self.conntrack.is_dropping = LIMIT, True
        self.until_open()

    def until_open(self) -> None:
        for director in self.directors:
            until(lambda one=director: (one.read(), one.count_packet_sockets())[1] == 2, "the packet socket is open")

    def deliver(self, priority: int) -> None:
        """Repeat an advertisement until it arrives."""
        sender, receiver = self.directors
        until(lambda: (sender.send(priority), priority in receiver.read())[1], f"priority {priority} arrives")


@pytest.fixture
def site(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> Iterator[BypassSite]:
    made = BypassSite(lab, Conntrack(monkeypatch))
    yield made
    for director in made.directors:
        with inside(director.host.namespace):
            director.packets.close_all()


@pytest.mark.parametrize("unicast", [False, True], ids=["multicast", "unicast"])
@pytest.mark.parametrize(("version", "protocol"), [(4, IPPROTO_VRRP), (4, IPPROTO_AH), (6, IPPROTO_VRRP)])
def test_advertisements_pass_full_tables_once(site: BypassSite, version: int, protocol: int, unicast: bool) -> None:
    sender, receiver = site.pair(version, unicast=unicast, protocol=protocol)
    assert [director.count_packet_sockets() for director in site.directors] == [1, 1], "only for gratuitous ARP"
    site.fill(sender)
    site.deliver(2)
    for priority in (10, 10, 11):  # both sockets of the receiver get these
        sender.send(priority)
    site.fill(receiver)
    for priority in (12, 12, 13):
        sender.send(priority)
    until(lambda: 13 in receiver.read(), "the last one arrives")
    assert [priority for priority in receiver.priorities if priority >= 10] == [10, 10, 11, 12, 12, 13]
    assert receiver.hop_limits == {64 if version == 6 and unicast else 255}


@pytest.mark.parametrize("version", [4, 6])
def test_an_advertisement_counts_once_if_its_datagram_follows_its_frame(site: BypassSite, version: int) -> None:
    """The packet socket gets it first. If conntrack drops other packets at that moment, it looks lost."""
    sender, receiver = site.pair(version)
    site.fill()
    sender.send(20)
    bypassed: list[Datagram] = []
    with inside(receiver.host.namespace):
        until(lambda: (receiver.packets._bypass.complete(bypassed), bypassed)[1], "the frame is accepted")
    site.deliver(21)
    assert len(bypassed) + receiver.priorities.count(20) == 1


@pytest.mark.parametrize("is_full", [False, True], ids=["before the peak", "at the peak"])
@pytest.mark.parametrize(("version", "unicast"), [(4, False), (6, True)])
def test_the_instance_of_a_reload_passes_full_tables(
    site: BypassSite, version: int, unicast: bool, is_full: bool
) -> None:
    directors = site.pair(version, unicast=unicast)
    site.conntrack.entries = LIMIT * 3 // 4
    until(lambda: all((one.read(), one.packets._bypass)[1] for one in directors), "the bypass is ready")
    if is_full:
        site.fill(*directors)
    for director in directors:
        director.configure(52)
    if not is_full:
        site.fill(*directors)
    site.deliver(2)


def test_nothing_changes_while_the_tables_have_room(site: BypassSite) -> None:
    directors = site.pair(unicast=True)
    site.deliver(2)
    for director in directors:
        assert director.packets._bypass is None
        assert director.count_packet_sockets() == 1, "the one for gratuitous ARP"
        assert director.host.run("nft", "list", "ruleset") == ""
        assert "extern_learn" not in director.host.run("ip", "neighbor", "show", "nud", "all")


def test_the_packet_socket_closes_when_the_table_has_room(site: BypassSite) -> None:
    _, receiver = site.pair()
    site.fill()
    site.conntrack.entries = 10
    with inside(receiver.host.namespace):
        receiver.packets._bypass.update(monotonic() + MINUTE)
    until(lambda: receiver.count_packet_sockets() == 1, "it is closed")
    site.deliver(2)


@pytest.mark.parametrize("entries", [10, LIMIT], ids=["room", "a flood that conntrack evicts"])
def test_a_firewall_that_stops_our_advertisements_still_does(site: BypassSite, entries: int) -> None:
    sender, _ = site.pair()
    site.conntrack.entries = entries
    sender.drop("firewall", "output")
    for is_dropping in (False, False, True, True):
        if is_dropping:
            site.conntrack.entries, site.conntrack.is_dropping = LIMIT, True
        with pytest.raises(KernelError, match="a firewall of this machine drops it"):
            sender.send(2)
    sender.accept("firewall")
    site.deliver(3)
    site.fill(sender)
    site.deliver(4)


def test_a_firewall_that_stops_a_sender_of_our_vip_still_does(site: BypassSite) -> None:
    sender, receiver = site.pair()
    site.conntrack.entries = LIMIT
    site.until_open()
    receiver.drop("firewall", "input", match="@nh,176,8 200")
    for round_number in range(6):
        site.conntrack.is_dropping = round_number > 2
        sender.send(200)
        assert select.select(receiver.packets.filenos(), [], [], 10)[0]
        assert 200 not in receiver.read()


def test_another_cluster_stays_behind_the_firewall(site: BypassSite) -> None:
    sender, receiver = site.pair(other_vip="192.0.2.77")
    site.fill(receiver)
    sender.send(200)
    assert select.select(receiver.packets.filenos(), [], [], 10)[0]
    assert 200 not in receiver.read()


def test_forged_icmp_errors_stop_no_advertisement(site: BypassSite) -> None:
    sender, receiver = site.pair()
    quoted = encode_ipv4_header(IPv4Address("224.0.0.18"), receiver.address, 1, 8) + bytes(8)
    unreachable = b"\x03\x02" + checksum(b"\x03\x02" + bytes(6) + quoted).to_bytes(2) + bytes(4) + quoted
    for priority, reads_first in ((20, False), (21, True)):
        sender.packets.unmute()
        with inside(receiver.host.namespace), socket.socket(socket.AF_INET, socket.SOCK_RAW, 1) as icmp:
            icmp.sendto(unreachable, (str(sender.address), 0))
        assert select.select(sender.packets.filenos(), [], [], 10)[0]
        if reads_first:
            sender.read()
        sender.send(priority)
        until(lambda wanted=priority: wanted in receiver.read(), "it arrives")
        assert not select.select(sender.packets.filenos(), [], [], 0)[0]


def test_a_firewall_may_accept_only_tracked_advertisements(site: BypassSite) -> None:
    """Older versions of firewalld write such rules. So the daemon must never exempt its packets with notrack."""
    _, receiver = site.pair()
    receiver.drop("firewall", "input", match="ct state != new")
    site.deliver(2)
    site.fill()
    site.conntrack.is_dropping = False
    site.deliver(3)
    assert receiver.host.run("nft", "list", "tables") == "table inet firewall\n"

"""The monitor of network devices with real changes of devices."""

from __future__ import annotations

import os
import select
import socket
import sys
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass, field
from ipaddress import IPv4Address, IPv6Address, ip_interface
from random import Random

import pytest

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.kernel import netlink
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

pytestmark = pytest.mark.root

PATIENCE = 10.0
SO_MEMINFO = 55
"""Nine numbers of 32 bits. The last one counts dropped messages."""


@dataclass
class Watched:
    net: Net
    host: Host
    links: LinuxLinks
    descriptor: int = -1
    changes: list[tuple[str, InterfaceFacts | None]] = field(default_factory=list)
    removals: list[tuple[str, Address]] = field(default_factory=list)
    state: dict[str, InterfaceFacts] = field(default_factory=dict)

    def start(self) -> None:
        self.state = dict(self.links.dump())
        self.descriptor = self.links.watch(self.changed, lambda *news: self.removals.append(news))

    def changed(self, name: str, facts: InterfaceFacts | None) -> None:
        self.changes.append((name, facts))
        if facts is None:
            self.state.pop(name, None)
        else:
            self.state[name] = facts

    def until(self, true: Callable[[], bool]) -> None:
        deadline = time.monotonic() + PATIENCE
        while not true():
            left = deadline - time.monotonic()
            assert left > 0, f"never came: {self.changes} {self.removals}"
            if select.select([self.descriptor], [], [], left)[0]:
                self.links.read()

    def shrink_buffer(self, size: int) -> None:
        """Let the kernel drop messages when more bytes than this are waiting."""
        with self.second_socket() as monitor:
            monitor.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, size)

    def dropped(self) -> int:
        """How many messages the kernel has dropped."""
        with self.second_socket() as monitor:
            return int.from_bytes(monitor.getsockopt(socket.SOL_SOCKET, SO_MEMINFO, 36)[-4:], sys.byteorder)

    def second_socket(self) -> socket.socket:
        """The socket of the monitor, with a descriptor of its own."""
        return socket.socket(fileno=os.dup(self.descriptor))

    def addresses(self, name: str = "eth0") -> tuple[Address, ...]:
        return tuple(address for address in self.state[name].addresses if address.version == 4)


@pytest.fixture
def watched() -> Iterator[Watched]:
    net = Net()
    try:
        host = net.add_host("a")
        net.add_bridge("lan")
        net.connect(host, "eth0", "lan", "192.0.2.1/24", mac="02:00:00:00:00:0a")
        with inside(host.namespace):
            links = LinuxLinks()
        made = Watched(net, host, links)
        made.start()
        yield made
        links.close()
    finally:
        net.close()


def test_dump(watched: Watched) -> None:
    watched.until(lambda: watched.state["eth0"].up)
    facts = watched.links.dump()["eth0"]
    assert facts.index == watched.host.index("eth0")
    assert facts.mac == bytes.fromhex("02000000000a")
    assert facts.addresses[0] == IPv4Address("192.0.2.1")
    assert (facts.arp, facts.mtu) == (True, 1500)
    lo = watched.links.dump()["lo"]
    assert (lo.arp, lo.mac) == (False, b"")


def test_cable_and_device_down_and_up(watched: Watched) -> None:
    watched.until(lambda: watched.state["eth0"].up)
    watched.net.set_cable(watched.host, "eth0", up=False)
    watched.until(lambda: not watched.state["eth0"].up)
    watched.net.set_cable(watched.host, "eth0", up=True)
    watched.until(lambda: watched.state["eth0"].up)
    watched.host.set_link("eth0", up=False)
    watched.until(lambda: not watched.state["eth0"].up)
    watched.host.set_link("eth0", up=True)
    watched.until(lambda: watched.state["eth0"].up)


def test_a_short_link_failure_is_reported_as_two_changes(watched: Watched) -> None:
    watched.until(lambda: watched.state["eth0"].up)
    watched.changes.clear()
    watched.host.set_link("eth0", up=False)
    watched.host.set_link("eth0", up=True)
    watched.until(lambda: watched.state["eth0"].up and bool(watched.changes))
    states = [facts.up for name, facts in watched.changes if name == "eth0" and facts is not None]
    assert False in states
    assert states[-1]


def test_addresses_have_the_order_of_the_kernel(watched: Watched) -> None:
    first, second, other = IPv4Address("192.0.2.1"), IPv4Address("192.0.2.9"), IPv4Address("198.51.100.1")
    watched.host.add_address("eth0", "192.0.2.9/24")
    watched.host.add_address("eth0", "198.51.100.1/24")
    # Primary addresses come before secondary ones, in any order of creation.
    watched.until(lambda: watched.addresses() == (first, other, second))
    assert watched.removals == []
    watched.host.run("ip", "addr", "del", "198.51.100.1/24", "dev", "eth0")
    watched.until(lambda: watched.addresses() == (first, second))
    assert watched.removals == [("eth0", other)]


def test_losing_the_primary_address(watched: Watched) -> None:
    first, second = IPv4Address("192.0.2.1"), IPv4Address("192.0.2.9")
    watched.host.set_sysctls("net.ipv4.conf.eth0.promote_secondaries=1")
    watched.host.add_address("eth0", "192.0.2.9/24")
    watched.until(lambda: watched.addresses() == (first, second))
    watched.host.run("ip", "addr", "del", "192.0.2.1/24", "dev", "eth0")
    watched.until(lambda: watched.addresses() == (second,))
    assert watched.removals == [("eth0", first)]


def test_an_address_removed_and_added_at_once_is_no_removal(watched: Watched) -> None:
    watched.host.run("ip", "addr", "del", "192.0.2.1/24", "dev", "eth0")
    watched.host.add_address("eth0", "192.0.2.1/24")
    watched.host.add_address("eth0", "203.0.113.1/24")
    watched.until(lambda: IPv4Address("203.0.113.1") in watched.addresses())
    assert watched.removals == []


def test_rename(watched: Watched) -> None:
    before = watched.state["eth0"]
    watched.host.run("ip", "link", "set", "eth0", "down")
    watched.host.run("ip", "link", "set", "eth0", "name", "wan0")
    watched.until(lambda: "wan0" in watched.state and "eth0" not in watched.state)
    assert watched.state["wan0"].index == before.index
    assert ("eth0", None) in watched.changes
    assert watched.addresses("wan0") == (IPv4Address("192.0.2.1"),)


def test_delete_and_create_again(watched: Watched) -> None:
    old = watched.state["eth0"].index
    watched.host.run("ip", "link", "del", "eth0")
    watched.until(lambda: "eth0" not in watched.state)
    assert watched.changes[-1] == ("eth0", None)
    assert ("eth0", IPv4Address("192.0.2.1")) in watched.removals
    watched.net.plug(watched.host, "eth0", "lan")
    watched.until(lambda: "eth0" in watched.state)
    assert watched.state["eth0"].index != old


def test_mac_mtu_and_arp(watched: Watched) -> None:
    watched.host.run("ip", "link", "set", "eth0", "address", "02:00:00:00:00:77", "mtu", "1400", "arp", "off")
    watched.until(lambda: watched.state["eth0"].mtu == 1400)
    watched.until(lambda: watched.state["eth0"].mac == bytes.fromhex("020000000077"))
    watched.until(lambda: not watched.state["eth0"].arp)


def test_leaving_a_bridge_is_not_a_deletion(watched: Watched) -> None:
    watched.host.run("ip", "link", "add", "br0", "type", "bridge")
    watched.host.run("ip", "link", "set", "eth0", "master", "br0")
    watched.host.run("ip", "link", "set", "eth0", "nomaster")
    watched.host.run("ip", "link", "del", "br0")
    watched.until(lambda: "br0" not in watched.state and ("br0", None) in watched.changes)
    assert ("eth0", None) not in watched.changes
    assert "eth0" in watched.state


def test_a_tentative_address_is_not_usable_yet(watched: Watched) -> None:
    mine = IPv6Address("2001:db8::77")
    watched.until(lambda: watched.state["eth0"].up)
    watched.host.run("ip", "addr", "add", "2001:db8::77/64", "dev", "eth0")
    watched.until(lambda: mine in watched.state["eth0"].addresses)
    shown = watched.host.run("ip", "-6", "addr", "show", "dev", "eth0", "to", "2001:db8::77")
    assert "tentative" not in shown


def test_changes_between_the_list_and_the_watch_are_not_lost(watched: Watched) -> None:
    with inside(watched.host.namespace):
        links = LinuxLinks()
    try:
        second = Watched(watched.net, watched.host, links)
        second.state = dict(links.dump())
        watched.host.add_address("eth0", "192.0.2.9/24")
        second.descriptor = links.watch(second.changed, lambda *news: second.removals.append(news))
        second.until(lambda: IPv4Address("192.0.2.9") in second.addresses())
    finally:
        links.close()


def test_a_device_that_was_made_again_before_the_list_keeps_its_new_index(watched: Watched) -> None:
    with inside(watched.host.namespace):
        links = LinuxLinks()
    try:
        for _ in range(2):
            watched.host.run_ip(
                "link add made type veth peer name other", "link set made up", "link set made down", "link delete made"
            )
        watched.host.run_ip("link add made type veth peer name other", "link set other up")
        second = Watched(watched.net, watched.host, links)
        second.start()
        watched.host.set_link("made", up=True)
        second.until(lambda: second.state["made"].up)
        assert {facts and facts.index for name, facts in second.changes if name == "made"} == {
            watched.host.index("made")
        }
    finally:
        links.close()


def follows(watched: Watched) -> bool:
    """Whether the monitor has the same addresses in the same order as a new one. The kernel reports IPv6 late."""
    while select.select([watched.descriptor], [], [], 0)[0]:
        watched.links.read()
    with inside(watched.host.namespace):
        fresh = LinuxLinks()
    expected = fresh.dump()["eth0"].addresses
    fresh.close()
    return watched.state["eth0"].addresses == expected


def test_the_order_stays_that_of_the_kernel_after_random_changes(watched: Watched) -> None:
    """The monitor computes the order from the changes. A new monitor reads it from the kernel."""
    random = Random(1)
    addresses = [f"10.{net}.0.{host}/{length}" for net in (1, 2) for host in (1, 2, 3) for length in (16, 24, 32)]
    addresses += [f"2001:db8:{net}::{host}/64" for net in (1, 2) for host in (1, 2)]
    for promote in (1, 0):
        watched.host.set_sysctls(f"net.ipv4.conf.eth0.promote_secondaries={promote}")
        for _ in range(8):
            lines = []
            for _ in range(20):
                scope = random.choice(["", " scope link"])
                address = random.choice(addresses)
                options = " nodad" if ":" in address else scope
                lines.append(random.choice([f"addr add {address} dev eth0{options}", f"addr del {address} dev eth0"]))
            watched.host.run("sh", "-c", f"printf '%s\\n' '{chr(10).join(lines)}' | ip -force -batch -", check=False)
            until(lambda: follows(watched), "the state is that of the kernel")


def test_a_full_receive_buffer_loses_no_change(watched: Watched) -> None:
    watched.shrink_buffer(2304)
    lines = [f"addr add 10.9.{number // 200}.{number % 200 + 1}/32 dev eth0" for number in range(400)]
    lines += ["addr del 192.0.2.1/24 dev eth0", "link add eth5 type veth peer name eth6", "link set eth0 mtu 1300"]
    watched.host.run("sh", "-c", f"printf '%s\\n' '{chr(10).join(lines)}' | ip -batch -")
    assert watched.dropped(), "no message was lost, so this tests nothing"
    watched.until(lambda: len(watched.addresses()) == 400 and watched.state["eth0"].mtu == 1300)
    assert watched.removals == [("eth0", IPv4Address("192.0.2.1"))]
    assert {"eth5", "eth6"} <= set(watched.state)


def test_devices_that_swap_names_are_known_after_a_loss(watched: Watched, monkeypatch: pytest.MonkeyPatch) -> None:
    watched.host.run("ip", "link", "add", "eth5", "type", "veth", "peer", "name", "eth6")
    # The link state and the link-local address of eth0 must not change by themselves during the comparison.
    watched.host.set_sysctls("net.ipv6.conf.eth0.disable_ipv6=1")
    watched.until(lambda: {"eth5", "eth6"} <= set(watched.state) and watched.state["eth0"].up)
    for old, new in (("eth5", "old"), ("eth6", "eth5"), ("old", "eth6")):
        watched.host.run("ip", "link", "set", old, "name", new)
    monkeypatch.setattr(netlink.Monitor, "read", lambda monitor: ([], True))  # all messages are lost
    watched.links.read()
    assert watched.state == watched.links.dump()


def test_a_wait_for_the_cpu_does_not_shorten_a_read(watched: Watched, monkeypatch: pytest.MonkeyPatch) -> None:
    """After a reload, an instance would get the index of a deleted VMAC device, and enter FAULT."""
    monkeypatch.setattr(netlink, "_MAX_READ_TIME", 0)
    watched.host.run_ip(*(f"link set eth0 mtu {mtu}" for mtu in range(1300, 1321)))
    watched.links.read()
    assert watched.state["eth0"].mtu == 1320


def test_old_messages_do_not_replace_the_state_after_a_loss(watched: Watched, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(netlink, "_MAX_READ_TIME", 0)
    monkeypatch.setattr(netlink, "_MIN_READ_MESSAGES", 1)  # one message in each call
    watched.shrink_buffer(16_384)
    lines = ["addr add 10.9.0.1/32 dev eth0", "link set eth0 mtu 1300"]
    lines += [f"addr add 10.9.1.{number}/32 dev eth0" for number in range(1, 200)]
    lines += ["link set eth0 mtu 1200"]
    watched.host.run("sh", "-c", f"printf '%s\\n' '{chr(10).join(lines)}' | ip -batch -")
    watched.until(lambda: len(watched.addresses()) == 201)
    while select.select([watched.descriptor], [], [], 0)[0]:
        watched.links.read()
    assert watched.state["eth0"].mtu == 1200


def test_own_addresses_are_read_on_request(watched: Watched) -> None:
    mine, other, last = (IPv4Address(f"198.51.100.{number}") for number in (1, 2, 3))
    with inside(watched.host.namespace):
        addresses = LinuxAddresses()
        links = LinuxLinks(addresses.port)

    def add(address: IPv4Address) -> None:
        with inside(watched.host.namespace):
            assert addresses.add([VirtualAddress(interface=ip_interface(f"{address}/32"), dev="eth0")]) == []

    again = Watched(watched.net, watched.host, links)
    again.start()
    try:
        again.until(lambda: again.state["eth0"].up)
        add(mine)
        links.touch(["eth0"])
        again.host.run("ip", "link", "set", "eth0", "mtu", "1400")
        again.until(lambda: again.state["eth0"].mtu == 1400)
        assert mine not in again.addresses(), "nobody asked for it yet"
        while links.catch_up():
            pass
        assert mine in again.addresses()

        # An address that is removed before it was read is reported nevertheless.
        add(other)
        links.touch(["eth0"])
        again.host.run("ip", "addr", "del", f"{other}/32", "dev", "eth0")
        again.until(lambda: ("eth0", other) in again.removals)
        assert not links.catch_up()

        # Also if its device is removed.
        add(last)
        links.touch(["eth0"])
        again.host.run("ip", "link", "del", "eth0")
        again.until(lambda: "eth0" not in again.state)
        assert ("eth0", last) in again.removals
    finally:
        links.close()
        addresses.close()

"""Programs that were written for earlier releases change the kernel as they did."""

from __future__ import annotations

import json
from collections.abc import Iterator
from contextlib import closing
from ipaddress import ip_interface

import pytest

from pyvrrp.kernel.addresses import LinuxAddresses
from pyvrrp.kernel.uplink import Uplink
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from tests.topology.helpers.net import Host, Net, inside

pytestmark = pytest.mark.root
FOREVER = 2**32 - 1


@pytest.fixture
def host() -> Iterator[Host]:
    with closing(Net()) as net:
        net.switch.run_ip("link add eth1 address 02:00:00:00:00:01 type veth", "link set eth1 up")
        yield net.switch


def virtual(number: int, *, track: bool = True) -> VirtualAddress:
    return VirtualAddress(interface=ip_interface(f"192.0.2.{number}/32"), dev="eth1", track=track)


def lifetimes(host: Host) -> dict[int, int]:
    """By the last byte of each IPv4 address."""
    (link,) = json.loads(host.run("ip", "-json", "-4", "address", "show", "dev", "eth1"))
    return {int(entry["local"].split(".")[-1]): entry["valid_life_time"] for entry in link["addr_info"]}


def test_loans_are_renewed_a_few_at_a_time(host: Host) -> None:
    lent, untracked, removed = [virtual(number) for number in range(1, 21)], virtual(30, track=False), virtual(31)
    host.run_ip("address add 192.0.2.1/32 dev eth1")
    with inside(host.namespace), closing(LinuxAddresses()) as addresses:
        assert addresses.add([*lent, untracked], loan=200) == addresses.add([removed], 200) == []
        assert addresses.add([virtual(40)]) == addresses.remove([removed]) == []
        assert max(lifetimes(host)[number] for number in range(2, 21)) <= 200
        host.run_ip("address del 192.0.2.30/32 dev eth1")
        addresses.forget("eth1", untracked.address)
        assert [addresses.renew(500), addresses.renew(loan=500)] == [True, False]
    found = lifetimes(host)
    assert found.keys() == {*range(1, 21), 40}
    assert all(200 < found[number] <= 500 for number in range(2, 21))
    assert found[40] == FOREVER


async def test_the_class_for_loans_lengthens_them_for_a_handover(host: Host) -> None:
    from pyvrrp.daemon.vrrp.loans import Loans

    with inside(host.namespace), closing(LinuxAddresses()) as addresses:
        loans = Loans(addresses, lambda: 1_000_000, lambda: None, lambda: False)
        loans.configure(Config())
        assert loans.add([virtual(1)]) == []
        loans.hand_over(True)
        loans.stop()
    assert 7 < lifetimes(host)[1] <= 60


def test_an_uplink_gives_the_mac_address_back(host: Host) -> None:
    def mac() -> str:
        return json.loads(host.run("ip", "-json", "link", "show", "eth1"))[0]["address"]

    with inside(host.namespace), closing(Uplink("eth1", "dhcp-eth1", bytes.fromhex("525400123456"))) as uplink:
        uplink.prepare(use=True)
        shared = mac()
        uplink.remove()
    assert (shared, mac()) == ("52:54:00:12:34:56", "02:00:00:00:00:01")

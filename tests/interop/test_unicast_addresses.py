"""Unicast: which address of which machine the advertisements come from."""

from __future__ import annotations

import pytest

from tests.interop.conftest import Pair
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import VIP, Lab, instance, master_down

pytestmark = pytest.mark.root

FIRST = {4: "192.0.2.{}/24", 6: "2001:db8:0:1::{}/64"}
SECOND = {4: "192.0.2.20{}/24", 6: "2001:db8:0:1::beef:{}/64"}
VIPS = {4: f"{VIP}/24", 6: "2001:db8:0:1::100/64"}


def conf(program: str, number: int, own: str, peer: str, family: int) -> str:
    """The configuration of a director. keepalived needs unicast_src_ip."""
    source = f"unicast_src_ip {own.format(number).partition('/')[0]}\n" if program == KEEPALIVED else ""
    more = f"{source}unicast_peer {{\n{peer.format(3 - number).partition('/')[0]}\n}}"
    return instance(priority=250 - 50 * number, vips=(VIPS[family],), more=more)


@pytest.mark.parametrize("family", [4, 6])
@pytest.mark.parametrize("named", [FIRST, SECOND], ids=["first", "second"])
@pytest.mark.normal_priority
def test_a_peer_can_use_any_address_of_the_interface(
    peaceful: Lab, pair: Pair, family: int, named: dict[int, str]
) -> None:
    lab = peaceful
    for number, host in enumerate(lab.hosts.values(), 1):
        for address in (FIRST, SECOND)[family == 4 :]:  # the lab has given them the first one for IPv4
            options = ["nodad"] if family == 6 else []
            host.run("ip", "addr", "add", address[family].format(number), "dev", "eth0", *options)
    address = named[family]
    vip = VIPS[family].partition("/")[0]
    lab.start("d1", pair.d1, conf(pair.d1, 1, address, address, family))
    lab.until_master("d1", vip)
    lab.start("d2", pair.d2, conf(pair.d2, 2, address, address, family))
    lab.until_backup("d2")
    lab.until_master("d1", vip, lasting=4 * master_down(100))  # d2 receives its advertisements
    seen = {advert.source for advert in lab.tap.adverts() if advert.priority == 200}
    assert seen == {(FIRST if pair.d1 != KEEPALIVED else named)[family].format(1).partition("/")[0]}
    lab.stop("d1")
    lab.until_master("d2", vip)


def test_link_local_peers(peaceful: Lab, pair: Pair) -> None:
    """Both send from their link-local address and listen on it."""
    lab = peaceful
    for number, host in enumerate(lab.hosts.values(), 1):
        host.run("ip", "addr", "add", FIRST[6].format(number), "dev", "eth0", "nodad")
        lab.until(
            lambda host=host: "fe80::" in host.run("ip", "-6", "addr", "show", "dev", "eth0", "-tentative"),
            what="link-local addresses",
        )
    vip = VIPS[6].partition("/")[0]
    for name, program in zip(lab.hosts, pair, strict=True):
        number = int(name[1:])
        more = f"unicast_peer {{\nfe80::ff:fe00:{3 - number}\n}}"
        lab.start(name, program, instance(priority=250 - 50 * number, vips=(VIPS[6],), more=more))
        lab.until_master("d1", vip)
    lab.until_backup("d2")
    lab.until_master("d1", vip, lasting=4 * master_down(100))  # d2 receives its advertisements
    assert {advert.source for advert in lab.tap.adverts() if advert.priority == 200} == {"fe80::ff:fe00:1"}


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_a_file_copied_from_the_other_director(peaceful: Lab, program: str) -> None:
    """`unicast_src_ip` names d1. d2 must not become master with it: each one would wait for the other one's packets."""
    lab = peaceful
    copied = instance(more=f"unicast_src_ip {lab.address('d1')}\nunicast_peer {{\n{lab.address('d2')}\n}}")
    lab.start("d1", program, copied)
    lab.until_master("d1")
    lab.start("d2", program, copied)
    lab.until(lambda: "Entering FAULT STATE" in lab.daemons["d2"].log(), what="d2 is in FAULT")
    lab.holds_for(lambda: lab.holders() == ["d1"], seconds=2 * master_down(100), what="only d1 is master")
    if program == OURS:
        log = lab.daemons["d2"].log()
        assert f"no source address: {lab.address('d1')} is not on any interface of this machine" in log

"""All options of virtual addresses: the kernel has the same addresses with pyvrrpd and with keepalived."""

from __future__ import annotations

import json
import time
from typing import Any

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import VIP, Lab, instance

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

ADVERTISED = (
    f"{VIP}/24 brd 192.0.2.255 dev eth0 label eth0:vip",
    "192.0.2.101",
    "192.0.2.102/32 scope link",
    "192.0.2.103/24 brd +",
    "192.0.2.104/32 scope host",
    "192.0.2.105/32 scope site",
    "192.0.2.106/32 scope 7",
    "198.51.100.77/24 dev eth1",
    "10.1.1.1 peer 10.1.1.2 dev eth0",
    "10.1.2.1 peer 10.1.2.2 label eth0:p scope link",
    "10.2.0.1/30 brd -",
    "10.2.1.1/24 noprefixroute",
    "10.2.2.1/24 label eth0:x scope link",
    "10.2.3.1/24 brd 10.2.3.9 dev eth1 label eth1:1",
    "10.2.4.1/24 scope nowhere",
    "10.2.5.1/24 preferred_lft 500",
    "10.2.6.1/24 mngtmpaddr",
    "10.2.7.1/24 home",
    "10.2.8.1/24 no_track",
    "10.2.9.1/24 -nodad",
    "10.2.10.1/31",
    "10.2.11.1/8",
)
EXCLUDED = (
    "2001:db8::1/64",
    "2001:db8::2",
    "2001:db8::3/64 home",
    "2001:db8::4/64 -nodad",
    "2001:db8::5/64 preferred_lft 3000",
    "2001:db8::6/64 preferred_lft forever",
    "2001:db8::7/64 noprefixroute",
    "2001:db8::8/64 preferred_lft 0",
    "2001:db8::9 preferred_lft 100",
    "2001:db8::a/64 mngtmpaddr",
    "2001:db8::b peer 2001:db8:1::1",
    "2001:db8::c/64 dev eth1 home noprefixroute",
    "2001:db8::d/128 preferred_lft forever",
    "2001:db8::e/64 scope link",
    "2001:db8::f/64 label eth0:6",
    "fe80::77/64",
    "fe80::78",
    "203.0.113.9/24 dev eth1 noprefixroute",
)
STATIC = (
    "10.3.0.1/24 dev eth0",
    "10.3.1.1/24 dev eth1 brd + label eth1:s",
    "10.3.2.1 peer 10.3.2.2 dev eth0",
    "10.3.3.1/24 dev eth0 no_track",
    "10.3.4.1/24 dev eth0 track_group G",
    "10.3.5.1/24 scope link dev eth0",
    "10.3.6.1/24",
    "2001:db8:3::1/64 dev eth1 home",
    "2001:db8:3::2 dev eth0",
)


def found(lab: Lab, name: str) -> dict[str, dict[str, Any]]:
    """The output of `ip` for each address, without the seconds that are left of a preferred_lft."""
    before = {"127.0.0.1", "::1", lab.address(name, 0), lab.address(name, 1), f"fe80::ff:fe00:{name[1:]}"}
    before.add(f"fe80::ff:fe00:10{name[1:]}")
    addresses: dict[str, dict[str, Any]] = {}
    for device in json.loads(lab.hosts[name].run("ip", "-j", "-d", "addr")):
        for info in device.get("addr_info", []):
            text = info["local"]
            if text not in before:
                lives = {"preferred_life_time": 1} if 0 < info["preferred_life_time"] < 2**32 - 1 else {}
                addresses[text] = info | lives | {"dev": device["ifname"]}
                addresses[text].pop("tentative", None)  # of -nodad, for a second
    return addresses


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_addresses_have_the_same_options_as_in_keepalived(lab: Lab) -> None:
    excluded, static = "\n".join(EXCLUDED), "\n".join(STATIC)
    more = f"virtual_ipaddress_excluded {{\n{excluded}\n}}\n"
    always = f"track_group G {{\ngroup {{\nVI_1\n}}\n}}\nstatic_ipaddress {{\n{static}\n}}\n"
    lab.set_isolated(True)
    for name, program in (("d1", OURS), ("d2", KEEPALIVED)):
        lab.start(name, program, always, instance(priority=150, vips=ADVERTISED, more=more))
    everything = len(ADVERTISED) + len(EXCLUDED) + len(STATIC)
    for name in ("d1", "d2"):
        lab.until(lambda n=name: len(found(lab, n)) == everything, what=f"all are on {name}")  # type: ignore[misc]
    ours, theirs = found(lab, "d1"), found(lab, "d2")
    for text, line in theirs.items():
        assert ours[text] == line, text
    lab.stop("d1")
    assert found(lab, "d1") == {}, "keepalived leaves those with a peer"


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_use_vmac_addr(lab: Lab, program: str) -> None:
    """use_vmac_addr."""
    more = "use_vmac\n use_vmac_addr\n"
    lab.start("d1", program, instance(priority=150, vips=(f"{VIP}/24", "198.51.100.100/24 dev eth1"), more=more))
    mac = "00:00:5e:00:01:33"
    lab.until(lambda: lab.taps[1].garps("198.51.100.100", mac=mac), what="announced on the other segment")
    assert not lab.taps[1].garps("198.51.100.100", mac=lab.mac("d1", 1))
    assert lab.tap.garps(VIP, mac=mac)


def test_a_refused_address_is_logged_once_and_not_announced(lab: Lab) -> None:
    """Its scope differs from that of an existing address in the same network. The other addresses work."""
    lab.start("d1", OURS, instance(priority=150, vips=(f"{VIP}/24", "192.0.2.104/24 scope host")))
    lab.until_master("d1")
    line = "add 192.0.2.104/24 to eth0: "
    lab.until(lambda: line in lab.daemons["d1"].log(), what="the refusal is logged")
    lab.until(lambda: len(lab.adverts("d1")) > 25, what="it has been tried again")
    assert lab.daemons["d1"].log().count(line) == 1
    assert lab.garps("d1")
    assert not lab.garps("d1", "192.0.2.104")
    shown = lab.daemons["d1"].instance("VI_1")["addresses"]
    assert [entry["present"] for entry in shown] == [True, False]


REPEATED = {
    "ipv4": (f"{VIP}/24", "10.9.0.1/24", f"{VIP}/24", "10.9.0.2", "10.9.0.1/32", "10.9.0.2 dev eth0 label eth0:1", VIP),
    "ipv6": ("fe80::100/64", "2001:db8::1/64", "2001:db8::1/64", "2001:db8::2", "2001:db8::1/128", "fe80::100/64"),
}


@pytest.mark.parametrize("vips", REPEATED.values(), ids=REPEATED)
def test_repeated_addresses_are_advertised_and_added_as_by_keepalived(lab: Lab, vips: tuple[str, ...]) -> None:
    """keepalived 2.2.7 refuses advertisements with another number of addresses."""
    first = vips[0].partition("/")[0]
    excluded = "virtual_ipaddress_excluded {\n 10.8.0.1/24\n 10.8.0.1/24\n 10.8.0.1/32\n 10.9.0.1/16\n }"

    def added(name: str) -> set[str]:
        """The addresses with their prefix lengths and labels."""
        (device,) = json.loads(lab.hosts[name].run("ip", "-j", "addr", "show", "eth0"))
        entries = (info for info in device["addr_info"] if info["local"] in found(lab, name))
        return {f"{info['local']}/{info['prefixlen']} {info.get('label')}" for info in entries}

    lab.start("d2", KEEPALIVED, instance(priority=100, vips=vips, more=excluded))
    lab.until_master("d2", first, lasting=0.3)
    lab.until(lambda: lab.garps("d2", first), what="d2 has added the excluded addresses too")
    theirs = added("d2")
    lab.start("d1", OURS, instance(priority=150, vips=vips, more=excluded))
    lab.until_master("d1", first, lasting=1)
    assert added("d1") == theirs
    assert len({advert.addresses for advert in lab.tap.adverts()}) == 1
    lab.stop("d1")
    assert found(lab, "d1") == {}


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_the_source_of_advertisements_stays_when_the_interface_gets_other_addresses(lab: Lab, program: str) -> None:
    """The kernel lists addresses with a narrower scope first."""
    static = "static_ipaddress {\n 10.3.5.1/24 scope link dev eth0\n}\n"
    lab.start("d1", program, static, instance(more=f"unicast_peer {{\n {lab.address('d2')}\n }}"))
    lab.until_master("d1")
    for address, scope in (("169.254.7.1/16", "link"), ("10.3.6.1/32", "host"), ("10.3.7.1/24", "global")):
        lab.hosts["d1"].run("ip", "addr", "add", address, "dev", "eth0", "scope", scope)
    for step in (lambda _: time.time(), lab.reload):
        since = step("d1")
        lab.until(lambda since=since: len(lab.tap.adverts(since=since)) > 10, what="it advertises")  # type: ignore[misc]
    assert {advert.source for advert in lab.tap.adverts()} == {lab.address("d1")}


def test_a_global_address_is_preferred_as_source(lab: Lab) -> None:
    """keepalived takes the first address that the kernel lists at its start."""
    lab.hosts["d1"].run("ip", "addr", "add", "169.254.7.1/16", "dev", "eth0", "scope", "link")
    lab.start("d1", OURS, instance())
    lab.until(lab.tap.adverts, what="it advertises")
    assert {advert.source for advert in lab.tap.adverts()} == {lab.address("d1")}

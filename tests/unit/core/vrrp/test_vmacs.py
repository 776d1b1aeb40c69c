"""The names and settings of VMAC devices, with devices that exist already."""

from __future__ import annotations

from dataclasses import replace
from functools import cache
from ipaddress import ip_interface
from itertools import permutations

import pytest

from pyvrrp.config.load import load
from pyvrrp.core.vrrp.index import instances_by_key
from pyvrrp.core.vrrp.vmacs import (
    FoundDevice,
    choose_names,
    device_families,
    device_settings,
    is_usable,
    purposes,
    saved_purposes,
    vmac_settings,
)
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.vmac import DeviceKind, Vmac, virtual_mac
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.supervision.reload.overrides import renamed_failovers
from tests.linear import Life, assert_linear
from tests.unit.config.helpers.files import source

MAC = virtual_mac(5, 4)
WANTED = Vmac(name="vrrp.5", parent="eth0", family=4, mac=MAC)
GOOD = FoundDevice(index=7, kind="macvlan", parent="eth0", mode="private", mac=MAC)
OTHER = FoundDevice(index=8, kind="dummy", parent="", mode="", mac=bytes(6))


def config(vmac: Vmac = WANTED) -> Config:
    address = VirtualAddress(interface=ip_interface("192.0.2.100/24"), dev=vmac.name)
    elsewhere = VirtualAddress(interface=ip_interface("192.0.2.101/24"), dev="eth1")
    return Config(
        vrrp_instances=(
            VrrpInstance(
                name="V",
                interface="eth0",
                virtual_router_id=5,
                virtual_ipaddress=(address, elsewhere),
                vmac=vmac,
                promote_secondaries=True,
            ),
        )
    )


def names(config: Config) -> list[str]:
    instance = config.vrrp_instances[0]
    assert instance.vmac is not None
    return [instance.vmac.name, *(address.dev for address in instance.addresses)]


def test_a_free_name_is_used() -> None:
    assert choose_names(config(), {"eth0": OTHER}) is not None
    assert names(choose_names(config(), {"eth0": OTHER})) == ["vrrp.5", "vrrp.5", "eth1"]


def test_an_existing_device_with_the_right_settings_is_used() -> None:
    assert names(choose_names(config(), {"theirs": GOOD})) == ["theirs", "theirs", "eth1"]
    named = Vmac(name="mine", parent="eth0", family=4, mac=MAC, named=True)
    assert names(choose_names(config(named), {"theirs": GOOD}))[0] == "mine"


def test_a_device_of_another_kind_keeps_its_name() -> None:
    assert names(choose_names(config(), {"vrrp.5": OTHER})) == ["vrrp1.5", "vrrp1.5", "eth1"]
    assert names(choose_names(config(), {"vrrp.5": OTHER, "vrrp1.5": OTHER}))[0] == "vrrp2.5"


def test_a_macvlan_with_other_settings_is_replaced() -> None:
    wrong = FoundDevice(index=7, kind="macvlan", parent="eth0", mode="bridge", mac=MAC)
    assert not is_usable(WANTED, wrong)
    assert names(choose_names(config(), {"vrrp.5": wrong}))[0] == "vrrp.5"


def block(name: str, device: str, vip: str, more: str = "use_vmac") -> str:
    head = f"vrrp_instance {name} {{\nversion 3\ninterface {device}\nvirtual_router_id 5\n"
    return f"{head}{more}\nvirtual_ipaddress {{\n{vip}\n}}\n}}\n"


@cache
def read(*blocks: str) -> Config:
    return load(source("".join(blocks))).config


def kernel(running: Config) -> dict[str, FoundDevice]:
    return {
        vmac.name: FoundDevice(7, vmac.kind.value, vmac.parent, vmac.mode.value, vmac.mac or bytes(6))
        for instance in running.vrrp_instances
        for vmac in instance.vmacs
    }


def reloaded(running: Config, *blocks: str) -> Config:
    return choose_names(read(*blocks), kernel(running), purposes(running))


def devices(config: Config) -> dict[str, list[str]]:
    return {instance.name: [vmac.name for vmac in instance.vmacs] for instance in config.vrrp_instances}


FOUR, SIX, INSIDE = block("A", "eth0", "10.0.0.1"), block("B", "eth0", "fe80::1"), block("C", "eth1", "10.1.0.1")
SAME_ID = {
    "VMACs": (FOUR, SIX, INSIDE),
    "ipvlans": (
        block("A", "eth0", "10.0.0.1", "use_ipvlan 10.0.0.9"),
        block("B", "eth0", "fe80::1", "use_ipvlan"),
        block("C", "eth1", "10.1.0.1", "use_ipvlan 10.1.0.9"),
    ),
    "VMACs for addresses": (block("A", "eth0", "10.2.0.1 dev eth2", "use_vmac\nuse_vmac_addr"), SIX, INSIDE),
}


@pytest.mark.slow
@pytest.mark.parametrize("blocks", SAME_ID.values(), ids=list(SAME_ID))
def test_running_devices_keep_their_names_whatever_is_added_removed_or_reordered(blocks: tuple[str, ...]) -> None:
    files = [file for length in (1, 2, 3) for file in permutations(blocks, length)]
    for old, new in permutations(files, 2):
        running = read(*old)
        assert choose_names(running, {}) is running, "a fresh start has the names of the file"
        after = reloaded(running, *new)
        before = {instance.name: instance for instance in running.vrrp_instances}
        assert all(before.get(instance.name, instance) == instance for instance in after.vrrp_instances)
        assert len(purposes(after)) == sum(len(instance.vmacs) for instance in after.vrrp_instances)
        saved = {name: str(purpose) for name, purpose in purposes(after).items()}
        assert choose_names(read(*new), kernel(after), saved_purposes(saved, read(*new))) == after, "after a restart"
        assert choose_names(after, kernel(running), purposes(running)) == after, "the worker agrees"


@pytest.mark.slow
def test_many_devices_with_one_id_get_their_names_in_linear_time() -> None:
    def life(count: int) -> Life:
        blocks = [block(f"I{n}", f"eth{n}", f"10.{n // 250}.{n % 250}.1") for n in range(2 * count)]
        running, new = read(*blocks[count:]), read(*blocks)
        return [("new ones come first", lambda: choose_names(new, kernel(running), purposes(running)))]

    assert_linear(life, few=40)


def test_a_device_keeps_its_name_while_its_parent_is_missing() -> None:
    assert devices(choose_names(read(INSIDE), {}, purposes(read(FOUR, INSIDE)))) == {"C": ["vrrp1.5"]}


def test_a_new_device_gets_the_next_name_of_keepalived() -> None:
    assert devices(reloaded(read(SIX), FOUR, SIX)) == {"A": ["vrrp1.5"], "B": ["vrrp.5"]}
    assert devices(choose_names(read(SIX, INSIDE), {"vrrp.5": OTHER})) == {"B": ["vrrp6.5"], "C": ["vrrp1.5"]}


def test_the_vmac_of_another_daemon_is_not_replaced() -> None:
    assert devices(choose_names(read(INSIDE), kernel(read(FOUR)))) == {"C": ["vrrp1.5"]}


def test_another_mac_address_does_not_change_the_name() -> None:
    running = reloaded(read(FOUR, INSIDE), INSIDE)
    assert devices(reloaded(running, block("C", "eth1", "10.1.0.1", "use_vmac 02:00:00:00:00:01"))) == devices(running)


def test_an_instance_on_another_interface_starts_again_with_the_same_name() -> None:
    running = read(FOUR)
    after = reloaded(running, block("A", "eth1", "10.0.0.1"))
    assert devices(after) == {"A": ["vrrp.5"]}
    before = instances_by_key(running)
    assert before.keys().isdisjoint(instances_by_key(after, before))


def test_a_name_in_the_file_comes_before_that_of_a_running_device() -> None:
    after = reloaded(read(FOUR), FOUR, block("C", "eth1", "10.1.0.1", "use_vmac vrrp.5"))
    assert devices(after) == {"A": ["vrrp1.5"], "C": ["vrrp.5"]}


@pytest.mark.parametrize("written", ["vrrp.5", "vrrp1.5"], ids=["as after a start", "as it runs"])
def test_routes_and_rules_follow_the_name(written: str) -> None:
    route = f"10.9.0.0/24 dev {written}"
    more = f"use_vmac\nvirtual_routes {{\n{route}\n}}\nvirtual_rules {{\niif {written} table 7 priority 9\n}}"
    edited = block("C", "eth1", "10.1.0.1", more)
    for blocks in ([edited], [edited, FOUR]):
        instance = reloaded(read(FOUR, INSIDE), *blocks).vrrp_instances[0]
        assert [entry.devices for entry in (*instance.virtual_routes, *instance.virtual_rules)] == [("vrrp1.5",)] * 2
    alone = reloaded(read(FOUR, INSIDE), INSIDE, f"static_routes {{\n{route}\n}}\n")
    assert alone.static_routes[0].dev == "vrrp1.5"


def test_a_failover_stays_with_its_instance() -> None:
    before = renamed_failovers({"A": "on"}, read(FOUR, INSIDE), read(FOUR, INSIDE))
    assert renamed_failovers({"A": "on"}, read(FOUR, INSIDE), read(INSIDE, FOUR)) == before


def test_fits() -> None:
    assert is_usable(WANTED, GOOD)
    for change in ({"parent": "eth1"}, {"mode": "vepa"}, {"mac": bytes(6)}, {"kind": "ipvlan"}):
        fields = {"index": 7, "kind": "macvlan", "parent": "eth0", "mode": "private", "mac": MAC, **change}
        assert not is_usable(WANTED, FoundDevice(**fields))  # type: ignore[arg-type]
    ipvlan = Vmac(name="vrrp.5", parent="eth0", family=4, kind=DeviceKind.IPVLAN)
    assert is_usable(ipvlan, FoundDevice(index=7, kind="ipvlan", parent="eth0", mode="private", mac=b"\x02\0\0\0\0\1"))


def test_settings() -> None:
    assert device_settings(config()) == {
        "net/ipv4/conf/eth0/arp_ignore": "1",
        "net/ipv4/conf/eth0/arp_filter": "1",
    }
    plain = Config(vrrp_instances=(replace(config().vrrp_instances[0], vmac=None),))
    assert device_settings(plain) == {"net/ipv4/conf/eth0/promote_secondaries": "1"}, "not for eth1, as in keepalived"


QUIET = "addr_gen_mode=1 accept_ra=0 autoconf=0"
IPV4 = f"arp_ignore=1 accept_local=1 rp_filter=0 promote_secondaries=1 {QUIET}"


@pytest.mark.parametrize(
    ("vip", "lines", "expected"),
    [
        ("10.0.0.1", "use_vmac", f"{IPV4} disable_ipv6=1"),
        ("10.0.0.1", "use_vmac\nvirtual_ipaddress_excluded {\nfd00::1\n}", f"{IPV4} disable_ipv6=1"),
        ("10.0.0.1", "use_vmac\nvirtual_ipaddress_excluded {\nfd00::1 dev vrrp.5\n}", f"{IPV4} disable_ipv6=0"),
        ("10.0.0.1", "use_vmac\nvirtual_routes {\nfd00::/64 dev vrrp.5\n}", f"{IPV4} disable_ipv6=0"),
        ("fe80::1", "use_vmac", f"arp_ignore=1 {QUIET} disable_ipv6=0"),
        ("10.0.0.1", "virtual_ipaddress_excluded {\nfd00::1 use_vmac\n}", f"arp_ignore=1 {QUIET} disable_ipv6=0"),
        ("fe80::1", "virtual_ipaddress_excluded {\n10.0.0.1 use_vmac\n}", f"{IPV4} disable_ipv6=1"),
        ("10.0.0.1", "use_ipvlan 10.0.0.9", "promote_secondaries=1 disable_ipv6=1"),
        ("fe80::1", "use_ipvlan", "disable_ipv6=0"),
    ],
)
def test_the_settings_of_each_kind_of_device(vip: str, lines: str, expected: str) -> None:
    loaded = read(block("A", "eth0", vip, lines))
    (vmac,) = loaded.vrrp_instances[0].vmacs
    settings = vmac_settings(vmac, device_families(loaded)[vmac.name])
    assert " ".join(f"{path.rpartition('/conf/vrrp.5/')[2]}={value}" for path, value in settings.items()) == expected


@pytest.mark.parametrize("keyword", ["use_vmac", "use_vmac mine"])
def test_two_instances_share_the_device_with_a_mac_address(keyword: str) -> None:
    four = block("A", "eth0", "10.0.0.1", "virtual_ipaddress_excluded {\nfd00::1 use_vmac\n}")
    shared = choose_names(read(four, block("B", "eth0", "fe80::1", keyword)), {})
    (name,) = purposes(shared)
    assert name == ("mine" if "mine" in keyword else "vrrp.5")
    assert [vip.dev for instance in shared.vrrp_instances for vip in instance.addresses] == ["eth0", name, name]

"""The machine's own address in virtual_ipaddress, by mistake. It stays, unless it looks like a leftover."""

from __future__ import annotations

from functools import partial

import pytest

from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.findings import doctor
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import Host

pytestmark = pytest.mark.root

OWN = {"d1": ("192.0.2.1/24", "fd00::1/64"), "d2": ("192.0.2.2/24", "fd00::2/64")}


def with_own(name: str, priority: int) -> str:
    """An instance with both addresses of this director."""
    four, six = OWN[name]
    excluded = f"virtual_ipaddress_excluded {{\n        {six}\n    }}"
    return instance(priority=priority, vips=(f"{VIP}/24", four), more=excluded)


def is_warning(daemon: Daemon) -> bool:
    return "own address" in str(daemon.instance("VI_1")["warnings"])


def has_own(lab: Lab, name: str) -> bool:
    return all(lab.hosts[name].holds(address.partition("/")[0]) for address in OWN[name])


def add(host: Host, address: str) -> None:
    host.run("ip", "addr", "add", address, "dev", "eth0", "nodad")


def test_a_reload_with_the_own_addresses(lab: Lab) -> None:
    for name, (_, six) in OWN.items():
        add(lab.hosts[name], six)
    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(priority=100))
    lab.until_backup("d2")
    for name, priority in (("d1", 150), ("d2", 100)):
        lab.reload(name, with_own(name, priority))
        daemon = lab.daemons[name]
        lab.until(partial(is_warning, daemon), what=f"a warning of {name}")
        said = [
            finding["message"]
            for finding in doctor(lab.hosts[name], "--listen", "0")
            if finding["check"] == "own-address"
        ]
        assert said == [f"{own.partition('/')[0]} is this machine's own address on eth0" for own in OWN[name]]
    lab.until_master("d1")
    lab.holds_for(lambda: has_own(lab, "d1") and has_own(lab, "d2"), seconds=1.5, what="both have their own addresses")
    lab.stop("d1")
    lab.until_master("d2")
    lab.stop("d2")
    assert has_own(lab, "d1")
    assert has_own(lab, "d2")


def test_a_start_with_the_own_address(lab: Lab) -> None:
    """The address of a killed daemon is removed nevertheless, and one that the machine gets later stays."""
    host = lab.hosts["d2"]
    add(host, "fd00::2/64")
    lab.start("d2", OURS, with_own("d2", 100))
    lab.until_master("d2")
    lab.kill("d2")
    assert host.holds(VIP)
    lab.start("d1", OURS, instance(priority=150))
    lab.until(lambda: lab.adverts("d1"), what="d1 is master")
    lab.start("d2", OURS, with_own("d2", 100))
    lab.until(lambda: not host.holds(VIP), what="the new daemon removes the address of the killed one")
    assert has_own(lab, "d2")
    for own in OWN["d2"]:
        host.run("ip", "addr", "del", own, "dev", "eth0")
    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["state"] == "FAULT", what="no address to send from")
    for own in OWN["d2"]:
        add(host, own)
    lab.until(lambda: lab.daemons["d2"].instance("VI_1")["state"] == "BACKUP", what="the end of the fault")
    lab.holds_for(lambda: has_own(lab, "d2"), seconds=1.5, what="its own addresses stay")


@pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)
def test_the_own_address_of_another_interface(lab: Lab) -> None:
    """A BACKUP begins with it, and a MASTER gets it by a reload."""

    def conf(name: str, priority: int) -> str:
        return instance(priority=priority, vips=(f"{VIP}/24", f"{lab.address(name, 1)}/24 dev eth1"))

    def have_own() -> bool:
        return all(host.holds(lab.address(name, 1)) for name, host in lab.hosts.items())

    lab.start("d1", OURS, instance(priority=150))
    lab.until_master("d1")
    lab.start("d2", OURS, conf("d2", 100))
    lab.until_backup("d2")
    lab.reload("d1", conf("d1", 150))
    for name, daemon in lab.daemons.items():
        lab.until(partial(is_warning, daemon), what=f"a warning of {name}")
        assert not [finding for finding in doctor(lab.hosts[name], "--listen", "0") if "addr del" in finding["command"]]
    lab.holds_for(have_own, seconds=1.5, what="both have their own addresses")
    lab.stop("d1")
    lab.stop("d2")
    assert have_own()


LEFT = "2001:db8::100"
EXCLUDED = instance(more=f"virtual_ipaddress_excluded {{\n {LEFT}/64\n }}")
ADVERTISED = instance(vips=("fe80::100/64", f"{LEFT}/64"))


@pytest.mark.parametrize("conf", [ADVERTISED, EXCLUDED], ids=["advertised", "excluded"])
def test_a_backup_removes_a_leftover_that_the_master_has(lab: Lab, conf: str) -> None:
    """It looks like the machine's own address, as after a killed keepalived. The logged command brings it back."""
    host = lab.hosts["d2"]
    lab.start("d1", OURS, conf)
    lab.until(lambda: lab.holders(LEFT) == ["d1"], what="d1 is master")
    add(host, f"{LEFT}/64")
    lab.start("d2", OURS, conf.replace("priority 100", "priority 50\n down_timer_adverts 100"))
    lab.until(lambda: "restore it: " in lab.daemons["d2"].log(), what="the log")
    assert lab.holders(LEFT) == ["d1"]
    host.run("sh", "-c", lab.daemons["d2"].log().partition("restore it: ")[2].partition("\n")[0])
    assert LEFT in host.run("ip", "addr")


def test_a_master_announces_a_leftover_and_removes_it_at_the_stop(lab: Lab) -> None:
    add(lab.hosts["d1"], f"{LEFT}/64")
    lab.start("d1", OURS, EXCLUDED)
    lab.until(lambda: f"Advert on eth0 for {LEFT}" in lab.daemons["d1"].log(), what="it is announced")
    assert not is_warning(lab.daemons["d1"])
    lab.stop("d1")
    assert lab.holders(LEFT) == []


def test_a_director_in_fault_removes_a_leftover(lab: Lab) -> None:
    add(lab.hosts["d1"], f"{LEFT}/64")
    lab.start("d1", OURS, EXCLUDED.replace("priority 100", "track_interface {\n missing0\n }"))
    lab.until(lambda: lab.holders(LEFT) == [], what="d1 removes it")
    assert "Entering MASTER" not in lab.daemons["d1"].log()


def test_an_address_with_our_protocol_is_never_the_own_one(lab: Lab) -> None:
    """A new container has no files of the killed one. The master has another configuration."""
    lab.start("d2", OURS, EXCLUDED)
    lab.until_master("d2")
    lab.kill("d2")
    for file in lab.hosts["d2"].ledgers():
        file.unlink()
    lab.start("d1", OURS, instance(priority=150, vips=(f"{VIP}/24", "192.0.2.101/24")))
    lab.until(lambda: lab.adverts("d1"), what="d1 is master")
    lab.start("d2", OURS, EXCLUDED)
    lab.until(lambda: lab.holders(LEFT) == [], what="d2 removes it")


def test_a_backup_removes_its_own_address_when_the_master_begins_to_advertise_it(lab: Lab) -> None:
    before, calm = instance(vips=("fe80::100/64",)), "priority 50\n down_timer_adverts 100"
    add(lab.hosts["d2"], f"{LEFT}/64")
    lab.start("d1", OURS, before)
    lab.start("d2", OURS, ADVERTISED.replace("priority 100", calm))
    lab.until(lambda: f"{LEFT} is this machine's own address" in lab.daemons["d2"].log(), what="it counts as own")
    lab.reload("d1", ADVERTISED)
    lab.until(lambda: lab.holders(LEFT) == ["d1"], what="only the master has it")


@pytest.mark.parametrize("promote", ["0", "1"])
def test_the_own_address_becomes_the_primary_one_again(lab: Lab, promote: str) -> None:
    """`networkctl reconfigure` removes all addresses, and adds the own one after the virtual one is back."""
    host, setting = lab.hosts["d1"], "net.ipv4.conf.eth0.promote_secondaries"
    host.run("sysctl", "-w", f"{setting}={promote}", "net.ipv4.conf.all.promote_secondaries=0")
    lab.start("d1", OURS, instance(more=f"virtual_routes {{\n 10.9.0.0/16 dev eth0 src {VIP}\n }}"))
    lab.until_master("d1")
    script = (
        f"ip -4 addr flush dev eth0; until ip addr | grep -q {VIP}; do :; done; ip addr add {OWN['d1'][0]} dev eth0"
    )
    host.run("sh", "-c", script)
    lab.until(lambda: f"{VIP}/24 scope global secondary" in host.run("ip", "addr"), what="the order is right")
    lab.until(lambda: "10.9.0.0/16" in host.run("ip", "route"), what="the route is back")
    lab.until(lambda: host.run("sysctl", "-n", setting).strip() == promote, what="the setting is as before")
    lab.stop("d1")
    assert host.holds(lab.address("d1"))


def test_a_vip_with_another_prefix_length_stays_and_is_named(lab: Lab) -> None:
    """keepalived keeps it too."""
    host = lab.hosts["d2"]
    host.run("ip", "addr", "add", f"{VIP}/24", "dev", "eth0")
    lab.start("d1", OURS, instance(priority=150, vips=(VIP,)))
    lab.start("d2", OURS, instance(vips=(VIP,), more="down_timer_adverts 100"))
    lab.until_backup("d2")
    daemon = lab.daemons["d2"]
    assert "another prefix length" in str(daemon.instance("VI_1")["warnings"])
    assert any(finding["message"].endswith(f"as {VIP}/24") for finding in doctor(host, "--listen", "0"))
    assert "only the MASTER has" not in daemon.log(), "it claims no removal"
    host.run("ip", "addr", "del", f"{VIP}/24", "dev", "eth0")
    lab.until(lambda: not daemon.instance("VI_1")["warnings"], what="the warning is gone")
    lab.until_master("d1")


def test_doctor_names_the_route_of_a_vmac_device_that_hides_the_own_address(lab: Lab) -> None:
    """NetworkManager gives the route to the subnet a metric. The backup knows it before a takeover."""
    for host in lab.hosts.values():
        host.run("sh", "-c", "ip route del 192.0.2.0/24 dev eth0; ip route add 192.0.2.0/24 dev eth0 metric 100")
    lab.start("d1", OURS, instance(priority=150, more="use_vmac"))
    lab.until_master("d1")
    lab.start("d2", OURS, instance(more="use_vmac\n down_timer_adverts 100"))
    lab.until_backup("d2")
    for host in lab.hosts.values():
        found = doctor(host, "--listen", "0")
        assert "vmac-route" in [finding["check"] for finding in found]
        assert not [finding for finding in found if "IGMP" in finding["message"]], (
            "our rule drops only those of the VMAC device"
        )

"""SNMP tables and traps are the same with pyvrrpd and with keepalived, through Debian's snmpd."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, instance, sync_group
from tests.topology.helpers.snmpd import KEEPALIVED_MIB, VRRP_MIB, VRRPV3_MIB, Snmpd

pytestmark = pytest.mark.root

MASTER = f".{KEEPALIVED_MIB}.2.3.1.4.1", "INTEGER: 2"
"""State of the first instance."""
TRACKING = """vrrp_script ok {
    script "/bin/true a"
    interval 2
    weight 5
    rise 2
}
"""
OBJECTS = """track_file F {
    file /dev/null
    weight 4
}
static_ipaddress {
    192.0.2.200/32 dev eth0
}
static_routes {
    198.51.100.0/24 dev eth0 table 50
}
static_rules {
    from 198.51.100.0/24 table 50 preference 1500
}
"""
INSTANCES = (
    instance("V1", priority=150, version=2, interval=1, password="secret", more='notify_master "/bin/true m"'),
    instance("V2", vrid=52, vips=("192.0.2.120/32",), more="track_script {\nok\n}\ntrack_file {\nF weight 7\n}"),
    instance("V3", vrid=53, vips=("2001:db8::5/64", "2001:db8::6/64"), more="nopreempt"),
    instance("V4", vrid=54, vips=("192.0.2.130/32",)),
    sync_group("G", "V4"),
)
OURS_ONLY = {
    f".{KEEPALIVED_MIB}.{column}."
    for column in ("1.12", "2.3.1.36", "2.8.1.33", "2.9.1.10", "2.9.1.11", "2.9.1.12")  # keepalived 2.4 has them
}
DIFFERENT = {
    f".{KEEPALIVED_MIB}.1.1.",  # the program's version
    f".{KEEPALIVED_MIB}.2.6.1.11.",  # keepalived: only addresses of the first instance are advertised
}
ADDRESSES3 = f".{VRRPV3_MIB}.1.1.2.1.2."
"""keepalived lacks the length of the address in this index."""


def settings(snmpd: Snmpd) -> str:
    keywords = "router_id lb\nscript_user root\nenable_snmp_vrrp\nenable_snmp_rfc\nenable_traps\n"
    return f"global_defs {{\n{keywords}snmp_socket {snmpd.socket}\n}}\n"


def comparable(walk: dict[str, str], *, skip: set[str]) -> dict[str, str]:
    """The values without times and without addresses of the director itself."""
    found = {name: value for name, value in walk.items() if not any(name.startswith(prefix) for prefix in skip)}
    return {name: re.sub(r"^Timeticks: .*", "Timeticks", value) for name, value in found.items()}


@pytest.mark.keepalived
def test_the_same_objects(lab: Lab, tmp_path: Path) -> None:
    lab.set_isolated(True)
    walks = {}
    for name, program in (("d1", KEEPALIVED), ("d2", OURS)):
        with Snmpd(lab.hosts[name], tmp_path) as snmpd:
            lab.start(name, program, settings(snmpd), TRACKING, OBJECTS, *INSTANCES)

            def settled(snmpd: Snmpd = snmpd) -> bool:
                states = snmpd.walk(f"{KEEPALIVED_MIB}.2.3.1.4")
                priority = snmpd.walk(f"{KEEPALIVED_MIB}.2.3.1.8.2") or snmpd.walk(f"{KEEPALIVED_MIB}.2.3.1.8")
                return list(states.values()) == ["INTEGER: 2"] * 4 and "INTEGER: 105" in priority.values()

            lab.until(settled, what=f"{program} shows four masters")
            walks[program] = comparable(snmpd.walk(KEEPALIVED_MIB), skip=DIFFERENT | OURS_ONLY)
            index = lab.hosts[name].index("eth0")
            rfc = snmpd.walk(VRRP_MIB) | snmpd.walk(VRRPV3_MIB)
            rfc = (
                {
                    re.sub(rf"^({re.escape(ADDRESSES3)}\d+\.\d+\.[12])\.(4|16)(?=(\.\d+){{4,}}$)", r"\1", k): v
                    for k, v in rfc.items()
                }
                if program == OURS
                else rfc
            )
            types = {re.sub(rf"\.{index}\.(51|52|53|54)\b", r".IF.\1", k): v.partition(":")[0] for k, v in rfc.items()}
            walks[program] |= types
            lab.stop(name)
    assert walks[OURS] == walks[KEEPALIVED]
    assert len(walks[OURS]) > 250


def test_snmpd_starts_late_and_restarts(lab: Lab, tmp_path: Path) -> None:
    snmpd = Snmpd(lab.hosts["d1"], tmp_path)
    lab.start("d1", OURS, settings(snmpd), instance())
    lab.until_master("d1")
    for _ in range(2):
        with snmpd:
            lab.until(lambda: MASTER in snmpd.walk(KEEPALIVED_MIB).items(), what="snmpd shows the master")
        assert lab.holders() == ["d1"]


def test_traps(lab: Lab, tmp_path: Path) -> None:
    with Snmpd(lab.hosts["d1"], tmp_path) as snmpd:
        lab.start("d1", OURS, settings(snmpd), instance())
        change = f"OID: .{KEEPALIVED_MIB}.2.10.0.2"
        name, state = f'.{KEEPALIVED_MIB}.2.3.1.2 = STRING: "VI_1"', f".{KEEPALIVED_MIB}.2.3.1.4 = INTEGER: "
        new_master = f"OID: .{VRRPV3_MIB}.0.1"
        for number in (1, 2):  # BACKUP, MASTER
            text = f"{change}\t{name}\t{state}{number}\t"
            lab.until(lambda text=text: text in snmpd.traps(), what=f"a trap about state {number}")
        lab.until(lambda: new_master in snmpd.traps(), what="a trap of RFC 6527")
        lab.stop("d1")
        lab.until(lambda: f"{state}5" in snmpd.traps(), what="a trap about the end")


def test_traps_about_changes_alone(lab: Lab, tmp_path: Path) -> None:
    """Without the tables of the RFCs, whose counters are read again and again."""
    with Snmpd(lab.hosts["d1"], tmp_path) as snmpd:
        lab.start("d1", OURS, settings(snmpd).replace("enable_snmp_rfc\n", ""), instance())
        state = f".{KEEPALIVED_MIB}.2.3.1.4 = INTEGER: "
        lab.until(lambda: f"{state}2" in snmpd.traps(), what="a trap about the master")
        lab.set_cable("d1", up=False)
        lab.until(lambda: f"{state}3" in snmpd.traps(), what="a trap about the fault")


def test_traps_about_refused_advertisements(lab: Lab, tmp_path: Path) -> None:
    """A wrong password, and another version."""
    other = instance("V2", vrid=52, vips=("192.0.2.120/32",)), instance("V2", vrid=52, vips=(), version=2, interval=1)
    with Snmpd(lab.hosts["d1"], tmp_path) as snmpd:
        lab.start("d1", OURS, settings(snmpd), instance(version=2, interval=1, password="secret"), other[0])
        lab.start("d2", OURS, instance(version=2, interval=1, password="wrong"), other[1])
        index = lab.hosts["d1"].index("eth0")
        source = f".{VRRP_MIB}.1.5.{index}.51 = IpAddress: {lab.address('d2')}"
        password = f"OID: .{VRRP_MIB}.0.2\t{source}\t.{VRRP_MIB}.1.6.{index}.51 = INTEGER: 3"
        lab.until(lambda: password in snmpd.traps(), what="a trap about the password")
        version = f"OID: .{VRRPV3_MIB}.0.2\t.{VRRPV3_MIB}.1.2.5.1.6.{index}.52.1 = INTEGER: 2"
        lab.until(lambda: version in snmpd.traps(), what="a trap about the version")


def test_values_can_be_changed(lab: Lab, tmp_path: Path) -> None:
    """Changed values stay until the next reload. They do not change the state."""
    column = f"{KEEPALIVED_MIB}.2.3.1"
    with Snmpd(lab.hosts["d1"], tmp_path) as snmpd:
        lab.start("d1", OURS, settings(snmpd), instance(priority=120))
        lab.until(lambda: MASTER in snmpd.walk(KEEPALIVED_MIB).items(), what="snmpd shows the master")
        for value in (130, 131, 130):
            assert snmpd.set(f"{column}.7.1", value)
            assert snmpd.walk(f"{column}.7") == {f".{column}.7.1": f"INTEGER: {value}"}  # at once
        assert snmpd.set(f"{column}.13.1", 2)
        lab.until(lambda: lab.daemons["d1"].instance("VI_1")["priority"] == 130, what="priority 130")
        lab.until(lambda: not lab.daemons["d1"].instance("VI_1")["preempt"], what="nopreempt")
        assert len(lab.daemons["d1"].instance("VI_1")["transitions"]) == 2  # BACKUP, MASTER
        assert not snmpd.set(f"{column}.7.1", 0)
        assert not snmpd.set(f"{column}.7.1", 256)
        assert not snmpd.set(f"{column}.3.1", 7)  # the virtual router id is not writable
        lab.reload("d1")
        lab.until(lambda: lab.daemons["d1"].instance("VI_1")["priority"] == 120, what="priority 120")

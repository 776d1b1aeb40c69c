"""Directors with pools and firewall rules, for the tests of `pyvrrp doctor`."""

from __future__ import annotations

import os
import re
import subprocess
from collections.abc import Iterator
from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.netns import visit
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.examinations import diagnose
from pyvrrp.tools.diagnosis.facts import Device, Route
from pyvrrp.tools.diagnosis.firewalls import openings
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.host import gather
from pyvrrp.tools.diagnosis.host.own_network import LazyMapping
from pyvrrp.tools.diagnosis.pools import pool_ftp, pool_marks, pool_nat, pool_traffic
from pyvrrp.tools.diagnosis.pools.pool_packets import CONNTRACK
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, pool, web

EXAMINATIONS = (
    openings.firewall,
    pool_marks.missing_marks,
    pool_nat.conntrack,
    pool_nat.source_nat,
    pool_ftp.ftp_firewall,
)
SERVER = ip_address("10.0.0.5")
VIPS = web("192.0.2.10/24\n10.0.0.254/24 dev eth1")
NAT, DR, TUN = (VIPS + pool(kind) for kind in ("NAT", "DR", "TUN"))
UDP = NAT.replace("protocol TCP", "protocol UDP")
FTP = NAT.replace(" 80", " 21")
MARK = NAT.replace("192.0.2.10 80", "fwmark 7")
GROUP = "virtual_server_group shop {\n192.0.2.10-11 80\n}\n" + NAT.replace("192.0.2.10 80", "group shop")
ESTABLISHED = "-m conntrack --ctstate ESTABLISHED,RELATED -j ACCEPT"
STATEFUL = f"FORWARD {ESTABLISHED}; FORWARD -j DROP"
INVALID = "INPUT -m conntrack --ctstate INVALID -j DROP"
MARKING = "mangle PREROUTING -d 192.0.2.10/32 -p tcp --dport 80 -j MARK --set-xmark 0x7/0xffffffff"
SNAT = "nat POSTROUTING -m ipvs --vaddr 192.0.2.10 --vport 80 -j SNAT --to-source 10.0.0.254"
MASQUERADE = "nat POSTROUTING -o eth1 -j MASQUERADE"


@pytest.fixture(autouse=True)
def without_traffic(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(pool_traffic, "_read_counters", dict)
    monkeypatch.setattr(pool_traffic, "UPDATE_SECONDS", 0)
    fake_connections(monkeypatch)
    monkeypatch.setattr(pool_marks, "_read_other_users", lambda: (False, set()))


def in_version(text: str, version: int) -> str:
    if version == 4:
        return text
    text = text.replace("192.0.2.", "fd00:1::").replace("10.0.0.", "fd00:2::").replace("iptables", "ip6tables")
    return re.sub(r"\bip\b", "ip6", text.replace("/24", "/64").replace("/32", "/128"))


def split(rules: str) -> list[tuple[str, str]]:
    """Returns the table and the rest of each rule in `[TABLE] CHAIN WORDS; …`."""
    return [(table or "filter", rule) for table, rule in re.findall(r"(?:(nat|mangle|raw) )?([A-Z][^;]*)", rules)]


def director(conf: str, rules: str | Firewall, tracks: int = 0, version: int = 4, *, is_master: bool = False) -> Case:
    if isinstance(rules, str):
        text = "".join(f"*{table}\n:{rule.split()[0]} ACCEPT\n-A {rule}\n" for table, rule in split(rules))
        text = in_version(f"*filter\n:INPUT ACCEPT\n{text}", version)
        rules = Firewall(tuple(read_iptables(text, in_version("ip", version))))
    held = {"eth0": ("192.0.2.1/24", "192.0.2.10/24"), "eth1": ("10.0.0.1/24", "10.0.0.254/24")}
    devices = {
        name: Device(name=name, addresses=tuple(ip_interface(in_version(a, version)) for a in both[: 1 + is_master]))
        for name, both in held.items()
    }
    inside = devices["eth1"].addresses[0].network
    found = LazyMapping(lambda address: Route(device="eth1" if address in inside else "eth0"))
    host = replace(HOST, devices=devices, routes=found, firewall=rules, sysctls={CONNTRACK: tracks})
    return case_of(in_version(conf, version), host)


def names(findings: Iterator[ConfigProblem] | list[ConfigProblem]) -> str:
    """Returns the checks. Those of notices are in parentheses."""
    return " ".join(f"({found.check})" if found.severity is Severity.NOTICE else found.check for found in findings)


def assert_repaired(conf: str, setup: str, tracks: int, expected: str, version: int) -> None:
    """Loads real rules in a new network namespace, and runs the printed commands there."""
    holder = ["unshare", "-n", "sh", "-c", "echo; read _"]
    with subprocess.Popen(holder, stdin=subprocess.PIPE, stdout=subprocess.PIPE) as process:
        assert process.stdout is not None
        assert process.stdout.readline()
        with visit(f"/proc/{process.pid}/ns/net"):
            assert os.path.samefile("/proc/thread-self/ns/net", f"/proc/{process.pid}/ns/net")
            subprocess.run(["sh", "-ec", in_version(setup, version)], check=True)
            found = list(diagnose(director(conf, gather._firewall(), tracks, version), EXAMINATIONS))
            assert names(found) == expected
            for step in (step for problem in found for step in problem.command.split(" && ")):
                if step.startswith("sysctl -w net.ipv4.vs.conntrack=1 "):
                    tracks = 1
                else:
                    subprocess.run(["sh", "-c", step], check=True)
            assert names(diagnose(director(conf, gather._firewall(), tracks, version), EXAMINATIONS)) == ""

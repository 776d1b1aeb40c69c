"""All that an idle master and an idle backup send, compared with keepalived. The manual lists the differences."""

from __future__ import annotations

import socket
import time
from collections import Counter
from contextlib import ExitStack, closing
from ipaddress import IPv6Address
from pathlib import Path

import pytest
from scapy.layers.igmp import IGMPv3_MQ, IGMPv3_MR
from scapy.layers.inet import IP
from scapy.layers.inet6 import ICMPv6MLQuery2, ICMPv6MLReport2, ICMPv6ND_NS, IPv6, IPv6ExtHdrHopByHop, RouterAlert
from scapy.layers.l2 import ARP, Ether

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import CALM, Lab, instance
from tests.topology.helpers.net import inside
from tests.topology.helpers.switch_port import SwitchPort

pytestmark = [pytest.mark.release, pytest.mark.root, pytest.mark.keepalived, pytest.mark.timeout(400)]

VIPS = ("192.0.2.100", "192.0.2.101", "192.0.2.102", "fd00::100", "fd00::101", "fd00::102")
SETTLE_SECONDS = 15
WATCH_SECONDS = 90
QUERIES = (
    Ether(src="02:00:00:00:00:fe", dst="01:00:5e:00:00:01")
    / IP(src="192.0.2.254", dst="224.0.0.1", ttl=1)
    / IGMPv3_MQ(),
    Ether(src="02:00:00:00:00:fe", dst="33:33:00:00:00:01")
    / IPv6(src="fe80::fe", dst="ff02::1", hlim=1)
    / IPv6ExtHdrHopByHop(options=RouterAlert())
    / ICMPv6MLQuery2(),
)
"""A router asks for the multicast groups of all machines."""


def instances(priority: int, other: int) -> list[str]:
    """IPv4 and IPv6, each with multicast, with a VMAC device, and with unicast."""
    lines = ("", "use_vmac", f"unicast_peer {{\n192.0.2.{other}\n}}")
    lines += ("", "use_vmac", f"unicast_src_ip fd00::{3 - other}\nunicast_peer {{\nfd00::{other}\n}}")
    return [
        instance(f"V{number}", vrid=number, priority=priority, interval=CALM, vips=(vip,), more=line)
        for number, (vip, line) in enumerate(zip(VIPS, lines, strict=True), 1)
    ]


def kinds_of(frame: bytes) -> list[str]:
    """Describe a frame without the values that differ between two runs. A report of groups has one entry for each."""
    packet = Ether(frame)
    if ARP in packet:
        is_probe = packet[ARP].psrc == "0.0.0.0"
        return [f"probe for {packet[ARP].pdst}" if is_probe else f"ARP from {packet[ARP].psrc} to {packet[ARP].pdst}"]
    if ICMPv6ND_NS in packet and packet[IPv6].src == "::":
        return [f"probe for {packet[ICMPv6ND_NS].tgt}"]
    if IGMPv3_MR in packet:
        return [f"{packet.src} is in {record.maddr}" for record in packet[IGMPv3_MR].records]
    if ICMPv6MLReport2 in packet:
        records = packet[ICMPv6MLReport2].original[8:]  # scapy decodes only the first one
        return [f"{packet.src} is in {IPv6Address(records[at + 4 : at + 20])}" for at in range(0, len(records), 20)]
    if IP in packet:
        return [f"protocol {packet[IP].proto} from {packet.src} to {packet[IP].dst}"]
    if IPv6 in packet:
        return [f"protocol {packet[IPv6].nh} from {packet.src} to {packet[IPv6].dst}"]
    return [packet.summary()]


def stay_idle(labs: list[Lab], seconds: float) -> None:
    labs[0].holds_for(lambda: all(lab.holders(VIPS[0]) == ["d1"] for lab in labs), seconds=seconds, what="d1 is master")


def test_we_add_only_one_probe_a_minute_for_each_vip(tmp_path: Path) -> None:
    with ExitStack() as stack:
        labs, ports = [], {}
        for program in (KEEPALIVED, OURS):
            (tmp_path / program).mkdir()
            lab = stack.enter_context(closing(Lab(tmp_path / program)))
            labs.append(lab)
            for number, (name, host) in enumerate(lab.hosts.items(), 1):
                host.run_ip(f"address add fd00::{number}/64 dev eth0 nodad")
                ports[program, name] = stack.enter_context(closing(SwitchPort(lab, name)))
            lab.start("d1", program, *instances(150, 2))
            lab.until(lambda lab=lab: all(lab.holders(vip) == ["d1"] for vip in VIPS), what="d1 has all VIPs")
            lab.start("d2", program, *instances(100, 1))
        stay_idle(labs, SETTLE_SECONDS)
        began = time.time()
        for lab in labs:
            with inside(lab.net.switch.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
                for query in QUERIES:
                    wire.sendto(bytes(query), ("br0", 0))
        stay_idle(labs, WATCH_SECONDS)
        sent = {
            sender: Counter(kind for _, frame in port.frames(began) for kind in kinds_of(frame))
            for sender, port in ports.items()
        }
    for group in ("224.0.0.18", "ff02::12"):
        assert any(kind.endswith(f"is in {group}") for kind in sent[OURS, "d2"]), "the queries are answered"
    probes = {f"probe for {vip}" for vip in VIPS}
    assert sent[OURS, "d1"].keys() - sent[KEEPALIVED, "d1"].keys() == probes
    assert all(sent[OURS, "d1"][probe] <= 3 for probe in probes)
    assert sent[OURS, "d2"].keys() - sent[KEEPALIVED, "d2"].keys() == set()

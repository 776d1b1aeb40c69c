"""keepalived and pyvrrpd with the same files look the same to the kernel, the network and scripts.

Both run at the same time, each in a network of its own. tests/kernel/test_outside.py compares the pool, and
tests/outside.py lists the differences that remain.
"""

from __future__ import annotations

import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from scapy.layers.l2 import Ether

from tests.outside import KNOWN, differences, kernel_state, probe_directory, scripts, until_same
from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.tap import Advert, decode
from tests.waiting import until

_ONCE = "garp_master_delay 0"
QUIET = 6
"""Seconds. Longer than the intervals at which pyvrrpd checks the kernel."""

GLOBALS = """
global_defs {
    script_user root
    vrrp_garp_master_delay 1
    vrrp_priority -5
    vrrp_rt_priority 20
    vrrp_rlimit_rttime 1000000
    vrrp_cpu_affinity 0
    umask 027
    startup_script "PROBE startup"
    startup_script_timeout 60
}
static_ipaddress {
    203.0.113.1/24 dev eth1
}
static_routes {
    10.10.0.0/16 via 203.0.113.254 dev eth1
}
static_rules {
    to 10.10.0.0/16 table 10 priority 900
}
vrrp_script as_root {
    script "PROBE tracked"
    timeout 60
}
vrrp_script as_nobody {
    script "PROBE tracked-as-nobody"
    user nobody
    timeout 60
}
vrrp_sync_group BOTH {
    group {
        V4
        V6
    }
    notify_master "PROBE group"
}
"""
INSTANCES = {
    "V4": (
        "eth0",
        ("192.0.2.100/24", "192.0.2.101", "10.1.0.1/24 brd + label eth0:1", "10.2.0.1/24 dev eth1 scope link no_track"),
        """
        promote_secondaries
        virtual_ipaddress_excluded {
            10.3.0.1 peer 10.3.0.2
            2001:db8:3::1/64
        }
        virtual_routes {
            default via 192.0.2.254 dev eth0 src 192.0.2.100
            10.4.0.0/16 dev eth0 table 100 metric 5 mtu 1400
            10.5.0.0/16 nexthop via 192.0.2.253 dev eth0 weight 2 nexthop via 192.0.2.252 dev eth0
            blackhole 10.6.0.0/16
        }
        virtual_rules {
            from 192.0.2.100 table 100 priority 1000
            fwmark 7 table 100
            iif eth0 table 5 priority 7 no_track
        }
        track_script {
            as_root
        }
        notify_master "PROBE master"
        notify_backup "PROBE backup" nobody
        notify "PROBE notify"
        """,
    ),
    "V6": (
        "eth0",
        ("fe80::100/64", "2001:db8::100/64", "2001:db8::101", "2001:db8::102/64 preferred_lft 0"),
        """
        virtual_routes {
            2001:db8:4::/48 via 2001:db8::fe dev eth0
        }
        virtual_rules {
            from 2001:db8::100 table 100 priority 1000
        }
        """,
    ),
    "VMAC4": ("eth1", ("198.51.100.100/24",), "use_vmac\ntrack_script {\nas_nobody\n}"),
    "VMAC6": ("eth1", ("fe80::200/64", "2001:db8:1::100/64"), "use_vmac"),
    "XMIT": (
        "eth0",
        ("192.0.2.120/24", "10.7.0.1/24 dev eth1 use_vmac"),
        "use_vmac\nvmac_xmit_base\nvirtual_ipaddress_excluded {\n2001:db8:7::1/64\n}",
    ),
    "CLOSED4": ("eth0", ("192.0.2.110/24 noprefixroute",), "no_accept"),
    "CLOSED6": ("eth0", ("fe80::300/64", "2001:db8:8::1/64 noprefixroute", "2001:db8:8::2/64 -nodad"), "no_accept"),
}
"""Interface, addresses and further lines of each instance."""
PROBES = {"startup", "tracked", "tracked-as-nobody", "group", "master", "backup", "notify INSTANCE V4 MASTER 100"}


def configuration(*, is_peer: bool) -> str:
    """The peer only advertises a higher priority. d1 takes over when the peer stops, but not when it is late."""
    return "".join(
        instance(name, priority=200, vrid=vrid, device=device, vips=tuple(vip.split()[0] for vip in vips), more=_ONCE)
        if is_peer
        else instance(name, vrid=vrid, device=device, vips=vips, more=f"down_timer_adverts 100\n{more}")
        for vrid, (name, (device, vips, more)) in enumerate(INSTANCES.items(), start=51)
    )


class WatchedHost:
    """d1 of a lab, with everything that watches it."""

    def __init__(self, directory: Path, probes: Path, stack: contextlib.ExitStack) -> None:
        directory.mkdir()
        self.probes = probes
        self.lab = stack.enter_context(contextlib.closing(Lab(directory, segments=2)))
        self.host = self.lab.hosts["d1"]
        self._frames: list[tuple[float, bytes]] = []
        for tap in self.lab.taps:
            tap.keep = self._frames.append
        for host in (self.lab.net.switch, self.lab.hosts["d2"], self.host):  # their kernels would ask for routers
            devices = ["default", *re.findall(r"^\d+: ([^:@]+)", host.run("ip", "link"), re.MULTILINE)]
            host.set_sysctls(*(f"net.ipv6.conf.{device}.accept_ra=0" for device in devices))
        self._reports = directory / "reports"
        self._reported = 0
        """Bytes of this file that have been read."""
        with self._reports.open("a") as file:
            for command in ("ip -oneline monitor all", "nft monitor"):
                monitor = subprocess.Popen(self.host.command("stdbuf", "-oL", *command.split()), stdout=file)
                stack.callback(monitor.wait)
                stack.callback(monitor.kill)

    def until_state(self, name: str, state: str) -> None:
        daemon = self.lab.daemons[name]
        until(lambda: daemon.states() == dict.fromkeys(INSTANCES, state), f"{name} is {state}", describe=daemon.log)

    def state(self) -> set[str]:
        return kernel_state(self.host) | firewall(self.host.run("nft", "list", "ruleset"))

    def activity(self) -> set[str]:
        """The kernel's reports and the packets since the last call."""
        lines, end, _ = self._reports.read_bytes()[self._reported :].rpartition(b"\n")
        self._reported += len(lines + end)
        reports = {f"report: {' '.join(line.split())}" for line in lines.decode().splitlines()}
        for tap in self.lab.taps:
            tap.seen()
        packets = {describe(frame) for _, frame in self._frames}
        self._frames.clear()
        return reports | packets


def firewall(ruleset: str) -> set[str]:
    """Each line with the table and the chain or set that it is in."""
    found, blocks = set(), []
    for line in map(str.strip, re.sub(r",\n\s*", ", ", ruleset).splitlines()):
        if line.endswith("{"):
            blocks.append(line.removesuffix(" {"))
        elif line == "}":
            blocks.pop()
        elif line:
            found.add(f"firewall: {', '.join(blocks)}: {line}")
    return found


def describe(frame: bytes) -> str:
    packet = decode(0, frame)
    if isinstance(packet, Advert):
        return f"advertisement: {packet!r} to {frame[:6].hex(':')}, {len(frame)} bytes, " + (
            f"flags {frame[20:22].hex()}" if "." in packet.source else f"flow {frame[15:18].hex()}"
        )
    return f"packet: {Ether(frame).summary()} from {frame[6:12].hex(':')}"


@pytest.fixture
def directors(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[tuple[WatchedHost, WatchedHost]]:
    """keepalived and pyvrrpd, each as the backup of a peer."""
    with contextlib.ExitStack() as stack:
        probes = stack.enter_context(probe_directory())
        theirs, ours = (WatchedHost(tmp_path / program, probes / program, stack) for program in (KEEPALIVED, OURS))
        for director in (theirs, ours):
            director.lab.start("d2", KEEPALIVED, configuration(is_peer=True))
        for director, program in ((theirs, KEEPALIVED), (ours, OURS)):
            director.until_state("d2", "MASTER")
            monkeypatch.setenv("PROBES", str(director.probes))
            director.lab.start(
                "d1", program, (GLOBALS + configuration(is_peer=False)).replace("PROBE", f"{probes}/probe")
            )
        yield theirs, ours


def compare_in_state(state: str, theirs: WatchedHost, ours: WatchedHost) -> None:
    """Compare the kernels, and the reports and packets while nothing happens."""
    for director in (theirs, ours):
        director.until_state("d1", state)
    adverts: dict[WatchedHost, set[str]] = {theirs: set(), ours: set()}
    noise: list[str] = []

    def is_quiet() -> bool:
        found = []
        for director, seen in adverts.items():
            activity = director.activity()
            seen |= {line for line in activity if line.startswith("advertisement")}
            found.append(activity - seen)
        if not found[0] and not differences(*found):
            return True
        noise[:] = differences(*found)
        for seen in adverts.values():
            seen.clear()
        return False

    until(is_quiet, f"only advertisements in state {state}", lasting=QUIET, describe=lambda: "\n".join(noise))
    assert len(adverts[theirs]) == len(INSTANCES)
    assert differences(adverts[theirs], adverts[ours]) == []
    until_same(theirs.state, ours.state, f"kernel in state {state}")


@pytest.mark.root
@pytest.mark.keepalived
def test_master_backup_and_stop_look_the_same(directors: tuple[WatchedHost, WatchedHost]) -> None:
    theirs, ours = directors
    for side in directors:
        side.until_state("d1", "BACKUP")
        side.lab.stop("d2")
    until(lambda: any(line.startswith("report: [ADDR]") for line in ours.activity()), "the monitor sees the takeover")
    compare_in_state("MASTER", theirs, ours)

    assert differences(scripts(theirs.probes, PROBES), scripts(ours.probes, PROBES)) == []

    for side in directors:
        side.lab.start("d2", KEEPALIVED, configuration(is_peer=True))
    compare_in_state("BACKUP", theirs, ours)

    for side in directors:
        side.lab.stop("d2")
    for side in directors:
        side.until_state("d1", "MASTER")
        side.lab.stop("d1")
    stopped = ({f"stopped, {line}" for line in director.state()} for director in directors)
    assert differences(*stopped) == []


def test_each_known_difference_is_in_the_manual() -> None:
    manual = (Path(__file__).parents[2] / "docs/reference/differences.md").read_text()
    assert [row for row in KNOWN.values() if f"\n| {row} |" not in manual] == []

"""The decisions of `FailoverTest`, from the handover to the way back. The network and the other director are fakes."""

from __future__ import annotations

import asyncio
import math
from collections.abc import Sequence
from dataclasses import dataclass, field, replace
from functools import partial
from ipaddress import ip_address
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.cli.failover_report import print_report
from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.extensions.failover import forwarding
from pyvrrp.extensions.failover_test import testing
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.vrrp import Failover
from pyvrrp.observe.failover_report import Ending, PortRow, Report, Stage, Verdict
from pyvrrp.observe.others import OtherDirector, OtherUnit, UnitPhase
from pyvrrp.reachability.answers import Port
from pyvrrp.reachability.next_hop import HopAnswer
from pyvrrp.site.gateways import find_gateways
from pyvrrp.site.vips import VipMaker
from pyvrrp.time_units import SECOND
from tests.instant_loop import InstantLoop
from tests.topology.helpers.lab import VIP, instance
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import MASTER, OTHER, READY

NEVER = math.inf
PASSED, FAILED, INCONCLUSIVE = Ending.PASSED, Ending.FAILED, Ending.INCONCLUSIVE
GATEWAY = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::1/64\n}"
UNIT = "run_unit vpn"
DNS = ip_address(VIP), Port(53, "udp")
ROUTES = HopAnswer(was_asked=True, forwards=True, has_default_route=True)
NO_ROUTE = HopAnswer(was_asked=True, forwards=True, has_default_route=False)
NEAR_ONLY = HopAnswer(was_asked=True, forwards=True)
WEB_SERVER = Listener(protocol="tcp", address=ip_address("0.0.0.0"), port=80)
SILENT = HopAnswer(was_asked=True)
FILTERED = HopAnswer(was_asked=True, may_be_filtered=True)
RUNS = OtherUnit(owner=READY.name, unit="vpn.service", is_well=True, text="runs", phase=UnitPhase.STARTED)
STARTS = replace(RUNS, text="starts", phase=UnitPhase.PENDING)
STOPPED = replace(RUNS, text="is stopped", phase=UnitPhase.STOPPED)
BROKEN = replace(RUNS, is_well=False, text="should run, but is failed", failures=1, phase=UnitPhase.FAILED)


@dataclass
class FakeSite:
    """A pair. All times are seconds since the last change of the master."""

    more: str = ""
    """Further lines of the instance."""
    timeout: int | None = None
    check: dict[Stage, str] | None = None
    """How the operator's check fails in each stage."""
    port_opens: float | None = None
    """When port 80 answers on the new master; None: there is no port."""
    port_returns: float = 0
    tracker_recovers: float = 0
    gateway_follows: float = 0
    gateway_returns: float = 0
    wrong_sources: Sequence[object] = ()
    forwarding: str = "1"
    """The sysctls of this director."""
    devices: Sequence[str] = ()
    listeners: Sequence[Listener] = ()
    hops: dict[int, list[HopAnswer]] = field(default_factory=dict)
    """The answers to the probes in each round, by IP version. The last one repeats."""
    link: str = ""
    """The release of the connected director; empty without `keep_connections`."""
    reconnects: float = 1
    reported_forwarding: tuple[int, ...] = (4, 6)
    units: dict[float, OtherUnit] = field(default_factory=dict)
    """What the new master reports from which time."""


class FakeDirector:
    """The supervisor, its link, and the tests of the ports and of the gateway."""

    has_marks = is_guessed = False
    partly_tested = limited = untested_data = tracked_ports = sources = histories = ()
    extra_seconds = 0

    def __init__(self, site: FakeSite) -> None:
        self.site, self.is_master, self.changed_at = site, True, 0.0
        self.seconds_as_backup = 0.0
        self.announced: list[object] = []
        """The test that ran at each `status_changed`."""
        self.config = load(source(instance(MASTER.name, more=site.more))).config
        self.vips = VipMaker(self.config).vips(self.config.vrrp_instances[0], (), is_here=True)
        self.observed, self.master_macs, self.wrong_sources = {}, {}, site.wrong_sources
        self.served = [] if site.port_opens is None else [(ip_address(VIP), Port(80))]
        self.may_start_late = UNIT in site.more
        self.workers, self.test, self.log = self, None, Mock()
        self.ask_before = self.ask_after = AsyncMock()
        self.claim_untested = self.ask_without_way_back = AsyncMock(return_value="")
        self._rounds = {4: 0, 6: 0}

    @property
    def seconds(self) -> float:
        return asyncio.get_running_loop().time() - self.changed_at

    async def reapply(self) -> None:
        config = self.config if self.test is None else self.test.apply(self.config)
        is_master = config.vrrp_instances[0].failover is Failover.OFF
        if is_master and self.site.tracker_recovers > self.seconds and not self.is_master:
            return
        if is_master != self.is_master:
            self.seconds_as_backup = self.seconds
            self.is_master, self.changed_at = is_master, asyncio.get_running_loop().time()

    async def read_instances(self) -> list[InstanceSnapshot]:
        if self.is_master:
            return [replace(MASTER, trackers=())]
        backup = replace(MASTER, state="BACKUP", master_address=OTHER.address, master_priority=1, trackers=())
        backup = replace(backup, last_advert=backup.since)
        if self.seconds < self.site.tracker_recovers:
            failed = InstanceTracker(kind="track_script", name="web", failure="fails")
            backup = replace(backup, trackers=(failed,), preempt=False)
        return [backup]

    @property
    def other_directors(self) -> list[OtherDirector]:
        site, has_reported = self.site, not self.is_master and self.seconds >= self.site.reconnects
        addresses = tuple(str(vip.address.ip) for vip in self.vips)
        theirs = replace(READY, state="MASTER" if has_reported else "BACKUP", addresses=addresses)
        if site.link == "0.13.0":
            return [replace(OTHER, instances=(theirs,))]
        units = [unit for at, unit in site.units.items() if has_reported and at <= self.seconds][-1:]
        theirs = replace(theirs, forwards=site.reported_forwarding if has_reported else (4, 6))
        return [replace(OTHER, instances=(theirs,), units=tuple(units or [STOPPED][: len(site.units)]))]

    def rows(self) -> tuple[PortRow, ...]:
        if self.site.port_opens is None:
            return ()
        verdict = Verdict.GOOD if self.seconds >= self.site.port_opens else Verdict.DEAD
        return (PortRow(address=VIP, port="80/tcp", before="answers", after="", verdict=verdict),)

    async def ask_again(self, places: list[object]) -> list[object]:
        return places if self.seconds < self.site.port_returns else []

    async def ask_there(self, macs: object) -> str:
        return "the gateway stays here" if self.seconds < self.site.gateway_follows else ""

    async def bring_back(self, patience: float, is_interrupted: object) -> str:
        return "the gateway stays there" if patience < self.site.gateway_returns else ""

    async def probe(self, vips: list[Any], *_: object, with_default_route: bool) -> HopAnswer:
        version = vips[0].address.version
        answers = self.site.hops.get(version, [ROUTES])
        self._rounds[version] += 1
        return answers[: self._rounds[version]][-1]

    async def run_check(self, stage: Stage) -> str:
        return (self.site.check or {}).get(stage, "")


async def run_unwatched(check: Any, *_: object) -> tuple[str, str]:
    return await check(), ""


def play(site: FakeSite, monkeypatch: pytest.MonkeyPatch) -> tuple[Report, FakeDirector]:
    director = FakeDirector(site)
    monkeypatch.setattr(testing, "Survey", Mock(find=AsyncMock(return_value=director)))
    monkeypatch.setattr(testing, "GatewayTest", lambda *_: director)
    monkeypatch.setattr(testing, "watch_check", run_unwatched)
    monkeypatch.setattr(forwarding, "LinuxSysctls", lambda: SimpleNamespace(read=settings_of(site)))
    read_gateways = partial(find_gateways, devices=site.devices, listeners=lambda: site.listeners)
    monkeypatch.setattr(forwarding, "read_gateways", read_gateways)
    monkeypatch.setattr(forwarding, "_has_default_route", AsyncMock(return_value=True))
    monkeypatch.setattr(forwarding, "_ask_in_child", director.probe)
    services = SimpleNamespace(link=director if site.link else None, questions=None)
    services.status_changed = lambda: director.announced.append(director.test)
    daemon: Any = SimpleNamespace(running=director, services=services, history=Mock())

    async def run() -> Report:
        director.test = test = testing.FailoverTest(
            daemon,
            MASTER.name,
            list(director.config.vrrp_instances),
            named=None,
            timeout=None if site.timeout is None else site.timeout * SECOND,
            check=None if site.check is None else Mock(run=director.run_check),
            drains=None,
        )
        return await test.task

    with asyncio.Runner(loop_factory=InstantLoop) as runner:
        return runner.run(run()), director


def settings_of(site: FakeSite) -> Any:
    return lambda path: None if "force_forwarding" in path else site.forwarding


NEW, OLD = "0.14.0", "0.13.0"
CASES: dict[str, tuple[FakeSite, Ending, str]] = {
    # The ports, the gateway and the check
    "a healthy pair": (FakeSite(port_opens=0), PASSED, "answered on 192.0.2.100 80/tcp"),
    "a closed port": (FakeSite(port_opens=NEVER), FAILED, "does not serve 192.0.2.100 80/tcp"),
    "a slow service": (FakeSite(port_opens=6), FAILED, "does not serve"),
    "a slow service, --timeout": (FakeSite(port_opens=6, timeout=20), PASSED, "answered on"),
    "this director answers DNS from another address": (
        FakeSite(port_opens=0, wrong_sources=[DNS]),
        FAILED,
        "this director answers DNS queries for 192.0.2.100 from another address",
    ),
    "the gateway does not follow": (FakeSite(gateway_follows=NEVER), FAILED, "took over, but the gateway stays here"),
    "the check fails before": (FakeSite(check={Stage.BEFORE: "status 1"}), INCONCLUSIVE, "nothing was handed over"),
    "the check fails there": (FakeSite(check={Stage.OTHER: "status 1"}), FAILED, "but the check failed (status 1)"),
    # The way back
    "the check fails here": (FakeSite(check={Stage.BACK: "status 1"}), FAILED, "master again, but the check fails"),
    "the gateway returns late": (FakeSite(gateway_returns=15), FAILED, "master again, but the gateway stays there"),
    "the gateway returns late, --timeout": (FakeSite(gateway_returns=15, timeout=20), PASSED, ""),
    "the port returns late": (FakeSite(port_opens=0, port_returns=15), FAILED, "master again, but no longer serves"),
    "the port returns late, --timeout": (FakeSite(port_opens=0, port_returns=15, timeout=20), PASSED, ""),
    "a tracker recovers late": (FakeSite(tracker_recovers=18), FAILED, "fails here, so the addresses stay on"),
    "a tracker recovers late, --timeout": (FakeSite(tracker_recovers=18, timeout=20), PASSED, ""),
    # Forwarding
    "a healthy gateway": (
        FakeSite(GATEWAY),
        PASSED,
        "forwards IPv4 and IPv6, and has a default route for IPv4 and IPv6",
    ),
    "what a gateway's test leaves out": (
        FakeSite(GATEWAY),
        PASSED,
        "its source NAT and its other routes were not tested",
    ),
    "no IPv4": (FakeSite(GATEWAY, hops={4: [SILENT]}), FAILED, "but does not forward IPv4 (it ignored a probe"),
    "no IPv6": (FakeSite(GATEWAY, hops={6: [SILENT]}), FAILED, "net.ipv6.conf.all.forwarding is probably 0"),
    "no IPv4, --check": (FakeSite(GATEWAY, hops={4: [SILENT]}, check={}), FAILED, "does not forward IPv4"),
    "two lost probes": (FakeSite(GATEWAY, hops={4: [SILENT, SILENT, ROUTES]}), PASSED, "forwards IPv4 and IPv6"),
    "no default route": (FakeSite(GATEWAY, hops={6: [NO_ROUTE]}), FAILED, "but has no default route for IPv6"),
    "no default route, rate limit": (FakeSite(GATEWAY, hops={4: [NO_ROUTE, NEAR_ONLY]}), FAILED, "no default route"),
    "a late default route": (FakeSite(GATEWAY, hops={4: [NO_ROUTE] * 9 + [ROUTES]}, timeout=10), PASSED, ""),
    "a strict firewall": (
        FakeSite(GATEWAY, hops={4: [FILTERED]}),
        PASSED,
        "not tested whether the other director forw",
    ),
    "no own address": (FakeSite(GATEWAY, hops={6: [HopAnswer()]}), PASSED, "IPv6: this director cannot send a probe"),
    "a strict firewall, reported off": (
        FakeSite(GATEWAY, hops={4: [FILTERED]}, link=NEW, reported_forwarding=(6,), reconnects=7),
        FAILED,
        "does not forward IPv4 (check net.ipv4.ip_forward there)",
    ),
    "silence, reported on": (
        FakeSite(GATEWAY, hops={4: [SILENT]}, link=NEW, reconnects=7),
        PASSED,
        "forwards IPv4 and",
    ),
    "a healthy gateway with 0.13.0": (FakeSite(GATEWAY, link=OLD), PASSED, "forwards IPv4 and IPv6"),
    "neither forwards": (FakeSite(GATEWAY, forwarding="0", hops={4: [SILENT]}), PASSED, ""),
    "a proxy with Docker": (FakeSite(GATEWAY, devices=["docker0"], port_opens=0, hops={4: [SILENT]}), PASSED, ""),
    "a gateway with Docker": (FakeSite(GATEWAY, devices=["docker0"], hops={4: [SILENT]}), PASSED, "matters only if"),
    "an untracked proxy": (FakeSite(GATEWAY, listeners=[WEB_SERVER], hops={4: [SILENT]}), PASSED, "matters only if"),
    "one VIP": (FakeSite(hops={4: [SILENT]}), PASSED, "The other director does not forward IPv4"),
    "a unit switches forwarding on": (
        FakeSite(GATEWAY, hops={4: [SILENT] * 9 + [ROUTES]}, timeout=10),
        PASSED,
        "forwards IPv4 and IPv6",
    ),
    # Units
    "the unit runs": (FakeSite(UNIT, link=NEW, units={0: STARTS, 2: RUNS}), PASSED, "it has started vpn.service"),
    "the job has finished": (FakeSite(UNIT, link=NEW, units={0: replace(RUNS, text="has finished")}), PASSED, ""),
    "a late connection": (FakeSite(UNIT, link=NEW, units={0: RUNS}, reconnects=7, timeout=1), PASSED, "has started"),
    "the unit fails": (
        FakeSite(UNIT, link=NEW, units={0: BROKEN}),
        FAILED,
        "unit vpn.service should run, but is failed",
    ),
    "the unit fails beside a port": (FakeSite(UNIT, link=NEW, units={0: BROKEN}, port_opens=0), FAILED, "vpn.service"),
    "the unit fails, --check": (FakeSite(UNIT, link=NEW, units={0: BROKEN}, check={}), FAILED, "vpn.service"),
    "the unit ends soon": (FakeSite(UNIT, link=NEW, units={0: RUNS, 3: BROKEN}), FAILED, "should run"),
    "the unit keeps restarting": (
        FakeSite(UNIT, link=NEW, units={second: replace(RUNS, failures=second) for second in range(60)}),
        FAILED,
        "vpn.service has failed and was started again",
    ),
    "the second start works": (FakeSite(UNIT, link=NEW, units={0: BROKEN, 3: replace(RUNS, failures=1)}), PASSED, ""),
    "the unit still starts": (FakeSite(UNIT, link=NEW, units={0: STARTS}, port_opens=0), INCONCLUSIVE, "not finished"),
    "the unit still starts, --check": (FakeSite(UNIT, link=NEW, units={0: STARTS}, check={}), PASSED, "not finished"),
    "the unit of another instance": (FakeSite(link=NEW, units={0: replace(BROKEN, owner="other")}), PASSED, ""),
    "the other director has no unit": (
        FakeSite(UNIT, link=NEW),
        INCONCLUSIVE,
        "could not see the state of vpn.service",
    ),
    "not connected": (FakeSite(UNIT), INCONCLUSIVE, "To test the service of the unit, add --check COMMAND"),
    "not connected, --check": (FakeSite(UNIT, check={}), PASSED, "could not see the state of vpn.service there"),
    "not connected, a port": (FakeSite(UNIT, port_opens=0), PASSED, "To test the service of the unit, add --check"),
    "0.13.0, a port": (FakeSite(UNIT, link=OLD, port_opens=0), PASSED, "could not see the state of vpn.service there"),
}


@pytest.mark.parametrize("name", CASES)
def test_the_result(name: str, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> None:
    site, ending, words = CASES[name]
    report, director = play(site, monkeypatch)
    print_report(report, "web")
    output = capsys.readouterr().out
    assert report.ending is ending, output
    assert words in output
    assert director.announced == [None], "the other directors must learn that the test has ended"
    assert report.is_back == director.is_master
    assert director.is_master or site.tracker_recovers


@pytest.mark.parametrize(
    ("name", "seconds"),
    [("a healthy gateway", 4), ("no IPv4", 5), ("0.13.0, a port", 4), ("the unit runs", 5), ("the unit fails", 11)],
)
def test_the_other_director_is_master_only_as_long_as_needed(
    name: str, seconds: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    _, director = play(CASES[name][0], monkeypatch)
    assert 3 <= director.seconds_as_backup < seconds

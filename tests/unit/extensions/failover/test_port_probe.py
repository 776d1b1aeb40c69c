"""When a plain failover returns from a new master that refuses clients."""

from __future__ import annotations

import asyncio
from dataclasses import dataclass, replace
from ipaddress import ip_address
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.extensions.failover import command, port_probe, way_back
from pyvrrp.extensions.real_servers import pools
from pyvrrp.observe.failover_report import PortRow, Verdict
from pyvrrp.reachability.answers import Port, PortAnswer, Result
from tests.instant_loop import InstantLoop
from tests.topology.helpers.lab import VIP, instance
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import MASTER

ADDRESS = ip_address(VIP)
POOL = f"virtual_server {VIP} 25 {{\nprotocol TCP\nreal_server 192.0.2.5 25 {{\n}}\n}}\n"
ANSWERS = {
    "reset": Result.REFUSED,
    "icmp": Result.REFUSED,
    "silent": Result.SILENT,
    "answers": Result.ANSWERED,
    "unknown": Result.NOT_ASKED,
}


@dataclass
class Backup:
    answers: str
    """Of the new master, such as ``80=reset 53/udp=icmp``. Port 25 is a virtual server."""
    starts_after: float = 1000
    may_start_late: bool = False
    has_marks: bool = False
    was_master: bool = True
    still_listens: bool = True
    is_resumed: bool = False
    pool_is_up: bool = True
    lacks_ipvs: bool = False


class FakeSurvey:
    def __init__(self, site: Backup) -> None:
        self._site, self.may_start_late, self.has_marks = site, site.may_start_late, site.has_marks
        self._began = asyncio.get_running_loop().time()
        self._words = {
            replace(Port.parse(port), is_virtual_server=port == "25"): word
            for port, word in (pair.split("=") for pair in site.answers.split())
        }
        self.observed = {(ADDRESS, port): SimpleNamespace(after=None) for port in self._words}

    async def ask_after(self, *, only_failed: bool = False) -> None:
        has_started = asyncio.get_running_loop().time() - self._began >= self._site.starts_after
        for (_, port), observed in self.observed.items():
            word = "answers" if has_started else self._words[port]
            observed.after = PortAnswer(port, ANSWERS[word], is_reset=word == "reset")

    def rows(self) -> list[PortRow]:
        rows = []
        for (_, port), observed in self.observed.items():
            result = observed.after.result
            verdict = Verdict.GOOD if result is Result.ANSWERED else Verdict.DEAD
            rows.append(PortRow(address=VIP, port=str(port), before="", after=result, verdict=verdict))
        return rows


def play(site: Backup, monkeypatch: pytest.MonkeyPatch) -> tuple[str | None, float]:
    """Returns why the VIPs were taken back, and the seconds since the handover."""
    config = load(source(instance(MASTER.name) + POOL)).config
    backup = replace(MASTER, state="BACKUP", master_priority=1, last_advert=MASTER.since)
    daemon: Any = Mock()
    daemon.running.config = config
    daemon.running.workers.instances = lambda: [MASTER if site.was_master else backup]
    daemon.running.workers.read_instances = AsyncMock(return_value=[backup])
    monkeypatch.setattr(command, "saved", lambda _: {} if site.is_resumed else {MASTER.name: "on"})
    health = pools.Health(lacks_ipvs=site.lacks_ipvs)
    health.up[f"TCP {VIP}:25"] = {"192.0.2.5:25"} if site.pool_is_up else set()
    monkeypatch.setattr(pools, "read_health", AsyncMock(return_value=health))
    monkeypatch.setattr(way_back, "take_back", AsyncMock(side_effect=lambda *given: way_back.Failure(given[-1], True)))

    async def run() -> tuple[str | None, float]:
        surveys = [FakeSurvey(site), FakeSurvey(site if site.still_listens else Backup(""))]
        monkeypatch.setattr(port_probe, "Survey", Mock(find=AsyncMock(side_effect=surveys)))
        began = asyncio.get_running_loop().time()
        probe = await port_probe.PortProbe.prepare(daemon, MASTER.name, config.vrrp_instances)
        await probe.ask()
        failure = await probe.run()
        return failure and failure.text, asyncio.get_running_loop().time() - began

    with asyncio.Runner(loop_factory=InstantLoop) as runner:
        return runner.run(run())


@pytest.mark.parametrize(
    "site",
    [
        Backup("80=reset"),
        Backup("80=reset 443=reset", starts_after=8),
        Backup("53=reset 53/udp=icmp"),
        Backup("443=reset 443/udp=unknown"),
        Backup("25=reset"),
        Backup("80=reset 25=icmp", pool_is_up=False),
    ],
    ids=lambda site: site.answers,
)
def test_the_vips_return_after_seven_seconds_of_resets(site: Backup, monkeypatch: pytest.MonkeyPatch) -> None:
    failure, seconds = play(site, monkeypatch)
    assert (failure or "").startswith(f"has refused all connections to {VIP} ")
    assert 7 <= seconds < 8


@pytest.mark.parametrize(
    ("site", "limit"),
    [
        pytest.param(Backup("80=answers"), 0, id="healthy"),
        pytest.param(Backup(""), 0, id="no port"),
        pytest.param(Backup("80=icmp"), 2, id="a firewall rejects"),
        pytest.param(Backup("80=silent"), 2, id="a firewall drops"),
        pytest.param(Backup("80=answers 8404=reset"), 2, id="one port answers"),
        pytest.param(Backup("80=silent 8404=reset"), 2, id="one port may answer clients"),
        pytest.param(Backup("53=reset 53/udp=answers"), 2, id="UDP answers"),
        pytest.param(Backup("80=reset 1194/udp=unknown"), 2, id="a VPN may work"),
        pytest.param(Backup("80=reset 25=icmp"), 2, id="a pool may start"),
        pytest.param(Backup("25=reset", pool_is_up=False), 2, id="the pool is dead here too"),
        pytest.param(Backup("25=reset", lacks_ipvs=True), 2, id="this director has no IPVS either"),
        pytest.param(Backup("80=reset", may_start_late=True), 2, id="a takeover starts something"),
        pytest.param(Backup("8404=reset", has_marks=True), 2, id="a pool with a mark may serve the clients"),
        pytest.param(Backup("80=reset", was_master=False), 2, id="backup already"),
        pytest.param(Backup("80=reset", starts_after=6), 6, id="late service"),
        pytest.param(Backup("80=reset", still_listens=False), 7, id="notify_backup has stopped the service"),
        pytest.param(Backup("80=reset", is_resumed=True), 7, id="resumed meanwhile"),
    ],
)
def test_the_vips_stay_on_the_new_master(site: Backup, limit: float, monkeypatch: pytest.MonkeyPatch) -> None:
    failure, seconds = play(site, monkeypatch)
    assert failure is None
    assert seconds <= limit + port_probe.RETRY_SECONDS

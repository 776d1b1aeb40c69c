"""Connected directors compare what they forward, and report their units."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.extensions.link.messages import UNITS
from pyvrrp.extensions.peers import gateway_watch
from pyvrrp.extensions.peers.other_directors import OtherDirectors
from pyvrrp.extensions.peers.this_director import ThisDirector
from pyvrrp.extensions.run_unit import UnitsProcess
from pyvrrp.kernel.process.throttle import Throttle
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.observe.others import MissingForwarding, Outlook, Takeover, UnitPhase, predict_takeovers
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.site.gateways import find_gateways
from pyvrrp.site.master_actions import master_actions
from pyvrrp.time_units import SECOND
from tests.topology.helpers.lab import instance
from tests.unit.config.helpers.files import source
from tests.unit.extensions.peers.helpers.directors import B, seen, state, told
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER

TWO_SIDES = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::1/64\n}"
PROCESS = "vrrp_track_process p {\nprocess nginx\n}\n"
UPLINK = "dhcp_address eth1 52:54:00:12:34:56"
WEB_SERVER = Listener(protocol="tcp", address=ip_address("0.0.0.0"), port=80)


class WatchingDirector:
    def __init__(self, role: str, more: str, *forwards: int, is_old: bool = False) -> None:
        self.config = config = load(source(PROCESS + instance("web", more=more))).config
        addresses = [{"address": str(vip.interface)} for vip in config.vrrp_instances[0].addresses]
        self.forwards, self.is_old = forwards, is_old
        self.devices: list[str] = []
        self.listeners: list[Listener] = []
        self.own, self.others, self.watch = ThisDirector(), OtherDirectors(), gateway_watch.GatewayWatch()
        self.texts = self.own.describe_instances([state(state=role, addresses=addresses, trackers=[])], 0)
        self.watch.configure(config)

    def read_sysctl(self, path: str) -> str:
        return "1" if int(path.removeprefix("net/ipv")[0]) in self.forwards else "0"

    async def hear(self, other: WatchingDirector, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(gateway_watch, "LinuxSysctls", lambda: SimpleNamespace(read=self.read_sysctl))
        read_gateways = partial(find_gateways, devices=self.devices, listeners=lambda: self.listeners)
        monkeypatch.setattr(gateway_watch, "read_gateways", read_gateways)
        told(self.others, other.texts, {"director": "{}"})
        if not self.is_old:
            self.watch.update(self.own.instances, [seen(self.others, self.own)])
            await asyncio.sleep(0)
            self.texts |= self.own.describe_forwarding(self.watch.own, self.watch.missing)


@pytest.fixture
def settle(monkeypatch: pytest.MonkeyPatch) -> Callable[..., Any]:
    """Lets a master and its backup exchange their reports. Returns the master's prediction."""

    async def in_child(function: Callable[[], object], _: float) -> object:
        return function()

    monkeypatch.setattr(gateway_watch, "_THROTTLE", Throttle(factor=0, maximum=0))
    monkeypatch.setattr(gateway_watch, "in_child", in_child)

    async def settle(master: WatchingDirector, backup: WatchingDirector) -> Takeover:
        for _ in range(6):
            await backup.hear(master, monkeypatch)
            await master.hear(backup, monkeypatch)
        return predict_takeovers(master.own.addresses, [seen(master.others, master.own)])["web"]

    return settle


@pytest.mark.parametrize(
    ("on_master", "on_backup", "sysctl"),
    [
        ((4, 6), (4, 6), ""),
        ((4, 6), (6,), "net.ipv4.ip_forward"),
        ((4, 6), (4,), "net.ipv6.conf.all.forwarding"),
        ((4,), (4,), ""),
        ((), (), ""),
        ((), (4, 6), ""),
    ],
)
async def test_a_backup_must_forward_what_its_master_forwards(settle, on_master, on_backup, sysctl: str) -> None:
    master, backup = (
        WatchingDirector("MASTER", TWO_SIDES, *on_master),
        WatchingDirector("BACKUP", TWO_SIDES, *on_backup),
    )
    takeover = await settle(master, backup)
    assert takeover.harms_clients(MASTER) == bool(sysctl)
    assert [entry.sysctl for entry in backup.watch.missing] == ([sysctl] if sysctl else [])
    assert sysctl in takeover.text

    backup.forwards = (4, 6)
    assert (await settle(master, backup)).outlook is Outlook.SERVED


def verdicts(director: WatchingDirector) -> list[str]:
    return ["warning" if entry.is_certain else "notice" for entry in director.watch.missing]


async def test_a_master_that_forwards_less_knows_it_but_ends_no_drain(settle) -> None:
    master, backup = WatchingDirector("MASTER", TWO_SIDES, 6), WatchingDirector("BACKUP", TWO_SIDES, 4, 6)
    await settle(master, backup)
    assert verdicts(master) == ["warning"]
    assert seen(backup.others, backup.own).instances[0].failed_trackers == ()


@pytest.mark.parametrize(("age", "verdict"), [(1, "notice"), (60, "warning")])
async def test_the_unit_of_a_new_master_gets_time_to_switch_forwarding_on(settle, age: int, verdict: str) -> None:
    more = f"{TWO_SIDES}\nrun_unit vpn"
    master, backup = WatchingDirector("MASTER", more), WatchingDirector("BACKUP", more, 4)
    master.own.instances["web"] = replace(master.own.instances["web"], since=time.time_ns() // 1000 - age * SECOND)
    await settle(master, backup)
    assert verdicts(master) == [verdict]


@pytest.mark.parametrize("forwarder", ["MASTER", "BACKUP"])
@pytest.mark.parametrize("device", ["docker0", "wg0", "eth2"])
@pytest.mark.parametrize(
    ("more", "expected"),
    [("", []), (TWO_SIDES, ["notice"]), (f"{TWO_SIDES}\ntrack_process {{\np\n}}", [])],
    ids=["one network", "two networks", "tracked"],
)
async def test_a_proxy_may_forward_on_one_director(settle, more, expected, device: str, forwarder: str) -> None:
    pair = {role: WatchingDirector(role, more) for role in ("MASTER", "BACKUP")}
    pair[forwarder].forwards, pair[forwarder].devices = (4,), [device]
    for director in pair.values():
        director.listeners = [WEB_SERVER]
    assert (await settle(*pair.values())).outlook is Outlook.SERVED
    assert [verdict for director in pair.values() for verdict in verdicts(director)] == expected


async def test_a_backup_does_not_believe_that_a_web_pair_is_a_gateway(settle) -> None:
    """A master with 0.14.0 says that after a stray packet."""
    master, backup = WatchingDirector("MASTER", "", 4, is_old=True), WatchingDirector("BACKUP", "")
    master.texts |= master.own.describe_forwarding({"web": gateway_watch.OwnForwarding((4,), is_gateway=True)}, ())
    assert (await settle(master, backup)).outlook is Outlook.SERVED
    assert verdicts(backup) == []


async def test_a_reload_does_not_clear_the_verdict(settle, monkeypatch: pytest.MonkeyPatch) -> None:
    master, backup = WatchingDirector("MASTER", TWO_SIDES, 4), WatchingDirector("BACKUP", TWO_SIDES)
    await settle(master, backup)
    backup.watch.configure(backup.config)
    for _ in range(3):
        await backup.hear(master, monkeypatch)
        assert verdicts(backup) == ["warning"]


@pytest.mark.parametrize("old", ["MASTER", "BACKUP"])
async def test_an_earlier_release_causes_no_alarm(settle, old: str) -> None:
    master = WatchingDirector("MASTER", TWO_SIDES, 4, 6, is_old=old == "MASTER")
    backup = WatchingDirector("BACKUP", TWO_SIDES, is_old=old == "BACKUP")
    assert (await settle(master, backup)).outlook is Outlook.SERVED
    assert master.watch.missing == backup.watch.missing == ()


@pytest.mark.parametrize(
    ("keywords", "line", "expected"),
    [
        ("notify_master {}", "sysctl -w net.ipv4.ip_forward=1", []),
        ("notify_master {}", "echo 1 > /proc/sys/net/ipv4/ip_forward", []),
        ("notify_master {}", "sysctl -p /etc/router.conf", ["notice"]),
        ("notify {}", "wg-quick up wg0", ["notice"]),
        ("run_unit vpn", "", ["notice"]),
        ("notify_master {}", "logger master", ["warning"]),
        ("notify_backup {}", "wg-quick down wg0", ["warning"]),
        (f"{UPLINK}\nrun_unit radvd", "", ["warning"]),
        (f"{UPLINK}\nnotify_master {{}}", "sysctl -w net.ipv4.ip_forward=1", []),
    ],
)
async def test_a_takeover_may_switch_forwarding_on(settle, tmp_path: Path, keywords: str, line: str, expected) -> None:
    (script := tmp_path / "master.sh").write_text(f"#!/bin/sh\n{line}\n")
    more = f"{TWO_SIDES}\n{keywords.format(script)}"
    master, backup = WatchingDirector("MASTER", more, 4), WatchingDirector("BACKUP", more)
    takeover = await settle(master, backup)
    assert verdicts(backup) == expected
    assert takeover.harms_clients(MASTER) == (expected == ["warning"])


@pytest.mark.parametrize(
    ("line", "is_switched"),
    [
        ('[ "$3" = MASTER ] && /etc/keepalived/master.sh', True),
        ('sysctl -w net.ipv4.ip_forward="1"', True),
        ("sysctl -w net.ipv4.ip_forward=$is_master", True),
        ('echo "$is_master" > /proc/sys/net/ipv4/ip_forward', True),
        ("echo 1 | sudo tee /proc/sys/net/ipv6/conf/all/forwarding", True),
        ("sysctl -w net.ipv4.ip_forward=0", False),
        ("ip_forward=$(cat /proc/sys/net/ipv4/ip_forward)", False),
    ],
)
def test_the_ways_in_which_a_script_switches_forwarding_on(line: str, is_switched: bool) -> None:
    config = load(source(instance(more="notify /notify.sh"))).config
    files = {"/notify.sh": line, "/etc/keepalived/master.sh": "#!/bin/sh\nsysctl -w net.ipv4.ip_forward=1"}
    assert master_actions(config, files.get)["VI_1"].enables_forwarding == is_switched


@pytest.mark.parametrize(
    ("own", "start"),
    [(BACKUP, "After a takeover, clients would be"), (MASTER, "Clients that use this gateway would be")],
    ids=["backup", "master"],
)
def test_show_and_the_plugin_name_the_sysctl(own, start: str) -> None:
    missing = MissingForwarding(instance=own.name, version=4, sysctl="net.ipv4.ip_forward", gateway=B)
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=(own,)), lvs=None, missing_forwarding=(missing,))
    first, *others = summarize(status)
    assert first.text.startswith(f"{start} cut off: {B} forwards IPv4, but this machine does not (net.ipv4.ip_forward")
    assert first.verdict is Verdict.WARNING
    assert not any("would take over" in sentence.text for sentence in others)


def test_a_doubt_only_adds_a_notice_to_the_summary() -> None:
    doubt = MissingForwarding(
        instance=BACKUP.name, version=4, sysctl="net.ipv4.ip_forward", gateway=B, is_certain=False
    )
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=(BACKUP,)), lvs=None)
    *others, notice = summarize(replace(status, missing_forwarding=(doubt,)))
    assert [sentence.verdict for sentence in others] == [sentence.verdict for sentence in summarize(status)]
    assert notice.verdict is Verdict.OK
    assert notice.text.endswith("To find out, run on the master: pyvrrp failover --test")


def test_the_units_reach_the_other_director_with_their_failures() -> None:
    units = UnitsProcess(Mock(left=lambda name: None), Mock(), Mock())
    units.status_changed = Mock()
    units.configure(load(source(instance("web", more="run_unit vpn"))).config)
    own, others = ThisDirector(), OtherDirectors()
    told(others, {"director": "{}"})
    assert seen(others, own).units is None, "an earlier release"

    def report(text: str, phase: UnitPhase = UnitPhase.PENDING) -> list[tuple[str, int]]:
        units.reported(UnitSnapshot(owner="web", unit="vpn.service", is_well=True, text=text, phase=phase))
        told(others, own.describe_units(units.describe()))
        return [(unit.text, unit.failures) for unit in seen(others, own).units]

    assert report("should run, but has ended", UnitPhase.FAILED) == [("should run, but has ended", 1)]
    assert report("works", UnitPhase.STARTED) == [("works", 1)]
    assert seen(others, own).units[0].has_started
    assert report("is stopped", UnitPhase.STOPPED) == [("is stopped", 0)]
    assert report("a\nb")[0][0].isprintable()
    told(others, {UNITS: '[{"unit": 1}]'})
    assert seen(others, own).units is None

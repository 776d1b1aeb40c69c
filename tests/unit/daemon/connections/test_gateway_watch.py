"""Connected directors compare what they forward, and report their units."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.daemon.connections import gateway_watch
from pyvrrp.daemon.connections.messages import UNITS
from pyvrrp.daemon.connections.other_directors import OtherDirectors
from pyvrrp.daemon.connections.this_director import ThisDirector
from pyvrrp.daemon.units import UnitsProcess
from pyvrrp.kernel.forwarding import is_guest_bridge
from pyvrrp.kernel.throttle import Throttle
from pyvrrp.observe.others import MissingForwarding, Outlook, Takeover, UnitPhase, predict_takeovers
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.site.gateways import configured_gateways, switched_by_scripts
from tests.topology.helpers.lab import instance, sync_group
from tests.unit.config.helpers.files import source
from tests.unit.daemon.connections.helpers.directors import B, seen, state, told
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER

TWO_SIDES = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::1/64\n}"
OUTSIDE = instance("out", vrid=52, device="eth1", vips=("198.51.100.100/24",))
PROCESS = "vrrp_track_process p {\nprocess haproxy\n}\n"
POOL = "virtual_server 192.0.2.100 80 {\nlvs_method DR\nreal_server 192.0.2.5 80 {\n}\n}\n"


@pytest.mark.parametrize(
    ("text", "is_gateway", "with_docker"),
    [
        (instance(), False, False),
        (instance(more=TWO_SIDES), True, False),
        (instance() + OUTSIDE + sync_group("both", "VI_1", "out"), True, False),
        (instance() + OUTSIDE, False, False),
        (instance(more=TWO_SIDES) + POOL, False, False),
        (PROCESS + instance(more=TWO_SIDES + "\ntrack_process {\np\n}"), False, False),
        (instance(more="use_vmac\nvirtual_ipaddress_excluded {\n192.0.2.11/24 dev eth0\n}"), False, False),
        (instance(more="virtual_ipaddress_excluded {\n192.0.2.11/32 dev lo\nfd00::1/64 dev eth1\n}"), False, False),
        (instance(more="dhcp_address eth1 52:54:00:12:34:56"), True, True),
        (instance(vips=("fe80::1/64",)), True, True),
        (instance(vips=("fe80::1/64", "fd00::1/64")), False, False),
    ],
    ids=range(11),
)
def test_the_configuration_of_a_gateway(text: str, is_gateway: bool, with_docker: bool) -> None:
    config = load(source(text)).config
    assert ("VI_1" in configured_gateways(config, has_guests=False)) == is_gateway
    assert ("VI_1" in configured_gateways(config, has_guests=True)) == with_docker


def test_the_bridges_of_guests() -> None:
    names = ["docker0", "br-0123456789ab", "podman0", "virbr0", "br0", "br-lan", "eth0"]
    assert list(filter(is_guest_bridge, names)) == names[:4]


class WatchingDirector:
    def __init__(self, role: str, more: str, *forwards: int, is_old: bool = False, has_clients: bool = False) -> None:
        config = load(source(instance("web", more=more))).config
        addresses = [{"address": str(vip.interface)} for vip in config.vrrp_instances[0].addresses]
        self.forwards, self.is_old = forwards, is_old
        self.listen = AsyncMock(return_value=has_clients)
        self.own, self.others, self.watch = ThisDirector(), OtherDirectors(), gateway_watch.GatewayWatch()
        self.texts = self.own.describe_instances([state(state=role, addresses=addresses, trackers=[])], 0)
        self.watch.configure(config)

    def read_sysctl(self, path: str) -> str:
        return "1" if int(path.removeprefix("net/ipv")[0]) in self.forwards else "0"

    async def hear(self, other: WatchingDirector, monkeypatch: pytest.MonkeyPatch) -> None:
        monkeypatch.setattr(gateway_watch, "LinuxSysctls", lambda: SimpleNamespace(read=self.read_sysctl))
        monkeypatch.setattr(gateway_watch, "has_routed_clients", self.listen)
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
    monkeypatch.setattr(gateway_watch, "has_guest_bridge", lambda: False)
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
    assert master.listen.called == (len(on_master) < len(on_backup)), "only then can clients decide the verdict"

    backup.forwards = (4, 6)
    assert (await settle(master, backup)).outlook is Outlook.SERVED


@pytest.mark.parametrize("has_clients", [False, True])
async def test_a_master_that_forwards_less_knows_it_but_ends_no_drain(settle, has_clients: bool) -> None:
    master, backup = (
        WatchingDirector("MASTER", TWO_SIDES, 6, has_clients=has_clients),
        WatchingDirector("BACKUP", TWO_SIDES, 4, 6),
    )
    await settle(master, backup)
    assert [(entry.version, entry.has_clients) for entry in master.watch.missing] == [(4, has_clients)]
    assert seen(backup.others, backup.own).instances[0].failed_trackers == ()


@pytest.mark.parametrize(("has_clients", "outlook"), [(False, Outlook.SERVED), (True, Outlook.IMPAIRED)])
async def test_with_one_vip_only_clients_make_a_gateway(settle, has_clients: bool, outlook: Outlook) -> None:
    master, backup = WatchingDirector("MASTER", "", 4, has_clients=has_clients), WatchingDirector("BACKUP", "", 4)
    await settle(master, backup)
    assert not master.listen.called, "a pair that agrees needs no capture"
    backup.forwards = ()
    assert (await settle(master, backup)).outlook is outlook
    assert master.listen.call_count == 1


@pytest.mark.parametrize("old", ["MASTER", "BACKUP"])
async def test_an_earlier_release_causes_no_alarm(settle, old: str) -> None:
    master = WatchingDirector("MASTER", TWO_SIDES, 4, 6, is_old=old == "MASTER")
    backup = WatchingDirector("BACKUP", TWO_SIDES, is_old=old == "BACKUP")
    assert (await settle(master, backup)).outlook is Outlook.SERVED
    assert master.watch.missing == backup.watch.missing == ()


@pytest.mark.parametrize(
    ("line", "outlook"), [("sysctl -w net.ipv4.ip_forward=1", Outlook.SERVED), ("logger master", Outlook.IMPAIRED)]
)
async def test_a_notify_script_may_switch_forwarding_on(settle, tmp_path: Path, line: str, outlook: Outlook) -> None:
    (script := tmp_path / "master.sh").write_text(f"#!/bin/sh\n{line}\n")
    more = f"{TWO_SIDES}\nnotify_master {script}"
    assert (await settle(WatchingDirector("MASTER", more, 4), WatchingDirector("BACKUP", more))).outlook is outlook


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
    assert bool(switched_by_scripts(config, files.get)) == is_switched


@pytest.mark.parametrize(
    ("own", "has_clients", "start", "verdict"),
    [
        (BACKUP, True, "After a takeover, clients would be", Verdict.WARNING),
        (MASTER, True, "Clients are", Verdict.CRITICAL),
        (MASTER, False, "Clients that use this gateway would be", Verdict.WARNING),
    ],
    ids=["backup", "master", "master without such clients"],
)
def test_show_and_the_plugin_name_the_sysctl(own, has_clients: bool, start: str, verdict: Verdict) -> None:
    missing = MissingForwarding(
        instance=own.name, version=4, sysctl="net.ipv4.ip_forward", gateway=B, has_clients=has_clients
    )
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=(own,)), lvs=None, missing_forwarding=(missing,))
    first, *others = summarize(status)
    assert first.text.startswith(f"{start} cut off: {B} forwards IPv4, but this machine does not (net.ipv4.ip_forward")
    assert first.verdict is verdict
    assert not any("would take over" in sentence.text for sentence in others)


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

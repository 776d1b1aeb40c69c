"""What `pyvrrp reload --plan` says about the states of instances."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.messages import InterfaceChanged, InterfaceFacts, Started, TimePassed, TrackerChanged
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import TrackerSnapshot
from pyvrrp.model.tracked import Tracker
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.forecast import Situation, dry_run
from pyvrrp.reload_plan.plan import ReloadReport, side_effects, with_effects
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

DEVICES = {
    "eth0": InterfaceFacts(2, True, bytes(6), (ip_address("192.0.2.1"),)),
    "down": InterfaceFacts(3, False, bytes(6), (ip_address("198.51.100.1"),)),
    "bare": InterfaceFacts(4, True, bytes(6)),
}
SCRIPTS = {"good": True, "bad": False}
LEAVE = "its addresses leave this director, and a backup takes over"
BOTH = "vrrp_sync_group g {\ngroup {\na\nb\n}\n}\n"
DOWN = "track_interface {\ndown\n}"


def instance(more: str = "", name: str = "a", interface: str = "eth0") -> str:
    number = ord(name)
    vip = f"virtual_ipaddress {{\n192.0.2.{number}/24\n}}"
    return f"vrrp_instance {name} {{\ninterface {interface}\nvirtual_router_id {number}\n{more}\n{vip}\n}}\n"


def script(name: str, options: str = "", command: str = "") -> str:
    return f'vrrp_script {name} {{\nscript "/bin/check {command or name}"\n{options}\n}}\n'


def tracks(name: str) -> str:
    return f"track_script {{\n{name}\n}}"


def effects(old: str, new: str, *, backups: str = "") -> dict[str, str]:
    """The effects by instance. All that can are MASTER before the reload, except for those named in `backups`."""
    before, after = loaded(old).config, loaded(new).config
    router = Router(before)
    for name, facts in DEVICES.items():
        router.handle(InterfaceChanged(0, name, facts))
    trackers = []
    for name in (script.name for script in before.vrrp_scripts):
        router.handle(TrackerChanged(0, Tracker.SCRIPT, name, SCRIPTS[name]))
        trackers.append(TrackerSnapshot(kind="track_script", name=name, state="succeeds" if SCRIPTS[name] else "fails"))
    router.handle(Started(0))
    router.handle(TimePassed(4 * SECOND))
    instances = tuple(
        replace(seen, state="BACKUP", master_address="192.0.2.2", master_priority=120) if seen.name in backups else seen
        for seen in router.instances()
    )
    snapshot = replace(router.summary(), instances=instances, trackers=tuple(trackers))
    now = Situation(at=5 * SECOND, config=before, snapshot=snapshot, interfaces=DEVICES, numbers={"/number": 3})
    forecasts, status = dry_run(now, after), replace(EXAMPLE_STATUS, vrrp=snapshot)
    changes = with_effects(compare(before, after)[0], status, forecasts)
    report = ReloadReport(file="", applied=None, changes=changes, forecasts=forecasts)
    edited = {change.name: change.effect for change in changes if change.what == "vrrp_instance" and change.effect}
    return edited | dict(side_effects(report, status))


@pytest.mark.parametrize(
    ("new", "reason"),
    [
        (instance(DOWN), "tracked interface down: down"),
        (instance().replace("/24", "/24 dev down"), "interface down: down, which carries a virtual address"),
        (instance("unicast_fault_no_peer\nunicast_src_ip 192.0.2.1"), "no unicast peer: unicast_peer is empty"),
        ("track_file f {\nfile /number\nweight 0\n}\n" + instance("track_file {\nf\n}"), "tracked file: f is 3"),
        (instance(interface="bare"), "no source address: bare has no address of its own to advertise from"),
    ],
)
def test_a_master_goes_to_fault(new: str, reason: str) -> None:
    assert effects(instance(), new)["a"].startswith(f"it is MASTER now, and goes to FAULT ({reason}): {LEAVE}")


def test_init_fail_changes_no_forecast() -> None:
    plain, with_init_fail = (script("new", more) + instance(tracks("new")) for more in ("", "init_fail"))
    assert effects(instance(), with_init_fail) == effects(instance(), plain)


def test_a_failed_script_loses_its_weight() -> None:
    old, new = (script("bad", weight) + instance(tracks("bad")) for weight in ("weight -10", ""))
    assert effects(old, new) == {"a": f"it is MASTER now, and goes to FAULT (tracked script failed: bad): {LEAVE}"}
    assert effects(new, old) == {"a": "it leaves FAULT, and takes part in elections with priority 90"}


def test_an_instance_that_was_not_edited_follows_its_group() -> None:
    old = instance() + instance(DOWN, "b")
    assert effects(old, BOTH + old) == {"a": f"it is MASTER now, and goes to FAULT (sync group: b): {LEAVE}"}
    assert effects(BOTH + old, old) == {"a": "it leaves FAULT, and takes part in elections with priority 100"}
    assert effects(instance(), BOTH + old)["b"] == "it starts in FAULT (tracked interface down: down)"


def test_a_master_joins_a_backup() -> None:
    old = instance() + instance(name="b")
    reason = "sync group: another director is master of b"
    expected = f"it is MASTER now, and becomes BACKUP ({reason}): its addresses leave this director"
    assert effects(old, BOTH + old, backups="b") == {"a": expected}


def test_a_lower_priority_moves_nothing_with_nopreempt() -> None:
    found = effects(instance("nopreempt"), instance("nopreempt\npriority 70"))
    assert found == {"a": "it stays MASTER, unless a backup with a priority above 70 does not have nopreempt"}


def test_weights_count_for_the_election() -> None:
    lower = instance("track_interface {\ndown weight -30\n}")
    assert effects(instance(), lower) == {"a": "it is MASTER now: a backup with a priority above 70 takes over"}
    old, new = (script("good", weight) + instance(tracks("good")) for weight in ("weight 10", "weight 30"))
    assert effects(old, new, backups="a") == {"a": "it takes over from 192.0.2.2, which has priority 120"}


def test_a_backup_goes_to_fault() -> None:
    expected = "it goes to FAULT (tracked interface down: down), and cannot take over"
    assert effects(instance(), instance(DOWN), backups="a") == {"a": expected}


def test_trackers_without_a_result_are_named() -> None:
    old = BOTH + script("good") + instance(tracks("good")) + instance(name="b")
    expected = "not tested yet: track_script good, which may send it to FAULT"
    assert effects(old, old.replace("check good", "check other")) == {"a": expected, "b": expected}
    process = "vrrp_track_process p {\nprocess nginx\nweight -5\n}\n" + instance("track_process {\np\n}")
    assert effects(instance(), process) == {"a": "not tested yet: track_process p, which may change its priority"}


@pytest.mark.parametrize(
    "new",
    [
        script("good") + instance(tracks("good") + "\ngarp_master_delay 9"),
        script("good", "interval 9") + instance(tracks("good")),
        script("renamed", command="good") + instance(tracks("renamed")),
        script("good") + BOTH + instance(tracks("good")) + instance("use_vmac", "b"),
    ],
)
def test_a_master_stays(new: str) -> None:
    assert effects(script("good") + instance(tracks("good")), new) == {}


def test_a_restart_on_a_device_that_does_not_exist_yet() -> None:
    expected = "it starts again as BACKUP, so its addresses leave until a master is elected"
    assert effects(instance(), instance("use_vmac")) == {"a": expected}
    assert effects(instance(), instance("use_vmac\npriority 255")) == {"a": "it starts again as MASTER"}


def test_a_script_with_another_default_user_is_not_tested_yet() -> None:
    text = script("good") + instance(tracks("good"))
    assert "not tested yet" in effects(text, "global_defs {\nscript_user nobody\n}\n" + text)["a"]

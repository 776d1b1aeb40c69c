"""``pyvrrp reload`` with a daemon that only answers. `tests/topology/reload/test_reload_command.py` has a real one."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.cli.new_program import compare_states
from pyvrrp.cli.reload import reload
from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import done_line, error_line, status_line
from pyvrrp.observe.others import OtherDirector
from pyvrrp.observe.status import Status
from pyvrrp.reload_plan.changes import compare
from pyvrrp.reload_plan.plan import (
    UNLISTED,
    Change,
    How,
    Kept,
    ReloadReport,
    Risk,
    Setting,
    must_be_equal,
    with_effects,
)
from pyvrrp.time_units import SECOND
from tests.topology.helpers import lab
from tests.unit.config.helpers.files import source
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS, MASTER, WORST, FakeDaemon

CHANGE = Change(what="virtual_server", name="TCP 192.0.2.10:15000", how=How.REMOVED)
KEPT = (Kept(what="vrrp_instance", number=3), Kept(what="address", number=1))
PLAN = ReloadReport(file="/etc/k.conf", applied=None, changes=(CHANGE,), kept=KEPT)
ORDER = "safe order: stop the daemon on each backup, reload the master, then start the backups with their new files"


class Reloading:
    """Answers the commands in turn, and requests for the status."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.daemon = FakeDaemon(directory / "1.sock", EXAMPLE_STATUS)
        self.daemon.respond = self.respond
        self.answers: list[ReloadReport | str] = []
        self.asked: list[dict[str, Any]] = []

    def respond(self, request: bytes) -> bytes:
        message = json.loads(request)
        if message["request"] == "picture":
            return status_line(self.daemon.picture)
        self.asked.append(message["arguments"])
        answer = self.answers.pop(0)
        return (
            error_line(answer, root_only="denied" in answer) if isinstance(answer, str) else done_line(to_json(answer))
        )

    def run(self, *answers: ReloadReport | str, **options: bool) -> int:
        self.answers = list(answers)
        return reload(directory=str(self.directory), **options)  # type: ignore[arg-type]


@pytest.fixture
def daemon(tmp_path: Path) -> Iterator[Reloading]:
    reloading = Reloading(tmp_path)
    yield reloading
    reloading.daemon.close()


def test_the_plan_comes_before_the_reload(daemon: Reloading, capsys: pytest.CaptureFixture[str]) -> None:
    assert daemon.run(PLAN, replace(PLAN, applied=True)) == 0
    assert daemon.asked == [{"plan": True, "previous": False}, {"plan": False, "previous": False}]
    assert capsys.readouterr().out == (
        "Changes by /etc/k.conf:\n"
        "  virtual_server TCP 192.0.2.10:15000: removed\n"
        "      12 active connections are interrupted\n"
        "Unchanged: 3 instances, 1 address\n"
        "The reload is complete.\n"
    )


def test_a_reload_of_which_nobody_reads_the_plan(daemon: Reloading, monkeypatch: pytest.MonkeyPatch) -> None:
    """As in `pyvrrp reload | head -3`."""
    reader, writer = os.pipe()
    os.close(reader)
    with os.fdopen(writer, "w") as closed:
        monkeypatch.setattr(sys, "stdout", closed)
        monkeypatch.setattr(sys, "stderr", closed)
        assert daemon.run(PLAN, replace(PLAN, applied=True, problems=("x",))) == 0
    assert [arguments["plan"] for arguments in daemon.asked] == [True, False]


def test_a_backup_that_may_preempt_now_takes_over() -> None:
    assert WORST.vrrp is not None
    (backup,) = (instance for instance in WORST.vrrp.instances if instance.name == "VI_6")
    backup = replace(backup, effective_priority=220, preempt=False)
    status = replace(WORST, vrrp=replace(WORST.vrrp, instances=(backup,)))
    (seen,) = with_effects((instance_change("VI_6", "preempt", "off", "on"),), status)
    assert seen.effect == "it takes over from fe80::5054:ff:fe12:3456, which has priority 200"
    (seen,) = with_effects((instance_change("VI_6", "priority", "220", "230"),), status)
    assert seen.effect is None


def test_a_plan_only(daemon: Reloading, capsys: pytest.CaptureFixture[str]) -> None:
    assert daemon.run(PLAN, plan=True, json_output=True) == 0
    assert len(daemon.asked) == 1
    printed = json.loads(capsys.readouterr().out)
    assert printed["applied"] is None
    assert printed["changes"][0]["effect"] == "12 active connections are interrupted"


def test_long_lines_fit_a_terminal(
    daemon: Reloading, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    text = f"/etc/k.conf:8:9: error: {'this address is IPv6 ' * 9}"
    monkeypatch.setattr(sys.stdout, "isatty", lambda: True)
    monkeypatch.setenv("COLUMNS", "80")
    assert daemon.run(replace(PLAN, messages=(text,)), plan=True) == 0
    lines = capsys.readouterr().out.splitlines()
    assert max(map(len, lines)) <= 80
    assert lines[1].startswith("    ")


def test_a_refused_file_is_not_applied(daemon: Reloading, capsys: pytest.CaptureFixture[str]) -> None:
    refused = ReloadReport(file="/etc/k.conf", applied=False, problems=("k.conf:3:1: fatal: x",))
    assert daemon.run(refused, refused) == 1
    assert [arguments["plan"] for arguments in daemon.asked] == [True, False], "the daemon logs and counts the refusal"
    assert capsys.readouterr().err.count("the reload is refused: k.conf:3:1: fatal: x") == 1
    assert daemon.run(refused, plan=True) == 1
    assert "the reload is refused: k.conf:3:1: fatal: x" in capsys.readouterr().err


def test_a_file_that_changes_between_plan_and_reload(daemon: Reloading, capsys: pytest.CaptureFixture[str]) -> None:
    other = replace(PLAN, applied=True, changes=(replace(CHANGE, what="real_server", name="x", within=("y",)),))
    assert daemon.run(PLAN, other) == 0
    assert "The file was changed meanwhile. These changes were applied:" in capsys.readouterr().out


def test_without_daemon_or_rights(daemon: Reloading, tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert daemon.run("pyvrrp reload: permission denied") == 4
    assert capsys.readouterr().err == (
        "pyvrrp: pyvrrp reload: permission denied\nOnly root can change the daemon: run the command as root\n"
    )
    assert reload(directory=str(tmp_path / "none")) == 3
    assert "Start one: pyvrrpd -f FILE" in capsys.readouterr().err


def instance_change(name: str, keyword: str, old: str, new: str) -> Change:
    setting = Setting(keyword=keyword, old=old, new=new)
    return Change(what="vrrp_instance", name=name, how=How.CHANGED, settings=(setting,))


@pytest.mark.parametrize(
    ("change", "effect"),
    [
        (
            instance_change("NC-MAIN-API-PUB", "priority", "100", "80"),
            "it stays MASTER, unless a backup with a priority above 80 does not have nopreempt",
        ),
        (instance_change("NC-MAIN-API-PUB", "priority", "100", "120"), None),
        (
            instance_change("VI_6", "priority", "100", "250"),
            "it takes over from fe80::5054:ff:fe12:3456, which has priority 200",
        ),
        (
            replace(instance_change("NC-MAIN-API-PUB", "advert_int", "1", "2"), risks=(must_be_equal("advert_int"),)),
            f"until all directors have the same advert_int, more than one is MASTER; {ORDER}",
        ),
        (instance_change("VI_6", "advert_int", "1", "2"), None),
        (
            Change(what="vrrp_instance", name="NC-MAIN-API-PUB", how=How.REMOVED),
            "it is MASTER now: its addresses leave this director, and a backup takes over",
        ),
        (
            Change(what="virtual_ipaddress", name="a", within=("NC-MAIN-API-PUB",), how=How.REMOVED),
            "clients of this address lose their connections",
        ),
        (
            Change(
                what="real_server",
                name="10.71.12.69:15000",
                within=("TCP 192.0.2.10:15000",),
                how=How.CHANGED,
                settings=(Setting(keyword="weight", old="1", new="0"),),
            ),
            "it gets no new connections; 12 active connections continue",
        ),
        (Change(what="vrrp_instance", name="new", how=How.ADDED), None),
    ],
)
def test_the_effect_of_a_change_on_the_present_state(change: Change, effect: str | None) -> None:
    (seen,) = with_effects((change,), WORST)
    assert seen.effect == effect


def test_the_own_address_becomes_a_virtual_one() -> None:
    assert WORST.vrrp is not None
    first = replace(WORST.instances[0], source_address="192.0.2.9")
    status = replace(WORST, vrrp=replace(WORST.vrrp, instances=(first,)))
    change = Change(what="virtual_ipaddress_excluded", name="192.0.2.9/25", within=(first.name,), how=How.ADDED)
    (seen,) = with_effects((change,), status)
    assert "this machine's own address" in (seen.effect or "")


INSTANCE = """vrrp_instance NC-MAIN-API-PUB {
interface eth0
virtual_router_id 222
version 3
advert_int 1
unicast_peer {
192.0.2.7
192.0.2.8
}
virtual_ipaddress {
192.0.2.10/25
}
}
"""
PEERS = "unicast_peer {\n192.0.2.7\n192.0.2.8\n}\n"
EQUAL = "until all directors have the same {}, more than one is MASTER"


@pytest.mark.parametrize(
    ("old", "new", "effect"),
    [
        ("virtual_router_id 222", "virtual_router_id 60", EQUAL.format("virtual_router_id")),
        ("version 3", "version 2", EQUAL.format("version")),
        ("version 3", "version 3\nv3_checksum_as_v2", EQUAL.format("v3_checksum_as_v2")),
        (PEERS, "", "until all directors use multicast, more than one is MASTER"),
        ("192.0.2.7\n", "", "no more advertisements go to 192.0.2.7: a director there becomes MASTER, too"),
        ("192.0.2.7\n", "192.0.2.7\n192.0.2.9\n", None),
        ("eth0", "eth2", f"if eth0 and eth2 are in different networks, {EQUAL.format('interface')}"),
        ("version 3", "version 3\nno_accept", "its addresses no longer answer connections or pings"),
        ("192.0.2.10/25", "192.0.2.12/25", EQUAL.format("virtual_ipaddress")),
        ("192.0.2.10/25", "192.0.2.10/24", None),
    ],
)
def test_a_change_after_which_there_are_two_masters(old: str, new: str, effect: str | None) -> None:
    assert old in INSTANCE
    before, after = (load(source(text)).config for text in (INSTANCE, INSTANCE.replace(old, new)))
    change = with_effects(compare(before, after)[0], WORST)[0]
    assert change.what == "vrrp_instance"
    assert effect in (change.effect or "").split("; ") if effect else "MASTER" not in (change.effect or "")


def test_a_change_between_multicast_groups() -> None:
    text = INSTANCE.replace(PEERS, "")
    before, after = (
        load(source(text.replace("advert_int 1", more))).config for more in ("", "mcast_dst_ip 224.0.0.19")
    )
    (change,) = with_effects(compare(before, after)[0], WORST)
    assert change.effect == f"{EQUAL.format('mcast_dst_ip')}; {ORDER}"


@pytest.mark.parametrize(
    ("device", "stays", "warns"), [("eth1", True, False), ("eth1", False, True), ("eth0", True, True)]
)
def test_a_second_network_can_have_the_same_vip(device: str, stays: bool, warns: bool) -> None:
    second = INSTANCE.replace("NC-MAIN-API-PUB", "tenant").replace("222", "7").replace("eth0", device)
    before, after = (load(source(text)).config for text in (INSTANCE, INSTANCE * stays + second))
    assert any(change.risks for change in compare(before, after)[0]) == warns


def test_a_warning_has_the_safe_order_and_refuses_nothing(
    daemon: Reloading, capsys: pytest.CaptureFixture[str]
) -> None:
    before, after = (load(source(text)).config for text in (INSTANCE, INSTANCE.replace("version 3", "version 2")))
    plan = replace(PLAN, changes=compare(before, after)[0])
    assert daemon.run(plan, plan=True) == 0
    assert f"      {EQUAL.format('version')}\n      {ORDER}\n" in capsys.readouterr().out
    assert daemon.run(plan, replace(plan, applied=True)) == 0


@pytest.mark.parametrize(
    ("after", "text"),
    [
        ((MASTER, BACKUP), "No state has changed."),
        ((MASTER, replace(BACKUP, name="new")), "No state has changed."),
        (
            (replace(MASTER, state="BACKUP"), BACKUP),
            "States that changed meanwhile: NC-MAIN-API-PUB was MASTER and is BACKUP",
        ),
        ((MASTER,), "States that changed meanwhile: VI_6 was BACKUP and is gone"),
    ],
)
def test_states_after_a_restart(after: tuple[InstanceSnapshot, ...], text: str) -> None:
    def status(instances: tuple[InstanceSnapshot, ...]) -> Status:
        return replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=instances))

    assert compare_states(status((MASTER, BACKUP)), status(after)) == text


def timers(interval: float, count: int = 3, **options: Any) -> str:
    return lab.instance(interval=interval, more=f"down_timer_adverts {count}", **options)


def edit(old: str, new: str) -> tuple[Change, ...]:
    return compare(load(source(old)).config, load(source(new)).config)[0]


GLOBAL_TIMER = "global_defs {\n vrrp_down_timer_adverts 15\n}\n"


@pytest.mark.parametrize(
    ("old", "new", "master_interval", "warning"),
    [
        (timers(0.2, 15), timers(1, 15), None, "15 and advert_int 1, a takeover takes 15.6 s"),
        (timers(0.2, 15), timers(1, 15), 0.2, "15 and advert_int 1, a takeover takes 15.6 s"),
        (timers(0.2), timers(0.2, 15), 1, "15 and the master's advert_int 1, a takeover takes 15.6 s"),
        (timers(1, version=2), timers(1, 10, version=2), 1, "a takeover takes 10.6 s"),
        (lab.instance(interval=1), GLOBAL_TIMER + lab.instance(interval=1), None, "takes 15.6 s"),
        (timers(1, 15), timers(1, 20), None, "takes 20.6 s"),
        (timers(1), timers(5), None, "lower advert_int on all directors"),
        ("", timers(1, 15), None, "takes 15.6 s"),
        (timers(0.2), timers(0.2, 15), 0.2, None),
        (timers(1), timers(1, 9), None, None),
        (timers(1, 20), timers(1, 15), None, None),
        (timers(1, 15), timers(1, 15, priority=50), 1, None),
        (timers(1, 15), "", None, None),
    ],
    ids=lambda value: "file" if "{" in str(value) else None,
)
def test_which_edits_make_a_takeover_slow(
    old: str, new: str, master_interval: float | None, warning: str | None
) -> None:
    snapshot = MASTER
    if master_interval is not None:
        snapshot = replace(BACKUP, master_advert_int=round(master_interval * SECOND))
    status = replace(EXAMPLE_STATUS, vrrp=VrrpSnapshot(instances=(replace(snapshot, name="VI_1"),)))
    effect = with_effects(edit(old, new), status)[0].effect or ""
    if warning is None:
        assert "takeover" not in effect
    else:
        assert warning in effect


@pytest.mark.parametrize("plan", [True, False])
def test_a_slow_takeover_gets_its_own_line_and_keeps_the_exit_status(
    daemon: Reloading, capsys: pytest.CaptureFixture[str], plan: bool
) -> None:
    report = replace(PLAN, changes=edit(timers(0.2, 15), timers(1, 15, vrid=52)))
    assert daemon.run(report, replace(report, applied=True), plan=plan) == 0
    assert capsys.readouterr().out.splitlines()[3:5] == [
        f"      {ORDER}",
        (
            "      with down_timer_adverts 15 and advert_int 1, a takeover takes 15.6 s if the master loses power."
            " If that is too long, write `down_timer_adverts 3` on all directors"
        ),
    ]


def test_a_connected_director_rules_out_keepalived() -> None:
    text = "if another director runs keepalived before 2.3.3, more than one is MASTER"
    risk = Risk(f"{text} until all have the same virtual_ipaddress")
    change = Change(what="vrrp_instance", name=MASTER.name, how=How.CHANGED, risks=(risk,))
    connected = (OtherDirector(address="192.0.2.2", is_there=True, since=0),)
    assert with_effects((change,), replace(EXAMPLE_STATUS, other_directors=()))[0].risks == (risk,)
    assert with_effects((change,), replace(EXAMPLE_STATUS, other_directors=connected))[0].risks == ()


# --strict


def risky(name: str = "VI_1") -> Change:
    return replace(instance_change(name, "virtual_router_id", "51", "52"), risks=(Risk("two masters"),))


@pytest.mark.parametrize("plan", [True, False])
def test_strict_refuses_a_risk(daemon: Reloading, capsys: pytest.CaptureFixture[str], plan: bool) -> None:
    assert daemon.run(replace(PLAN, changes=(risky(),)), plan=plan, strict=True) == 1
    assert daemon.asked == [{"plan": True, "previous": False}]
    output = capsys.readouterr()
    assert "two masters" in output.out
    assert "the reload is refused: the change of VI_1 can cause a split brain (--strict)" in output.err


def test_a_risk_changes_no_status_without_strict(daemon: Reloading) -> None:
    assert daemon.run(replace(PLAN, changes=(risky(),)), plan=True) == 0


def test_strict_applies_a_change_without_a_risk(daemon: Reloading) -> None:
    assert daemon.run(PLAN, replace(PLAN, applied=True), strict=True) == 0
    assert [arguments["plan"] for arguments in daemon.asked] == [True, False]


def test_the_json_of_a_strict_refusal_has_all_changes(daemon: Reloading, capsys: pytest.CaptureFixture[str]) -> None:
    changes = tuple(risky(f"r{number}") for number in range(7))
    assert daemon.run(replace(PLAN, changes=changes), plan=True, strict=True, json_output=True) == 1
    printed = json.loads(capsys.readouterr().out)
    assert printed["applied"] is False
    assert printed["problems"] == ["the change of r0, r1, r2, r3, r4 and 2 more can cause a split brain (--strict)"]
    assert len(printed["changes"]) == 7


def test_strict_lets_an_undo_bring_its_errors_back(daemon: Reloading) -> None:
    plan = replace(PLAN, messages=("/etc/k.conf:1:1: error: `x` is not a keyword (ignored)",))
    assert daemon.run(plan, plan=True, strict=True) == 1
    assert daemon.run(plan, plan=True, strict=True, previous=True) == 0


def test_strict_refuses_changes_that_it_cannot_see(daemon: Reloading) -> None:
    assert daemon.run(replace(PLAN, changes=(UNLISTED,)), plan=True, strict=True) == 1

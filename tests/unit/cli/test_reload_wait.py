"""The decisions of ``pyvrrp reload --wait``. `tests/topology/reload/test_reload_wait.py` has a real daemon."""

from dataclasses import replace

import pytest

from pyvrrp.cli import reload_wait
from pyvrrp.core.lvs.snapshot import CheckerSnapshot
from pyvrrp.core.tracking.script import ScriptMachine
from pyvrrp.core.vrrp.snapshot import InstanceTracker, TrackerSnapshot, VrrpSnapshot
from pyvrrp.model.scripts import Command, VrrpScript
from pyvrrp.observe.control import SilentError
from pyvrrp.reload_plan.changes import compare, find_untested
from pyvrrp.reload_plan.plan import UNLISTED, ReloadReport, check_name, service_name
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded
from tests.unit.observe.helpers.example_status import BACKUP, EXAMPLE_STATUS

NOW = EXAMPLE_STATUS.taken
POOL = EXAMPLE_STATUS.virtual_servers[0]
SERVER = replace(POOL.real_servers[0], drained=False)
CHECK = check_name("TCP_CHECK", SERVER.address, service_name(POOL))
SCRIPT = "track_script app"
NO_RESULT = "no result after 9s"
WORKERS = tuple(replace(worker, problem=None) for worker in EXAMPLE_STATUS.daemon.workers)
EMPTY = replace(EXAMPLE_STATUS, daemon=replace(EXAMPLE_STATUS.daemon, workers=WORKERS), vrrp=None, lvs=None)


def check(began, *, up=True, error=None, took=1):
    """`began`: seconds after the reload."""
    start = NOW + began * SECOND
    passed = start if up and error is None and took else None
    return CheckerSnapshot(
        kind="TCP_CHECK", target="", up=up, checked=True, last_error=error, last_run=start + 1, took=took, passed=passed
    )


def with_checks(*checks, drained=False, suspended=()):
    pool = replace(POOL, real_servers=(replace(SERVER, checkers=checks, drained=drained),))
    return replace(EMPTY, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(pool,), suspended=suspended))


def with_script(failure="", *, is_pending=False, unit_checks=()):
    tracked = InstanceTracker(kind="track_script", name="app", weight=20, failure=failure)
    instance = replace(BACKUP, trackers=(tracked,), unit_checks=unit_checks)
    script = TrackerSnapshot(kind="track_script", name="app", state="", is_pending=is_pending)
    return replace(EMPTY, vrrp=VrrpSnapshot(instances=(instance,), trackers=(script,)))


@pytest.fixture
def wait(monkeypatch):
    """The daemon has these statuses, one after the other. Then the time is over."""

    def run(untested, *statuses, changes=()):
        left = list(statuses)
        monkeypatch.setattr(reload_wait, "read_status", lambda path, timeout: left.pop(0))
        monkeypatch.setattr(reload_wait, "pause_before", lambda deadline: bool(left))
        report = ReloadReport(file="a.conf", applied=True, untested=tuple(untested), changes=changes)
        return reload_wait.wait_for_results("socket", report, 9 * SECOND, quiet=False)

    return run


@pytest.mark.parametrize(
    ("checks", "reasons"),
    [
        pytest.param([check(-1), check(1)], [], id="passes"),
        pytest.param([check(-1)], [NO_RESULT], id="passed-before-the-reload"),
        pytest.param([check(1, took=None)], [NO_RESULT], id="result-of-the-former-check"),
        pytest.param([check(-1, up=False, error="old"), check(1)], [], id="repairs"),
        pytest.param([check(1, error="lost"), check(2)], [], id="passes-in-a-retry"),
        pytest.param([check(1, error="lost"), check(2, up=False, error="refused")], ["refused"], id="fails"),
        pytest.param([check(1, up=False), check(2)], [], id="more-urls"),
    ],
)
def test_a_changed_check_needs_its_own_result(wait, checks, reasons):
    report = wait([CHECK], *map(with_checks, checks))
    assert [failure.reason for failure in report.new_failures] == reasons


def test_each_check_of_one_kind_must_pass(wait):
    report = wait([CHECK], with_checks(check(1), check(-1)), with_checks(check(1), check(2, up=False, error="refused")))
    assert [failure.reason for failure in report.new_failures] == ["refused"]


def test_an_unchanged_check_that_fails_is_only_listed(wait, capsys):
    status = with_checks(check(-1, up=False, error="refused"))
    report = wait([], status)
    assert [failure.name for failure in report.not_passed] == [CHECK]
    assert report.new_failures == []
    assert f"{CHECK} is unchanged, and has not passed: refused" in capsys.readouterr().err
    assert wait([], status, changes=(UNLISTED,)).new_failures, "it may be new"


@pytest.mark.parametrize(
    ("name", "status", "reason"),
    [
        (CHECK, with_checks(check(1, up=False, error="refused"), drained=True), "the server is drained"),
        (CHECK, with_checks(check(-1), suspended=(POOL.name,)), "ha_suspend has stopped it"),
        (SCRIPT, with_script(unit_checks=(("track_script", "app", ""),)), "it checks a unit"),
    ],
)
def test_it_says_what_it_has_not_tested(wait, capsys, name, status, reason):
    assert wait([name], status).not_passed == ()
    output = capsys.readouterr()
    assert f"{name} is not tested: {reason}" in output.err
    assert "that have passed: 0" in output.out


@pytest.mark.parametrize(
    ("statuses", "reasons"),
    [
        ([with_script(is_pending=True), with_script("fails")], ["it fails"]),
        ([with_script("fails", is_pending=True), with_script()], []),
        ([with_script(is_pending=True)], [NO_RESULT]),
        ([EMPTY], [NO_RESULT]),
    ],
)
def test_a_tracker_needs_a_certain_result(wait, statuses, reasons):
    assert [failure.reason for failure in wait([SCRIPT], *statuses).new_failures] == reasons


def test_a_silent_worker_is_no_success(wait):
    workers = (replace(WORKERS[0], problem="does not answer"),)
    with pytest.raises(SilentError, match="the reload is applied, but its results are unknown"):
        wait([], replace(EMPTY, daemon=replace(EMPTY.daemon, workers=workers)))


def test_a_script_is_confirmed_by_its_own_command_and_timeout():
    config = VrrpScript(name="app", script=Command(("/bin/app",)), fall=2)
    before = ScriptMachine(config)
    before.finished(0, 0)
    assert before.is_confirmed

    for edited, is_confirmed in ((replace(config, weight=5), True), (replace(config, timeout=1), False)):
        same_command = ScriptMachine(edited)
        same_command.adopt(before)
        assert same_command.is_confirmed is is_confirmed

    other_command = ScriptMachine(config)
    other_command.keep_result(before)
    assert not other_command.is_confirmed
    other_command.finished(1, 1)
    assert not other_command.is_confirmed, "fall is counting"
    other_command.finished(2, 1)
    assert other_command.is_confirmed


FILE = """
vrrp_script app {
    script /bin/true
    timeout 2
}
vrrp_instance main {
    interface eth0
    virtual_router_id 1
    priority 100
    track_script {
        app
    }
    virtual_ipaddress {
        192.0.2.10/24
    }
}
virtual_server 192.0.2.10 80 {
    protocol TCP
    virtualhost shop
    real_server 10.0.0.1 80 {
        weight 1
        HTTP_GET {
            url {
                path /health
            }
        }
    }
}
"""
PAGE = "HTTP_GET of 10.0.0.1:80 in TCP 192.0.2.10:80"


@pytest.mark.parametrize(
    ("old", "new", "untested"),
    [
        ("priority 100", "priority 90", ()),
        ("weight 1", "weight 2", ()),
        ("/bin/true", "/bin/false", (SCRIPT,)),
        ("timeout 2", "timeout 1", (SCRIPT,)),
        ("        app\n", "        app weight -20\n", (SCRIPT,)),
        ("priority 100", "track_interface {\neth1\n}", ("track_interface eth1",)),
        ("/health", "/helth", (PAGE,)),
        ("virtualhost shop", "virtualhost shoe", (PAGE,)),
        ("10.0.0.1", "10.0.0.2", (PAGE.replace("10.0.0.1", "10.0.0.2"),)),
    ],
)
def test_what_a_reload_leaves_untested(old, new, untested):
    before = loaded(FILE).config
    after = loaded(FILE.replace(old, new)).config
    changes, _ = compare(before, after)
    assert changes
    assert find_untested(before, after, changes) == untested


@pytest.mark.parametrize(
    ("settings", "own_user", "is_changed"),
    [
        ("script_user nobody", "", True),
        ("script_user root adm", "", True),
        ("", "", True),
        ("script_user root\nset_supplementary_groups", "user daemon", True),
        ("script_user nobody", "user daemon", False),
        ("script_user root\nenable_script_security", "", False),
    ],
)
def test_a_script_with_another_user_is_untested(settings, own_user, is_changed):
    text = FILE.replace("timeout 2", own_user)
    text = text.replace("weight 1", f"MISC_CHECK {{\nmisc_path /bin/true\n{own_user}\n}}")
    before = loaded(f"global_defs {{\nscript_user root\n}}\n{text}").config
    after = loaded(f"global_defs {{\n{settings}\n}}\n{text}").config
    changes, _ = compare(before, after)
    both = (SCRIPT, PAGE.replace("HTTP_GET", "MISC_CHECK"))
    assert find_untested(before, after, changes) == (both if is_changed else ())

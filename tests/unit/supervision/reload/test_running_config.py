"""Settings made with commands, and the keywords about reloads."""

import json
import os
import sys
import time
from collections.abc import Iterator
from dataclasses import replace
from datetime import UTC, datetime, timedelta, timezone
from pathlib import Path
from types import SimpleNamespace

import pytest

from pyvrrp.core.notes import Level
from pyvrrp.daemon.start import STRICT_UMASK
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Places
from pyvrrp.model.vrrp import Failover, SyncGroup
from pyvrrp.runtime.files import write_file
from pyvrrp.supervision.reload import overrides_file, running_config
from pyvrrp.supervision.reload.files import reading_marker, refused_by_check
from pyvrrp.supervision.reload.overrides import held_instances, renamed_failovers, with_overrides, with_places
from pyvrrp.supervision.reload.overrides_file import Overrides
from pyvrrp.supervision.reload.running_config import RunningConfig
from pyvrrp.supervision.reload.timer import reload_time
from tests.conformance.helpers.play import instance


def test_values_are_read_again(tmp_path):
    directory = str(tmp_path / "new" / "daemon")
    overrides = Overrides(directory)
    assert (overrides.values, overrides.problem) == ({}, None)
    overrides.save("failover", {"VI_1": "on"})
    overrides.save("drain", {"192.0.2.1:80": []})
    overrides.save("failover", None)
    assert Overrides(directory).values == {"drain": {"192.0.2.1:80": []}}
    assert os.listdir(directory) == ["overrides.json"]
    assert os.stat(overrides.path).st_mode & 0o777 == 0o600


def test_others_may_enter_a_new_directory(tmp_path):
    """The daemon's events are in it, and a group may read them."""
    before = os.umask(STRICT_UMASK)
    try:
        Overrides(str(tmp_path / "new" / "daemon")).save("failover", {"VI_1": "on"})
    finally:
        os.umask(before)
    assert [path.stat().st_mode & 0o777 for path in (tmp_path / "new", tmp_path / "new" / "daemon")] == [0o755, 0o755]


def test_a_command_does_not_wait_for_a_disk_that_does_not_answer(tmp_path, monkeypatch):
    overrides = Overrides(str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(overrides_file, "write_file", lambda *arguments: time.sleep(600))
        overrides.save("failover", {"VI_1": "on"})
    assert "no answer from the disk" in overrides.unsaved
    overrides.write()
    assert overrides.unsaved is None
    assert Overrides(str(tmp_path)).values == overrides.values


@pytest.mark.slow
def test_the_disk_does_not_answer_at_the_start(tmp_path):
    """Settings made with commands follow later, and a command that comes meanwhile does not delete them."""
    path = tmp_path / "overrides.json"
    os.mkfifo(path)  # open(2) waits for a writer
    overrides = Overrides(str(tmp_path))
    assert overrides.is_unread
    overrides.save("failover", {"VI_1": "on"})
    assert "no answer from the disk" in overrides.unsaved
    path.unlink()
    path.write_text('{"drain": {"192.0.2.1:80": []}, "failover": {"old": "on"}}')
    overrides.write()
    assert overrides.unsaved is None
    assert Overrides(str(tmp_path)).values == {"drain": {"192.0.2.1:80": []}, "failover": {"old": "on", "VI_1": "on"}}


@pytest.mark.parametrize("content", [b"", b"[]", b'{"failover": ', b"\xff"])
def test_a_damaged_file_is_reported(tmp_path, content):
    write_file(str(tmp_path / "overrides.json"), content)
    overrides = Overrides(str(tmp_path))
    assert overrides.problem is not None
    assert str(tmp_path / "overrides.json") in overrides.problem
    assert overrides.values == {}


def test_a_value_that_cannot_be_saved_is_in_effect_nevertheless(tmp_path):
    directory = tmp_path / "file"
    directory.touch()
    overrides = Overrides(str(directory))
    overrides.save("failover", {"VI_1": "on"})
    assert overrides.values == {"failover": {"VI_1": "on"}}
    assert "file" in overrides.unsaved
    directory.unlink()
    overrides.write()
    assert overrides.unsaved is None
    assert Overrides(str(directory)).values == {"failover": {"VI_1": "on"}}


def test_a_write_that_fails_keeps_the_old_file(tmp_path, monkeypatch):
    path = tmp_path / "overrides.json"
    write_file(str(path), b"{}")

    def full(descriptor):
        raise OSError(28, "No space left on device")

    monkeypatch.setattr(os, "fsync", full)
    with pytest.raises(OSError, match="No space"):
        write_file(str(path), json.dumps({"failover": {"VI_1": "on"}}).encode())
    assert path.read_bytes() == b"{}"
    assert os.listdir(tmp_path) == ["overrides.json"]


def test_values_of_an_unknown_command_are_reported():
    lines = []
    config = Config()
    assert with_overrides(config, {"later": 1}, lambda *line: lines.append(line)) is config
    assert [(level, "'later'" in text) for level, text in lines] == [(Level.WARNING, True)]


def test_failover_stays_in_effect_under_new_names():
    web, mail, other = (instance(name, virtual_router_id=n) for n, name in enumerate(("web", "mail", "other"), 51))
    old = Config(vrrp_instances=(web, mail, other), vrrp_sync_groups=(SyncGroup(name="G", members=("web", "mail")),))
    new = Config(
        vrrp_instances=(replace(other, name="web"), replace(web, name="www"), mail),
        vrrp_sync_groups=(SyncGroup(name="pair", members=("mail", "www")),),
    )
    renamed = renamed_failovers({"G": "on", "other": "forced", "gone": "on"}, old, new)
    assert held_instances(new, renamed) == {"www": "on", "mail": "on", "web": "forced", "gone": "on"}
    assert renamed_failovers({"G": "on"}, old, Config()) == {"web": "on", "mail": "on"}


def test_failover_stays_in_effect_if_the_file_has_other_names_at_the_next_start():
    web, mail = (instance(name, virtual_router_id=n) for n, name in enumerate(("web", "mail at home"), 51))
    value = with_places(Config(vrrp_instances=(web, mail)), {"web": "on"})
    exchanged = Config(vrrp_instances=(replace(web, name="mail at home"), replace(mail, name="web")))
    assert held_instances(exchanged, value) == {"mail at home": "on"}
    moved = Config(vrrp_instances=(replace(web, virtual_router_id=60), mail))
    assert held_instances(moved, value) == {"web": "on"}
    assert held_instances(exchanged, {"web": "on"}) == {"web": "on"}, "saved by an earlier release"


def test_failover_holds_for_an_instance_in_any_sync_group():
    def held(*members):
        groups = (SyncGroup(name="G", members=members),) if members else ()
        config = Config(vrrp_instances=(instance("a"), instance("b"), instance("c")), vrrp_sync_groups=groups)
        made = with_overrides(config, {"failover": {"a": "on"}}, lambda *line: None)
        return [instance.name for instance in made.vrrp_instances if instance.failover is not Failover.OFF]

    assert held() == ["a"]
    assert held("a", "b") == ["a", "b"]
    assert held("b", "c") == ["a"]


# ---- Reloads at a time from a file, and other keywords about reloads.


@pytest.fixture
def finland(monkeypatch: pytest.MonkeyPatch) -> Iterator[None]:
    """The local time of Finland."""
    with monkeypatch.context() as changed:
        changed.setenv("TZ", "EET-2EEST,M3.5.0/3,M10.5.0/4")
        time.tzset()
        yield
    time.tzset()


HERE = timezone(timedelta(hours=2))
"""The time in winter."""
NOW = datetime(2026, 12, 17, 22, 30, tzinfo=HERE)


@pytest.mark.parametrize(
    ("text", "due"),
    [
        ("22:45:00\n", datetime(2026, 12, 17, 22, 45, tzinfo=HERE)),
        ("02:00:00", datetime(2026, 12, 18, 2, 0, tzinfo=HERE)),
        ("21:00:00Z", datetime(2026, 12, 17, 21, 0, tzinfo=UTC)),
        ("20:00:00Z", datetime(2026, 12, 18, 20, 0, tzinfo=UTC)),
        ("2026-12-24 18:00:00\nmore", datetime(2026, 12, 24, 18, 0, tzinfo=HERE)),
        ("26-12-24 18:00:00Z", datetime(2026, 12, 24, 18, 0, tzinfo=UTC)),
        ("2027-07-01 02:00:00", datetime(2027, 6, 30, 23, 0, tzinfo=UTC)),
        ("2026-12-16 18:00:00", None),
        ("2026-13-24 18:00:00", None),
        ("25:00:00", None),
        ("soon", None),
        ("", None),
    ],
)
def test_the_time_in_the_file(text: str, due: datetime | None, finland: None) -> None:
    assert reload_time(text, NOW) == due


def test_the_night_in_which_summer_begins(finland: None) -> None:
    assert reload_time("04:30:00", datetime(2027, 3, 27, 22, 0, tzinfo=HERE)) == datetime(
        2027, 3, 28, 1, 30, tzinfo=UTC
    )


def test_reload_check_config_refuses_problems(tmp_path: Path) -> None:
    problem = ConfigProblem(
        span=Span("f", 1), severity=Severity.ERROR, message="m", effect="e", kind=ProblemClass.GENERAL
    )
    messages = tmp_path / "messages"
    asked = Places(reload_check_config=str(messages))
    assert refused_by_check(Places(), [problem], ["m"]) is None
    assert refused_by_check(asked, [], []) is None
    assert "status 5" in (refused_by_check(asked, [problem], ["m"]) or "")
    assert messages.read_text() == "m\n"


def test_a_file_exists_while_the_configuration_is_read(tmp_path: Path) -> None:
    pid_file = tmp_path / "daemon.pid"
    with reading_marker(Places(reload_file=""), str(pid_file)):
        assert [path.name for path in tmp_path.iterdir()] == ["daemon.reload"]
    with reading_marker(Places(), str(pid_file)):
        assert not list(tmp_path.iterdir())


@pytest.mark.slow
async def test_a_reload_is_refused_if_a_worker_could_not_import_its_modules(monkeypatch):
    """Their disk does not answer. The VRRP worker would wait for it, and send no advertisements."""

    class SilentDisk:
        @staticmethod
        def find_spec(name, path=None, target=None):
            if name == "mmap" and os.getpid() != test:
                time.sleep(600)

    test = os.getpid()
    monkeypatch.delitem(sys.modules, "mmap", raising=False)
    monkeypatch.setattr(sys, "meta_path", [SilentDisk, *sys.meta_path])
    monkeypatch.setattr(running_config, "FILES_TIMEOUT_SECONDS", 5)
    running = object.__new__(RunningConfig)
    running.from_files = SimpleNamespace(config="old")
    running._read = lambda files: SimpleNamespace(config="old")
    assert await running.files_answer() is None
    running._read = lambda files: SimpleNamespace(config="new")
    assert "no answer from the disk" in await running.files_answer()

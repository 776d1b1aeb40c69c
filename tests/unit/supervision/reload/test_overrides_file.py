"""overrides.json with a damaged content, and on a disk that is full, slow or loses power."""

from __future__ import annotations

import errno
import json
import os
import stat
import time
from dataclasses import replace
from pathlib import Path
from unittest.mock import Mock

import pytest

from pyvrrp.observe.views import notes
from pyvrrp.supervision.reload import overrides_file, saver
from pyvrrp.supervision.reload.overrides_file import Overrides
from tests.unit.extensions.real_servers.helpers.slow_workers import SlowWorkers, pool
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.waiting import eventually

A, B, C = (f"10.0.0.{number}:80" for number in (1, 2, 3))
DRAIN = {"drain": {A: []}}


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "overrides.json"


@pytest.fixture
def director(tmp_path: Path) -> SlowWorkers:
    return SlowWorkers(tmp_path, pool({A: 1, B: 1, C: 1}))


def stored(file: Path) -> dict:
    return json.loads(file.read_text())


# ---- Damage


@pytest.mark.parametrize(
    ("content", "readable"),
    [
        ('{"drain": {"10.0', {}),
        ("\0" * 100, {}),
        pytest.param("[" * 100_000, {}, id="nested"),
        (json.dumps({"failover": "web", **DRAIN}), DRAIN),
        (json.dumps({"failover": {"web": "on", "mail": 7}}), {"failover": {"web": "on"}}),
        (json.dumps({"drain": {A: [], B: 0, C: [None]}}), DRAIN),
        (json.dumps({"drain_orders": 7, "later": [1]}), {"later": [1]}),
    ],
)
def test_a_damaged_file_is_set_aside(file: Path, content: str, readable: dict) -> None:
    file.write_text(content)
    assert Overrides(str(file.parent)).values == stored(file) == readable
    assert Path(f"{file}.damaged-1").read_text() == content
    file.write_text("again")
    assert f"delete {file}.damaged-1, {file}.damaged-2 and reload" in Overrides(str(file.parent)).loss
    assert Path(f"{file}.damaged-1").read_text() == content


@pytest.mark.parametrize("kind", ["huge", "directory", "endless"])
def test_a_file_that_cannot_be_read_is_set_aside(file: Path, kind: str, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(overrides_file, "_MAX_SIZE", 1 << 16)
    if kind == "huge":
        file.write_text("{}" + " " * (1 << 16))
    elif kind == "directory":
        file.mkdir()
    else:
        file.symlink_to("/dev/zero")
    inode = file.lstat().st_ino
    Overrides(str(file.parent)).save("drain", DRAIN["drain"])
    assert (stored(file), os.lstat(f"{file}.damaged-1").st_ino) == (DRAIN, inode)


def fail_to_read(patch: pytest.MonkeyPatch, number: int) -> None:
    def fail(descriptor: int) -> bytes:
        raise OSError(number, os.strerror(number))

    patch.setattr(overrides_file, "_read_all", fail)


@pytest.mark.parametrize("number", [errno.EIO, errno.EACCES, errno.ESTALE])
def test_a_read_error_that_passes_loses_nothing(file: Path, number: int, monkeypatch: pytest.MonkeyPatch) -> None:
    file.write_text(json.dumps(DRAIN))
    with monkeypatch.context() as patch:
        fail_to_read(patch, number)
        overrides = Overrides(str(file.parent))
        overrides.save("drain", {B: []})
    assert (stored(file), os.strerror(number) in overrides.unsaved) == (DRAIN, True)
    overrides.write()
    assert overrides.values == stored(file) == {"drain": {A: [], B: []}}
    assert (overrides.loss, os.listdir(file.parent)) == (None, [file.name])


@pytest.mark.parametrize("has_links", [True, False])
def test_a_read_error_that_persists_is_damage(file: Path, has_links: bool, monkeypatch: pytest.MonkeyPatch) -> None:
    file.write_text(json.dumps(DRAIN))
    fail_to_read(monkeypatch, errno.EIO)
    if not has_links:
        monkeypatch.setattr(os, "link", Mock(side_effect=PermissionError))
    overrides = Overrides(str(file.parent))
    overrides.save("drain", {B: []})
    monkeypatch.setattr(overrides_file, "time", Mock(monotonic=lambda: time.monotonic() + 31))
    assert overrides.read()
    assert (stored(file), stored(Path(f"{file}.damaged-1"))) == ({"drain": {B: []}}, DRAIN)
    assert (overrides.unsaved, "may be missing" in overrides.loss) == (None, True)


def test_it_is_not_replaced_while_it_cannot_be_set_aside(file: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file.write_text("damaged")
    with monkeypatch.context() as patch:
        patch.setattr(os.path, "lexists", lambda path: os.stat("/dev/null/no"))
        overrides = Overrides(str(file.parent))
        overrides.save("drain", DRAIN["drain"])
    assert (file.read_text(), bool(overrides.unsaved), bool(overrides.loss)) == ("damaged", True, True)
    overrides.write()
    assert (stored(file), Path(f"{file}.damaged-1").read_text()) == (DRAIN, "damaged")


async def test_show_reports_it_until_the_operator_deletes_it(director: SlowWorkers, file: Path) -> None:
    def shown() -> str:
        daemon = replace(EXAMPLE_STATUS.daemon, lost_settings=director.status.lost_settings)
        return " ".join(piece.text for note in notes(replace(EXAMPLE_STATUS, daemon=daemon)) for piece in note)

    file.write_text("damaged")  # noqa: ASYNC240
    director.start()
    assert f"cannot read {file}: it is not valid JSON" in shown()
    await director.ask("drain", server=A)
    director.start()
    assert f"{file} was damaged. Settings made with commands may be missing" in shown()
    os.unlink(f"{file}.damaged-1")
    await director.ask("reload")
    assert "may be missing" not in shown()


def test_a_restart_replaces_what_is_damaged(director: SlowWorkers, file: Path) -> None:
    director.overrides.save("drain", DRAIN["drain"])
    file.write_text("damaged")
    director.restart()
    assert (director.serving(), stored(file)) == ({B: 1, C: 1}, DRAIN)


# ---- Disks


def fill_disk(patch: pytest.MonkeyPatch) -> None:
    def full(descriptor: int) -> None:
        raise OSError(28, "No space left on device")

    patch.setattr(os, "fsync", full)


async def test_restarts_keep_what_is_not_saved(director: SlowWorkers, file: Path, monkeypatch) -> None:
    await director.ask("drain", server=C)
    with monkeypatch.context() as patch:
        fill_disk(patch)
        await director.ask("undrain", server=C)
        await director.ask("drain", server=A)
        await director.server("remove", B)
        for _ in range(2):
            director.restart()
            assert director.serving() == {C: 1}
            assert "No space left" in director.status.unsaved
    director.saver.stop()
    director.start()
    assert (director.serving(), director.status.unsaved) == ({C: 1}, None)


async def test_a_stop_logs_what_is_lost(director: SlowWorkers, monkeypatch: pytest.MonkeyPatch) -> None:
    fill_disk(monkeypatch)
    await director.ask("drain", server=A)
    director.saver.stop()
    assert "No space left on device; the last settings made with commands are lost" in director.logged


@pytest.mark.slow
async def test_a_slow_disk_gets_the_last_values(director: SlowWorkers, file: Path, monkeypatch) -> None:
    go = file.parent / "go"

    def slow(descriptor: int) -> None:
        while not go.exists():
            time.sleep(0.01)

    monkeypatch.setattr(os, "fsync", slow)
    monkeypatch.setattr(saver, "_POLL_SECONDS", 0.01)
    await director.ask("drain", server=B)
    await director.override("drain", DRAIN["drain"])
    assert director.status.unsaved is not None
    go.touch()
    await eventually(lambda: director.status.unsaved is None)
    assert stored(file) == DRAIN
    assert [path.name for path in file.parent.glob(".*")] == [], "no temporary file stays"


@pytest.mark.slow
def test_commands_and_a_restart_before_the_file_is_read_lose_no_entry(file: Path) -> None:
    os.mkfifo(file)  # open(2) waits for a writer
    former = Overrides(str(file.parent))
    former.set("drain", {A: [], C: []})
    former.set("drain", {A: []})
    file.unlink()
    file.write_text(json.dumps({"drain": {B: [], C: []}}))
    overrides = Overrides(str(file.parent))
    assert overrides.take_over(json.loads(json.dumps(former.hand_over())))
    assert overrides.values == {"drain": {A: [], B: []}}
    assert overrides.unsaved is not None


def test_the_content_and_then_each_new_name_is_on_the_disk(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Otherwise a power loss can undo a command that has succeeded."""
    file, journal = tmp_path / "lib" / "daemon" / "overrides.json", tmp_path / "journal"

    def record(descriptor: int) -> None:
        is_directory = stat.S_ISDIR(os.fstat(descriptor).st_mode)
        name = Path(os.readlink(f"/proc/self/fd/{descriptor}")).name if is_directory else "content"
        with journal.open("a") as lines:
            print(name, file.exists(), file=lines)

    monkeypatch.setattr(os, "fsync", record)
    Overrides(str(file.parent)).save("drain", DRAIN["drain"])
    assert journal.read_text().splitlines() == [f"{tmp_path.name} False", "lib False", "content False", "daemon True"]

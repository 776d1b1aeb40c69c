"""What `pyvrrp reload --plan` knows about tracked files."""

from __future__ import annotations

from pathlib import Path
from unittest.mock import AsyncMock, MagicMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import TrackerSnapshot, VrrpSnapshot
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json_text
from pyvrrp.supervision.reload import dry_run
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.hosts import web


@pytest.mark.parametrize(
    ("option", "content", "known", "expected"),
    [
        ("", None, None, 0),
        ("", "3", None, 3),
        ("", "text", None, 0),
        ("init_file 7", None, None, 7),
        ("init_file 7", "3", None, 3),
        ("init_file 7 overwrite", "3", None, 3),  # only a start overwrites it
        ("", "3", 5, 5),
    ],
)
def test_the_number_after_the_reload(
    option: str,
    content: str | None,
    known: int | None,
    expected: int,
    *,
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    path = tmp_path / "load"
    if content is not None:
        path.write_text(content)
    instance = web().replace("{", "{\ntrack_file {\nload\n}", 1)
    new = load(source(f"track_file load {{\nfile {path}\n{option}\n}}\n{instance}")).config
    tracker = TrackerSnapshot(kind="track_file", name="load", state="", detail=str(path), number=known)
    snapshot = to_json_text(VrrpSnapshot(trackers=() if known is None else (tracker,))).encode()
    monkeypatch.setattr(dry_run, "LinuxLinks", Mock())
    monkeypatch.setattr(dry_run, "dry_run", lambda now, new: now.numbers)
    assert dry_run._predict(snapshot, Config(), new) == {str(path): expected}
    assert path.exists() == (content is not None), "a dry run writes nothing"


async def test_no_forecast_without_the_present_states() -> None:
    workers = MagicMock(read_snapshot=AsyncMock(return_value=None))
    workers.__contains__.return_value = True
    with pytest.raises(TimeoutError, match="does not answer"):
        await dry_run.forecast(workers, Config(), load(source(web())).config)

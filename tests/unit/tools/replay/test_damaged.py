"""`pyvrrp replay` reads compressed recordings, and says what is wrong with damaged ones."""

from __future__ import annotations

import gzip
import json
import lzma
from pathlib import Path
from random import Random
from typing import Any

import pytest

from pyvrrp.tools.replay.command import run

RECORDINGS = sorted((Path(__file__).parents[2] / "released" / "recordings").glob("*.xz"))
WRONG: tuple[Any, ...] = (None, -1, 10**310, 1.5, "x", "\x1b[2J", [], {}, [[]], {"~": "x"}, True)


def replayed(path: Path) -> int:
    return run(str(path), instance=None, everything=True, verify=False, json_output=False)


def test_compressed_recordings(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert replayed(RECORDINGS[0]) == 0
    out = capsys.readouterr().out
    path = tmp_path / "web.vrrp.gz"
    path.write_bytes(gzip.compress(lzma.decompress(RECORDINGS[0].read_bytes())))
    assert replayed(path) == 0
    assert capsys.readouterr().out == out


def places(value: Any) -> list[tuple[Any, Any]]:
    """Each container in the value, with each of its keys."""
    if not isinstance(value, dict | list):
        return []
    keys = list(value) if isinstance(value, dict) else list(range(len(value)))
    return [(value, key) for key in keys] + [place for key in keys for place in places(value[key])]


@pytest.mark.slow
@pytest.mark.parametrize("path", RECORDINGS, ids=lambda path: path.name)
def test_a_wrong_value_is_reported_with_the_file(
    path: Path, tmp_path: Path, capsys: pytest.CaptureFixture[str]
) -> None:
    lines = lzma.decompress(path.read_bytes()).splitlines()[:6]
    random = Random(path.name)
    damaged = tmp_path / "damaged"
    for _ in range(25):
        number = random.choice((0, *range(len(lines))))
        document = json.loads(lines[number])
        container, key = random.choice(places(document))
        container[key] = random.choice(WRONG)
        changed = json.dumps(document).encode()
        damaged.write_bytes(b"\n".join([*lines[:number], changed, *lines[number + 1 :]]))
        status = replayed(damaged)
        assert status in (0, 2)
        assert status == 0 or f"pyvrrp replay: {damaged}: " in capsys.readouterr().err

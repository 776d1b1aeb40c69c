"""Short runs of the fuzzers; `python -m tests.fuzz` and `tests.fuzz.helpers.config` run without a limit."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path
from random import Random

import pytest

from tests.fuzz.helpers.decoders import DECODERS, damaged, try_one
from tests.unit.config.helpers.files import source

SECONDS = int(os.environ.get("PYVRRP_FUZZ_SECONDS", "10"))
EXAMPLES = 2000
ROOT = Path(__file__).resolve().parents[2]
CORPUS = sorted((ROOT / "tests/fuzz/corpus").iterdir())


@pytest.mark.parametrize("file", CORPUS, ids=lambda file: file.name)
def test_inputs_that_found_bugs(file: Path) -> None:
    from pyvrrp.config import exit_status, load

    assert exit_status(load(source(file.read_bytes())).problems) in (0, 2, 4, 5, 6)


@pytest.mark.timeout(SECONDS + 900)
def test_new_inputs(tmp_path: Path) -> None:
    pytest.importorskip("atheris", reason="atheris has no wheel for this Python", exc_type=ImportError)
    command = [
        sys.executable,
        "-m",
        "tests.fuzz.helpers.config",
        f"-max_total_time={SECONDS}",
        f"-artifact_prefix={tmp_path}/",
    ]
    environment = {**os.environ, "PYTHONPATH": os.pathsep.join([str(ROOT), *sys.path])}
    done = subprocess.run(command, cwd=tmp_path, env=environment, capture_output=True, text=True, check=False)
    found = {file.name: file.read_bytes() for file in tmp_path.iterdir()}
    assert done.returncode == 0, (found, done.stderr[-3000:])
    assert "Done " in done.stderr


@pytest.mark.parametrize("name", DECODERS)
def test_damaged_input_is_refused(name: str) -> None:
    """The random numbers are the same in each run."""
    decoder, random = DECODERS[name], Random(name)
    for example in decoder.examples:
        try_one(decoder, example)
    for _ in range(EXAMPLES):
        data = damaged(random.choice(decoder.examples), decoder.examples, random)
        try:
            try_one(decoder, data)
        except Exception as error:
            error.add_note(repr(data))
            raise

"""The generated files in the checkout are those that conf/make.py writes."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

import pytest

from pyvrrp.cli.options import COMMANDS

ROOT = Path(__file__).parents[3]
MAKE = runpy.run_path(str(ROOT / "conf/make.py"))
GENERATED = MAKE["generate"]()


@pytest.mark.parametrize("name", GENERATED)
def test_the_file_is_up_to_date(name: str) -> None:
    assert (ROOT / name).read_text() == GENERATED[name], "run: .venv/bin/python conf/make.py"


@pytest.mark.parametrize("folder", ["conf/man", "conf/completions"])
def test_the_folder_contains_only_generated_files(folder: str) -> None:
    assert {f"{folder}/{path.name}" for path in (ROOT / folder).iterdir()} <= GENERATED.keys()


def test_the_manual_page_describes_each_command_with_its_subcommands() -> None:
    described = set(re.findall(r"^\.Sh PYVRRP (.*)", GENERATED["conf/man/pyvrrp.1"], re.MULTILINE))
    assert described == {words.upper() for words in COMMANDS}


def test_the_state_diagram_shows_the_transition_table() -> None:
    page = GENERATED["docs/development/architecture.md"]
    assert "BACKUP --> MASTER: master down interval over" in page
    assert "FAULT --> BACKUP: last fault cleared" in page


def test_every_json_key_has_a_meaning() -> None:
    rows = [line for line in GENERATED["docs/reference/json.md"].splitlines() if line.startswith("| `")]
    assert [row for row in rows if row.endswith("|  |")] == [], "write a docstring below the field"

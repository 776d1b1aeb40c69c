"""The timeline and the times in "How a failover works" are those that the command on the page produces."""

from __future__ import annotations

import os
import re
import shlex
from pathlib import Path

import pytest
from typer.testing import CliRunner

from pyvrrp.cli.parser import app
from tests.unit.docs.helpers.pages import FENCE

DOCS = Path(__file__).parents[3] / "docs"
PAGE = (DOCS / "how-a-failover-works.md").read_text()


@pytest.fixture
def output(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> str:
    blocks = {language: text for _, language, text in FENCE.findall(PAGE)}
    monkeypatch.chdir(tmp_path)
    Path("a.conf").write_text(blocks["conf"])
    Path("b.conf").write_text(blocks["conf"].replace("priority 150", "priority 100"))
    done = CliRunner().invoke(app, shlex.split(blocks["sh"].replace("\\\n", ""))[1:])
    assert done.exit_code == 0, done.output
    return done.stdout


@pytest.mark.usefixtures("output")
def test_the_image() -> None:
    image, made = DOCS / "images/timeline.svg", Path("timeline.svg").read_text()
    if os.environ.get("UPDATE_GOLDEN"):
        image.write_text(made)
    assert image.read_text() == made, "run this test with UPDATE_GOLDEN=1"


def test_the_table(output: str) -> None:
    names = {"a": "`a` is", "b": "`b` is", "a b": "Both are"}
    changes = re.findall(r"^ *([\d.]+)s  192.0.2.10  (a b|a|b)  ", output, re.MULTILINE)
    masters = {f"{float(time):.1f}": names[holders] for time, holders in changes}
    assert len(masters) == 6
    assert {time: who for who, time in re.findall(r"\| (\S+ \w+) master at (\S+) s", PAGE)} == masters

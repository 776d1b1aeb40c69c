"""Whatever recommends `failover --test` also warns about databases that notify scripts promote."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.unit.cli.commands import VIP, init, run
from tests.unit.docs.pages import FENCE

ROOT = Path(__file__).parents[3]
PAGES = [ROOT / "README.md", *sorted(ROOT.glob("docs/*.md"))]
ONLY_DESCRIBE = {"compatibility.md", "keep-connections.md", "reliability.md", "security.md"}
"""These pages may name the test in their text without the warning, because they do not advise to run it."""
TEST = re.compile(r"pyvrrp failover[^`\n]* --test")


def warns(text: str) -> bool:
    return "do not test a database that they promote" in " ".join(text.split())


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_manual_warns(page: Path) -> None:
    text = page.read_text()
    if TEST.search(text) and page.name not in ONLY_DESCRIBE:
        assert warns(text)
    for section in text.split("\n## "):
        if any(TEST.search(block) for _, _, block in FENCE.findall(section)):
            assert warns(section), section.splitlines()[0]


def test_the_help_warns() -> None:
    assert warns(run("failover", "--help").stdout)


def test_init_warns(tmp_path: Path) -> None:
    said = init(tmp_path / "a.conf", tmp_path / "b.conf", *VIP).stdout
    assert TEST.search(said)
    assert warns(said)

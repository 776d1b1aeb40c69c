"""Whatever recommends `failover --test` also warns about databases that notify scripts promote."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

from tests.unit.cli.helpers.commands import VIP, init, run
from tests.unit.docs.helpers.pages import FENCE

ROOT = Path(__file__).parents[3]
PAGES = [ROOT / "README.md", *sorted(ROOT.glob("docs/*.md"))]
ONLY_DESCRIBE = {"compatibility.md", "keep-connections.md", "reliability.md", "security.md"}
"""These pages may name the test in their text without the warning, because they do not advise to run it."""
TEST = re.compile(r"pyvrrp failover[^`\n]* --test")
WARNING = "promotes a database replica, do not use `--test`"
LINK = "daily-use.md#test-a-failover)"


def warns(text: str) -> bool:
    return "do not test a database that they promote" in " ".join(text.split())


def test_the_manual_has_the_warning_once() -> None:
    assert [page.name for page in PAGES if WARNING in page.read_text()] == ["daily-use.md"]


@pytest.mark.parametrize("page", PAGES, ids=lambda page: page.name)
def test_the_manual_links_to_the_warning_before_the_command(page: Path) -> None:
    text = page.read_text()
    if TEST.search(text) and page.name not in ONLY_DESCRIBE:
        assert WARNING in text or LINK in text
    for section in text.split("\n## "):
        for block in FENCE.finditer(section):
            if TEST.search(block[0]):
                before = section[: block.start()]
                assert WARNING in before or LINK in before, section.splitlines()[0]


def test_the_help_warns() -> None:
    assert warns(run("failover", "--help").stdout)


def test_init_warns(tmp_path: Path) -> None:
    said = init(tmp_path / "a.conf", tmp_path / "b.conf", *VIP).stdout
    assert TEST.search(said)
    assert warns(said)

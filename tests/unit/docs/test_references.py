"""A message or a docstring that sends its reader to the manual names a page and a section that exist."""

from __future__ import annotations

import re
from pathlib import Path

ROOT = Path(__file__).parents[3]
REFERENCE = re.compile(r'(?:"(?P<title>[^"\n]+)" in |docs/|see )(?:docs/)?(?P<page>[\w/-]+\.md)\b')
SOURCES = (*ROOT.glob("pyvrrp/**/*.py"), ROOT / "tests/setup.sh")


def exists(page: str, title: str | None) -> bool:
    path = ROOT / "docs" / page
    if not path.exists():
        return False
    return title is None or title in re.findall(r"(?m)^#+ (.*)", path.read_text())


def test_each_reference_to_the_manual_leads_somewhere() -> None:
    texts = (path.read_text() for path in SOURCES)
    references = {
        (found["page"], found["title"]) for text in texts if ".md" in text for found in REFERENCE.finditer(text)
    }
    assert any(title for _, title in references), "the pattern finds the sections in messages"
    assert {reference for reference in references if not exists(*reference)} == set()

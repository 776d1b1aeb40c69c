"""The complete reference, which `conf/make.py` writes, has all keywords, and links that lead somewhere."""

from __future__ import annotations

import re
import runpy
from pathlib import Path

from pyvrrp.tools.explain import keywords

PAGE: str = runpy.run_path(str(Path(__file__).parents[3] / "conf/pages/keywords.py"))["document"]()


def test_every_keyword_has_an_entry() -> None:
    entries = set(re.findall(r"^\| \[?`(\S+?)[ `]", PAGE, re.MULTILINE))
    headings = set(re.findall(r"^##+ (?:\S+/)?(\S+)$", PAGE, re.MULTILINE))
    old = set(re.findall(r"Old name: `(\S+)`", PAGE))
    assert set(keywords()) - entries - headings - old == set()


def test_every_link_leads_to_a_heading() -> None:
    headings = re.findall(r"^##+ (.*)$", PAGE, re.MULTILINE)
    anchors = [re.sub(r"[^\w -]", "", heading.lower()).replace(" ", "-") for heading in headings]
    assert len(anchors) == len(set(anchors))
    links = set(re.findall(r"\]\(#(\S+?)\)", PAGE))
    assert links == set(anchors) - {"contents"}


def test_tables_have_three_columns() -> None:
    for line in PAGE.partition("## vrrp_instance")[2].splitlines():
        if line.startswith("|"):
            assert len(re.findall(r"(?<!\\)\|", line)) == 4, line

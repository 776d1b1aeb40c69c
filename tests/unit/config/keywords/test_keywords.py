"""The schema has all keywords of keepalived. test_keywords_in_model.py tests their effect.

keywords.txt has a line with block, tab and keyword for each keyword of keepalived's parsers. Keywords that its VRRP and
its LVS part both read are there twice. The block `(lexer)` has words that are no keywords, such as include.
"""

from __future__ import annotations

from pathlib import Path

from pyvrrp.config.language.schema import ROOT
from tests.unit.config.helpers.keyword_table import known, walk

LIST = Path(__file__).with_name("keywords.txt")
LEXER = "(lexer)"
FORMS = {(ROOT, "virtual_server fwmark"), (ROOT, "virtual_server group")}
"""Arguments of virtual_server, listed as keywords."""


def listed() -> list[tuple[str, str]]:
    rows = [line.split("\t") for line in LIST.read_text().splitlines()]
    return [(block, word) for block, word in rows]


def test_the_table_has_the_keywords_of_keepalived() -> None:
    rows = listed()
    assert len(rows) == 818
    words = {row for row in rows if row[0] != LEXER} - FORMS
    assert words - known().keys() == set()
    assert {place for place, _, ours in walk(ROOT, ROOT) if not ours} == words

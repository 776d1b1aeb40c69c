"""The page about the way back to keepalived names each keyword that keepalived does not have."""

from __future__ import annotations

import re
from pathlib import Path

from tests.unit.config.helpers.keyword_table import known

TABLE = (Path(__file__).parents[3] / "docs/reference/go-back.md").read_text().partition("## What you lose")[2]


def test_the_table_has_each_of_our_keywords() -> None:
    first_column = " ".join(re.findall(r"^\| (.*?) \|", TABLE, re.MULTILINE))
    ours = {row.word for row in known().values() if row.ours}
    assert set(re.findall(r"`(\w+)`", first_column)) == ours | {"auth_hmac"}

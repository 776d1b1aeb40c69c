"""Messages and guides lead to the warnings about stored data."""

from __future__ import annotations

import re
from pathlib import Path

from pyvrrp.site.stores import MANUAL

DOCS = Path(__file__).parents[3] / "docs"


def test_the_replacement_warns_before_its_first_step() -> None:
    introduction = (DOCS / "replace-keepalived.md").read_text().partition("```")[0]
    assert "(databases.md#replace-keepalived)" in introduction


def test_the_refusal_names_a_section_that_exists() -> None:
    ((title, page),) = re.findall(r'"(.*)" in (\S+)', MANUAL)
    assert f"## {title}" in (DOCS / page).read_text().splitlines()

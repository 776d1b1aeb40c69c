"""One page has the warnings about databases, and the pages whose steps can harm a database link to it."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.site.stores import MANUAL
from tests.unit.cli.helpers.commands import run

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/databases.md").read_text()


@pytest.mark.parametrize("page", ["README.md", "docs/daily-use.md", "docs/drain.md", "docs/api.md"])
def test_the_pages_about_the_test_and_drains_link_to_the_page(page: str) -> None:
    assert "databases.md" in (ROOT / page).read_text()


def test_the_replacement_warns_before_its_first_step() -> None:
    introduction = (ROOT / "docs/replace-keepalived.md").read_text().partition("```")[0]
    assert "(databases.md#replace-keepalived)" in introduction


def test_messages_name_the_page_by_its_title() -> None:
    title = PAGE.splitlines()[0].removeprefix("# ")
    assert f'"{title}" in databases.md' in MANUAL


@pytest.mark.parametrize("command", ["failover", "resume"])
def test_the_help_has_the_option_of_the_page(command: str) -> None:
    assert "--allow-database" in PAGE
    assert "--allow-database" in run(command, "--help").stdout

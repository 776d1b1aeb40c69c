"""`pyvrrp check` names commands that keepalived 2.2.7 and 2.4.3 run with different arguments."""

from __future__ import annotations

import pytest

from pyvrrp.config.language.commands import words_in_newer_keepalived
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import web


@pytest.mark.parametrize(
    ("written", "newer", "differs"),
    [
        (r"-c \"exit 0\"", ["-c", '"exit', '0"'], True),
        (r"a\ b", ["a b"], True),
        (r"a\\tb", ["a\\tb"], True),
        (r"-c 'echo \"a\"'", ["-c", 'echo "a"'], False),
        (r"\101", ["A"], False),
    ],
)
def test_escapes(written: str, newer: list[str], differs: bool) -> None:
    line = f'notify_master "/program {written}"'
    assert words_in_newer_keepalived(line) == ["/program", *newer]
    assert any("backslashes" in problem.message for problem in examine(web(more=line))) == differs

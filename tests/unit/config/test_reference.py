"""The reference configuration has the expected result in each layout."""

from __future__ import annotations

import pytest

from pyvrrp.config import exit_status
from pyvrrp.errors import ProblemClass, Severity
from tests.unit.config.helpers.files import loaded
from tests.unit.config.helpers.layouts import LAYOUTS
from tests.unit.config.helpers.reference import CONFIG, TEXT


@pytest.mark.parametrize("layout", LAYOUTS)
def test_every_layout_is_the_same_configuration(layout: str) -> None:
    found = loaded(LAYOUTS[layout])
    assert found.config == CONFIG
    assert {(problem.severity, problem.kind) for problem in found.problems} == {
        (Severity.DEPRECATED, ProblemClass.UNKNOWN_KEYWORD),
        (Severity.WARNING, ProblemClass.GENERAL),
    }
    assert exit_status(found.problems) == 5


def test_problems_of_the_reference_configuration() -> None:
    found = loaded(TEXT)
    assert [(problem.span.line, problem.span.column, problem.message) for problem in found.problems] == [
        (1, 1, "sync group NC-MAIN-API has only one member"),
        (33, 1, "`nb_get_retry` is not a keyword of TCP_CHECK"),
        (42, 1, "`nb_get_retry` is not a keyword of TCP_CHECK"),
    ]
    assert found.fatal == ()

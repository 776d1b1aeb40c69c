"""The table of doctor's checks has exactly the names that the source uses."""

from __future__ import annotations

import ast
from collections.abc import Iterator
from importlib import import_module
from pathlib import Path

import pytest

import pyvrrp
from pyvrrp.tools.diagnosis.check_names import CHECKS
from pyvrrp.tools.diagnosis.findings import causes

ROOT = Path(pyvrrp.__file__).parent
SOURCES = [*ROOT.glob("tools/diagnosis/**/*.py"), *ROOT.glob("observe/*.py")]
"""`observe` has the sentences of `pyvrrp show`, which doctor turns into findings."""
LISTED = [name for checks in CHECKS.values() for name in checks]
POSITIONS = {"finding": 0, "missing_module": 0, "Sentence": 2}
"""The functions that take the name of a check, and the position of that argument."""


def checks_in(path: Path) -> Iterator[tuple[str, bool]]:
    """Yields the names of checks in a file, and whether the code creates a finding with it or only compares."""
    module = import_module(f"pyvrrp.{path.parent.relative_to(ROOT)}.{path.stem}".replace("/", "."))

    def texts(*nodes: ast.AST) -> Iterator[str]:
        for node in nodes:
            value = getattr(module, node.id, None) if isinstance(node, ast.Name) else getattr(node, "value", None)
            if isinstance(value, str) and value:
                yield value

    for node in ast.walk(ast.parse(path.read_text())):
        match node:
            case ast.Call(func=function, args=arguments, keywords=keywords):
                at = POSITIONS.get(getattr(function, "id", ""), len(arguments))
                named = (keyword.value for keyword in keywords if keyword.arg == "check")
                yield from ((name, True) for name in texts(*arguments[at : at + 1], *named))
            case ast.AnnAssign(target=ast.Name(id="check"), value=ast.Constant() as default):
                yield from ((name, True) for name in texts(default))
            case ast.Compare(left=ast.Attribute(attr="check"), comparators=others):
                yield from ((name, False) for name in texts(*others))


@pytest.mark.slow
def test_the_table_and_the_source_have_the_same_names() -> None:
    found = {pair for path in SOURCES for pair in checks_in(path)}
    created = {name for name, is_created in found if is_created}
    assert sorted(created) == sorted(LISTED), "correct pyvrrp/tools/diagnosis/check_names.py"
    assert {name for name, _ in found} == created, "the source compares with a name that no finding has"


def test_symptoms_and_causes_are_checks() -> None:
    for table in (causes._CAUSES_HERE, causes._CAUSES_THERE):
        assert {*table, *(cause for some in table.values() for cause in some)} <= set(LISTED)

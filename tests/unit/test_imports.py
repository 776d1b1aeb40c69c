"""No modules import each other in a circle.

Imports for type annotations and in functions count, too: who changes a module must know all that depends on it.
import-linter checks the layers (`pyproject.toml`).
"""

from __future__ import annotations

import ast
from graphlib import CycleError, TopologicalSorter
from pathlib import Path

import pytest

PACKAGE = Path(__file__).parents[2] / "pyvrrp"
TESTS = Path(__file__).parents[1]


def imports(source: str, modules: set[str]) -> set[str]:
    """The modules of the package that this source imports anywhere."""
    found = set()
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.Import):
            found |= {alias.name for alias in node.names}
        elif isinstance(node, ast.ImportFrom):
            assert not node.level, "imports are absolute"
            names = {f"{node.module}.{alias.name}" for alias in node.names}
            found |= names & modules or {str(node.module)}
    return found & modules


def find_circle(sources: dict[str, str]) -> list[str]:
    """Modules of which each one is imported by the next one. Empty if there is no such circle."""
    modules = set(sources)
    try:
        TopologicalSorter({name: imports(source, modules) - {name} for name, source in sources.items()}).prepare()
    except CycleError as error:
        circle: list[str] = error.args[1]
        return circle
    return []


@pytest.mark.slow
def test_no_modules_import_each_other() -> None:
    sources = {
        ".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts).removesuffix(".__init__"): path.read_text()
        for path in PACKAGE.rglob("*.py")
    }
    assert len(sources) > 100
    circle = find_circle(sources)
    assert not circle, f"give one of them a function or a value instead of the whole object: {' <- '.join(circle)}"


@pytest.mark.parametrize(
    "back",
    [
        "from a import x",
        "import a",
        "if TYPE_CHECKING:\n    from a import X",
        "def f():\n    from a import x",
    ],
)
def test_a_circle_is_found(back: str) -> None:
    assert set(find_circle({"a": "from b.c import y", "b": "", "b.c": back})) == {"a", "b.c"}
    assert not find_circle({"a": "from b import c", "b.c": "", "b": "from a import x"})


@pytest.mark.slow
def test_no_test_imports_another_test() -> None:
    """Shared helpers belong in a module without the prefix `test_`."""
    paths = {".".join(path.relative_to(PACKAGE.parent).with_suffix("").parts): path for path in TESTS.rglob("*.py")}
    tests = {name for name, path in paths.items() if path.name.startswith("test_")}
    found = {name: imports(path.read_text(), tests) for name, path in paths.items()}
    assert {name: imported for name, imported in found.items() if imported} == {}

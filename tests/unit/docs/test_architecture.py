"""The methods on the paths in docs/development/architecture.md exist."""

import ast
import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.mark.slow
def test_named_methods_exist() -> None:
    methods = {
        (found.name, method.name)
        for path in (ROOT / "pyvrrp").rglob("*.py")
        for found in ast.walk(ast.parse(path.read_text()))
        if isinstance(found, ast.ClassDef)
        for method in found.body
        if isinstance(method, ast.FunctionDef | ast.AsyncFunctionDef)
    }
    paths = (
        (ROOT / "docs/development/architecture.md").read_text().partition("## From an event")[2].partition("\n## ")[0]
    )
    named = set(re.findall(r"`([A-Z]\w+)\.(\w+)`", paths))
    assert named
    assert named - methods == set()

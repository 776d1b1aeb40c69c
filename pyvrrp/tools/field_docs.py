"""Reads the docstrings below the fields of a class. Python discards them, so pydoc cannot show them by itself."""

from __future__ import annotations

import ast
import inspect
import sys
from collections.abc import Iterable
from functools import cache
from itertools import pairwise
from textwrap import fill

_WIDTH = 108


@cache
def docstrings(cls: type) -> dict[str, str]:
    """Return the docstrings below the fields of a class, or below the members of an enumeration.

    Raises OSError if the source file is missing.
    """
    tree = ast.parse(inspect.getsource(sys.modules[cls.__module__]))
    body = next(node.body for node in tree.body if isinstance(node, ast.ClassDef) and node.name == cls.__name__)
    return {
        ast.unparse(before.target if isinstance(before, ast.AnnAssign) else before.targets[0]): str(node.value.value)
        for before, node in pairwise(body)
        if isinstance(before, (ast.AnnAssign, ast.Assign))
        and isinstance(node, ast.Expr)
        and isinstance(node.value, ast.Constant)
    }


def add_to_help(classes: Iterable[type]) -> None:
    """Append the docstrings of their fields to the docstrings of these dataclasses."""
    for cls in classes:
        cls.__doc__ = _LazyDocstring(cls)  # type: ignore[assignment]


class _LazyDocstring:
    """A descriptor for `__doc__`. It reads the source file only when somebody reads the help."""

    def __init__(self, cls: type) -> None:
        self._cls = cls
        text = inspect.cleandoc(cls.__doc__ or "")
        self._text = "" if text.startswith(f"{cls.__name__}(") else text  # the default of a dataclass is its signature

    def __get__(self, instance: object, owner: type | None = None) -> str:
        try:
            fields = docstrings(self._cls)
        except OSError:
            return self._text
        lines = [
            fill(f"{name}: {' '.join(text.split())}", _WIDTH, subsequent_indent="    ") for name, text in fields.items()
        ]
        return "\n".join([self._text, "", *lines]).strip()

"""Finds the fields of the typed configuration that hold the values of keywords with the option ``secret``.

Code that shows or stores all fields of a class asks here. A field has the name of its keyword, its plural, or the name
in `effective_values.FIELDS`.
"""

from __future__ import annotations

import re
from dataclasses import fields, is_dataclass
from functools import cache

from pyvrrp.config.effective_values import FIELDS
from pyvrrp.config.language.schema import secret_words


def secret_fields(value: object) -> frozenset[str]:
    """The names of the secret fields of an object. Only text and bytes can be secret."""
    cls: type = type(value)
    return _of_class(cls)


@cache
def _of_class(cls: type) -> frozenset[str]:
    if not (is_dataclass(cls) and cls.__module__.startswith("pyvrrp.model.")):
        return frozenset()
    names = {FIELDS.get(word, word).rpartition(".")[2] + ending for word in secret_words() for ending in ("", "s")}
    return frozenset(f.name for f in fields(cls) if f.name in names and re.search(r"\b(str|bytes)\b", str(f.type)))

"""The standard `dataclasses`, under the name of our former copy of it."""

from dataclasses import MISSING, Field, dataclass, field, fields, is_dataclass, replace

__all__ = ["MISSING", "Field", "compile_constructors", "dataclass", "field", "fields", "is_dataclass", "replace"]


def compile_constructors(*classes: type) -> None:
    """Does nothing: `dataclass` has compiled them."""

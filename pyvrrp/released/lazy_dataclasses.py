"""The standard `dataclasses`, under the names of our former copy of it."""

import dataclasses
from dataclasses import MISSING, dataclass, replace
from typing import Any

from pyvrrp.released.adapters import renamed_parameters

__all__ = ["MISSING", "Field", "compile_constructors", "dataclass", "field", "fields", "is_dataclass", "replace"]


class _AnyField(type):
    def __instancecheck__(cls, value: object) -> bool:
        return isinstance(value, dataclasses.Field)


class Field(metaclass=_AnyField):
    """Both the type of fields and the function that makes one."""

    name: str
    type: Any
    default: Any
    default_factory: Any
    init: bool
    repr: bool
    compare: bool
    metadata: Any
    kw_only: Any

    def __new__(
        cls,
        default: Any = MISSING,
        default_factory: Any = MISSING,
        init: bool = True,
        repr: bool = True,  # noqa: A002
        compare: bool = True,
        metadata: Any = None,
        kw_only: Any = None,
        **others: Any,
    ) -> Any:
        others |= {"default": default, "default_factory": default_factory, "metadata": metadata}
        kw_only = MISSING if kw_only is None else kw_only
        return dataclasses.field(init=init, repr=repr, compare=compare, kw_only=kw_only, **others)


field = Field


def fields(class_or_instance: Any) -> tuple[Any, ...]:
    return dataclasses.fields(class_or_instance)


def is_dataclass(obj: object) -> bool:
    return dataclasses.is_dataclass(obj)


def compile_constructors(*classes: type) -> None:
    """Does nothing: `dataclass` has compiled them."""


renamed_parameters(fields, value="class_or_instance")
renamed_parameters(is_dataclass, value="obj")

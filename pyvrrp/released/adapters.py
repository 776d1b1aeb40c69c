"""Helpers that give present classes and functions their old members and parameters."""

from __future__ import annotations

import inspect
import sys
from collections.abc import Callable
from dataclasses import is_dataclass
from functools import reduce, update_wrapper
from typing import Any, TypeVar

_Function = TypeVar("_Function", bound=Callable[..., Any])


def method_of(cls: type, name: str = "") -> Callable[[_Function], _Function]:
    """Decorator that adds a function to a class, under its own name or under `name`."""

    def add(function: _Function) -> _Function:
        setattr(cls, name or function.__name__, function)
        return function

    return add


def property_of(cls: type, name: str = "") -> Callable[[_Function], _Function]:
    """Decorator that adds a function to a class as a read-only property."""

    def add(function: _Function) -> _Function:
        setattr(cls, name or function.__name__, property(function))
        return function

    return add


def renamed_members(cls: type, /, **new_names: str) -> None:
    """Give methods and attributes their old names too: `old="new"`.

    A subclass can override a method under either name, and `super()` works with both.
    """
    methods = {old: new for old, new in new_names.items() if inspect.isfunction(getattr(cls, new, None))}
    for old in new_names.keys() - methods.keys():
        setattr(cls, old, _attribute(new_names[old]))
    if not methods:
        return

    def give_both_names(subclass: type) -> None:
        for names in methods.items():
            nearest = next(vars(base) for base in subclass.__mro__ if not vars(base).keys().isdisjoint(names))
            for name, other in (names, names[::-1]):
                if name not in nearest:
                    setattr(subclass, name, nearest[other])

    _for_subclasses(cls, give_both_names)


def _for_subclasses(cls: type, adapt: Callable[[type], None]) -> None:
    """Call `adapt` for a class, and for its present and future subclasses."""
    present = vars(cls).get("__init_subclass__")

    def init_subclass(subclass: Any, /, **options: Any) -> None:
        inherited: Any = super(cls, subclass)
        (present.__get__(None, subclass) if present else inherited.__init_subclass__)(**options)
        adapt(subclass)

    cls.__init_subclass__ = classmethod(init_subclass)  # type: ignore[assignment]
    waiting: list[type[object]] = [cls]
    for subclass in waiting:
        adapt(subclass)
        waiting += subclass.__subclasses__()


def _attribute(name: str) -> property:
    return property(lambda self: getattr(self, name), lambda self, value: setattr(self, name, value))


def renamed_parameters(target: Any, /, **new_names: str) -> None:
    """Let a function, method or constructor accept the old names of parameters too: `old="new"`.

    An override with the old names also accepts the new ones, because the package calls it with those.
    """
    owner, name = _place(target)
    _rename(owner, name, new_names)

    def adapt_override(subclass: type) -> None:
        if inspect.isfunction(override := vars(subclass).get(name)):
            parameters = forms(override)[0].parameters
            if old_names := {new: old for old, new in new_names.items() if old in parameters and new not in parameters}:
                _rename(subclass, name, old_names)

    if isinstance(owner, type) and owner is not target:
        _for_subclasses(owner, adapt_override)


def _rename(owner: Any, name: str, own_names: dict[str, str]) -> None:
    """Let a function accept other keywords. `own_names` has its own name for each."""
    present = _function(owner, name)

    def call(*arguments: Any, **keywords: Any) -> Any:
        for other in own_names.keys() & keywords.keys():
            if own_names[other] in keywords and not is_dataclass(owner):  # `replace` passes all fields
                raise TypeError(f"{present.__qualname__}() got both {other!r} and {own_names[other]!r}")
            keywords[own_names[other]] = keywords.pop(other)
        return present(*arguments, **keywords)

    other_names = {own: other for other, own in own_names.items()}
    other_forms = [
        form.replace(parameters=[p.replace(name=other_names.get(p.name, p.name)) for p in form.parameters.values()])
        for form in forms(present)
    ]
    _replace(owner, name, call, other_forms)


def old_form_of(target: Any, when: Callable[..., object] | None = None) -> Callable[[_Function], _Function]:
    """Decorator for a function with the parameters that a function, method or constructor had in a release.

    It gets the calls that fit only its parameters. If calls fit both, `when` gets their arguments under the old names,
    and returns true for an old call.
    """
    owner, name = _place(target)
    present = _function(owner, name)
    present_forms = forms(present)

    def add(old: _Function) -> _Function:
        form = inspect.signature(old)

        def call(*arguments: Any, **keywords: Any) -> Any:
            bound = _bind(form, arguments, keywords)
            is_old = bound is not None and (
                not any(_bind(other, arguments, keywords) for other in present_forms)
                or (when is not None and when(**bound.arguments))
            )
            return (old if is_old else present)(*arguments, **keywords)

        _replace(owner, name, call, [form])
        return old

    return add


def forms(function: Any) -> list[inspect.Signature]:
    """The signatures with which a function can be called. The present one is the first."""
    return getattr(function, "__forms__", None) or [inspect.signature(function)]


def _bind(form: inspect.Signature, arguments: Any, keywords: Any) -> inspect.BoundArguments | None:
    try:
        return form.bind(*arguments, **keywords)
    except TypeError:
        return None


def _place(target: Any) -> tuple[Any, str]:
    """The module or class that has a function, a method or a constructor, and its name there."""
    if isinstance(target, type):
        return target, "__new__" if issubclass(target, tuple) else "__init__"
    *classes, name = target.__qualname__.split(".")
    return reduce(getattr, classes, sys.modules[target.__module__]), name


def _function(owner: Any, name: str) -> Any:
    found = getattr(owner, name)
    return getattr(found, "__func__", found)


def _replace(owner: Any, name: str, call: Any, old_forms: list[inspect.Signature]) -> None:
    present = _function(owner, name)
    wrapper = _coroutine(call) if inspect.iscoroutinefunction(present) else call
    update_wrapper(wrapper, present)
    del wrapper.__wrapped__  # `inspect.signature` would deny the old parameters
    wrapper.__forms__ = [*forms(present), *old_forms]
    kind = type(vars(owner).get(name))
    setattr(owner, name, kind(wrapper) if kind in (staticmethod, classmethod) else wrapper)


def _coroutine(call: Any) -> Any:
    async def wait(*arguments: Any, **keywords: Any) -> Any:
        return await call(*arguments, **keywords)

    return wait

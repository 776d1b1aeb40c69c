"""All that exists only because a release had it. Skip this folder unless you rename or remove something public.

| file | content | is loaded |
|---|---|---|
| `names.txt` | new names of what has moved; old constants | at the first use of an old name, or to read a recording |
| `kernel_packets.py` and so on | what `pyvrrp.kernel.packets` has lost | with that module, only in other programs |
| `adapters.py` | helpers for those files | with them |

The import hook, `pyvrrp.import_hook`, does the loading. The daemon and the commands run without all this, so they must
use present names only: mypy checks that. docs/development/releasing.md has the recipe.
This file reads `names.txt`.
"""

from __future__ import annotations

import ast
import importlib.util
import sys
from collections.abc import Mapping
from importlib.abc import Loader
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Final

PACKAGE: Final = "pyvrrp."


def read_rows(section: str, splits: int = -1) -> list[list[str]]:
    """The lines of a section of names.txt, as words."""
    # From where this module comes: a daemon has a copy of both, and after an upgrade its package is not on disk.
    loader: Any = sys.modules[__name__].__spec__.loader  # type: ignore[union-attr]
    text = loader.get_data(f"{__file__.rpartition('/')[0]}/names.txt").decode("ascii")
    lines = text.partition(f"[{section}]\n")[2].partition("\n[")[0].splitlines()
    return [line.split(None, splits) for line in lines if line and not line.startswith("#")]


MODULES: Final[dict[str, str]] = dict(read_rows("modules"))
"""Old module to new module, without the leading `pyvrrp.`"""

NAMES: Final[dict[str, str]] = dict(read_rows("names"))
"""Old class, function or constant to new one, each with its present module: `core.vrrp.other_masters.Incumbent`."""

VALUES: Final[dict[str, str]] = dict(read_rows("values", 1))
"""Constants that nothing uses any more, as Python literals."""

ATTRIBUTES: Final[dict[str, dict[str, str | None]]] = {}
"""Old fields of a class and their new names; None: removed. Subclasses inherit the row.

For an enumeration the row holds old and new values.
"""
for _class, _old, *_new in read_rows("attributes"):
    ATTRIBUTES.setdefault(_class, {})[_old] = _new[0] if _new else None


def present_module(name: str) -> str:
    return MODULES.get(name, name)


def present_name(module: str, name: str) -> tuple[str, str]:
    """The present module and name of a class or function, from those that an earlier release gave it."""
    old, module = module, present_module(module)
    found = NAMES.get(f"{old}.{name}") or NAMES.get(f"{module}.{name}")
    if found is None:
        return module, name
    module, _, name = found.rpartition(".")
    return module, name


def class_rows(table: Mapping[str, Mapping[str, Any]], cls: type) -> dict[str, Any]:
    """The rows that ATTRIBUTES has for a class and its base classes."""
    rows: dict[str, Any] = {}
    for base in reversed(cls.__mro__):
        rows |= table.get(f"{base.__module__}.{base.__qualname__}".removeprefix(PACKAGE), {})
    return rows


class OldModule(ModuleType):
    """A module under its old name. It looks each attribute up in the present module."""

    def __getattr__(self, name: str) -> Any:
        return former_attribute(self.__name__, name)


def former_attribute(module: str, name: str) -> Any:
    """An attribute of a module of an earlier release. Raises AttributeError if there is none."""
    if name.startswith("__"):
        raise AttributeError(name)
    if value := VALUES.get(f"{module.removeprefix(PACKAGE)}.{name}"):
        return ast.literal_eval(value)
    present, attribute = present_name(module.removeprefix(PACKAGE), name)
    if (PACKAGE + present, attribute) != (module, name):
        return getattr(importlib.import_module(PACKAGE + present), attribute)
    file = f"{__name__}.{present.replace('.', '_')}"
    if importlib.util.find_spec(file) is None or name not in (found := vars(importlib.import_module(file))):
        raise AttributeError(f"module {module!r} has no attribute {name!r}")
    return found[name]


class OldModuleLoader(Loader):
    """Makes an `OldModule`."""

    def create_module(self, spec: ModuleSpec) -> ModuleType:
        return OldModule(spec.name)

    def exec_module(self, module: ModuleType) -> None:
        importlib.import_module(PACKAGE + present_module(module.__name__.removeprefix(PACKAGE)))


def find_spec(fullname: str) -> ModuleSpec | None:
    """For the import hook: how to load a module under its old name."""
    name = fullname.removeprefix(PACKAGE)
    if name not in MODULES or fullname in sys.modules:
        return None
    return ModuleSpec(fullname, OldModuleLoader(), is_package=True)  # it may have been a package

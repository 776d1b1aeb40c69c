"""The import hook that keeps the Python names of earlier releases working.

Up to version 0.2.0, all public names were promised to other programs, and many have moved or gone since. A file for
each old module would fill the package, so this hook loads them from `pyvrrp.released` when a program imports them.

Old members and parameters are added when their module is imported, which takes time. Our own commands and the daemon do
not need them. The hook recognizes these by the name of the program in `sys.argv`, because they import the package
before any of their code can run. For these programs, it also keeps the bytecode readable for all users.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from importlib.machinery import ModuleSpec
    from typing import Any

_RELEASED = "pyvrrp.released"
_COMMANDS = ("pyvrrp", "pyvrrpd", "keepalived", "genhash")
_PROGRAM = sys.argv[0].rpartition("/")[2] if sys.argv else ""
"""The name of the script or module that Python runs."""
if _PROGRAM == "-m":
    _PROGRAM = sys.orig_argv[-len(sys.argv)]


class _Modules:
    """Finds the modules of this package under their present and their old names."""

    @classmethod
    def find_spec(cls, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if not name.startswith("pyvrrp."):
            return None
        for hook in sys.meta_path:
            if hook is not cls and (spec := hook.find_spec(name, path, target)) is not None:
                if spec.loader is not None:  # a folder without __init__.py has none
                    spec.loader.exec_module = _execute  # type: ignore[method-assign]
                return spec
        if name.startswith(_RELEASED):  # it has no former names, and may be missing in an upgrade
            return None
        from pyvrrp.released import find_spec

        return find_spec(name)


def _is_own_program(importing: str) -> bool:
    """Whether this process is one of our commands or a part of the daemon. They need no old names."""
    if _PROGRAM in _COMMANDS:
        return importing == "pyvrrp.cli" or "pyvrrp.cli" in sys.modules
    return _PROGRAM.startswith("pyvrrp.")


def _execute(module: Any) -> None:
    """Run a module, and only then add its old names: `dataclasses` looks up many names that a module does not have."""
    spec = module.__spec__
    type(spec.loader).exec_module(spec.loader, module)
    if spec.submodule_search_locations is None:  # not in packages, because Python looks up submodules the same way
        vars(module).setdefault("__getattr__", old_names(spec.name))
    if not _is_own_program(spec.name):
        _add_old_members(spec.name)


def _add_old_members(module: str) -> None:
    """Import the file of a module in `pyvrrp/released`, which adds old members and parameters to its classes."""
    from importlib.machinery import PathFinder

    file = f"{_RELEASED}.{module.partition('.')[2].replace('.', '_')}"
    if PathFinder.find_spec(file, [f"{__file__.rpartition('/')[0]}/released"]):
        __import__(file)


def old_names(module: str) -> Callable[[str], Any]:
    """Make the function that finds the former names of a module's classes: ``__getattr__ = old_names(__name__)``.

    Only packages need this line, and modules that running daemons of earlier releases import: their hook does less.
    """

    def look_up(name: str) -> Any:
        if name.startswith("__"):  # Python looks for __path__ at each import
            raise AttributeError(f"module {module!r} has no attribute {name!r}")
        from pyvrrp.released import former_attribute

        return former_attribute(module, name)

    return look_up


def _write_readable_bytecode() -> None:
    """Let Python ignore the umask of the daemon for ``__pycache__``, which other users and its helpers must read."""
    import os
    from importlib.machinery import SourceFileLoader

    write = SourceFileLoader.set_data

    def set_data(*arguments: Any, **options: Any) -> None:
        before = os.umask(0o022)
        try:
            write(*arguments, **options)
        finally:
            os.umask(before)

    SourceFileLoader.set_data = set_data  # type: ignore[method-assign]


def install() -> None:
    """Put the hook first, unless it is there, as after `importlib.reload`. Two hooks would call each other forever."""
    if not any(getattr(hook, "__module__", "") in (__name__, __package__) for hook in sys.meta_path):
        sys.meta_path.insert(0, _Modules)
        if _PROGRAM in _COMMANDS or _PROGRAM.startswith("pyvrrp."):
            _write_readable_bytecode()

"""Small replacements that were released in `pyvrrp.former_names`. Rows of `names.txt` lead here from other modules."""

from __future__ import annotations

import importlib
import os
import threading
from collections.abc import Callable, Mapping
from typing import Any, Final

from pyvrrp.core.notes import Level
from pyvrrp.released import PACKAGE

REMOVED: Final[dict[str, str]] = {}
"""Names that are gone: there are none."""

INACTIVE: Final[Mapping[str, str]] = {}
"""Keywords without effect: there are none."""


def state(row: Any) -> str:
    """Whether a keyword has an effect: all have one."""
    return "active"


def interfaces_named(loaded: Any) -> Any:
    """Now the attribute `interfaces`."""
    return loaded.interfaces


def reading_of(loaded: Any) -> Any:
    """`Reading` and `Loaded` are one class."""
    return loaded


def without(config: Any, refused: Any) -> Any:
    """Now a method of `Loaded`."""
    from pyvrrp.config.loaded import Loaded

    return Loaded(config).without_commands(refused).config


def read_arguments(words: Any) -> None:
    """None means that typer must read this command line. It reads all of them."""


def find(target: str) -> Any:
    """The function ``MODULE:NAME`` of pyvrrp."""
    module, _, name = target.partition(":")
    return getattr(importlib.import_module(PACKAGE + module), name)


def run(target: str, arguments: Mapping[str, Any], *, without: Any = ()) -> None:
    """Call the function ``MODULE:NAME``, and exit with the status that it returns."""
    raise SystemExit(find(target)(**{key: value for key, value in arguments.items() if key not in without}))


def is_alive(worker: Any) -> bool:
    """Whether the process of a `StartedWorker` still runs. The exit status of a dead process is read."""
    if os.waitpid(worker.pid, os.WNOHANG) == (0, 0):
        return True
    worker.line.close()
    return False


def first_role(options: Any) -> str | None:
    """The first of the roles that are probably needed."""
    from pyvrrp.daemon.start import first_roles

    return next(iter(first_roles(options)), None)


def forwarding() -> dict[bytes, int]:
    """How IPVS forwards packets to each real server, by its address."""
    from pyvrrp.kernel.ipvs_connections import services

    return dict(services().methods)


def save(log: Any, path: str, text: str) -> None:
    """Write a file. An error is logged."""
    from pyvrrp.daemon.files import write_text

    try:
        write_text(path, text)
    except OSError as error:
        log(Level.ERROR, f"cannot write {path}: {error.strerror}")


class Writer:
    """Works in a thread, one task after the other. The daemon uses child processes instead."""

    def __init__(self) -> None:
        self._thread: Any = None

    def start(self, work: Callable[[], object]) -> None:
        """Begin. Call this only after the end of the last task."""
        self._thread = threading.Thread(target=work, daemon=True)
        try:
            self._thread.start()
        except RuntimeError:  # out of resources for a thread
            self._thread = None
            work()

    def has_ended(self, within: float = 0) -> bool:
        """Whether the last task ends in this number of seconds."""
        if self._thread is not None:
            self._thread.join(within)
        return self._thread is None or not self._thread.is_alive()


def slot_names(cls: type) -> tuple[str, ...] | None:
    """The names of the slots of a class. None if its objects have a dict."""
    if any("__slots__" not in base.__dict__ for base in cls.__mro__[:-1]):
        return None
    slots = (base.__dict__.get("__slots__", ()) for base in reversed(cls.__mro__))
    return tuple(
        dict.fromkeys(name for declared in slots for name in ((declared,) if isinstance(declared, str) else declared))
    )


class ChangedObject:
    """An object with other values for some attributes. `record.object_json.to_graph` can write it."""

    def __init__(self, value: object, members: dict[str, Any]) -> None:
        self.value = value
        self.members = members

    def __getattr__(self, name: str) -> Any:
        return self.members[name] if name in self.members else getattr(self.value, name)


class LaterPart:
    """Stands for a part of the daemon that one of the first releases starts after an upgrade of its files. The new part
    needs the new program."""

    def __init__(self, log: Any, *arguments: Any) -> None:
        reason = "the daemon still runs the program from before the upgrade"
        text = f"Metrics, SNMP and mails that were not needed until now begin after `pyvrrp restart`: {reason}"
        log(Level.WARNING, text)

    def __getattr__(self, name: str) -> Any:
        """All calls from the daemon are ignored."""
        return lambda *arguments: None

    async def close(self, *arguments: Any) -> None:
        """There is nothing to stop."""

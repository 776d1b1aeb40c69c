"""Finds the Patroni of this machine, and reads how to reach its API. On Debian, each cluster has another port."""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator
from contextlib import suppress
from pathlib import Path
from typing import Final, NamedTuple

from pyvrrp.errors import KernelError
from pyvrrp.kernel.sockets.listeners import Listener, Process, read_listeners, read_programs
from pyvrrp.site.programs import POSTGRES, by_process
from pyvrrp.tools.database_checks import PATRONI

_DIRECTORY: Final = Path("/etc/patroni")
_MAIN_FILES: Final = ("config", "patroni")
"""Those of the unit patroni. Any other file belongs to the unit patroni@NAME."""


class Patroni(NamedTuple):
    unit: str = "patroni"
    api_port: int = PATRONI.port
    has_tls: bool = False
    needs_certificate: bool = False
    """Its API answers only clients that have a certificate."""
    database_port: int = POSTGRES.ports[0]


def find_unit(unit: str) -> Patroni | None:
    """The settings of the unit patroni or patroni@NAME. None if they cannot be read."""
    return next((patroni for patroni in (*_configured(), *_running(_listeners())) if patroni.unit == unit), None)


def find_manager(unit: str) -> Patroni | None:
    """The Patroni that manages the PostgreSQL of this unit, or None."""
    listeners = _listeners()
    ports = {listener.port for listener in listeners}
    # A file is a leftover if its PostgreSQL runs without Patroni.
    in_use = (patroni for patroni in _configured() if patroni.api_port in ports or patroni.database_port not in ports)
    candidates = list(dict.fromkeys((*_running(listeners), *in_use)))
    if cluster := unit.partition("@")[2]:
        return next((patroni for patroni in candidates if patroni.unit == f"patroni@{cluster}"), None)
    if on_usual_port := [patroni for patroni in candidates if patroni.database_port in POSTGRES.ports]:
        return on_usual_port[0]
    servers = {one.port for one in listeners if any(by_process(owner.name) is POSTGRES for owner in one.owners)}
    is_only_server = len(candidates) == 1 and servers == {candidates[0].database_port}
    return candidates[0] if is_only_server else None


def _listeners() -> list[Listener]:
    try:
        return [listener for listener in read_listeners(read_programs()) if listener.protocol == "tcp"]
    except (OSError, KernelError):
        return []


def _configured() -> Iterator[Patroni]:
    for path in sorted(_DIRECTORY.glob("*.yml")):
        if (patroni := _read(path)) is not None:
            yield patroni


def _running(listeners: Collection[Listener]) -> Iterator[Patroni]:
    """Each one names its file on its command line. Without that file, only the port of its API is known."""
    for listener in listeners:
        for process in filter(_is_patroni, listener.owners):
            argument = process.command.rstrip("\0").rpartition("\0")[2]
            folder = "root" if argument.startswith("/") else "cwd"
            path = Path(f"/proc/{process.pid}/{folder}", argument.lstrip("/"))
            yield _read(path) or Patroni(api_port=listener.port)


def _is_patroni(process: Process) -> bool:
    """The first word of its command line is usually Python."""
    return any(word.rpartition("/")[2] == "patroni" for word in process.command.split("\0")[:2])


def _read(path: Path) -> Patroni | None:
    """None if the file is unreadable, or names no port for the API."""
    with suppress(OSError):
        text = re.sub(r"(?m)(?:^|\s)#.*", "", path.read_text(errors="replace"))
        api = _section(text, "restapi")
        if (api_port := _port(api)) is not None:
            is_instance = path.parent.parts[-2:] == _DIRECTORY.parts[-2:] and path.stem not in _MAIN_FILES
            return Patroni(
                unit=f"patroni@{path.stem}" if is_instance else "patroni",
                api_port=api_port,
                has_tls=bool(_value(api, "certfile")),
                needs_certificate=_value(api, "verify_client") == "required",
                database_port=_port(_section(text, "postgresql")) or POSTGRES.ports[0],
            )
    return None


def _section(text: str, name: str) -> str:
    """The settings below a key of the top level. YAML can indent them, or put them in braces as JSON does."""
    indented = re.findall(rf"^{name}:[ \t]*\n((?:(?: .*)?\n)*)", f"{text}\n", re.MULTILINE)
    in_braces = re.findall(rf'\b{name}"?:\s*\{{((?:[^{{}}]|\{{[^{{}}]*\}})*)', text)
    return "\n".join((*indented, *in_braces))


def _value(section: str, key: str) -> str:
    found = re.search(rf"""\b{key}"?:[ \t]+['"]?([^\s'"]*[^\s'",])""", section)
    return "" if found is None else found[1]


def _port(section: str) -> int | None:
    found = re.search(r":(\d{1,5})$", _value(section, "listen"))
    return None if found is None else int(found[1])

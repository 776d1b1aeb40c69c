"""Reads the configuration files of other programs, and decides when such a program binds its addresses."""

from __future__ import annotations

import os
import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from contextlib import suppress
from fnmatch import fnmatch
from glob import iglob
from itertools import islice
from pathlib import Path
from typing import Final

from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.site.programs import Binding, by_process

DNSMASQ: Final = "dnsmasq"
"""The only program for which the result of `binding` depends on the configuration files."""
_UNUSED_FILES: Final = r"-available/|~$|\.(bak|old|orig|dpkg-\w+|rpm\w+|disabled|pem|key)$"
_MAX_FILES: Final = 500
_MAX_CHARACTERS: Final = 1 << 20
"""Limits for the configuration of one program: the number of files, and the length of each."""


def binding(program: str, processes: Iterable[Process], settings: Mapping[str, str]) -> Binding:
    """Returns when the program with this name binds. `settings` are its files, from `read_settings`."""
    if program == DNSMASQ:
        words = [word for process in processes for word in process.command.split("\0")]
        options = {word.removeprefix("--") for word in words}
        options.update(*(re.findall(r"(?m)^[ \t]*(bind-\w+)", text) for text in settings.values()))
        if "bind-dynamic" in options:
            return Binding.DYNAMIC
        return Binding.UNKNOWN if options.isdisjoint(("bind-interfaces", "-z")) else Binding.ONCE
    return by_process(program).binding


def read_settings(program: str, processes: Collection[Process] = ()) -> dict[str, str]:
    """Returns the configuration files of a program by their paths. `processes` are those of this program.

    A running dnsmasq names its files. For other programs, these are the files in the usual places.
    """
    if program == DNSMASQ and processes:
        return _dnsmasq_settings(processes)
    if not re.fullmatch(r"\w[\w-]*", program):
        return {}
    names = by_process(program).settings or (program,)
    patterns = [pattern for name in names for pattern in (f"{name}.c*", f"{name}.d/*", f"{name}/**/*")]
    paths = (path for root in ("/etc", "/usr/local/etc") for pattern in patterns for path in Path(root).glob(pattern))
    used = (path for path in map(str, paths) if not re.search(_UNUSED_FILES, path) and os.path.isfile(path))
    return {path: _read(path) for path in islice(used, _MAX_FILES)}


def _read(path: str) -> str:
    """Returns the text of a regular file, or an empty text."""
    with suppress(OSError):
        if os.path.isfile(path):
            with open(path, errors="replace") as file:
                return file.read(_MAX_CHARACTERS)
    return ""


def _dnsmasq_settings(processes: Iterable[Process]) -> dict[str, str]:
    """Reads the files that the command lines name, and the files that those include."""
    waiting: list[str] = []
    for command in {process.command for process in processes}:
        files = re.findall(r"\0(?:-C\0?|--conf-file[=\0])([^\0]*)", command)
        waiting += files or ["/etc/dnsmasq.conf"]
        for folder in re.findall(r"\0(?:-7\0?|--conf-dir[=\0])([^\0]+)", command):
            waiting += _dnsmasq_folder(folder)
    texts: dict[str, str] = {}
    while waiting and len(texts) < _MAX_FILES:
        path = waiting.pop()
        if path in texts or not os.path.isabs(path):  # dnsmasq has left the folder in which it started
            continue
        texts[path] = _read(path)
        included = re.findall(r'(?m)^[ \t]*conf-(file|dir)[ \t]*=[ \t]*"?([^\s"\0]+)', texts[path])
        for kind, value in included[:_MAX_FILES]:
            waiting += [value] if kind == "file" else _dnsmasq_folder(value)
    return texts


def _dnsmasq_folder(value: str) -> Iterator[str]:
    """Yields the files of `conf-dir=FOLDER,*.conf,.bak`: an ending with `*` selects files, and any other skips them."""
    folder, *endings = value.split(",")
    selected = [ending for ending in endings if ending.startswith("*")] or ["*"]
    skipped = ("~", "#", *(ending for ending in endings if ending and not ending.startswith("*")))
    for name in islice(iglob("*", root_dir=folder), _MAX_FILES):
        if not name.endswith(skipped) and any(fnmatch(name, pattern) for pattern in selected):
            yield os.path.join(folder, name)

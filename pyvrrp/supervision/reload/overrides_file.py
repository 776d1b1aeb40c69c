"""Keeps what operators have set with commands, and its file.

The file is never replaced before it has been read. A damaged one is set aside first, and its readable entries stay.
After a read error, it counts as damaged only if the error persists.
"""

from __future__ import annotations

import errno
import json
import os
import time
from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from itertools import count
from typing import Final

from pyvrrp.kernel.process.child import CHILD_TIMEOUT_SECONDS, Call, is_silent, wait_for
from pyvrrp.observe.codec import JSON, parse_json
from pyvrrp.runtime.files import make_directories, remove_temporary_files, sync_directory, write_file

_NAME: Final = "overrides.json"
_SET_ASIDE: Final = f"{_NAME}.damaged-"
"""A number follows."""
_MAX_SIZE: Final = 64 << 20
"""The largest sites need a few MiB."""
_TOO_LARGE: Final = OSError(errno.EFBIG, "it is too large")
_LASTING_ERRORS: Final = (errno.EFBIG, errno.EISDIR, errno.ELOOP)
"""Another attempt to read the file would have the same result."""
_GRACE_SECONDS: Final = 30.0
"""How long after the start other read errors may still pass."""


class Overrides:
    """Settings that operators have made with commands. There is one value for each command.

    They are applied to each configuration, also after a reload or restart, until another command removes them.
    """

    def __init__(self, directory: str) -> None:
        self._directory = directory
        self.path = os.path.join(directory, _NAME)
        self.problem: str | None = None
        """Why the file could not be read, or not all of it."""
        self.unsaved: str | None = None
        """Why the file lacks the present values; None if it has them."""
        self.is_unread = False
        """Whether the disk hung, or had a read error that may pass."""
        self._grace_until = time.monotonic() + _GRACE_SECONDS
        self._values: dict[str, JSON] = {}
        self._changes: dict[str, JSON] = {}
        """What has been set while the file could not be read. None in place of an entry: it was removed."""
        self._damaged_files: list[str] = []
        """The files that were set aside, and that the operator has not deleted yet."""
        self._set_aside_as: str | None = None
        """The new name of the present file, if that is damaged."""
        self._writer: Call[None] | None = None
        """The child process that still writes to a slow disk."""
        self.read()

    # Reading

    def read(self) -> bool:
        """Read the file. Returns False if that must be tried again later."""
        self.is_unread, self.problem = False, None
        stored: dict[str, JSON] = {}
        try:
            content, self._damaged_files = self._load()
        except OSError as error:
            self.is_unread, self.problem = True, f"cannot read {self.path}: {error.strerror}"
        else:
            stored, damage = parse_overrides(content)
            if damage is not None:
                self.problem = f"cannot read {self.path}: {damage}"
                names = (os.path.join(self._directory, f"{_SET_ASIDE}{number}") for number in count(1))
                self._set_aside_as = next(name for name in names if name not in self._damaged_files)
        self._values = _merged(stored, self._changes)
        if self._set_aside_as is not None:
            self.write()
        return not self.is_unread

    def _load(self) -> tuple[bytes | OSError, list[str]]:
        """Raises OSError if the disk hangs, or after a read error that may pass."""
        try:
            content, damaged_files = wait_for(partial(_load, self._directory), is_vital=True)
        except MemoryError:
            return _TOO_LARGE, wait_for(partial(_damaged_files, self._directory), is_vital=True)
        is_early = time.monotonic() < self._grace_until
        if is_early and isinstance(content, OSError) and content.errno not in _LASTING_ERRORS:
            raise OSError(*content.args)  # `content` itself would form a cycle
        return content, damaged_files

    @property
    def loss(self) -> str | None:
        """Say why settings may be missing, and what to do. None if nothing is missing."""
        if self.is_unread:
            return f"{self.problem}. Settings made with commands are not in effect until it can be read"
        advice = "Settings made with commands may be missing. Repeat these commands"
        if self._set_aside_as is not None:
            return f"{self.problem}. {advice}"
        if not self._damaged_files:
            return None
        cause = self.problem or f"{self.path} was damaged"
        return f"{cause}. {advice}, then delete {', '.join(self._damaged_files)} and reload"

    def notice_deleted_files(self) -> None:
        """Find out whether the operator has deleted the files that were set aside."""
        if self._damaged_files:
            with suppress(OSError):
                self._damaged_files = wait_for(partial(_damaged_files, self._directory))

    @property
    def values(self) -> Mapping[str, JSON]:
        return self._values

    # Writing

    def save(self, command: str, value: JSON) -> None:
        """Set the value of a command, and write the file; None removes the value. It is set even if writing fails."""
        self.set(command, value)
        self.write()

    def set(self, command: str, value: JSON) -> None:
        """The same without writing, for a value that must be saved together with another one."""
        self._values = {**self._values, command: value}
        if value is None:
            del self._values[command]
        if self.is_unread:
            earlier = self._changes.get(command)
            if isinstance(earlier, dict) and isinstance(entries := value or {}, dict):
                value = {**dict.fromkeys(earlier), **entries}
            self._changes[command] = value

    def write(self, timeout: float = CHILD_TIMEOUT_SECONDS) -> None:
        """Write the file, and update `unsaved`. After the timeout, a child process continues (`is_writing`)."""
        if self.is_unread and not self.read():  # otherwise the values in the file would be lost
            self.unsaved = self.problem
            return
        try:
            self.end_writing()
            self._writer = Call(self._write)
        except OSError as error:
            self._failed(error)
        else:
            self.wait_for_write(timeout)

    @property
    def is_writing(self) -> bool:
        return self._writer is not None

    def wait_for_write(self, timeout: float) -> None:
        """Wait for the write that is in progress, and update `unsaved`."""
        assert self._writer is not None
        try:
            self._writer.wait(timeout)
        except OSError as error:
            self._failed(error)
            if is_silent(error):
                return
        else:
            if self._set_aside_as is not None:
                self._damaged_files.append(self._set_aside_as)
            self.unsaved = self._set_aside_as = None
        self.end_writing()

    def end_writing(self) -> None:
        """Kill the child process, so that it cannot replace a newer file."""
        if self._writer is not None:
            self._writer.close()
            self._writer = None

    def _failed(self, error: OSError) -> None:
        self.unsaved = f"cannot write {self.path}: {error.strerror}"

    def _write(self) -> None:
        if not os.path.isdir(self._directory):
            parent = os.path.dirname(self._directory)
            make_directories((parent, self._directory))
            for changed in (os.path.dirname(parent), parent):
                sync_directory(changed)
        remove_temporary_files(self.path)
        if self._set_aside_as is not None and not os.path.lexists(self._set_aside_as):
            _set_aside(self.path, self._set_aside_as, has_entries=bool(self._values))
        write_file(self.path, json.dumps(self._values, indent=1).encode() + b"\n")

    # Restarts

    def hand_over(self) -> JSON:
        """What the next program needs if it cannot rely on the file."""
        self.end_writing()
        known = {"changes": self._changes} if self.is_unread else {"values": self._values}
        return {**known, "unsaved": self.unsaved}

    def take_over(self, handed: JSON) -> bool:
        """Add what the former program knew, but the file lacks. Returns whether there is any such thing."""
        if not isinstance(handed, dict):
            return False
        unsaved, values, changes = handed.get("unsaved"), handed.get("values"), handed.get("changes")
        if isinstance(values, dict) and (unsaved or self.problem):
            self._values, self.is_unread = values, False
        elif isinstance(changes, dict) and changes:
            self._values, self._changes = _merged(self._values, changes), changes
        else:
            return False
        self.unsaved = str(unsaved or self.problem)
        return True


def _set_aside(path: str, name: str, *, has_entries: bool) -> None:
    """With a second link, a crash before the next write cannot lose the readable entries. Raises OSError."""
    if has_entries and os.path.isfile(path):
        with suppress(OSError):  # some file systems have no hard links
            os.link(path, name)
            return
    with suppress(FileNotFoundError):
        os.rename(path, name)


def _load(directory: str) -> tuple[bytes | OSError, list[str]]:
    """Return the content of the file, or why it cannot be read, and the files that were set aside."""
    content: bytes | OSError
    try:
        with open(os.path.join(directory, _NAME), "rb") as file:
            is_too_large = os.fstat(file.fileno()).st_size > _MAX_SIZE
            content = _TOO_LARGE if is_too_large else _read_all(file.fileno())
    except (FileNotFoundError, NotADirectoryError):
        content = b"{}"
    except OSError as error:
        content = error
    return content, _damaged_files(directory)


def _read_all(descriptor: int) -> bytes:
    """A device has no size, and perhaps no end."""
    content = bytearray()
    while len(content) <= _MAX_SIZE and (piece := os.read(descriptor, 1 << 16)):
        content += piece
    return bytes(content)


def _damaged_files(directory: str) -> list[str]:
    try:
        return sorted(os.path.join(directory, name) for name in os.listdir(directory) if name.startswith(_SET_ASIDE))
    except OSError:
        return []


def parse_overrides(content: bytes | OSError) -> tuple[dict[str, JSON], str | None]:
    """Return the readable values, and what is damaged."""
    if isinstance(content, OSError):
        return {}, content.strerror
    try:
        values = parse_json(content)
    except ValueError as error:
        return {}, f"it is not valid JSON ({error})"
    except MemoryError:
        return {}, _TOO_LARGE.strerror
    if not isinstance(values, dict):
        return {}, "it has no JSON object"
    if not values:
        return {}, None
    from pyvrrp.supervision.reload.overrides import readable_part

    readable = {name: readable_part(name, value) for name, value in values.items()}
    damaged = [name for name, value in values.items() if readable[name] != value]
    return readable, f"the value of {' and '.join(damaged)} is damaged" if damaged else None


def _merged(stored: Mapping[str, JSON], changes: Mapping[str, JSON]) -> dict[str, JSON]:
    """The values of the file, with the commands that came before it could be read. Each changes only its entries."""
    values = dict(stored)
    for command, value in changes.items():
        if isinstance(value, dict):
            earlier = stored.get(command)
            entries = {**earlier, **value} if isinstance(earlier, dict) else value
            value = {name: entry for name, entry in entries.items() if entry is not None} or None
        values[command] = value
    return {command: value for command, value in values.items() if value is not None}

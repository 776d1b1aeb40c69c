"""Keeps what operators have set with commands, and its file."""

from __future__ import annotations

import errno
import json
import os
from collections.abc import Mapping
from functools import partial

from pyvrrp.kernel.process.child import SILENT, wait_for
from pyvrrp.observe.codec import JSON, parse_json
from pyvrrp.runtime.files import make_directories, write_file


class Overrides:
    """Settings that operators have made with commands. There is one value for each command.

    They are applied to each configuration, also after a reload or restart, until another command removes them.
    """

    def __init__(self, directory: str) -> None:
        self.path = os.path.join(directory, "overrides.json")
        self.problem: str | None = None
        """Why the file could not be read."""
        self.unsaved: str | None = None
        """Why the file lacks the present values; None if it has them."""
        self.is_unread = False
        """Whether the disk hung."""
        self._values: dict[str, JSON] = {}
        self._changes: dict[str, JSON] = {}
        """What has been set while the file could not be read. None: removed."""
        self.read()

    def read(self) -> bool:
        """Read the file. Returns False if its disk hangs."""
        self.is_unread, self.problem = False, None
        try:
            values = parse_json(wait_for(partial(_content, self.path), is_vital=True))
            if not isinstance(values, dict):
                raise ValueError("it has no JSON object")
            self._values = {name: value for name, value in {**values, **self._changes}.items() if value is not None}
        except FileNotFoundError:
            pass
        except (OSError, ValueError) as error:
            self.is_unread = isinstance(error, TimeoutError)
            self.problem = f"cannot read {self.path}: {error}. Settings made with commands are not in effect"
        return not self.is_unread

    @property
    def values(self) -> Mapping[str, JSON]:
        return self._values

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
            self._changes[command] = value

    def write(self) -> None:
        """Write the file, and update `unsaved`."""
        self.unsaved = None
        try:
            if self.is_unread and not self.read():  # otherwise the values in the file would be lost
                raise TimeoutError(errno.ETIMEDOUT, SILENT)
            wait_for(self._write)
        except OSError as error:
            self.unsaved = f"cannot write {error.filename or self.path}: {error.strerror}"

    def _write(self) -> None:
        directory = os.path.dirname(self.path)
        make_directories((os.path.dirname(directory), directory))
        write_file(self.path, json.dumps(self._values, indent=1).encode() + b"\n")


def _content(path: str) -> bytes:
    with open(path, "rb") as file:
        return file.read()

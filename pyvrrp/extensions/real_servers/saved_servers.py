"""Writes the file of `pyvrrp server --save`, which the configuration must include.

Its lines in the block server_changes describe the desired state of a server. So a reload leads to the same result.
"""

from __future__ import annotations

import os
import stat
from codecs import BOM_UTF8
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.config.expand import SERVERS_FILE
from pyvrrp.config.language.decoding import decode_file, why_not_plain_text
from pyvrrp.config.lvs.server_changes import BLOCK, find_changes, format_change
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.observe.control import BadRequestError
from pyvrrp.runtime.files import sync_directory, write_file

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Line, Source
    from pyvrrp.model.endpoint import Endpoint
    from pyvrrp.model.lvs import ServerChange
    from pyvrrp.supervision.reload.running_config import RunningConfig

_HEAD: Final = (
    f"# Written by `pyvrrp server` with --save. The configuration includes it: include {SERVERS_FILE}\n".encode()
)


class SavedServers:
    """The file with the saved changes. People write into it too, so all other lines stay as they are."""

    def __init__(self, running: RunningConfig) -> None:
        self._running = running
        self._config_file = os.path.abspath(running.file)
        self.path = os.path.join(os.path.dirname(self._config_file), SERVERS_FILE)
        try:
            with open(self.path, "rb") as file:
                self._before: bytes | None = file.read()
        except FileNotFoundError:
            self._before = None
        except OSError as error:
            raise BadRequestError(f"cannot read {self.path}: {error.strerror}; nothing was changed") from error

    def add(self, changes: tuple[ServerChange, ...]) -> None:
        """Write the changes, and check that a reload would use them.

        Raises BadRequestError if it would not. The file is then as before.
        """
        data = self._with(changes)
        try:
            self._write(data)
        except OSError as error:
            self.restore()  # the error can come after the rename
            advice = "Without --save, the command needs no such file"
            text = f"cannot write {self.path}: {error.strerror}; nothing was changed. {advice}"
            raise BadRequestError(text) from error
        try:
            new, refusal = self._running.read_new()
        except BaseException:
            self.restore()
            raise
        if refusal is not None:
            self.restore()
            raise BadRequestError(f"a reload would be refused: {refusal}. Nothing was changed")
        if not set(changes) <= set(new.config.server_changes):
            self.restore()
            raise BadRequestError(
                f"{self._config_file} does not include {SERVERS_FILE}, so nothing was changed. Add this line at its"
                f" end, and run the command again: include {SERVERS_FILE}"
            )

    def _with(self, changes: tuple[ServerChange, ...]) -> bytes:
        """Return the content of the file with these changes. Raises BadRequestError if a line is in the way."""
        before = self._before or _HEAD
        mark = BOM_UTF8 if before.startswith(BOM_UTF8) else b""
        text = decode_file(before)
        if why := why_not_plain_text(text):
            raise BadRequestError(
                f"{self.path} cannot be read: {why}. Nothing was changed. Save it as UTF-8, with the line ends of"
                " Linux, and run the command again"
            )
        lines = text.split("\n")
        source = expand_pattern(self._config_file, self._running.config_id)
        known: dict[tuple[Endpoint, str], Line] = {}
        last: Line | None = None
        """The last line of this file that another one can follow."""
        for change, line in find_changes(source):
            known[change.server, change.virtual_server] = line
            if self._has(source, line, lines) and "}" not in line.raw[line.column + len(line.text) - 1 :]:
                last = line
        added = []
        for change in changes:
            old = known.get((change.server, change.virtual_server))
            if old is None:
                added.append(format_change(change))
            elif self._has(source, old, lines):
                text, begin = lines[old.number - 1], old.column - 1
                lines[old.number - 1] = text[:begin] + format_change(change) + text[begin + len(old.text) :]
            else:
                place = f"{source.places[old.place].file}:{old.number}"
                raise BadRequestError(
                    f"{place} has a setting for {change.server}, so nothing was changed. Change or delete that line"
                )
        if last is not None:
            indent, end = last.raw[: last.column - 1], "\r" if last.raw.endswith("\r") else ""
            lines[last.number : last.number] = [f"{indent}{line}{end}" for line in added]
        elif added:
            if lines[-1]:  # no final newline
                lines.append("")
            lines[-1:] = [f"{BLOCK} {{", *(f"    {line}" for line in added), "}", ""]
        return mark + _encode(lines)

    def _has(self, source: Source, line: Line, lines: list[str]) -> bool:
        """Whether the file, which consists of `lines`, has this line as it is, and not a parameter that makes it."""
        place = os.path.realpath(source.places[line.place].file)
        return (
            place == os.path.realpath(self.path)
            and line.column > 0
            and lines[line.number - 1].startswith(line.text, line.column - 1)
        )

    def _write(self, data: bytes) -> None:
        """Replace the content. The file keeps its owner and mode, and a link to it stays."""
        path = os.path.realpath(self.path)
        status = None if self._before is None else os.stat(path)
        write_file(path, data)
        if status is not None:
            os.chown(path, status.st_uid, status.st_gid)
            os.chmod(path, stat.S_IMODE(status.st_mode))

    def restore(self) -> None:
        """Give the file its former content."""
        with suppress(OSError):
            if self._before is None:
                os.unlink(self.path)
                sync_directory(os.path.dirname(self.path))
            else:
                self._write(self._before)


def _encode(lines: list[str]) -> bytes:
    return "\n".join(lines).encode("utf-8", "surrogateescape")

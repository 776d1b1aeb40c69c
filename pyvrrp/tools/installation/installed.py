"""Writes and removes system files, and records them, so that files that an operator changed are left alone."""

from __future__ import annotations

import hashlib
import json
import os
import re
from collections.abc import Callable, Iterable
from contextlib import suppress
from enum import StrEnum
from pathlib import Path
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.program_paths import KEEPALIVED, RENAMED_PROGRAM
from pyvrrp.tools.installation import diversions
from pyvrrp.tools.installation.name import files_for_name
from pyvrrp.tools.installation.system_files import (
    DEBIAN,
    EMPTY_CONFIGURATION,
    FILES,
    KEEPALIVED_INIT,
    PACKAGE,
    RENAMED_UNIT,
    SAVED_AS,
    InstallError,
    SystemFile,
    leads_to_pyvrrp,
    program_directory,
)

RECORD: Final = "/var/lib/pyvrrp/installed.json"
"""The written files with their digests, and the directories that were created for them."""


class Action(StrEnum):
    """What happens to a file."""

    WRITE = "write"
    UPDATE = "update"
    REPLACE = "replace"
    """It is a file of the package keepalived, which is saved and later restored."""
    UNCHANGED = "unchanged"
    KEEP = "keep"
    """It exists, and was changed or not written by this program."""
    REMOVE = "remove"
    LEAVE = "leave"
    """It is no longer needed, but was changed or belongs to the package."""


@frozen
class Step:
    """What happens to one file."""

    action: Action
    file: SystemFile


class Installed:
    """The system files below a root directory."""

    def __init__(self, root: str, find_programs: Callable[[], Path] = program_directory) -> None:
        """Read the record. `find_programs` returns the directory with the programs of this installation."""
        self._root = Path(root)
        if not self._root.is_dir():
            raise InstallError(f"{root} is not a directory")
        self._record = self._rooted(RECORD)
        self._has_diversions = diversions.are_available(root)
        self._digests: dict[str, str] = {}
        self._directories: list[str] = []
        with suppress(FileNotFoundError):
            try:
                record = json.loads(self._record.read_text())
                self._digests, self._directories = dict(record["files"]), list(record["directories"])
            except (ValueError, KeyError, TypeError) as error:
                raise InstallError(f"{self._record} is damaged. Delete it and run the command again") from error
        link = self._rooted(RENAMED_PROGRAM)
        if not self.has_name and link.is_symlink():
            programs = find_programs()
            if link.readlink() == programs / "pyvrrpd":  # and not that of another installation
                self._recover_name(programs)

    @property
    def paths(self) -> Iterable[str]:
        """The files that were written and not yet removed."""
        return self._digests.keys()

    @property
    def has_name(self) -> bool:
        """Whether this version or an earlier one has written files for the name keepalived."""
        return RENAMED_PROGRAM in self._digests or KEEPALIVED in self._digests

    def _recover_name(self, programs: Path) -> None:
        """Record the files for the name after the record was deleted. Otherwise its diversions would stay for ever."""
        for file in files_for_name(programs, str(self._root)):
            is_changed_unit = file.path == RENAMED_UNIT and leads_to_pyvrrp(str(self._rooted(file.path)))
            if is_changed_unit or self._digest(file.path) == _digest(file):
                self._digests[file.path] = _digest(file)

    def additions(self, wanted: Iterable[SystemFile]) -> list[Step]:
        """Return the steps that write these files."""
        return [Step(self._addition(file), file) for file in wanted]

    def _addition(self, file: SystemFile) -> Action:
        found = self._digest(file.path)
        if found is None or self._is_own_directory(file.path):
            return Action.WRITE
        if found == _digest(file):
            # The removal of the package keepalived makes our init script non-executable.
            is_disabled = file.mode & 0o100 and not self._rooted(file.path).stat().st_mode & 0o100
            return Action.UPDATE if is_disabled else Action.UNCHANGED
        if file.path == EMPTY_CONFIGURATION:  # units of versions before 0.11.0 start only if it has content
            return Action.KEEP
        if found == self._digests.get(file.path):
            return Action.UPDATE
        return Action.REPLACE if self._belongs_to_keepalived(file.path) else Action.KEEP

    def _belongs_to_keepalived(self, path: str) -> bool:
        """Return whether the file at this path, which is not the one that was written, can be saved and replaced."""
        if path not in SAVED_AS:
            return False
        is_saved = os.path.lexists(self._rooted(self.saved_as(path)))
        if is_saved and diversions.find(str(self._root), path):  # so this file is somebody else's
            return False
        if path == KEEPALIVED_INIT:
            return path not in self._digests  # otherwise the operator has changed ours
        # Versions before 0.11.0 had no diversions, so the package may have replaced their links.
        return self._has_diversions and not is_saved

    def _is_own_directory(self, path: str) -> bool:
        """Return whether an earlier version has created this directory, and all in it can be removed."""
        if path not in self._directories or self._rooted(path).is_symlink() or not self._rooted(path).is_dir():
            return False
        inside = [f"{path}/{name}" for name in os.listdir(self._rooted(path))]
        return all(self._digest(file) == self._digests.get(file) for file in inside)

    def removals(self, paths: Iterable[str]) -> list[Step]:
        """Return the steps that remove those of these files that were written."""
        return [Step(self._removal(path), SystemFile(path)) for path in sorted(set(paths) & self._digests.keys())]

    def leftovers(self) -> list[Step]:
        """Return the step that removes the saved init script after a purge of the package keepalived.

        dpkg leaves a diverted configuration file, and would ask about it at the installation of another version.
        """
        saved = SAVED_AS[KEEPALIVED_INIT]
        if not self._has_diversions or not self._rooted(saved).is_file():
            return []
        # An operator's script for a build from source must return to its place.
        is_for_package = f"\nDAEMON={KEEPALIVED}\n".encode() in self._rooted(saved).read_bytes()
        has_program = self._rooted(self.saved_as(KEEPALIVED)).exists()
        if is_for_package and not has_program and diversions.is_purged(str(self._root), "keepalived"):
            return [Step(Action.REMOVE, SystemFile(saved))]
        return []

    def _removal(self, path: str) -> Action:
        if self._rooted(PACKAGE).is_dir() and path in {place.format_map(DEBIAN) for place in FILES.values()}:
            return Action.LEAVE  # the package has it too
        return Action.REMOVE if self._digest(path) in (None, self._digests[path]) else Action.LEAVE

    def carry_out(self, steps: Iterable[Step]) -> None:
        """Write and remove the files."""
        try:
            try:
                for step in steps:
                    self._apply(step)
            finally:
                self._save()
        except OSError as error:
            raise file_error(error) from error

    def _apply(self, step: Step) -> None:
        path = step.file.path
        if self._needs_diversion(step):
            diversions.add(str(self._root), path, SAVED_AS[path])
        if step.action is Action.REPLACE:
            self._rooted(path).replace(self._rooted(self.saved_as(path)))
        if step.action is Action.WRITE and self._is_own_directory(path):
            self._rooted(path).rmdir()
            self._directories.remove(path)
        if step.action in (Action.WRITE, Action.UPDATE, Action.REPLACE):
            self._write(step.file)
            self._digests[path] = _digest(step.file)
        elif step.action is Action.REMOVE:
            self._rooted(path).unlink(missing_ok=True)
        if step.action in (Action.REMOVE, Action.LEAVE):
            if path in SAVED_AS:
                self._give_back(path)
            self._digests.pop(path, None)

    def saved_as(self, path: str) -> str:
        """Return where a file of the package keepalived is saved. The operator may have diverted it before."""
        return diversions.find(str(self._root), path) or SAVED_AS[path]

    def _needs_diversion(self, step: Step) -> bool:
        path = step.file.path
        if not self._has_diversions or path not in SAVED_AS or step.action in (Action.REMOVE, Action.LEAVE):
            return False
        return step.action in (Action.WRITE, Action.REPLACE) or path in self._digests

    def _give_back(self, path: str) -> None:
        """Let the package keepalived have this path again."""
        if diversions.is_of_a_package(str(self._root), path):
            return
        file, saved = self._rooted(path), self._rooted(self.saved_as(path))
        if os.path.lexists(saved) and not os.path.lexists(file):
            saved.replace(file)
            # The package makes its init script executable when it is installed again, but it has found ours.
            if path == KEEPALIVED_INIT and self._rooted(self.saved_as(KEEPALIVED)).exists():
                file.chmod(0o755)
        diversions.remove(str(self._root), path)

    def _write(self, file: SystemFile) -> None:
        path = self._rooted(file.path)
        self._create_directory(path.parent)
        temporary = path.with_name(f".{path.name}.new")
        try:
            temporary.unlink(missing_ok=True)
            if file.link is None:
                temporary.write_text(file.text)
                temporary.chmod(file.mode)
            else:
                temporary.symlink_to(file.link)
            temporary.replace(path)
        except OSError as error:
            with suppress(OSError):  # the file system can be read-only
                temporary.unlink(missing_ok=True)
            error.filename = path  # not the target of a link
            raise

    def _create_directory(self, path: Path) -> None:
        if not path.is_dir():
            self._create_directory(path.parent)
            path.mkdir()
            path.chmod(0o755)
            self._directories.append(f"/{path.relative_to(self._root)}")

    def _save(self) -> None:
        if self._digests:
            self._create_directory(self._record.parent)
            self._record.touch()  # its directory is needed, and must not be empty
        else:
            self._record.unlink(missing_ok=True)
        for directory in reversed(self._directories.copy()):
            with suppress(OSError):  # not empty, or removed by others
                self._rooted(directory).rmdir()
                self._directories.remove(directory)
        if self._digests:
            self._write(SystemFile(RECORD, json.dumps({"files": self._digests, "directories": self._directories})))

    def _digest(self, path: str) -> str | None:
        """Return the digest of the file at this path, None if there is none."""
        found = self._rooted(path)
        if found.is_symlink():
            return _digest(SystemFile(path, link=os.readlink(found)))
        try:
            return hashlib.sha256(found.read_bytes()).hexdigest()
        except (FileNotFoundError, NotADirectoryError):
            return None
        except OSError as error:
            return f"unreadable: {error.strerror}"

    def _rooted(self, path: str) -> Path:
        return self._root / path.lstrip("/")


def file_error(error: OSError) -> InstallError:
    reason = "permission denied. Run the command as root" if isinstance(error, PermissionError) else error.strerror
    return InstallError(f"{error.filename}: {reason}")


def _digest(file: SystemFile) -> str:
    if file.link is None:
        return hashlib.sha256(file.text.encode()).hexdigest()
    # The systemctl of Debian 12 links to /lib, which is a link to /usr/lib.
    return f"-> {re.sub('^/lib/', '/usr/lib/', file.link)}"

"""Hands the file of ``pyvrrp reload --plan FILE`` to the daemon. `daemon.commands.file_plan` is the other side."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from tempfile import NamedTemporaryFile

from pyvrrp.errors import UnreadableError, reason_of
from pyvrrp.kernel.config_files import PipesToo
from pyvrrp.observe.codec import JSON
from pyvrrp.observe.control import NotAllowedError, RefusedError, run_command
from pyvrrp.reload_plan.plan import ReloadReport


def ask_for_file_plan(socket: str, file: str, timeout: float) -> JSON:
    """The answer of the daemon at `socket`. Raises ControlError."""
    try:
        content = PipesToo().read(file)
    except UnreadableError as error:
        raise RefusedError(f"{file} cannot be read: {error}") from error
    with _copy_beside(socket, content) as name:
        return run_command(socket, "reload-file-plan", {"copy": name}, timeout)


@contextmanager
def _copy_beside(socket: str, content: bytes) -> Iterator[str]:
    """Create a temporary file that only the user of the daemon can read. Returns its name without the directory."""
    directory = os.path.dirname(os.path.realpath(socket))
    with ExitStack() as stack:
        try:
            copy = stack.enter_context(NamedTemporaryFile(dir=directory, prefix="plan-", buffering=0))
            os.fchown(copy.fileno(), os.stat(socket).st_uid, -1)
            with open(copy.fileno(), "wb", closefd=False) as writer:
                writer.write(content)
        except PermissionError as error:
            raise NotAllowedError(f"{directory}: permission denied") from error
        except OSError as error:
            raise RefusedError(
                f"the file cannot be copied to {directory} for the daemon: {reason_of(error)}"
            ) from error
        yield os.path.basename(copy.name)


def with_file_name(report: ReloadReport, file: str) -> ReloadReport:
    """Let the messages name `file`, whose lines they mean, instead of the daemon's own file."""

    def rename(message: str) -> str:
        return file + message.removeprefix(report.file) if message.startswith(f"{report.file}:") else message

    return replace(report, problems=tuple(map(rename, report.problems)), messages=tuple(map(rename, report.messages)))

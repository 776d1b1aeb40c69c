"""Writes the files of keywords about reloads: reload_file, reload_check_config, config_save_dir."""

from __future__ import annotations

import os
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.config.exit_status import exit_status
from pyvrrp.config.language.source import Source
from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.process.child import wait_for
from pyvrrp.runtime.files import write_text

if TYPE_CHECKING:
    from pyvrrp.model.globals import Places

FILES_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for the disk and the user database."""


def refused_by_check(places: Places, problems: Iterable[ConfigProblem], lines: Iterable[str]) -> str | None:
    """reload_check_config: why the new configuration is refused. None if `pyvrrpd -t` finds no problem.

    The messages are written to the file that the keyword names.
    """
    path = places.reload_check_config
    if path is None:
        return None
    if path != os.devnull:
        with suppress(OSError):
            wait_for(partial(write_text, path, "".join(f"{line}\n" for line in lines)))
    status = exit_status(problems)
    return f"pyvrrpd -t ends with status {status}, and reload_check_config is set" if status else None


@contextmanager
def reading_marker(places: Places | None, pid_file: str) -> Iterator[None]:
    """reload_file: create a file that exists while the configuration is read."""
    path = None if places is None else places.reload_file
    if path is None:
        yield
        return
    path = path or os.path.splitext(pid_file)[0] + ".reload"
    with suppress(OSError):
        wait_for(partial(os.open, path, os.O_WRONLY | os.O_CREAT | os.O_NOFOLLOW | os.O_CLOEXEC, 0o644))
    try:
        yield
    finally:
        with suppress(OSError):
            wait_for(partial(os.unlink, path))


def save_copies(directory: str, source: Source, status: bytes) -> None:
    """config_save_dir: write the configuration and the status to files named after the present time. Raises OSError."""
    from pyvrrp.config.render import render  # a large module that few configurations need

    os.makedirs(directory, mode=0o700, exist_ok=True)
    stem = os.path.join(directory, time.strftime("%Y%m%d-%H%M%S"))
    write_text(f"{stem}.conf", render(source))
    write_text(f"{stem}.json", status.decode())

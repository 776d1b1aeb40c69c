"""The dry run of a reload with another file in the place of the daemon's: ``pyvrrp reload --plan FILE``.

The client reads FILE with its own rights, and puts a copy beside the control socket. The argument ``copy`` is its name.
The path of FILE would not do: a daemon with `ProtectHome` or `PrivateTmp` finds nothing there, or another file.
"""

from __future__ import annotations

import os
import re
from collections.abc import Mapping
from typing import TYPE_CHECKING

from pyvrrp.daemon.commands.reload import plan
from pyvrrp.kernel.config_files import Files
from pyvrrp.observe.control import BadRequestError

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig


class Substitute(Files):
    """Reads `copy` instead of the file `replaced`. Includes and ``${_PWD}`` still start at the folder of `replaced`."""

    def __init__(self, replaced: str, copy: str) -> None:
        self._replaced = replaced
        self._copy = copy

    def glob(self, pattern: str) -> list[str]:
        return [pattern] if pattern == self._replaced else super().glob(pattern)

    def read(self, path: str) -> bytes:
        return super().read(self._copy if path == self._replaced else path)


async def run(running: RunningConfig, arguments: Mapping[str, JSON], sockets: str) -> JSON:
    """`sockets`: the directory of the control socket."""
    if re.search(r"[*?[{]", running.file):
        raise BadRequestError(
            f"the daemon reads all files that match {running.file}, so it is not clear which one the file replaces."
            " Put the file in place, then run: pyvrrp reload --plan"
        )
    copy = _find_copy(str(arguments.get("copy", "")), sockets)
    return await plan(running, Substitute(running.file, copy))


def _find_copy(name: str, sockets: str) -> str:
    copy = os.path.join(sockets, name)
    if "/" in name or not os.path.isfile(copy):
        raise BadRequestError(
            f"the daemon finds no copy of the file in {sockets}."
            " The command must reach the socket through that directory, and not through a mount of the socket alone"
        )
    return copy

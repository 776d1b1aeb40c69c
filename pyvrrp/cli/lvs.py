"""``pyvrrp lvs diff``: prints the differences between the configuration and the kernel's IPVS table."""

from __future__ import annotations

import json
import sys
from typing import Final

from pyvrrp.cli.output import print_control_error, print_error
from pyvrrp.core.lvs.snapshot import Difference, LvsSnapshot
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import (
    DIFFERENCES,
    OVERVIEW,
    SOCKET_DIRECTORY,
    ControlError,
    read_status,
)
from pyvrrp.observe.layout import Column, Piece, Row, plain, table
from pyvrrp.observe.selection import find_daemon

DIFFERENT: Final = 1
_COLUMNS: Final = (Column("SERVICE"), Column("SERVER"), Column("WANTED"), Column("PRESENT"))


def diff(
    *,
    json_output: bool = False,
    socket: str | None = None,
    netns: str | None = None,
    directory: str = SOCKET_DIRECTORY,
) -> int:
    """Print the differences. Returns the exit status."""
    try:
        daemon = find_daemon(path=socket, netns=netns, directory=directory, part=DIFFERENCES)
        lvs = daemon.status.lvs
        # That part lists only differences. A worker without pools has none either.
        has_pools = bool(daemon.status.virtual_servers) or _has_pools(daemon.path)
    except ControlError as error:
        return print_control_error(error)
    if lvs is None or not has_pools:
        return print_error("the daemon has no virtual servers to compare; see pyvrrp show lvs", DIFFERENT)
    found = differences(lvs)
    if json_output:
        sys.stdout.write(json.dumps([to_json(difference) for difference in found], indent=2) + "\n")
    elif found:
        sys.stdout.write(plain(table(_COLUMNS, [_row(difference) for difference in found], None)))
    if lvs.ipvs_problem or not lvs.ipvs_ready:
        return print_error(f"no load balancing: {lvs.ipvs_problem or 'IPVS is not ready'}", DIFFERENT)
    return DIFFERENT if found else 0


def _has_pools(path: str) -> bool:
    """Raises ControlError."""
    lvs = read_status(path, part=OVERVIEW).lvs
    return lvs is not None and lvs.count().virtual_servers > 0


def differences(lvs: LvsSnapshot) -> list[Difference]:
    """The differences of all virtual servers, each once."""
    return list(dict.fromkeys(difference for service in lvs.virtual_servers for difference in service.drift))


def _row(difference: Difference) -> Row:
    cells = (difference.service, difference.destination or "", difference.wanted or "-", difference.present or "-")
    return Row([Piece(cell) for cell in cells])

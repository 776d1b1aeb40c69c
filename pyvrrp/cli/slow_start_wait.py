"""The last step of `undrain --wait` in a pool with `slow_start`: wait until the server has its whole weight."""

from __future__ import annotations

import time
from math import ceil
from typing import Final

from pyvrrp.cli.daemon_commands import INTERRUPTED
from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.cli.server_reader import ServerReader, pause_before
from pyvrrp.time_units import Micros, format_age, seconds

_SEE_EVENTS: Final = "pyvrrp events says what has happened, and pyvrrp show has the state of the server"


def wait_for_slow_start(reader: ServerReader, limit: Micros) -> int:
    """Returns the exit status. `limit` does not cut a slow start short: it is the time allowed for delays."""
    try:
        failure = _wait(reader, limit)
    except KeyboardInterrupt:
        return print_error(f"interrupted; {reader.server} is undrained, and its slow start continues", INTERRUPTED)
    return print_error(failure, REFUSED, _SEE_EVENTS) if failure else 0


def _wait(reader: ServerReader, limit: Micros) -> str:
    """Return why the server has not got its whole weight; empty if it has."""
    server, end = reader.server, time.monotonic() + seconds(limit)
    has_begun = False
    while True:
        reading = reader.read(end)
        if reading.problem:
            return f"cannot follow the slow start of {server}: {reading.problem}. The server is undrained"
        if not any(report.pools for report in reading.reports):
            return f"{server} was removed before the end of its slow start"
        states = [report.slow_start for report in reading.reports if report.slow_start]
        if down := next((state.down for state in states if state.down), ""):
            return f"the slow start has failed: {down}. It is not drained, so it gets clients when its checks pass"
        is_drained = any(state.is_drained for state in states)  # a master may not have received the order yet
        if is_drained and has_begun:
            return f"{server} was drained again during its slow start"
        rests = [state.rest for state in states if state.rest is not None]
        if not rests and not is_drained:
            if has_begun:
                say(f"{server} has its whole weight")
            return ""
        if rests and not is_drained and not has_begun:
            has_begun, rest = True, seconds(max(rests))
            end = time.monotonic() + rest + seconds(limit)
            say(f"Waiting {ceil(rest)} s for the slow start of {server}")
        if not pause_before(end):
            if is_drained:
                return f"{server} is still drained on the master after {format_age(limit)}"
            return f"the slow start of {server} has not ended {format_age(limit)} after its expected end"

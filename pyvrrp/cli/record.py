"""``pyvrrp record``: starts and stops recordings of a running daemon."""

from __future__ import annotations

import os

from pyvrrp.cli.output import REFUSED, fail, showing_waits
from pyvrrp.cli.supported_daemon import daemon_to_change
from pyvrrp.observe.control import (
    DAEMON,
    ControlError,
    RecordOptions,
    RecordRequest,
    request_recording,
)
from pyvrrp.time_units import Micros


def start(
    path: str, *, role: str, megabytes: int, duration: Micros | None, socket: str | None, netns: str | None
) -> int:
    """Start a recording. Returns the exit status."""
    options = RecordOptions(path=os.path.abspath(path), size=megabytes << 20, duration=duration)
    return _request(RecordRequest(role=role, wish=options), socket, netns)


def stop(*, role: str, socket: str | None, netns: str | None) -> int:
    """Stop the recording. Returns the exit status."""
    return _request(RecordRequest(role=role, wish=None), socket, netns)


@showing_waits()
def _request(request: RecordRequest, socket: str | None, netns: str | None) -> int:
    try:
        found = daemon_to_change(socket=socket, netns=netns, part=DAEMON)
        print(request_recording(found.path, request))  # noqa: T201
    except ControlError as error:
        fail(error)
        return REFUSED
    return 0

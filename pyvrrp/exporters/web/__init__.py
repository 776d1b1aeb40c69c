"""Starts the process that serves metrics and the status page, and sends it the daemon's status and the last events.

The process has no privileges. So it gets nothing else, and the supervisor takes nothing from it but requests for that
and lines for the log.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Awaitable, Callable, Iterable
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.kernel.process.child import in_child
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.control import METRICS, OVERVIEW, ControlError
from pyvrrp.observe.events import Event, last_events, public_event
from pyvrrp.observe.timeline import Timeline, read_timeline
from pyvrrp.runtime.messages import Task
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.part import Part

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.observe.known_directors import KnownDirector
    from pyvrrp.supervision.processes.workers import Workers

_DISK_TIMEOUT_SECONDS: Final = 1.0
"""Timeout for reading the events. After it, the status comes without events."""
_EVENTS: Final = 50
"""Number of events on the status page."""
_NAME: Final = "web"
"""The package with its program."""


class WebProcess(Part):
    def __init__(
        self,
        workers: Workers,
        options: Options,
        read_status: Callable[[str], Awaitable[bytes]],
        events_directory: str,
        received_events: Callable[[], Iterable[KnownDirector]] = tuple,
    ) -> None:
        self._options = options
        self._read_status = read_status
        self._events_directory = events_directory
        self._received_events = received_events
        self._workers = workers
        self._endpoint: Endpoint | None = None
        self._answering: asyncio.Task[None] | None = None

    def configure(self, config: Config) -> None:
        """Serve at the address in the configuration. Without one, end the process."""
        endpoint = self._options.metrics or config.global_defs.metrics_address
        if endpoint == self._endpoint:
            return
        self._endpoint = endpoint
        if endpoint is None:
            self._workers.stop_helper(_NAME)
        else:  # without privileges, the old process may not open another port
            place = f"{endpoint.address} {endpoint.port}"
            task = Task(place.encode(), privileges=frozenset({place}))
            self._workers.run_helper(_NAME, task, self._received)

    def _received(self, word: str, text: str) -> None:
        """Answer the only request of the process, which is for a part of the status. Only one is answered at a
        time."""
        if self._answering is None:
            part = METRICS if text == METRICS else OVERVIEW
            self._answering = asyncio.get_running_loop().create_task(self._answer(part))

    async def _answer(self, part: str) -> None:
        frame = b""
        try:
            frame = await self._read_status(part)
            if part == OVERVIEW:
                with suppress(OSError):  # the disk hangs
                    frame += await in_child(self._last_events, _DISK_TIMEOUT_SECONDS)
        finally:
            self._workers.tell(_NAME, frame)
            self._answering = None

    def _last_events(self) -> bytes:
        """A line for each event, with its public part."""
        try:
            events = map(public_event, last_events(self._events_directory, _EVENTS))
            now = time.time_ns() // 1000
            timeline = read_timeline(self._events_directory, None, now, self._received_events(), public=True)
            return make_frame(b"", events, timeline)
        except (OSError, ControlError):  # there are none yet, or the disk has a problem, which is in the log
            return b""


def make_frame(status: bytes, events: Iterable[Event], timeline: Timeline | None = None) -> bytes:
    """The line with the status, one for each event, and one for the time line."""
    others = [*events, *([timeline] if timeline is not None else [])]
    return b"".join((status, *(to_json_text(director).encode() + b"\n" for director in others)))

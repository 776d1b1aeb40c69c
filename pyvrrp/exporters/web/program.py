"""The process that serves metrics and the status page: python -m pyvrrp.exporters.web.program

The first frame from the supervisor (`helper_process`) has the address and the port. When a client needs it, the process
asks for a part of the daemon's status with the line `STATUS PART`, and gets it with the last events as a frame. It
drops its privileges after opening its port.
"""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # noqa: F401  # later its file may not be readable for this process
import errno
import json
import os
import socket
import zlib
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cached_property, partial
from http import HTTPStatus
from ipaddress import ip_address
from pkgutil import get_data
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.exporters.web import page
from pyvrrp.exporters.web.http_server import Request, Response, Server, Text, error_response, open_listener
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.exporters.web.page.public import public_part
from pyvrrp.exporters.web.prometheus import OPENMETRICS, PLAIN, Family, all_families, text_parts
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import METRICS, OVERVIEW
from pyvrrp.observe.events import Event
from pyvrrp.observe.status import Status
from pyvrrp.observe.timeline import Timeline
from pyvrrp.runtime.helper_process import become_nobody, frames, log, run, send
from pyvrrp.runtime.log import ErrorLog

_THROTTLE: Final = Throttle(factor=10, minimum=1.0, maximum=15.0)
"""How long a status is cached. The CPU time includes that of the supervisor and the workers."""
_STATUS_TIMEOUT_SECONDS: Final = 120.0
"""Timeout for the daemon's status, in seconds. If a client leaves before, the next one gets it."""
_SHORT_FRAME_BYTES: Final = 1 << 16
"""A shorter status is read and formatted in milliseconds, so other clients gain nothing from a thread."""
_REFRESH_MIN_SECONDS: Final = 2.0
"""Minimum refresh interval of the status page."""
_FILES: Final = {"style.css": "text/css", "script.js": "text/javascript", "icon.svg": "image/svg+xml"}
"""Files of the status page."""
_POLICY: Final = {
    "Content-Security-Policy": (
        "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; connect-src 'self';"
        " base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
    ),
    "Referrer-Policy": "no-referrer",
    "Cross-Origin-Resource-Policy": "same-origin",
}
_LEVEL: Final = 1
"""Compression level of gzip: the fastest."""
_GZIP: Final = 16 + zlib.MAX_WBITS
"""Tells zlib to write the format of gzip."""
_COMPRESSED: Final = {"Content-Encoding": "gzip"}


class Document:
    """A document, compressed if the client accepts that."""

    def __init__(self, body: bytes | Text, content_type: str) -> None:
        self._body = body
        self._content_type = content_type

    @cached_property
    def _compressed(self) -> bytes:
        compressor = zlib.compressobj(_LEVEL, wbits=_GZIP)
        parts = (self._body,) if isinstance(self._body, bytes) else self._body
        return b"".join([*map(compressor.compress, parts), compressor.flush()])

    def response(self, request: Request) -> Response:
        headers = {"Vary": "Accept, Accept-Encoding", **_POLICY}
        if "gzip" in _accepted(request.headers.get("accept-encoding", "")):
            return Response(self._compressed, self._content_type, headers=headers | _COMPRESSED)
        len(self._body)  # makes the text once, which must not happen in the event loop if it is large
        return Response(self._body, self._content_type, headers=headers)


class View:
    """A status in all formats that clients can request."""

    def __init__(
        self,
        status: Status | None,
        events: Sequence[Event] = (),
        pause: float = _THROTTLE.minimum,
        timeline: Timeline | None = None,
        *,
        is_large: bool = False,
    ) -> None:
        """`events`: the last ones, oldest first. `pause`: seconds in which there is no newer status."""
        self.is_large = is_large
        self._timeline = timeline
        self._status = status
        self._events = events
        self._max_age = pause

    @cached_property
    def page(self) -> Document:
        interval = max(_REFRESH_MIN_SECONDS, self._max_age)
        page = status_page(public_part(self._status), self._events, round(interval, 1), self._timeline)
        return Document(page, "text/html; charset=utf-8")

    @cached_property
    def openmetrics(self) -> Document:
        return self._metrics(OPENMETRICS, openmetrics=True)

    @cached_property
    def plain_metrics(self) -> Document:
        return self._metrics(PLAIN, openmetrics=False)

    @cached_property
    def _families(self) -> Sequence[Family]:
        return tuple(all_families(self._status))

    def _metrics(self, content_type: str, *, openmetrics: bool) -> Document:
        return Document(Text(partial(text_parts, self._families, openmetrics=openmetrics)), content_type)


class Service:
    """Answers requests from the last status, or from a new one if that is too old."""

    def __init__(self, ask: Callable[[str], None]) -> None:
        """`ask` requests a part of the status. The answer comes to `received`."""
        self._ask = ask
        self._asking = asyncio.Lock()
        self._answer: asyncio.Future[bytes] | None = None
        self._views: dict[str, asyncio.Task[View]] = {}
        """The last status for each path, until it is too old."""
        self._pids: Sequence[int] = ()
        """The processes that have made the last status."""
        # Read the files now: later this process may have no permission.
        self._files = {f"/{name}": _read_file(name, kind) for name, kind in _FILES.items()}

    def received(self, frame: bytes) -> None:
        """The daemon's status and the last events (`make_frame`)."""
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(frame)

    async def answer(self, request: Request) -> Response:
        if (file := self._files.get(request.path)) is not None:
            return file.response(request)
        if request.path not in _PAGES:
            return error_response(HTTPStatus.NOT_FOUND)
        part, page = _PAGES[request.path]
        if (reading := self._views.get(request.path)) is None:
            reading = self._views[request.path] = asyncio.create_task(self._read(request.path, part))
        view = await asyncio.shield(reading)  # it continues if this client leaves: others may wait for it too
        if view.is_large:  # with thousands of servers this takes long, and other clients must not wait for it
            return await asyncio.to_thread(page, view, request)
        return page(view, request)

    async def _read(self, path: str, part: str) -> View:
        view, pause = View(None), _THROTTLE.minimum
        try:
            async with self._asking:  # the supervisor answers one request at a time
                timer = CpuTimer(self._pids)
                self._answer = asyncio.get_running_loop().create_future()
                self._ask(part)
                async with asyncio.timeout(_STATUS_TIMEOUT_SECONDS):
                    frame = await self._answer
                self._answer = None
            is_large = len(frame) >= _SHORT_FRAME_BYTES
            status, events, timeline = await asyncio.to_thread(_read_frame, frame) if is_large else _read_frame(frame)
            pause, self._pids = _THROTTLE.pause(timer.seconds()), status.daemon.pids
            view = View(status, events, pause, timeline, is_large=is_large)
        except TimeoutError:
            pass
        finally:
            asyncio.get_running_loop().call_later(pause, self._views.pop, path)
        return view


def _metrics(view: View, request: Request) -> Response:
    openmetrics = prefers_openmetrics(request.headers.get("accept", ""))
    return (view.openmetrics if openmetrics else view.plain_metrics).response(request)


def _page(view: View, request: Request) -> Response:
    return view.page.response(request)


_PAGES: Final = {"/metrics": (METRICS, _metrics), "/": (OVERVIEW, _page)}
"""The part of the status that each path needs, and what makes the answer from it."""


def _read_file(name: str, kind: str) -> Document:
    return Document(get_data(page.__name__, name) or b"", f"{kind}; charset=utf-8")


def _read_frame(frame: bytes) -> tuple[Status, Sequence[Event], Timeline | None]:
    line, *others = frame.splitlines()
    status = from_json(Status, json.loads(line)["picture"], lenient=True)
    rows = [json.loads(other) for other in others]
    timeline = next((from_json(Timeline, row, lenient=True) for row in rows if "histories" in row), None)
    return status, [from_json(Event, row, lenient=True) for row in rows if "histories" not in row], timeline


def _accepted(header: str) -> dict[str, float]:
    """The values of an Accept header without parameters, and their weights. The last use of a value counts."""
    found: dict[str, float] = {}
    for part in header.split(","):
        value, *parameters = (word.strip().lower() for word in part.split(";"))
        weight = 1.0
        for parameter in parameters:
            name, _, number = parameter.partition("=")
            if name.strip() == "q":
                try:
                    weight = float(number)
                except ValueError:
                    weight = 0.0
        if value and weight > 0:
            found[value] = max(weight, found.get(value, 0.0))
    return found


def prefers_openmetrics(accept: str) -> bool:
    """Whether the client accepts OpenMetrics, and no less than plain text."""
    weights = _accepted(accept)
    openmetrics = weights.get("application/openmetrics-text", 0.0)
    return openmetrics > 0 and openmetrics >= weights.get("text/plain", 0.0)


STATUS: Final = "status"
_RETRY_SECONDS: Final = 2.0
"""Seconds between attempts to open the port."""
_NICE: Final = 10
_HINTS: Final = {
    errno.EADDRINUSE: " (`ss -ltnp` shows which program uses the port)",
    errno.EADDRNOTAVAIL: " (`ip address` shows the addresses of this machine)",
}


async def listen(endpoint: Endpoint) -> socket.socket:
    """Open the port. If that fails, log the reason and try again."""
    problem = None
    while True:
        try:
            listener = open_listener(endpoint)
        except OSError as error:
            if error.errno != problem:
                problem = error.errno
                reason = os.strerror(problem) if problem else str(error)
                log(
                    Level.ERROR,
                    f"no metrics and no status page: cannot listen on {endpoint}: {reason}"
                    f"{_HINTS.get(error.errno or 0, '')}; trying again every {_RETRY_SECONDS:.0f} s",
                )
            await asyncio.sleep(_RETRY_SECONDS)
        else:
            log(Level.INFO, f"The status page is at http://{endpoint}/, metrics are at http://{endpoint}/metrics")
            return listener


def drop_privileges() -> None:
    """Become the user nobody. If CPU time or memory is short, the workers have priority over this process."""
    with suppress(OSError):  # the service is not allowed to change priorities
        os.nice(_NICE)
    with suppress(OSError), open("/proc/self/oom_score_adj", "w") as file:
        file.write("500")
    become_nobody()


async def _run() -> None:
    supervisor = frames()
    if (first := await anext(supervisor, None)) is None:  # the daemon has stopped meanwhile
        return
    address, port = first.decode().split()
    endpoint = Endpoint(ip_address(address), int(port))
    service = Service(lambda part: send(STATUS, part))
    async with asyncio.TaskGroup() as tasks:
        serving = tasks.create_task(_serve(endpoint, service))
        async for frame in supervisor:
            service.received(frame)
        serving.cancel()


async def _serve(endpoint: Endpoint, service: Service) -> None:
    listener = await listen(endpoint)
    drop_privileges()
    await (await Server(service.answer, ErrorLog(log).report).start(listener)).serve_forever()


if __name__ == "__main__":
    run(_run())

"""The metrics service: what clients get, and how often it asks the daemon."""

from __future__ import annotations

import asyncio
import gzip
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.exporters.web import WebProcess
from pyvrrp.exporters.web import program as web
from pyvrrp.exporters.web.program import Request, Response, Service, prefers_openmetrics
from pyvrrp.observe.control import METRICS, OVERVIEW, status_line
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

PROMETHEUS = (
    "application/openmetrics-text;version=1.0.0,application/openmetrics-text;version=0.0.1;q=0.75,"
    "text/plain;version=0.0.4;q=0.5,*/*;q=0.1"
)


class Daemon:
    """Answers requests for the status."""

    def __init__(self) -> None:
        self.requests = 0
        self.silent = False
        self.service = Service(self.ask)

    def ask(self, part: str) -> None:
        self.requests += 1
        if not self.silent:
            asyncio.get_running_loop().call_soon(self.service.received, status_line(EXAMPLE_STATUS))

    async def get(self, path: str = "/metrics", **headers: str) -> Response:
        return await self.service.answer(
            Request("GET", path, {name.replace("_", "-"): value for name, value in headers.items()})
        )


@pytest.mark.parametrize(
    ("accept", "openmetrics"),
    [
        (PROMETHEUS, True),
        ("", False),
        ("*/*", False),
        ("text/html,*/*;q=0.8", False),
        ("text/plain;q=1,application/openmetrics-text;q=0.5", False),
        ("application/openmetrics-text;q=0", False),
        ("application/openmetrics-text;q=x", False),
        ("Application/OpenMetrics-Text", True),
    ],
)
def test_negotiation(accept: str, openmetrics: bool) -> None:
    assert prefers_openmetrics(accept) is openmetrics


async def test_the_format_and_the_encoding_that_the_client_accepts() -> None:
    daemon = Daemon()
    plain = await daemon.get()
    assert b"\nkeepalived_up 1\n" in bytes(plain.body)
    assert plain.content_type.startswith("text/plain; version=0.0.4")
    openmetrics = await daemon.get(accept=PROMETHEUS, accept_encoding="gzip")
    assert openmetrics.headers["Content-Encoding"] == "gzip"
    assert gzip.decompress(bytes(openmetrics.body)).endswith(b"\n# EOF\n")


@pytest.mark.parametrize("path", ["/metrics", "/"])
@pytest.mark.parametrize(("limit", "threads"), [(1 << 30, 0), (1, 2)])
async def test_only_a_large_status_is_read_and_formatted_in_a_thread(
    path: str, limit: int, threads: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(web, "_SHORT_FRAME_BYTES", limit)
    to_thread = Mock(wraps=asyncio.to_thread)
    monkeypatch.setattr(asyncio, "to_thread", to_thread)
    assert (await Daemon().get(path)).status == 200
    assert to_thread.call_count == threads


async def test_clients_share_one_request_for_the_status() -> None:
    daemon = Daemon()
    await asyncio.gather(*(daemon.get() for _ in range(20)))
    assert daemon.requests == 1


async def test_a_client_that_leaves_does_not_cause_another_request() -> None:
    daemon = Daemon()
    daemon.silent = True
    client = asyncio.create_task(daemon.get())
    await asyncio.sleep(0)
    client.cancel()
    other = asyncio.create_task(daemon.get())
    await asyncio.sleep(0)
    daemon.service.received(status_line(EXAMPLE_STATUS))
    assert b"\nkeepalived_up 1\n" in bytes((await other).body)
    assert daemon.requests == 1


async def test_a_daemon_that_does_not_answer_is_down(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web, "_STATUS_TIMEOUT_SECONDS", 0.01)
    daemon = Daemon()
    daemon.silent = True
    assert b"\nkeepalived_up 0\n" in bytes((await daemon.get()).body)


async def test_an_error_does_not_last(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(web._THROTTLE, "minimum", 0)
    daemon = Daemon()
    with monkeypatch.context() as broken:
        broken.setattr(web, "_read_frame", lambda frame: 1 / 0)
        with pytest.raises(ZeroDivisionError):
            await daemon.get()
    assert b"\nkeepalived_up 1\n" in bytes((await daemon.get()).body)


@pytest.mark.parametrize(("part", "reads"), [(METRICS, 0), (OVERVIEW, 1)])
async def test_the_status_is_served_if_the_events_cannot_be_read(
    part: str, reads: int, monkeypatch: pytest.MonkeyPatch
) -> None:
    """Metrics do not need them."""
    read_events = AsyncMock(side_effect=ValueError)
    monkeypatch.setattr("pyvrrp.exporters.web.in_child", read_events)
    workers = Mock()
    process = WebProcess(workers, Mock(), AsyncMock(return_value=b"status"), "")
    process._received("status", part)
    assert process._answering is not None
    await asyncio.wait([process._answering])
    workers.tell.assert_called_once_with("web", b"status")
    assert read_events.call_count == reads
    assert process._answering is None


async def test_other_paths_do_not_exist() -> None:
    assert (await Daemon().get("/etc/passwd")).status == 404

"""The status page in Chromium. Skipped where that is not installed or cannot run."""

from __future__ import annotations

import asyncio
import os
import re
import resource
import shutil
import socket
from collections.abc import Callable
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.exporters.web import make_frame, program
from pyvrrp.exporters.web import page as page_files
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.exporters.web.program import Request, Response, Server, Service
from pyvrrp.observe.control import status_line
from pyvrrp.observe.events import Event
from pyvrrp.observe.status import Status
from pyvrrp.observe.timeline import HERE, make_timeline
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import OTHER, READY, WORST

# Chromium reserves far more address space than it uses.
LIMITED = resource.getrlimit(resource.RLIMIT_AS)[0] != resource.RLIM_INFINITY
pytestmark = [
    pytest.mark.slow,
    pytest.mark.skipif(LIMITED or not shutil.which("chromium"), reason="needs chromium and unlimited address space"),
]

ARGUMENTS = (
    "--headless=new",
    "--disable-gpu",
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--enable-logging=stderr",
    "--allow-file-access-from-files",
    "--dump-dom",
    "--virtual-time-budget=20000",
)
"""The browser shows the page for 20 s of its own clock, which runs fast, and prints it."""


@pytest.fixture(autouse=True)
def _fresh(monkeypatch: pytest.MonkeyPatch) -> None:
    """Create each page from a new status, because the clock of the browser is much faster than that of the server."""
    monkeypatch.setattr(program._THROTTLE, "maximum", 0)


class PageServer:
    """Serves the status that `status` returns for the number of the request."""

    def __init__(self, status: Callable[[int], Status]) -> None:
        self._status = status
        self._number = 0
        self.pages = 0
        self.silent_after: int | None = None
        self._service = Service(self._ask)

    def _ask(self, part: str) -> None:
        self._number += 1
        status = self._status(self._number)
        name = status.daemon.router_id
        event = Event(at=1, kind="state", subject=name, text=name, causes=(name,), state=name, names=(name,))
        line = make_timeline({HERE: [event], name: [event]}, 0, 9)
        frame = make_frame(status_line(status), [event], line)
        asyncio.get_running_loop().call_soon(self._service.received, frame)

    async def answer(self, request: Request) -> Response:
        if request.path == "/":
            self.pages += 1
            if self.silent_after is not None and self.pages > self.silent_after:
                raise ConnectionError
        return await self._service.answer(request)


async def show(director: PageServer, directory: Path) -> tuple[str, str]:
    """The page after a while, and the errors of the browser."""
    listener = socket.create_server(("127.0.0.1", 0))
    server = await Server(director.answer, lambda error: None).start(listener)
    try:
        return await browse(f"http://127.0.0.1:{listener.getsockname()[1]}/", directory)
    finally:
        server.close()


async def browse(address: str, directory: Path) -> tuple[str, str]:
    """The same for a page at this address."""
    # As root it has no sandbox.
    arguments = [*ARGUMENTS, f"--user-data-dir={directory}", *["--no-sandbox"] * (os.geteuid() == 0)]
    browser = await asyncio.create_subprocess_exec(
        "chromium",
        *arguments,
        address,
        env=os.environ | {"HOME": str(directory)},
        stdin=asyncio.subprocess.DEVNULL,
        stdout=asyncio.subprocess.PIPE,
        stderr=asyncio.subprocess.PIPE,
    )
    try:
        async with asyncio.timeout(100):
            page, log = (output.decode() for output in await browser.communicate())
    finally:
        if browser.returncode is None:
            browser.kill()
            await browser.wait()
    if "No usable sandbox" in log:
        pytest.skip("Chromium finds no sandbox for this user")
    return page, "\n".join(line for line in log.splitlines() if "CONSOLE" in line)


def with_names(name: str, state: str) -> Status:
    """The sample with this name in all places where users choose names."""
    assert WORST.vrrp is not None
    assert WORST.lvs is not None
    vrrp = replace(
        WORST.vrrp,
        instances=tuple(
            replace(instance, name=name, state=state, detail=name, last_reject=name)
            for instance in WORST.vrrp.instances
        ),
        sync_groups=tuple(replace(group, name=name, members=(name,)) for group in WORST.vrrp.sync_groups),
        trackers=tuple(replace(tracker, name=name, detail=name) for tracker in WORST.vrrp.trackers),
    )
    instances = (replace(READY, name=name, state=name, problem=name, addresses=(name,)),)
    other = replace(OTHER, name=name, address=name, instances=instances, differences=(name,))
    return replace(
        WORST, vrrp=vrrp, other_directors=(other,), daemon=replace(WORST.daemon, router_id=name, config_file=name)
    )


async def test_the_page_is_live_and_escapes_names(tmp_path: Path) -> None:
    name = "\"><img src=x onerror=\"document.body.id='broken'\"><script>document.body.id='broken'</script>"
    director = PageServer(lambda number: with_names(name, "BACKUP" if number == 1 else "MASTER"))
    page, complaints = await show(director, tmp_path)
    assert director.pages > 1
    assert '<span class="good">MASTER</span>' in page
    assert '<span class="calm">BACKUP</span>' not in page
    assert "<img" not in page
    assert 'id="broken"' not in page
    assert page.count("<script") == 1
    assert complaints == ""


async def test_the_page_says_that_the_director_does_not_answer(tmp_path: Path) -> None:
    director = PageServer(lambda number: WORST)
    director.silent_after = 1
    page, _ = await show(director, tmp_path)
    assert 'id="offline"' in page
    assert "NC-MAIN-API-PUB" in page


SENTENCE = "no advertisement from the master: the last one came 3.61 s before, from 192.0.2.1 (priority 100)"
MEASURE = """<iframe id="phone" src="index.html" style="width: 360px; height: 5000px; border: 0"></iframe><pre></pre>
<script>
phone.onload = () => {
  const parts = [...phone.contentDocument.querySelectorAll("section, td, li")];
  const wide = parts.filter(e => e.scrollWidth > e.clientWidth);
  document.querySelector("pre").textContent = `too wide: [${wide.map(e => e.textContent)}]`;
};
</script>"""


async def test_nothing_is_cut_on_a_phone(tmp_path: Path) -> None:
    events = [
        Event(at=at, kind="state", subject=9 * "name", text=SENTENCE, causes=(SENTENCE,), state="MASTER")
        for at in (1, 5)
    ]
    line = make_timeline({HERE: events, 9 * "name": events}, 0, 9)
    status = replace(WORST, taken=WORST.taken + 601 * SECOND, other_directors=(replace(OTHER, name=9 * "name"),))
    page = status_page(status, events, 60, line).decode()
    assert "DOWN 10m13s" in page
    (tmp_path / "index.html").write_text(re.sub("<script.*?</script>", "", page))
    shutil.copy(Path(page_files.__file__).parent / "style.css", tmp_path)
    (tmp_path / "frame.html").write_text(MEASURE)
    shown, _ = await browse(f"file://{tmp_path}/frame.html", tmp_path / "profile")
    assert "<pre>too wide: []</pre>" in shown

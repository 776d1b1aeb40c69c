"""The status page gets no field that can have a secret, also if an earlier release has written it."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.snapshot import Cause, InstanceTracker, TrackerSnapshot
from pyvrrp.exporters.web.page.page import status_page
from pyvrrp.exporters.web.page.public import public_part
from pyvrrp.observe.events import Event, public_event
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import summarize
from tests.markers import leaks, secret
from tests.unit.observe.helpers.example_status import (
    CHECK,
    DAEMON,
    EPOCH,
    EXAMPLE_STATUS,
    FAULT,
    OTHER,
    PAIR,
    READY,
    WORST,
)

RESULT = f"exit status 1 after 0.01 s: {secret()}"


@pytest.mark.parametrize("status", [EXAMPLE_STATUS, PAIR, WORST])
def test_the_verdicts_stay_the_same(status: Status) -> None:
    assert [each.verdict for each in summarize(public_part(status))] == [each.verdict for each in summarize(status)]


@pytest.mark.parametrize(
    "part",
    [
        TrackerSnapshot(kind="track_script", name="db", state="fails", stderr=secret()),
        replace(FAULT, cause=Cause.TRACKED_SCRIPT, detail=RESULT),
        replace(CHECK, kind="HTTP_GET", last_error=f"HTTP status code 503 from url(/{secret()})"),
        replace(DAEMON, problems=(secret(),), last_reload=f"refused: {secret()}"),
    ],
)
def test_free_text_is_left_out(part: object) -> None:
    assert leaks({"part": repr(public_part(part))}) == {}


def test_the_error_line_from_a_director_of_an_earlier_release_is_left_out() -> None:
    failed = InstanceTracker(kind="track_script", name="db", failure="fails", detail=RESULT)
    theirs = replace(READY, state="FAULT", problem=f"its track_script db fails ({RESULT})", failed_trackers=(failed,))
    status = replace(PAIR, other_directors=(replace(OTHER, instances=(theirs,)),))
    assert leaks({"page": status_page(status, (), 2).decode()})
    page = status_page(public_part(status), (), 2).decode()
    assert leaks({"page": page}) == {}
    assert "its track_script db fails" in page


def test_the_reason_of_a_failed_check_stays() -> None:
    assert public_part(replace(CHECK, kind="TCP_CHECK", last_error="refused")).last_error == "refused"


@pytest.mark.parametrize(
    ("kind", "text", "shown"),
    [
        ("state", "MASTER to FAULT", "MASTER to FAULT"),
        ("server", "DOWN in the pool of 192.0.2.10:80", "DOWN in the pool of 192.0.2.10:80"),
        ("reload", "reload complete", "reload complete"),
        ("reload", f"reload refused: {secret()}", "see pyvrrp events"),
        ("takeover", f"Nobody would take over: {RESULT}", "see pyvrrp events"),
        ("of a later release", secret(), "see pyvrrp events"),
    ],
)
def test_stored_events_of_earlier_releases_lose_their_free_text(kind: str, text: str, shown: str) -> None:
    event = public_event(Event(at=EPOCH, kind=kind, subject="", text=text, causes=(RESULT,)))
    assert (event.text, event.causes) == (shown, ())

"""What `pyvrrp events` says about real servers."""

from __future__ import annotations

import pytest

from pyvrrp.core.lvs.messages import ReportRealServer
from pyvrrp.core.notes import Level, Log
from pyvrrp.workers.checkers.notes import notes_of
from tests.unit.core.lvs.helpers.samples import RS1, VIP

NAME = "[10.0.0.1]:tcp:80"


@pytest.mark.parametrize(
    ("logged", "event"),
    [
        (
            "TCP_CHECK on service {} failed after 1 retries. Reason: refused",
            "TCP_CHECK on service {} failed after 1 retry: refused",
        ),
        (
            "HTTP_CHECK on service {} failed after 3 retries. Reason: 500",
            "HTTP_CHECK on service {} failed after 3 retries: 500",
        ),
        ("DNS_CHECK ({}) failed. Reason: SERVFAIL", "DNS_CHECK ({}) failed: SERVFAIL"),
        ("Misc check for [{} VS x] by [/x] failed after 1 retry (status 1).",) * 2,
        ("UDP connection to {} success.", "UDP connection to {} succeeded"),
        ("Remote SMTP server {} succeed on service.", "Remote SMTP server {} succeeded"),
        ("Misc check for [{} VS x] by [/x] succeeded.", "Misc check for [{} VS x] by [/x] succeeded"),
    ],
)
def test_the_cause_is_better_english_than_the_log(logged: str, event: str) -> None:
    reports = [Log(Level.INFO, logged.format(NAME)), ReportRealServer(VIP, RS1, alive=False, why="")]
    (note,) = notes_of(reports)
    assert note.why == event.format(NAME)

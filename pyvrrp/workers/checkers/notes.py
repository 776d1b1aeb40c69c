"""Makes the notes about real and virtual servers for `pyvrrp events`."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from typing import Final

from pyvrrp.core.lvs.messages import (
    Action,
    ReportFirstFailure,
    ReportIpvs,
    ReportRealServer,
    ReportVirtualServer,
)
from pyvrrp.core.lvs.real_server import display_name
from pyvrrp.core.notes import Kind, Level, Log, Note
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceKey

_OPERATOR: Final = ((Kind.RELOAD, ""), (Kind.COMMAND, ""))
"""What changes servers without a health check."""
_PLAIN: Final = (
    (" after 1 retries", " after 1 retry"),
    (". Reason: ", ": "),
    (" succeed on service.", " succeeded"),
    (" success.", " succeeded"),
    (" succeeded.", " succeeded"),
)
"""Phrases in keepalived's log lines about health checks, and their replacements in events."""


def notes_of(reports: Iterable[Action]) -> Iterator[Note]:
    """The notes about what one event has changed, in order."""
    check = ""
    """The last log line of a health check. It comes before the server that goes up or down because of it."""
    changed: tuple[tuple[Kind, str], ...] = _OPERATOR
    for report in reports:
        match report:
            case Log(level, text, note):
                if note is not None:
                    yield note
                elif level is Level.INFO:
                    check = _plain(text)
            case ReportRealServer(service, endpoint, alive):
                why = check if display_name(endpoint, service) in check else ""
                yield _server(service, endpoint, "UP" if alive else "DOWN", why)
                changed = ((Kind.SERVER, str(endpoint)),)
            case ReportFirstFailure(service, endpoint):
                yield _server(service, endpoint, "DOWN", check)
            case ReportVirtualServer(service, quorum_up, why):
                text = "has its quorum" if quorum_up else "has lost its quorum"
                state = "UP" if quorum_up else "DOWN"
                name = _address(service)
                yield Note(
                    kind=Kind.QUORUM,
                    subject=name,
                    text=text,
                    why=why,
                    after=changed,
                    state=state,
                    names=(str(service),),
                )
            case ReportIpvs(problem):
                text = "IPVS is available" if problem is None else "no load balancing until IPVS is available"
                yield Note(kind=Kind.KERNEL, subject="IPVS", text=text, why=problem or "")


def describe_stderr(stderr: str, reports: Iterable[Action]) -> str | None:
    """A log line with the error line of a MISC_CHECK, if the reports have a line about its failure.

    It is no action of the balancer, because those reach events and recordings, and a script can print a password.
    """
    lines = (report.text for report in reports if isinstance(report, Log) and stderr)
    subject = next(
        (found[1] for line in lines if (found := re.match(r"(Misc check for .*?\] by \[.*?\]) failed", line))), None
    )
    return subject and f"{subject} wrote: {stderr}"


def _plain(text: str) -> str:
    """Reword a log line about a health check for an event."""
    for theirs, ours in _PLAIN:
        text = text.replace(theirs, ours, 1)
    return text


def _server(service: ServiceKey, endpoint: Endpoint, state: str, why: str) -> Note:
    return Note(
        kind=Kind.SERVER,
        subject=str(endpoint),
        text=f"{state} in the pool of {_address(service)}",
        why=why,
        after=() if why else _OPERATOR,
        state=state,
        names=(_address(service), str(service)),
    )


def _address(service: ServiceKey) -> str:
    """The name of a virtual server in `pyvrrp show`."""
    return str(service) if service.endpoint is None else str(service.endpoint)

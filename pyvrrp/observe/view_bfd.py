"""Makes the tables of BFD sessions: state of each neighbor, detection time, and why a session is down."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from typing import Final

from pyvrrp.core.bfd.snapshot import BfdSnapshot, SessionSnapshot
from pyvrrp.observe import view_vrrp
from pyvrrp.observe.layout import (
    Column,
    Line,
    Piece,
    Row,
    Style,
    Table,
    labelled,
    short_number,
    words,
)
from pyvrrp.observe.status import Status
from pyvrrp.time_units import MILLISECOND, Micros, format_age

_STATE: Final = {"Up": Style.GOOD, "Init": Style.WARN, "Down": Style.BAD, "AdminDown": Style.FAINT}
_SESSIONS: Final = (
    Column("BFD SESSION"),
    Column("STATE"),
    Column("SINCE", right=True),
    Column("NEIGHBOR", minor=True),
    Column("EVERY", right=True, minor=True),
    Column("DETECTS", right=True, minor=True),
    Column("SENT", "PACKETS", right=True, minor=True),
    Column("RCVD", "PACKETS", right=True, minor=True),
    Column("REFUSED", right=True, minor=True),
)


def overview(bfd: BfdSnapshot, taken: Micros, width: int | None) -> list[Line]:
    """The table of sessions for a terminal."""
    return sessions(bfd, taken).lines(width)


def sessions(bfd: BfdSnapshot, taken: Micros) -> Table:
    rows = [
        Row(
            [
                Piece(session.name),
                _state(session),
                Piece(format_age(taken - session.since)),
                Piece(session.neighbor),
                Piece(_duration(session.interval)),
                Piece(_duration(session.detection_time or None)),
                Piece(short_number(session.sent)),
                Piece(short_number(session.received)),
                _refused(session),
            ],
            [] if session.state == "Up" else _why(session, taken),
        )
        for session in bfd.sessions
    ]
    return Table(_SESSIONS, rows, problem="" if bfd.problem is None else f"BFD: {bfd.problem}")


def detail(session: SessionSnapshot, status: Status, clock: Callable[[Micros], str], width: int | None) -> list[Line]:
    def when(at: Micros) -> str:
        return clock(status.epoch(at))

    remote = session.remote
    kind = "multihop" if session.multihop else "single hop"
    source = f", from {session.source}" if session.source else ""
    last_packet = "none received yet"
    if session.last_packet is not None:
        last_packet = f"last one received {(status.taken - session.last_packet) / 1_000_000:.3f} s ago"
    sections: list[tuple[str, list[Sequence[Piece]]]] = [
        ("since", [words(f"{when(session.since)}, {format_age(status.taken - session.since)} ago")]),
        ("reason", [words(session.reason)]),
        ("neighbor", [words(f"{session.neighbor}, {kind}{source}")]),
        ("packets", [words(f"one every {_duration(session.interval)}; {last_packet}")]),
        ("detection time", [words(_duration(session.detection_time or None))]),
        (
            "neighbor sends",
            [
                words(
                    f"state {remote.state}, {remote.diagnostic}; sends every {_duration(remote.min_tx)} or slower, "
                    f"receives every {_duration(remote.min_rx)} or slower, multiplier {remote.multiplier}"
                )
            ]
            if remote.discriminator
            else [words("nothing")],
        ),
        ("last refused", [_last_refused(session, status.taken)] if session.last_reject else []),
        (
            "counters",
            [
                words(f"{session.sent} packets sent"),
                words(f"{session.received} packets received"),
                *(words(f"{count} refused: {reason}", Style.BAD) for reason, count in session.refused),
            ],
        ),
        (
            "transitions",
            [
                [
                    Piece(when(transition.at)),
                    Piece(f"{transition.old} ->"),
                    Piece(transition.new, _STATE[transition.new]),
                    *words(transition.reason),
                ]
                for transition in session.transitions
            ],
        ),
    ]
    return [[Piece(session.name, Style.HEAD), Piece(" is "), _state(session)], *labelled(sections, width)]


def _why(session: SessionSnapshot, taken: Micros) -> list[Sequence[Piece]]:
    notes: list[Sequence[Piece]] = [words(session.reason)]
    if session.last_reject:
        notes.append([*words("last refused:", Style.WARN), *_last_refused(session, taken)])
    return notes


def _last_refused(session: SessionSnapshot, taken: Micros) -> Sequence[Piece]:
    return words(view_vrrp.with_age(session.last_reject or "", session.last_reject_at, taken), Style.WARN)


def _state(session: SessionSnapshot) -> Piece:
    return Piece(session.state, _STATE[session.state])


def _refused(session: SessionSnapshot) -> Piece:
    count = sum(count for _, count in session.refused)
    return Piece(short_number(count), Style.BAD if count else Style.PLAIN)


def _duration(duration: Micros | None) -> str:
    """``50ms``, ``1000ms``."""
    return "-" if duration is None else f"{duration / MILLISECOND:g}ms"

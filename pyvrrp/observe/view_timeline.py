"""Draws a timeline for the terminal: a line for each director, and below it why the addresses changed their owner."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from typing import Final

from pyvrrp.observe.layout import Line, Piece, Style, flow, words
from pyvrrp.observe.timeline import MASTER, OFF, AddressHistory, Ownership, StateSpan, Timeline
from pyvrrp.sentences import listing
from pyvrrp.terminal import text_width
from pyvrrp.time_units import SECOND, Micros, format_age, rounded_seconds

_SIGNS: Final = {
    MASTER: ("#", Style.GOOD),
    "BACKUP": (".", Style.CALM),
    "FAULT": ("x", Style.BAD),
    OFF: (" ", Style.PLAIN),
}
_OTHER: Final = ("-", Style.WARN)
_WRONG: Final = {0: "!", 2: "2"}
"""For times without an owner, and with several."""
_LEGEND: Final = "# MASTER  . BACKUP  x FAULT  - INIT  ! nobody had the addresses  2 two directors had them"
_MIN_WIDTH: Final = 20
_MAX_WIDTH: Final = 100
"""Columns of the lines, if the output does not go to a terminal."""
_MAX_INSTANCES: Final = 20
"""Maximum number of drawn instances."""


def view(timeline: Timeline, clock: Callable[[Micros], str], width: int | None = None) -> list[Line]:
    """The timeline. `clock` formats a time since 1970."""
    shown = timeline.histories[:_MAX_INSTANCES]
    labels = [name for history in shown for name, _ in history.directors]
    margin = 2 + max(map(text_width, labels), default=0) + 2
    columns = max(_MIN_WIDTH, (_MAX_WIDTH if width is None else width) - margin)
    lines: list[Line] = [
        flow(words(f"from {clock(timeline.begin)} to {clock(timeline.end)}", Style.FAINT), width, 0)[0]
    ]
    for history in shown:
        lines += [[], [Piece(history.title, Style.HEAD)], *_drawing(history, timeline, columns, margin)]
    if hidden := len(timeline.histories) - len(shown):
        lines += [[], words(f"{hidden} more instances; one of them: pyvrrp events NAME --timeline", Style.FAINT)]
    lines += [[], *flow(words(_LEGEND, Style.FAINT), width, 0), []]
    for history in shown:
        lines += _changes(history, timeline, clock, width)
    return lines


def _drawing(history: AddressHistory, timeline: Timeline, columns: int, margin: int) -> Iterator[Line]:
    step = max(1, (timeline.end - timeline.begin) / columns)

    def cells(spans: Sequence[StateSpan] | Sequence[Ownership]) -> Iterator[tuple[int, int]]:
        """The first column of each span, and the one after its last: at least one."""
        for span in spans:
            begin = min(int((span.begin - timeline.begin) / step), columns - 1)
            yield begin, max(begin + 1, int((span.end - timeline.begin) / step))

    for name, spans in history.directors:
        row = [_SIGNS[OFF]] * columns
        for span, (begin, end) in zip(spans, cells(spans), strict=True):
            row[begin:end] = [_SIGNS.get(span.state, _OTHER)] * (end - begin)
        yield [Piece(f"  {name}".ljust(margin)), *_joined(row[:columns])]
    marks = [_SIGNS[OFF]] * columns
    for owned, (begin, end) in zip(history.owners, cells(history.owners), strict=True):
        if (sign := _WRONG.get(min(2, len(owned.owners)))) is not None:
            marks[begin:end] = [(sign, Style.BAD)] * (end - begin)
    if any(sign != " " for sign, _ in marks):
        yield [Piece(" " * margin), *_joined(marks[:columns])]


def _joined(row: Sequence[tuple[str, Style]]) -> Iterator[Piece]:
    """Neighbours with the same sign become one piece."""
    begin = 0
    for at in range(1, len(row) + 1):
        if at == len(row) or row[at] != row[begin]:
            yield Piece(row[begin][0] * (at - begin), row[begin][1])
            begin = at


def _changes(
    history: AddressHistory, timeline: Timeline, clock: Callable[[Micros], str], width: int | None
) -> list[Line]:
    """Who had the addresses since when, and why."""
    lines: list[Line] = []
    for owned in history.owners:
        if owned.begin > timeline.begin:
            text, style = describe(owned, history.title, is_over=owned.end < timeline.end)
            lines += flow([Piece(clock(owned.begin)), *words(text, style)], width, 0)
            for cause in owned.causes:
                lines += flow(words(f"because {cause}"), width, 4)
    return lines


def describe(owned: Ownership, title: str, *, is_over: bool) -> tuple[str, Style]:
    """``192.0.2.2 had 192.0.2.10 for 3m12s``."""
    if not is_over:
        has = "has" if len(owned.owners) < 2 else "have"
        return f"{listing(owned.owners, short=True) or 'nobody'} {has} {title}", Style.GOOD if len(
            owned.owners
        ) == 1 else Style.BAD
    length = owned.end - owned.begin
    duration = f"{rounded_seconds(length)} s" if length < 60 * SECOND else format_age(length)
    duration = duration if owned.is_end_known else f"at least {duration}"
    style = Style.PLAIN if len(owned.owners) == 1 else Style.BAD
    return f"{listing(owned.owners, short=True) or 'nobody'} had {title} for {duration}", style

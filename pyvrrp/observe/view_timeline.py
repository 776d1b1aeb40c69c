"""Draws a timeline for the terminal: a line for each director and for each pool with an outage, and below them what
happened and why."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from typing import Final, NamedTuple

from pyvrrp.core.notes import PoolState
from pyvrrp.observe.layout import Line, Piece, Style, flow, words
from pyvrrp.observe.outages import Outage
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
_MAX_POOLS: Final = 20
_MAX_OUTAGES: Final = 200
"""Maximum numbers of drawn pools, and of listed outages."""
OUTAGES_TITLE: Final = "Outages of pools on the master"
_POOL_LEGEND: Final = "0 the pool served nobody  s only its sorry server  f only failed servers (fail_open)"


class _Look(NamedTuple):
    """How an outage is drawn and described."""

    sign: str
    style: Style
    past: str
    present: str


_OUTAGES: Final[Mapping[str, _Look]] = {
    PoolState.DOWN: _Look("0", Style.BAD, "served nobody", "has served nobody"),
    PoolState.SORRY: _Look("s", Style.WARN, "had only its sorry server", "has had only its sorry server"),
    PoolState.FAIL_OPEN: _Look(
        "f", Style.WARN, "had only failed servers (fail_open)", "has had only failed servers (fail_open)"
    ),
}


def view(timeline: Timeline, clock: Callable[[Micros], str], width: int | None = None) -> list[Line]:
    """The timeline. `clock` formats a time since 1970."""
    shown = timeline.histories[:_MAX_INSTANCES]
    pools = dict(list(outages_by_pool(timeline).items())[:_MAX_POOLS])
    labels = [*(name for history in shown for name, _ in history.directors), *pools]
    margin = 2 + max(map(text_width, labels), default=0) + 2
    columns = max(_MIN_WIDTH, (_MAX_WIDTH if width is None else width) - margin)
    lines: list[Line] = [
        flow(words(f"from {clock(timeline.begin)} to {clock(timeline.end)}", Style.FAINT), width, 0)[0]
    ]
    for history in shown:
        lines += [[], [Piece(history.title, Style.HEAD)], *_drawing(history, timeline, columns, margin)]
    if hidden := len(timeline.histories) - len(shown):
        lines += [[], words(f"{hidden} more instances; one of them: pyvrrp events NAME --timeline", Style.FAINT)]
    if pools:
        lines += [[], [Piece(OUTAGES_TITLE, Style.HEAD)]]
        lines += (_pool_row(title, outages, timeline, columns, margin) for title, outages in pools.items())
    lines += [[], *flow(words(_LEGEND, Style.FAINT), width, 0)]
    lines += [*(flow(words(_POOL_LEGEND, Style.FAINT), width, 0) if pools else ()), []]
    for history in shown:
        lines += _changes(history, timeline, clock, width)
    return lines + _outage_lines(timeline, clock, width)


def outages_by_pool(timeline: Timeline) -> dict[str, list[Outage]]:
    """The outages by the title of their pool. The pool with the last one comes first."""
    found: dict[str, list[Outage]] = {}
    for outage in sorted(timeline.outages, key=lambda outage: (-outage.end, outage.title)):
        found.setdefault(outage.title, []).append(outage)
    return found


def _cells(span: StateSpan | Ownership | Outage, timeline: Timeline, columns: int) -> tuple[int, int]:
    """The first column of a span, and the one after its last: at least one."""
    step = max(1, (timeline.end - timeline.begin) / columns)
    begin = min(int((span.begin - timeline.begin) / step), columns - 1)
    return begin, max(begin + 1, int((span.end - timeline.begin) / step))


def _pool_row(title: str, outages: Sequence[Outage], timeline: Timeline, columns: int, margin: int) -> Line:
    row = [_SIGNS[OFF]] * columns
    for outage in sorted(outages, key=lambda outage: outage.state == PoolState.DOWN):  # it wins a shared column
        begin, end = _cells(outage, timeline, columns)
        row[begin:end] = [(_OUTAGES[outage.state].sign, _OUTAGES[outage.state].style)] * (end - begin)
    return [Piece(f"  {title}".ljust(margin)), *_joined(row[:columns])]


def _outage_lines(timeline: Timeline, clock: Callable[[Micros], str], width: int | None) -> list[Line]:
    lines: list[Line] = []
    if (hidden := len(timeline.outages) - _MAX_OUTAGES) > 0:
        text = f"{hidden} earlier outages; those of one pool: pyvrrp events NAME --timeline"
        lines += flow(words(text, Style.FAINT), width, 0)
    for outage in timeline.outages[-_MAX_OUTAGES:]:
        lines += flow([Piece(clock(outage.begin)), *words(*describe_outage(outage, timeline))], width, 0)
        for cause in outage.causes:
            lines += flow(words(f"because {cause}"), width, 4)
    return lines


def describe_outage(outage: Outage, timeline: Timeline) -> tuple[str, Style]:
    """``TCP 192.0.2.10:80 served nobody for 24 s, on this machine``."""
    look, duration = _OUTAGES[outage.state], _duration(outage.end - outage.begin, is_whole=outage.is_whole)
    what = look.past if outage.end < timeline.end else look.present
    when = f"for {duration}" if outage.times == 1 else f"{outage.times} times within {duration}"
    so_far = "" if outage.end < timeline.end else " so far"
    return f"{outage.title} {what} {when}{so_far}, on {listing(outage.directors, short=True)}", look.style


def _duration(length: Micros, *, is_whole: bool) -> str:
    duration = f"{rounded_seconds(length)} s" if length < 60 * SECOND else format_age(length)
    return duration if is_whole else f"at least {duration}"


def _drawing(history: AddressHistory, timeline: Timeline, columns: int, margin: int) -> Iterator[Line]:
    for name, spans in history.directors:
        row = [_SIGNS[OFF]] * columns
        for span in spans:
            begin, end = _cells(span, timeline, columns)
            row[begin:end] = [_SIGNS.get(span.state, _OTHER)] * (end - begin)
        yield [Piece(f"  {name}".ljust(margin)), *_joined(row[:columns])]
    marks = [_SIGNS[OFF]] * columns
    for owned in history.owners:
        if (sign := _WRONG.get(min(2, len(owned.owners)))) is not None:
            begin, end = _cells(owned, timeline, columns)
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
    duration = _duration(owned.end - owned.begin, is_whole=owned.is_end_known)
    style = Style.PLAIN if len(owned.owners) == 1 else Style.BAD
    return f"{listing(owned.owners, short=True) or 'nobody'} had {title} for {duration}", style

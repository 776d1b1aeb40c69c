"""Makes tables for the terminal that fit into 80 columns without losing text.

Without a width (in a pipe or a file) nothing wraps. If a table is too wide, optional columns are left out first. Then a
long first cell gets a line of its own, and the other cells follow below it. Notes below a row wrap between words.
Only ASCII is used, because the output is copied into mails and tickets.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import fields
from enum import StrEnum
from operator import attrgetter, gt
from typing import Final, TypeAlias

from pyvrrp.core.lvs.snapshot import LvsSnapshot, Traffic
from pyvrrp.data_classes import frozen
from pyvrrp.observe.status import Status
from pyvrrp.terminal import printable, text_width
from pyvrrp.time_units import SECOND, Micros


class Style(StrEnum):
    """Styles by meaning. The values are style names of rich."""

    PLAIN = ""
    HEAD = "bold"
    GOOD = "green"
    CALM = "cyan"
    WARN = "yellow"
    BAD = "bold red"
    FAINT = "dim"


@frozen
class Piece:
    """Text with a style: a part of a line, or a cell of a table."""

    text: str
    style: Style = Style.PLAIN


Line: TypeAlias = Sequence[Piece]
NARROWEST = 40
"""Narrower terminals get lines of this width."""
_GAP = 1
_URGENT: Final = frozenset({Style.BAD, Style.WARN})
_LABEL: Final = 17
"""Width of the labels in a detailed view."""
MANY: Final = 100
"""Longer tables are shortened where everything is shown."""
_MAX_SHORTENED_LINES: Final = 12
"""Number of lines, without the headers, that such a table has at most."""


@frozen
class Column:
    header: str
    group: str = ""
    """Common header above neighbouring columns."""
    right: bool = False
    least: int = 0
    """Minimum width, so that a live table does not move."""
    optional: bool = False
    """Left out if the table is too wide, beginning with the last column."""
    minor: bool = False
    """Left out if the table is too wide although long names have lines of their own."""


@frozen
class Row:
    cells: Sequence[Piece]
    beneath: Sequence[Sequence[Piece]] = ()
    """Notes below the row. Each wraps between its pieces."""
    indent: int = 4
    """Indentation of the notes."""

    @property
    def is_part(self) -> bool:
        """Whether it belongs to a row above, as a real server to its virtual server."""
        return self.cells[0].text.startswith(" ")

    @property
    def is_urgent(self) -> bool:
        return any(piece.style in _URGENT for pieces in (self.cells, *self.beneath) for piece in pieces)


@frozen
class Table:
    columns: Sequence[Column]
    rows: Sequence[Row]
    rest: str = ""
    """How many rows were left out, and the command that shows them."""
    problem: str = ""
    """The error that explains why the table may have no rows."""

    def short(self, part: str, count: int = 0) -> Table:
        """If there are many rows, only some with a problem. `pyvrrp show PART` shows all. `count`: their number, if
        these are not all."""
        count = max(count, len(self.rows))
        if count <= MANY:
            return self
        shown: list[Row] = []
        lines_left = _MAX_SHORTENED_LINES
        for row in self.rows:
            if row.is_urgent:
                lines_left -= 1 + len(row.beneath)
                if lines_left < 0 and shown:
                    if row.is_part and not shown[-1].is_part:  # the row above has no parts left
                        shown.pop()
                    break
                shown.append(row)
        rest = f"{count - len(shown)} more rows; all of them: pyvrrp show {part}"
        return Table(self.columns, shown, rest, self.problem)

    def lines(self, width: int | None) -> list[Line]:
        lines = table(self.columns, self.rows, width)
        below = (words(self.rest, Style.FAINT), words(self.problem, Style.BAD))
        return [*lines, *(line for pieces in below for line in flow(pieces, width, 0))]


def words(text: str, style: Style = Style.PLAIN) -> list[Piece]:
    """Split a text into words, so that it can wrap between them."""
    return [Piece(word, style) for word in text.split()]


def flow(pieces: Iterable[Piece], width: int | None, indent: int) -> list[Line]:
    """Join pieces with spaces to lines that fit the width."""
    margin, space = Piece(" " * indent), Piece(" ")
    lines: list[Line] = []
    line: list[Piece] = []
    used = 0
    for piece in pieces:
        if line and width is not None and used + 1 + text_width(piece.text) > width:
            lines.append(line)
            line = []
        if line:
            line += [space, piece]
            used += 1 + text_width(piece.text)
        else:
            line = [margin, piece]
            used = indent + text_width(piece.text)
    return [*lines, line] if line else lines


def labelled(sections: Iterable[tuple[str, Iterable[Sequence[Piece]]]], width: int | None) -> list[Line]:
    """Lay out the items of a detailed view. The first item of each section has its label."""
    lines: list[Line] = []
    for label, items in sections:
        for number, item in enumerate(items):
            first, *others = flow(item, width, _LABEL)
            title = "" if number else f"  {label}"
            lines += [[Piece(title.ljust(_LABEL), Style.FAINT), *first[1:]], *others]
    return lines


def table(columns: Sequence[Column], rows: Sequence[Row], width: int | None) -> list[Line]:
    """Lay out a table. Without rows, the headers are left out too."""
    if not rows:
        return []
    shown = list(range(len(columns)))
    escaped = [[Piece(printable(cell.text), cell.style) for cell in row.cells] for row in rows]
    widths = [
        max(column.least, len(column.header), *(text_width(cells[i].text) for cells in escaped))
        for i, column in enumerate(columns)
    ]
    if width is not None:
        limit = max(width, NARROWEST)
        for i in reversed([i for i in shown if columns[i].optional]):
            if sum(widths[j] for j in shown) + _GAP * (len(shown) - 1) > limit:
                shown.remove(i)
        for i in reversed([i for i in shown if columns[i].minor]):
            same = [j for j in shown if columns[j].group == columns[i].group]
            has_room = sum(widths[j] + _GAP for j in same) > len(columns[i].group)
            if not has_room or len(columns[0].header) + sum(widths[j] + _GAP for j in shown[1:]) > limit:
                shown.remove(i)
        rest = sum(widths[i] + _GAP for i in shown[1:])
        widths[0] = max(len(columns[0].header), min(widths[0], limit - rest))
    lines = _headers([columns[i] for i in shown], [widths[i] for i in shown])
    for row, every in zip(rows, escaped, strict=True):
        cells = [every[i] for i in shown]
        if text_width(cells[0].text) > widths[0]:
            lines.append([cells[0]])
            cells[0] = Piece("")
        lines.append(_aligned(cells, [columns[i].right for i in shown], [widths[i] for i in shown]))
        for note in row.beneath:
            lines += flow(note, width, row.indent)
    return lines


def _headers(columns: Sequence[Column], widths: Sequence[int]) -> list[Line]:
    lines: list[Line] = []
    if any(column.group for column in columns):
        above, at = "", 0
        for i, column in enumerate(columns):
            if column.group and (i == 0 or columns[i - 1].group != column.group):
                end = at
                for other, size in zip(columns[i:], widths[i:], strict=True):
                    if other.group != column.group:
                        break
                    end += size + _GAP
                above = above.ljust(min(at, end - _GAP - len(column.group))) + column.group.rjust(end - _GAP - at)
            at += widths[i] + _GAP
        lines.append([Piece(above, Style.HEAD)])
    heads = [Piece(column.header, Style.HEAD) for column in columns]
    lines.append(_aligned(heads, [column.right for column in columns], widths))
    return lines


def _aligned(cells: Sequence[Piece], right: Sequence[bool], widths: Sequence[int]) -> Line:
    line: list[Piece] = []
    pending = 0
    """Spaces before the next cell. Written with that cell, so that no line ends with spaces."""
    for cell, to_the_right, size in zip(cells, right, widths, strict=True):
        missing = max(0, size - text_width(cell.text))
        if cell.text:
            line += [Piece(" " * (pending + (missing if to_the_right else 0))), cell]
            pending = _GAP + (0 if to_the_right else missing)
        else:
            pending += missing + _GAP
    return line


def plain(lines: Iterable[Line]) -> str:
    """The text of the lines, without styles."""
    return "".join("".join(printable(piece.text) for piece in line).rstrip() + "\n" for line in lines)


_UNITS: Final = ("", "K", "M", "G", "T", "P", "E")


def short_number(number: float) -> str:
    """Shorten a number in steps of 1000, as ipvsadm does: ``99999``, ``123K``, ``1.23M``."""
    if number < 99_999.5:
        return f"{number:.1f}" if 0 < number < 10 and number != int(number) else f"{number:.0f}"
    value, unit = float(number), 0
    while value >= 999.5 and unit < len(_UNITS) - 1:
        value /= 1000
        unit += 1
    if value < 9.995:
        digits = 2
    elif value < 99.95:
        digits = 1
    else:
        digits = 0
    return f"{value:.{digits}f}{_UNITS[unit]}"


Rate: TypeAlias = tuple[float, ...]
"""The counters of `Traffic`, in its order, per second."""
_Counters: TypeAlias = dict[tuple[str, str | None], tuple[int, ...]]
"""The values of `Traffic`, by virtual server and real server."""
_values: Final = attrgetter(*(field.name for field in fields(Traffic)))


_WINDOW: Final[Micros] = 9_800_000
"""Rates cover about 10 s. A little less, so that a reading that comes early does not make the window longer."""
_MIN_WINDOW: Final[Micros] = 3_800_000
"""A shorter time can have one update of the counters, or two."""
_MIN_STEP: Final[Micros] = 400_000
"""Readings that are closer to each other add nothing but work."""


class Rates:
    """The rates of the IPVS counters over the last 10 s, or since the reading before if that is older.

    The kernel updates its counters every 2 s, so two readings in a row give either nothing or too much. Its own rates
    are whole numbers, and need a minute and more to fall to 0.
    """

    def __init__(self, status: Status, earlier: Rates | None = None) -> None:
        self.pid: int = status.daemon.pid
        readings = earlier.readings[:] if earlier is not None and earlier.pid == self.pid else []
        if len(readings) > 1 and readings[-1][0] - readings[-2][0] < _MIN_STEP:
            readings.pop()
        while len(readings) > 1 and status.taken - readings[1][0] >= _WINDOW:
            del readings[0]
        self.readings: list[tuple[Micros, _Counters]] = [*readings, (status.taken, _counters(status.lvs))]
        """Oldest first."""

    def of(self, virtual_server: str, real_server: str | None = None) -> Rate | None:
        """None in the first seconds after the start, or after the counters were reset."""
        times: list[Micros] = []
        rows: list[tuple[int, ...]] = []
        for at, counters in reversed(self.readings):
            row = counters.get((virtual_server, real_server))
            if row is None or (rows and any(map(gt, row, rows[-1]))):
                break
            times.append(at)
            rows.append(row)
        if not times or times[0] - times[-1] < _MIN_WINDOW:
            return None
        from statistics import linear_regression  # only a watch needs it

        seconds = [(at - times[0]) / SECOND for at in times]
        growths = ([value - column[-1] for value in column] for column in zip(*rows, strict=True))
        return tuple(abs(linear_regression(seconds, growth).slope) for growth in growths)  # never -0.0


def _counters(lvs: LvsSnapshot | None) -> _Counters:
    counters: _Counters = {}
    for service in lvs.virtual_servers if lvs else ():
        if service.traffic is not None:
            counters[service.name, None] = _values(service.traffic)
        for server in service.real_servers:
            if server.traffic is not None:
                counters[service.name, server.address] = _values(server.traffic)
    return counters

"""Makes the status page from a status. It needs no script; with one, it is kept up to date."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

from pyvrrp.core.notes import Kind
from pyvrrp.exporters.web.page import pair
from pyvrrp.exporters.web.page.html import Html, tag
from pyvrrp.model.tracked import DOWN_STATES, UP_STATES
from pyvrrp.observe import (
    lost_networks,  # noqa: F401  # the status imports it late, when this process has no rights
    view_vrrp,
)
from pyvrrp.observe.events import Event
from pyvrrp.observe.layout import Column, Piece, Row, Style, Table
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary import balancing_problem, missing_in_ipvs, missing_workers, summarize
from pyvrrp.observe.timeline import Timeline, with_present_names
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.observe.views import daemon_facts, local_time, notes, tables

# ---- The last events on the status page, newest first.

_GOOD: Final = UP_STATES | {"UP", "Up", "complete"}
_BAD: Final = DOWN_STATES | {"DOWN", "Down", "refused"}
_PROBLEMS: Final = frozenset({Kind.REFUSED, Kind.TWO_MASTERS, Kind.REPAIR, Kind.KERNEL, Kind.WORKER})
"""Events without a state that deserve attention."""


def last_events(events: Sequence[Event]) -> Html:
    """The section with the events, which come oldest first."""
    return tag("section", tag("h2", "Last events"), tag("ol", *map(_item, reversed(events))), class_="events")


def _item(event: Event) -> Html:
    merged = f" (the last of {event.times} similar events)" if event.times > 1 else ""
    causes = (tag("div", f"because {cause}", class_="faint") for cause in event.causes)
    return tag(
        "li",
        tag("time", local_time(event.at).partition(".")[0]),
        tag("span", event.state or event.kind, class_=f"badge {_style(event).name.lower()}"),
        tag("strong", event.subject or "pyvrrpd"),
        tag("div", event.text + merged, *causes),
    )


def _style(event: Event) -> Style:
    if event.kind == Kind.STATE and event.state is not None:
        return view_vrrp.state_style(event.state)
    if event.state in _BAD:
        return Style.BAD
    if event.state in _GOOD:
        return Style.GOOD
    return Style.WARN if event.kind in _PROBLEMS else Style.FAINT


_TITLES: Final = {
    "INSTANCE": "VRRP instances",
    "SYNC GROUP": "Sync groups",
    "TRACKED": "Trackers",
    "STATIC": "Static addresses, routes and rules",
    "ADDRESS": "Addresses that routers can learn",
    "SERVER": "Virtual and real servers",
    "BFD SESSION": "BFD sessions",
}
"""By the header of the first column."""
_WORDS: Final = {
    "BFD SESSION": "BFD session",
    "ADVERTS": "advertisements",
    "PRIO": "priority",
    "RCVD": "received",
    "FWD": "method",
    "WGT": "weight",
    "ACT": "active",
    "INACT": "inactive",
}
"""Headers that `pyvrrp show` abbreviates."""
_HEADINGS: Final = {Verdict.WARNING: {"class_": "warn"}, Verdict.CRITICAL: {"class_": "bad"}}
"""The attributes of the heading, by the worst verdict."""
_STATE_ORDER: Final = ("MASTER", "BACKUP", "INIT", "FAULT", "STOP", "DELETED")


def status_page(
    status: Status | None, events: Sequence[Event], interval: float, timeline: Timeline | None = None
) -> bytes:
    """The page. None: the daemon does not answer. `interval`: seconds until the page should be read again."""
    name = status.daemon.router_id if status is not None else "pyvrrp"
    tiles = _tiles(status) if status is not None else []
    summary = ", ".join(f"{number} {word}" for number, word, _ in tiles) if status is not None else "no answer"
    head = tag(
        "head",
        Html('<meta charset="utf-8"><meta name="viewport" content="width=device-width, initial-scale=1">'),
        Html('<meta name="color-scheme" content="light dark">'),
        tag("title", f"{name}: {summary}" if summary else name),
        Html('<link rel="stylesheet" href="style.css"><link rel="icon" href="icon.svg">'),
        Html('<script src="script.js" defer></script>'),
        tag("noscript", Html('<meta http-equiv="refresh" content="10">')),
    )
    body = tag("body", tag("main", *_content(status, events, name, tiles, timeline)), data_interval=f"{interval:g}")
    return ("<!DOCTYPE html>\n" + tag("html", head, body, lang="en") + "\n").encode(errors="replace")


def _content(
    status: Status | None,
    events: Sequence[Event],
    name: str,
    tiles: Sequence[tuple[str, str, Style]],
    timeline: Timeline | None,
) -> Iterator[Html]:
    if status is None:
        yield tag("header", tag("h1", name))
        yield _note([Piece("The daemon does not answer. `systemctl status pyvrrp` says whether it runs.", Style.BAD)])
        return
    facts = " ".join(piece.text for piece in daemon_facts(status))
    sentences = summarize(status)
    worst = _HEADINGS.get(worst_verdict(sentences), {})
    answers = (tag("p", sentence.text, class_=f"answer {_class(sentence.style)}") for sentence in sentences)
    yield tag("header", tag("h1", name, **worst), *answers, tag("p", facts, class_="faint"))
    if status.other_directors is not None:
        yield pair.boxes(status, status.other_directors)
    if timeline is not None and (timeline.outages or (timeline.histories and status.other_directors is not None)):
        yield pair.time_line(with_present_names(timeline, status.instances))
    if tiles:
        yield tag(
            "ul",
            *(tag("li", tag("strong", number), " ", word, class_=_class(style)) for number, word, style in tiles),
            class_="tiles",
        )
    found = notes(status)
    if status.bfd is not None and status.bfd.problem is not None:
        found.append([Piece(f"BFD: {status.bfd.problem}", Style.BAD)])
    if found:
        yield tag("section", *dict.fromkeys(map(_note, found)), class_="notes")
    for table in tables(status):
        if table.rows or table.rest:
            yield _section(table)
    if events:
        yield last_events(events)


def _tiles(status: Status) -> list[tuple[str, str, Style]]:
    """Number, words and style: ``2 MASTER``, ``41/42 servers up``, ``no load balancing``."""
    states = Counter(instance.state for instance in status.instances)
    tiles = [(str(states[state]), state, view_vrrp.state_style(state)) for state in _STATE_ORDER if states[state]]
    doubled = sum(instance.second_master is not None for instance in status.instances) + len(status.unheard_masters)
    if doubled:
        tiles.append((str(doubled), "with two masters", Style.BAD))
    tiles += [("no", f"answer from {role}", Style.BAD) for role in sorted(missing_workers(status))]
    if balancing_problem(status.lvs):
        tiles.append(("no", "load balancing", Style.BAD))
    elif status.lvs is not None and (totals := status.lvs.count()).real_servers:
        up, every = totals.real_servers_up, totals.real_servers
        style = Style.GOOD
        if missing_in_ipvs(status.lvs):
            style = Style.BAD
        elif up != every:
            style = Style.WARN if up else Style.BAD
        tiles.append((f"{up}/{every}", "servers up", style))
    return tiles


def _section(table: Table) -> Html:
    labels = [_label(column) for column in table.columns]
    head = tag("tr", *(tag("th", label, **_cell(column)) for label, column in zip(labels, table.columns, strict=True)))
    bodies = (_row(row, table.columns, labels) for row in table.rows)
    return tag(
        "section",
        tag("h2", _TITLES.get(table.columns[0].header, labels[0])),
        *([tag("table", tag("thead", head), *bodies)] if table.rows else []),
        *([tag("p", table.rest, class_="faint")] if table.rest else []),
    )


def _row(row: Row, columns: Sequence[Column], labels: Sequence[str]) -> Html:
    """A body of its own for each row and its notes, so that they belong together."""
    cells = [
        tag("td", _piece(cell), data_label=label, **_cell(column))
        for cell, column, label in zip(row.cells, columns, labels, strict=True)
    ]
    lines = [tag("tr", *cells)]
    if row.beneath:
        notes_below = (tag("div", *_spaced(note)) for note in row.beneath)
        lines.append(tag("tr", tag("td", *notes_below, colspan=str(len(columns))), class_="below"))
    return tag("tbody", *lines, **({"class_": "part"} if row.is_part else {}))


def _label(column: Column) -> str:
    words = (_WORDS.get(word, word.lower()) for word in (column.group, column.header) if word)
    text = " ".join(words)
    return text[:1].upper() + text[1:]


def _cell(column: Column) -> dict[str, str]:
    kinds = [
        "number" if column.right else "",
        "state" if column.header in ("STATE", "HEALTH") else "",
        "traffic" if column.group in ("PACKETS", "BYTES") else "",
    ]
    found = " ".join(filter(None, kinds))
    return {"class_": found} if found else {}


def _note(pieces: Sequence[Piece]) -> Html:
    return tag("p", *_spaced(pieces))


def _spaced(pieces: Sequence[Piece]) -> Iterator[str]:
    """The pieces with spaces between them. Neighbours of the same style become one element."""
    for number, (style, group) in enumerate(groupby(pieces, key=lambda piece: piece.style)):
        if number:
            yield " "
        yield _piece(Piece(" ".join(piece.text for piece in group), style))


def _piece(piece: Piece) -> str:
    return piece.text if piece.style is Style.PLAIN else tag("span", piece.text.strip(), class_=_class(piece.style))


def _class(style: Style) -> str:
    return style.name.lower()

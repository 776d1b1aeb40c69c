"""Makes the table of the addresses that this director announces."""

from __future__ import annotations

from typing import Final

from pyvrrp.core.lvs.snapshot import AnnouncementSnapshot, LvsSnapshot, RouteSnapshot
from pyvrrp.observe.layout import (
    Column,
    Piece,
    Row,
    Style,
    Table,
    words,
)
from pyvrrp.time_units import Micros, format_age

_COLUMNS: Final = (Column("ADDRESS"), Column("DEV"), Column("STATE"))


def addresses(lvs: LvsSnapshot, taken: Micros) -> Table:
    return Table(_COLUMNS, [_row(announcement, taken) for announcement in lvs.announcements])


def _row(announcement: AnnouncementSnapshot, taken: Micros) -> Row:
    age = format_age(taken - announcement.since)
    state = Piece(f"announced {age}", Style.GOOD) if announcement.announced else Piece(f"WITHDRAWN {age}", Style.BAD)
    notes: list[list[Piece]] = []
    if announcement.reason:
        notes.append(words(announcement.reason, Style.BAD))
    if announcement.served and not announcement.announced:
        rest = "" if announcement.serves_until is None else f" for {format_age(announcement.serves_until - taken)}"
        notes.append(words(f"IPVS serves clients that still arrive{rest}", Style.FAINT))
    if announcement.foreign:
        notes.append(words("not added by this daemon, which cannot withdraw it", Style.WARN))
    if announcement.route is not None:
        notes.append(_route(announcement.route, announcement))
    return Row([Piece(announcement.address, Style.HEAD), Piece(announcement.dev), state], notes)


def _route(route: RouteSnapshot, announcement: AnnouncementSnapshot) -> list[Piece]:
    """Describe what the routing daemon does with the address."""
    if route.problem is not None:
        return words(f"{route.daemon} does not report the state of the address: {route.problem}", Style.WARN)
    if route.sent:
        style = Style.FAINT if announcement.announced else Style.BAD
        return words(f"{route.daemon} announces it: {', '.join(route.sent)}", style)
    if not announcement.announced:
        return words(f"{route.daemon} does not announce it", Style.FAINT)
    if route.known:
        return words(f"{route.daemon} has a route to it, but announces it to no router", Style.BAD)
    return words(f"{route.daemon} has no route to it: let it use the addresses of {announcement.dev}", Style.BAD)

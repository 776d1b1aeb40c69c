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
from pyvrrp.units import Micros, format_age

_COLUMNS: Final = (Column("ADDRESS"), Column("DEV"), Column("STATE"))


def addresses(lvs: LvsSnapshot, taken: Micros) -> Table:
    return Table(_COLUMNS, [_row(one, taken) for one in lvs.announcements])


def _row(one: AnnouncementSnapshot, taken: Micros) -> Row:
    age = format_age(taken - one.since)
    state = Piece(f"announced {age}", Style.GOOD) if one.announced else Piece(f"WITHDRAWN {age}", Style.BAD)
    notes: list[list[Piece]] = []
    if one.reason:
        notes.append(words(one.reason, Style.BAD))
    if one.served and not one.announced:
        rest = "" if one.serves_until is None else f" for {format_age(one.serves_until - taken)}"
        notes.append(words(f"IPVS serves clients that still arrive{rest}", Style.FAINT))
    if one.foreign:
        notes.append(words("not added by this daemon, which cannot withdraw it", Style.WARN))
    if one.route is not None:
        notes.append(_route(one.route, one))
    return Row([Piece(one.address, Style.HEAD), Piece(one.dev), state], notes)


def _route(route: RouteSnapshot, one: AnnouncementSnapshot) -> list[Piece]:
    """Describe what the routing daemon does with the address."""
    if route.problem is not None:
        return words(f"{route.daemon} does not report the state of the address: {route.problem}", Style.WARN)
    if route.sent:
        style = Style.FAINT if one.announced else Style.BAD
        return words(f"{route.daemon} announces it: {', '.join(route.sent)}", style)
    if not one.announced:
        return words(f"{route.daemon} does not announce it", Style.FAINT)
    if route.known:
        return words(f"{route.daemon} has a route to it, but announces it to no router", Style.BAD)
    return words(f"{route.daemon} has no route to it: let it use the addresses of {one.dev}", Style.BAD)

"""Tables of SNMP objects, and how to find an object in them.

A column has a number, a name in the MIB, a type, and a function that takes the value from a row. Values are computed on
request, because a table of 20,000 real servers has more than a million.
"""

from __future__ import annotations

from bisect import bisect_left, bisect_right
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import field, replace
from ipaddress import IPv4Address
from typing import Any, Final, TypeAlias

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.exporters.snmp.agentx import Error, Oid, SearchRange, Type, Value, VarBind
from pyvrrp.net import Address
from pyvrrp.url_passwords import hide_url_passwords

Datum: TypeAlias = "int | bytes | str | Address | None"
"""The result of a column's function. None: the row has no such value."""

NO_SUCH_OBJECT: Final = Value(Type.NO_SUCH_OBJECT)
NO_SUCH_INSTANCE: Final = Value(Type.NO_SUCH_INSTANCE)
END_OF_MIB_VIEW: Final = Value(Type.END_OF_MIB_VIEW)


@frozen(kw_only=True)
class Change:
    """A new value for one field of the running configuration."""

    instance: str | None = None
    """Name of a VRRP instance."""
    virtual_server: str | None = None
    """Name of the virtual server (`ServiceKey`) of a real server."""
    real_server: str | None = None
    """Address of the real server."""
    field: str
    value: int


@frozen
class Column:
    """One column of a table, or a scalar object."""

    number: int
    name: str
    """Its name in the MIB, without the prefix of the table."""
    type: Type
    get: Callable[[Any], Datum]
    change: Callable[[Any, int], Change | None] | None = None
    """Converts a new value to a `Change`, or None if the value is not allowed. Without this function, the column is
    read-only."""


def writable(column: Column, change: Callable[[Any, int], Change | None]) -> Column:
    """Make a column writable."""
    return replace(column, change=change)


def integer(number: int, name: str, get: Callable[[Any], int | None]) -> Column:
    """A column of type INTEGER, also for enumerations."""
    return Column(number, name, Type.INTEGER, get)


def gauge(number: int, name: str, get: Callable[[Any], int | None]) -> Column:
    """A column of type Unsigned32 or Gauge32."""
    return Column(number, name, Type.GAUGE32, get)


def counter(number: int, name: str, get: Callable[[Any], int | None]) -> Column:
    return Column(number, name, Type.COUNTER32, get)


def counter64(number: int, name: str, get: Callable[[Any], int | None]) -> Column:
    return Column(number, name, Type.COUNTER64, get)


def ticks(number: int, name: str, get: Callable[[Any], int | None]) -> Column:
    """A column of type TimeTicks: hundredths of a second."""
    return Column(number, name, Type.TIME_TICKS, get)


def text(number: int, name: str, get: Callable[[Any], str | bytes | Address | None]) -> Column:
    """A column with an octet string: text, a MAC address, or the bytes of an IP address."""
    return Column(number, name, Type.OCTET_STRING, get)


def switch(number: int, name: str, get: Callable[[Any], object]) -> Column:
    """A column with two values: 1 for enabled, true, set or up, and 2 for the opposite."""

    def value(row: Any) -> int | None:
        if (is_on := get(row)) is None:
            return None
        return 1 if is_on else 2

    return Column(number, name, Type.INTEGER, value)


@frozen
class Table:
    """Rows with their indexes. Scalar objects are a table with the single index (0,)."""

    entry: Oid
    """Object identifier of the table. The number of the column follows it."""
    columns: Sequence[Column]
    rows: Mapping[Oid, Any]
    """The rows by index."""


def scalars(parent: Oid, columns: Sequence[Column], source: object) -> Table:
    """A table for objects that exist only once."""
    return Table(parent, columns, {(0,): source})


def value_of(column: Column, row: object) -> Value | None:
    """The value of a column in a row, or None."""
    datum = column.get(row)
    if datum is None:
        return None
    if isinstance(datum, str):
        datum = hide_url_passwords(datum).encode(errors="surrogateescape")
    elif not isinstance(datum, int | bytes):
        datum = datum.packed
    if isinstance(datum, int) and column.type in (Type.GAUGE32, Type.TIME_TICKS):
        # A gauge stays at its maximum, and a time starts again at 0.
        datum = min(max(datum, 0), 0xFFFFFFFF) if column.type is Type.GAUGE32 else datum & 0xFFFFFFFF
    return Value(column.type, datum)


@frozen
class _Place:
    """The position of a column in the tree of objects."""

    column: Column
    table: Table
    indexes: Sequence[Oid]
    """The indexes of the rows, in order."""


@mutable
class View:
    """All objects at one time, in the order of their identifiers."""

    _prefixes: list[Oid] = field(default_factory=list)
    _places: list[_Place] = field(default_factory=list)

    @classmethod
    def of(cls, tables: Iterable[Table]) -> View:
        found: dict[Oid, _Place] = {}
        for table in tables:
            indexes = sorted(table.rows)
            for column in table.columns:
                found[(*table.entry, column.number)] = _Place(column, table, indexes)
        prefixes = sorted(found)
        return cls(prefixes, [found[prefix] for prefix in prefixes])

    def get(self, name: Oid) -> VarBind:
        """Find the object with exactly this identifier. If there is none, the result contains the reason."""
        at = self._column(name)
        if at is None:
            return VarBind(name, NO_SUCH_OBJECT)
        place = self._places[at]
        index = name[len(self._prefixes[at]) :]
        value = value_of(place.column, place.table.rows[index]) if index in place.table.rows else None
        return VarBind(name, value or NO_SUCH_INSTANCE)

    def change(self, name: Oid, value: Value) -> Change | Error:
        """Convert a new value of an object to a change of the configuration, or to an error if it is not allowed."""
        at = self._column(name)
        place = None if at is None else self._places[at]
        index = name[len(self._prefixes[at]) :] if at is not None else ()
        if place is None or place.column.change is None or index not in place.table.rows:
            return Error.NOT_WRITABLE
        if value.type is not place.column.type or not isinstance(value.data, int):
            return Error.WRONG_TYPE
        return place.column.change(place.table.rows[index], value.data) or Error.WRONG_VALUE

    def next(self, wanted: SearchRange) -> VarBind:
        """Find the first object in the range."""
        at = self._column(wanted.start)
        if at is None:
            at, index = bisect_right(self._prefixes, wanted.start), None
        else:
            index = wanted.start[len(self._prefixes[at]) :]
        while at < len(self._prefixes):
            prefix, place = self._prefixes[at], self._places[at]
            if wanted.end and prefix >= wanted.end:
                break
            first = 0
            if index is not None:
                first = (bisect_left if wanted.include else bisect_right)(place.indexes, index)
            for number in range(first, len(place.indexes)):
                name = (*prefix, *place.indexes[number])
                if wanted.end and name >= wanted.end:
                    return VarBind(wanted.start, END_OF_MIB_VIEW)
                if (value := value_of(place.column, place.table.rows[place.indexes[number]])) is not None:
                    return VarBind(name, value)
            at, index = at + 1, None
        return VarBind(wanted.start, END_OF_MIB_VIEW)

    def _column(self, name: Oid) -> int | None:
        """Find the position of the column to which this identifier belongs."""
        at = bisect_right(self._prefixes, name) - 1
        return at if at >= 0 and name[: len(self._prefixes[at])] == self._prefixes[at] else None


def address_type(address: Address | None) -> int | None:
    """The InetAddressType of an address: ipv4(1) or ipv6(2)."""
    if address is None:
        return None
    return 1 if isinstance(address, IPv4Address) else 2

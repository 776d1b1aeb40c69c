"""Stores real servers that differ only in their address and port as one server and a list of numbers.

Most configurations with thousands of real servers repeat a few sets of options. Copying a real server is much faster
than parsing it, and a number needs much less memory.
"""

from __future__ import annotations

from array import array
from collections.abc import Callable, Iterable, Iterator, MutableSequence, Sequence
from dataclasses import fields
from functools import partial
from ipaddress import IPv4Address
from itertools import repeat
from operator import attrgetter
from typing import Final, Generic, TypeAlias, TypeVar, overload

from pyvrrp.model.checkers import Checker, ConnectOptions, NetworkCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import RealServer
from pyvrrp.net import Address

T = TypeVar("T")


class Copier(Generic[T]):
    """Makes copies of an immutable value that differ in some fields."""

    def __init__(self, pattern: T, *names: str) -> None:
        """`names`: the fields that differ. They are the arguments of `copy`."""
        others = [field for field in fields(pattern) if field.name not in names]  # type: ignore[arg-type]
        self._class = type(pattern)
        self._others = attrgetter(*(field.name for field in others))
        self._values = self._others(pattern)
        values = ((field, getattr(pattern, field.name)) for field in others)
        given = {field.name: value for field, value in values if value is not field.default}
        self.copy: Callable[..., T] = partial(self._class, **given)

    def matches(self, other: object) -> bool:
        """Whether the other fields are equal."""
        return type(other) is self._class and self._others(other) == self._values


def aim(target: Endpoint, server: Endpoint, other: Endpoint) -> Endpoint:
    """What a checker connects to for another server, if it connects to `target` for `server`.

    The address or the whole endpoint is the same object, not only an equal one, if the checker has it from the server.
    """
    if target is server:
        return other
    return Endpoint(other.address, target.port) if target.address is server.address else target


class ServerPattern:
    """A real server that is copied to other endpoints, with checkers that check the copy."""

    def __init__(self, server: RealServer) -> None:
        """Raises ValueError if a checker does not connect to the address of the server."""
        self.server = server
        self._server = Copier(server, "endpoint", "checkers")
        self._checkers: list[tuple[Copier[Checker], Copier[ConnectOptions], Endpoint]] = []
        for checker in server.checkers:
            if not isinstance(checker, NetworkCheck) or checker.connect.target.address is not server.endpoint.address:
                raise ValueError("a checker does not connect to the address of the server")
            target = checker.connect.target
            self._checkers.append((Copier(checker, "connect"), Copier(checker.connect, "target"), target))

    def __eq__(self, other: object) -> bool:
        """Whether both make equal servers."""
        return isinstance(other, ServerPattern) and (other is self or self.matches(other.server))

    __hash__ = None  # type: ignore[assignment]

    def __reduce__(self) -> tuple[type[ServerPattern], tuple[RealServer]]:
        return ServerPattern, (self.server,)

    def at(self, endpoint: Endpoint) -> RealServer:
        """The real server at another endpoint."""
        checkers = [
            checker.copy(connect=connect.copy(target=aim(target, self.server.endpoint, endpoint)))
            for checker, connect, target in self._checkers
        ]
        return self._server.copy(endpoint=endpoint, checkers=tuple(checkers))

    def matches(self, server: RealServer) -> bool:
        """Whether `at` makes a server that is equal to this one."""
        endpoint, checkers = server.endpoint, server.checkers
        if not self._server.matches(server) or len(checkers) != len(self._checkers):
            return False
        for actual, (checker, connect, target) in zip(checkers, self._checkers, strict=True):
            if not checker.matches(actual):
                return False
            assert isinstance(actual, NetworkCheck)
            if not connect.matches(actual.connect):
                return False
            found, wanted = actual.connect.target, aim(target, self.server.endpoint, endpoint)
            if found is not wanted and (found is endpoint or wanted is endpoint or found != wanted):
                return False
        return True


Numbers: TypeAlias = tuple[type[Address], MutableSequence[int]]
"""Endpoints with addresses of this class: each has its address and, in the last 16 bits, its port."""
Parts: TypeAlias = "tuple[RealServer | tuple[ServerPattern, Numbers], ...]"
"""Real servers: single ones, and those that are copies of a pattern."""
_PATTERNS: Final = 8
"""Number of patterns with which a server is compared."""


def number_of(endpoint: Endpoint) -> int:
    """The endpoint as in `Numbers`."""
    return int(endpoint.address) << 16 | endpoint.port


def no_numbers(kind: type[Address]) -> Numbers:
    """An empty list of endpoints. An array needs a fifth of the memory, but cannot hold IPv6 addresses."""
    return kind, array("Q") if kind is IPv4Address else []


def endpoints(numbers: Numbers) -> list[Endpoint]:
    kind, values = numbers
    return [Endpoint(kind(value >> 16), value & 0xFFFF) for value in values]


class Packer:
    """Finds the real servers that differ only in their address and port, also in different virtual servers."""

    def __init__(self) -> None:
        self._patterns: list[ServerPattern] = []
        """Those that were used last, the latest one first."""

    def pack(self, servers: Iterable[RealServer | tuple[ServerPattern, Numbers]]) -> RealServers:
        """Neighbours that are copies of the same pattern get one list of numbers."""
        parts: list[RealServer | tuple[ServerPattern, Numbers]] = []
        last: ServerPattern | None = None
        numbers = no_numbers(IPv4Address)
        for server in servers:
            if isinstance(server, RealServer):
                pattern = last if last is not None and last.matches(server) else self._find(server)
                if pattern is None:
                    parts.append(server)
                    last = None
                    continue
                added: Numbers = type(server.endpoint.address), [number_of(server.endpoint)]
            else:
                pattern, added = server
            if pattern is not last or added[0] is not numbers[0]:
                last, numbers = pattern, no_numbers(added[0])
                parts.append((pattern, numbers))
            numbers[1].extend(added[1])
        return RealServers(parts)

    def _find(self, server: RealServer) -> ServerPattern | None:
        """The pattern of a server; None if it has none."""
        found = next((pattern for pattern in self._patterns if pattern.matches(server)), None)
        if found is None:
            try:
                found = ServerPattern(server)
            except ValueError:
                return None
            self._patterns = [found, *self._patterns[: _PATTERNS - 1]]
        return found


class RealServers(Sequence[RealServer]):
    """The real servers of a virtual server.

    It makes them at each access, so read them once. `kinds` and `places` are faster.
    """

    __slots__ = ("_parts",)

    def __init__(self, servers: Iterable[RealServer | tuple[ServerPattern, Numbers]] = ()) -> None:
        self._parts: Parts = tuple(servers)

    def __iter__(self) -> Iterator[RealServer]:
        for part in self._parts:
            if isinstance(part, RealServer):
                yield part
            else:
                yield from map(part[0].at, endpoints(part[1]))

    def __bool__(self) -> bool:
        return bool(self._parts)

    def __len__(self) -> int:
        return sum(1 if isinstance(part, RealServer) else len(part[1][1]) for part in self._parts)

    @overload
    def __getitem__(self, at: int) -> RealServer: ...

    @overload
    def __getitem__(self, at: slice) -> tuple[RealServer, ...]: ...

    def __getitem__(self, at: int | slice) -> RealServer | tuple[RealServer, ...]:
        return tuple(self)[at]

    def __eq__(self, other: object) -> bool:
        if isinstance(other, RealServers):
            return self._parts == other._parts or tuple(self) == tuple(other)
        return tuple(self) == other

    def __hash__(self) -> int:
        return hash(tuple(self))

    def __repr__(self) -> str:
        return repr(tuple(self))

    def kinds(self) -> Iterator[RealServer]:
        """One of the real servers that differ only in their address and port, and all others."""
        return (part if isinstance(part, RealServer) else part[0].server for part in self._parts)

    def places(self) -> Iterator[tuple[Endpoint, RealServer]]:
        """The endpoint of each real server, and its options: perhaps those of one that differs only in its endpoint."""
        for part in self._parts:
            if isinstance(part, RealServer):
                yield part.endpoint, part
            else:
                yield from zip(endpoints(part[1]), repeat(part[0].server))

    def has_address(self, address: Address) -> bool:
        """Whether a real server has this address. It makes no objects, because a command asks each pool."""
        number = int(address)
        for part in self._parts:
            if isinstance(part, RealServer):
                if part.endpoint.address == address:
                    return True
            else:
                kind, values = part[1]
                if isinstance(address, kind) and any(value >> 16 == number for value in values):
                    return True
        return False

    def packed(self, packer: Packer) -> RealServers:
        """The same, stored with as few patterns as possible."""
        return packer.pack(self._parts)

"""The steps of a scenario. `str` formats a step as a line of a scenario."""

from __future__ import annotations

from typing import ClassVar, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.model.tracked import Tracker
from pyvrrp.net import Address
from pyvrrp.time_units import Micros


@frozen
class _ToOne:
    """A step for one director."""

    VERB: ClassVar[str]
    director: str

    def __str__(self) -> str:
        return " ".join((self.VERB, self.director, *self.words()))

    def words(self) -> tuple[str, ...]:
        """The arguments after the director."""
        return ()


class Crash(_ToOne):
    """The machine loses power. Its addresses disappear, and no last advertisement is sent."""

    VERB = "crash"


class Start(_ToOne):
    """The machine and its daemon start."""

    VERB = "start"


class Stop(_ToOne):
    """The daemon stops cleanly."""

    VERB = "stop"


class Kill(_ToOne):
    """The VRRP worker crashes. Its addresses stay, and the supervisor replaces it at once."""

    VERB = "kill"


@frozen
class Stall(_ToOne):
    """The machine stalls for some time. Packets wait in its buffers."""

    VERB = "stall"
    duration: Micros

    def words(self) -> tuple[str, ...]:
        return (duration_text(self.duration),)


@frozen
class Link(_ToOne):
    VERB = "link"
    interface: str
    up: bool

    def words(self) -> tuple[str, ...]:
        return self.interface, "up" if self.up else "down"


@frozen
class Cut(_ToOne):
    """An interface loses all packets, also those of the router. Its link stays up."""

    VERB = "cut"
    interface: str
    direction: str = ""
    """`in` or `out`: only the packets to or from the director are lost."""

    def words(self) -> tuple[str, ...]:
        return (self.interface, self.direction) if self.direction else (self.interface,)


@frozen
class Servers(_ToOne):
    """The director is cut off from all real servers, or reaches them again. Its links stay up."""

    VERB = "servers"
    up: bool

    def words(self) -> tuple[str, ...]:
        return ("up" if self.up else "down",)


@frozen
class SetClockRate(_ToOne):
    """The clock begins to run fast or slow. The value is in millionths."""

    VERB = "clock"
    ppm: int

    def words(self) -> tuple[str, ...]:
        return (f"{self.ppm:+}ppm",)


@frozen
class Track(_ToOne):
    """A tracked script, process or BFD session changes its state, or the number in a tracked file changes."""

    kind: Tracker
    name: str
    value: bool | int

    def __str__(self) -> str:
        value = ("fails", "succeeds")[self.value] if isinstance(self.value, bool) else str(self.value)
        return f"{self.kind.value.removeprefix('track_')} {self.director} {self.name} {value}"


@frozen
class RemoveAddress(_ToOne):
    """Another process removes a virtual address."""

    VERB = "remove"
    address: Address

    def words(self) -> tuple[str, ...]:
        return (str(self.address),)


@frozen
class Reload(_ToOne):
    """The daemon loads another configuration."""

    VERB = "reload"
    file: str

    def words(self) -> tuple[str, ...]:
        return (self.file,)


@frozen
class Partition:
    """The network is divided: no packets pass between the sides. Directors that are not listed form another side."""

    sides: tuple[frozenset[str], ...]
    segment: str | None = None
    """None: on all segments."""

    def __str__(self) -> str:
        sides = " | ".join(" ".join(sorted(side)) for side in self.sides)
        return f"partition {sides}{f' on {self.segment}' if self.segment else ''}"


@frozen
class SetRouter:
    """The routers that `track_gateway` asks for stop answering, or answer again."""

    up: bool

    def __str__(self) -> str:
        return "router up" if self.up else "router down"


@frozen
class Heal:
    """Partitions and cuts end, and the network gets its initial quality."""

    def __str__(self) -> str:
        return "heal"


@frozen
class Quality:
    """The network changes: `loss`, `duplicate`, `reorder` in millionths; `delay`, `jitter` in microseconds."""

    what: str
    value: int
    path: tuple[str, str] | None = None
    """Sender and receiver; None: everywhere."""

    def __str__(self) -> str:
        value = duration_text(self.value) if self.what in ("delay", "jitter") else f"{self.value / 10_000:g}%"
        return f"{self.what} {value}{' {} -> {}'.format(*self.path) if self.path else ''}"


ToOne: TypeAlias = Crash | Start | Stop | Kill | Stall | Link | Servers | SetClockRate | Track | RemoveAddress | Reload
"""Steps for one director."""
Step: TypeAlias = ToOne | Cut | SetRouter | Partition | Heal | Quality


@frozen
class TimedStep:
    at: Micros
    """Time since the start of the simulation."""
    step: Step


def duration_text(duration: Micros) -> str:
    """Format a duration as in scenarios: ``1.5s``, ``20ms``, ``200us``."""
    for unit, name in ((1_000_000, "s"), (1_000, "ms")):
        if duration and duration % (unit // 1000 or 1) == 0 and duration >= unit:
            return f"{duration / unit:g}{name}"
    return f"{duration}us" if duration else "0s"

"""A simulated director. Its clock has a start value of its own, and may run fast or slow."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import field, replace

from pyvrrp.core.vrrp.conditions import without_virtual
from pyvrrp.core.vrrp.messages import Event, InterfaceFacts
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.data_classes import mutable
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker
from pyvrrp.net import Address
from pyvrrp.time_units import Micros

MILLION = 1_000_000


class Clock:
    """Converts between simulated time and the time of a director's clock."""

    __slots__ = ("_base", "_rate", "_since")

    def __init__(self, base: Micros = 0, ppm: int = 0) -> None:
        """`base`: value at the start of the simulation. `ppm`: how fast the clock runs, in millionths."""
        self._since: Micros = 0
        self._base = base
        self._rate = MILLION + ppm

    @property
    def ppm(self) -> int:
        return self._rate - MILLION

    def local(self, at: Micros) -> Micros:
        if self._rate == MILLION:
            return self._base + at - self._since
        return self._base + (at - self._since) * self._rate // MILLION

    def world(self, local: Micros) -> Micros:
        """The simulated time at which the clock first shows `local`."""
        if self._rate == MILLION:
            return self._since + local - self._base
        return self._since - (self._base - local) * MILLION // self._rate

    def set_rate(self, at: Micros, ppm: int) -> None:
        """Change the rate without a jump."""
        self._base, self._since, self._rate = self.local(at), at, MILLION + ppm


@mutable(eq=False)
class Director:
    name: str
    config: Config
    own: dict[str, InterfaceFacts]
    """Its interfaces, without virtual addresses."""
    clock: Clock = field(default_factory=Clock)
    slowest: int = 0
    """The lowest rate that its clock has had, in millionths."""
    router: Router | None = None
    """The state machine. None while the director is off."""
    held: set[VirtualAddress] = field(default_factory=set)
    """Virtual addresses on its interfaces."""
    stalled_until: Micros | None = None
    reported: dict[str, InterfaceFacts | None] = field(default_factory=dict)
    """Its interfaces as last reported to the state machine."""
    waiting: list[Event] = field(default_factory=list)
    """What has happened during a stall."""
    next_wake_up: Micros | None = None
    """Time of the next wake-up, by its own clock."""
    starts: int = 0
    """Number of starts. Wake-ups from before the last start are ignored."""
    ready: Micros = 0
    """End of vrrp_startup_delay, by its own clock."""
    findings: dict[tuple[Tracker, str], bool | int] = field(default_factory=dict)
    views: dict[str, InstanceSnapshot] = field(default_factory=dict)
    """Snapshots of its instances, by name. Packets do not update them: call `refresh`."""
    reaches_servers: bool = True

    def facts(self, dev: str) -> InterfaceFacts | None:
        """The interface as the daemon knows it, without virtual addresses of this director."""
        own = self.own.get(dev)
        if own is None:
            return None
        held = tuple(sorted((a.address for a in self.held if a.dev == dev), key=lambda a: (a.version, int(a))))
        return without_virtual(replace(own, addresses=tuple(dict.fromkeys(own.addresses + held))), self.virtual)

    @property
    def virtual(self) -> frozenset[Address]:
        return self.config.vips

    def has_address(self, dev: str, address: Address) -> bool:
        """Whether the machine runs, and has this own or virtual address on the interface."""
        if self.router is None:
            return False
        return address in self.own[dev].addresses or any(vip.dev == dev and vip.address == address for vip in self.held)

    def refresh(self) -> None:
        """Take new snapshots of the instances."""
        self.views = {} if self.router is None else {i.name: i for i in self.router.snapshot().instances}

    def failures(self, name: str) -> Iterator[str]:
        """Describe what is broken on this director for the clients of an instance."""
        instance = self.config.instance(name)
        vips = {virtual.address for virtual in instance.addresses}
        if not self.reaches_servers and any(
            not vips or virtual.serves(vips) or any(key.fwmark for key in virtual.services())
            for virtual in self.config.virtual_servers
        ):
            yield "it cannot reach its real servers"
        for kind, track in instance.tracked:
            if kind is Tracker.INTERFACE:
                is_down = track.name in self.own and not self.own[track.name].up
            else:
                is_down = self.findings.get((kind, track.name)) is False
            if is_down and not track.reverse:
                yield f"its {kind.value} {track.name} is down"

    def initial_findings(self) -> dict[tuple[Tracker, str], bool | int]:
        """The states of the trackers at the start: scripts succeed, processes run, BFD sessions are up, files contain
        0."""
        found: dict[tuple[Tracker, str], bool | int] = {}
        for instance in self.config.vrrp_instances:
            for kind, track in instance.tracked:
                if kind is Tracker.FILE:
                    found[kind, track.name] = 0
                elif kind is not Tracker.INTERFACE:
                    found[kind, track.name] = not (track.reverse and track.weight == 0)
        return found

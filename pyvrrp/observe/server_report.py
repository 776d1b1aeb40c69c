"""What `pyvrrp drain` and `pyvrrp undrain` learn about a real server: its clients and its checks.

A report sums up all pools of the server, so that a master can send it to a backup each second.
"""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from pyvrrp.core.lvs.snapshot import LvsSnapshot, RealServerSnapshot, VirtualServerSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.observe.selection import is_address_of
from pyvrrp.time_units import Instant, Micros

_STATELESS: Final = ("UDP", "FWM")
"""Protocols of virtual servers for which IPVS may count no active connections."""
_TRACKED_CHECKS: Final = ("FILE_CHECK", "BFD_CHECK")
"""They report only changes, so no new result comes for a server that stays up."""
_MAX_DETAILS: Final = 10


@frozen
class Confirmation:
    """What another director has done with an order of `share_drains`."""

    director: str
    """Its address."""
    problem: str = ""
    """Why it has not confirmed the order; empty if it has."""


@frozen
class UdpCounter:
    """The packets to the server in a pool that may have UDP clients."""

    pool: str
    packets: int
    is_brief: bool
    """A short silence is enough: DNS uses a new port for each query, and marks often carry only TCP."""


@frozen(kw_only=True)
class DownServer:
    address: str
    error: str
    has_connections: bool
    has_udp_clients: bool
    failing_open: bool

    def __str__(self) -> str:
        return f"{self.address} is down ({self.error})" if self.error else f"{self.address} is down"


@frozen(kw_only=True)
class SlowStartReport:
    """The server in its pools with `slow_start`."""

    rest: Micros | None = None
    """The time until it has its whole weight in all of them; None if it is in no slow start."""
    is_drained: bool = False
    down: str = ""
    """Says that it is down in one of them, and why."""


@frozen(kw_only=True)
class ServerReport:
    director: str = ""
    """The address of the director that has made it; empty for this one."""
    pools: int = 0
    """The number of pools that it covers."""
    undrained: str = ""
    """One of them in which the server is not drained."""
    active: int = 0
    inactive: int = 0
    doubt: str = ""
    """Why `active` may be too low."""
    counts_closed: bool = False
    """`active` may be too high: with DR and TUN, IPVS does not see that the server closes a connection."""
    is_settling: bool = False
    """The director has just taken over, so open connections can still count as inactive."""
    udp: tuple[UdpCounter, ...] = ()
    down: tuple[DownServer, ...] = ()
    failure: str = ""
    """A check that has not passed, with its last error."""
    oldest_check: str = ""
    """Of the other checks, the one with the oldest success."""
    oldest_age: Micros = 0
    unverified: tuple[str, ...] = ()
    """Why no new result can come for some checks."""
    slow_start: SlowStartReport | None = None
    """None if none of the pools has `slow_start`."""


@frozen(kw_only=True)
class Reading:
    """The result of the command `server-report`."""

    reports: tuple[ServerReport, ...] = ()
    problem: str = ""
    """Why there are no reports."""
    is_shared: bool = False
    """Each report is from the master of its pools."""
    unasked_masters: tuple[str, ...] = ()
    """Otherwise, the addresses of the other directors that are master of a pool."""

    @property
    def active(self) -> int:
        return sum(report.active for report in self.reports)

    @property
    def down(self) -> list[DownServer]:
        return [server for report in self.reports for server in report.down]

    @property
    def masters(self) -> list[str]:
        """The other directors whose reports count."""
        return [report.director for report in self.reports if report.director and report.pools]


class _Member(NamedTuple):
    """A real server in one pool."""

    pool: VirtualServerSnapshot
    real: RealServerSnapshot

    @property
    def active(self) -> int:
        """UDP has no connections, but IPVS can count the copies of another director's flows as active."""
        has_marks = any(name.startswith("FWM") for name in self.pool.services)  # they can carry TCP
        return 0 if self.pool.protocol == "UDP" and not has_marks else self.real.active_connections

    @property
    def packets(self) -> int:
        return 0 if self.real.traffic is None else self.real.traffic.in_packets

    @property
    def may_have_udp_clients(self) -> bool:
        if self.pool.protocol not in _STATELESS:
            return False
        if self.real.inactive_connections or self.real.active_connections:
            return True
        # With `ops`, IPVS counts no connections, but persistent clients still return to their server.
        return self.pool.protocol == "UDP" and self.pool.persistence_timeout > 0 and self.packets > 0


def report_on(lvs: LvsSnapshot, server: str, pools: Collection[str] | None, now: Instant) -> ServerReport:
    """Report on a real server or a machine in the pools with these names. None means all pools."""
    members = list(_members(lvs, server, pools))
    down = [_down_server(member) for member in members if not member.real.alive]
    down.sort(key=lambda real: not (real.has_connections or real.has_udp_clients))
    report = ServerReport(
        pools=len(members),
        undrained=next((pool.name for pool, real in members if not real.drained), ""),
        active=sum(member.active for member in members),
        inactive=sum(real.inactive_connections for _, real in members),
        counts_closed=any(real.forwarding != "NAT" for _, real in members),
        udp=tuple(_udp_counter(member) for member in members if member.may_have_udp_clients),
        down=tuple(dict.fromkeys(down))[:_MAX_DETAILS],
        slow_start=_slow_start(members, set(lvs.suspended), now),
    )
    return _with_checks(report, members, set(lvs.suspended), now)


def _members(lvs: LvsSnapshot, server: str, pools: Collection[str] | None) -> Iterator[_Member]:
    for pool in lvs.virtual_servers:
        if pools is None or pool.name in pools:
            for real in pool.real_servers:
                if is_address_of(server, real.address) and not real.sorry:
                    yield _Member(pool, real)


def _down_server(member: _Member) -> DownServer:
    failed = next((check for check in member.real.checkers if not check.up and check.last_error), None)
    return DownServer(
        address=member.real.address,
        error=f"{failed.kind}: {failed.last_error}" if failed else "",
        has_connections=member.active > 0,
        has_udp_clients=member.may_have_udp_clients,
        failing_open=member.real.failing_open,
    )


def _slow_start(members: Sequence[_Member], suspended: set[str], now: Instant) -> SlowStartReport | None:
    slow = [member for member in members if member.pool.slow_start and member.pool.name not in suspended]
    if not slow:
        return None
    ends = [real.warm_at for _, real in slow if real.warm_at is not None and real.slow_start_percent is not None]
    return SlowStartReport(
        rest=max(0, max(ends) - now) if ends else None,
        is_drained=any(real.drained for _, real in slow),
        down=next((str(_down_server(member)) for member in slow if not member.real.alive), ""),
    )


def _udp_counter(member: _Member) -> UdpCounter:
    pool, real = member
    addresses = pool.services or (pool.address,)
    is_dns = real.address.endswith(":53") or all(address.endswith(":53") for address in addresses)
    return UdpCounter(f"{pool.name} {real.address}", member.packets, is_dns or pool.protocol == "FWM")


def _with_checks(report: ServerReport, members: Sequence[_Member], suspended: set[str], now: Instant) -> ServerReport:
    errors: list[str] = []
    unfinished: list[str] = []
    unverified: list[str] = []
    oldest_check, oldest_age = "", 0
    for pool, real in members:
        if not real.checkers:
            unverified.append(f"{real.address} has no health check in {pool.name}")
        for check in real.checkers:
            title = f"{check.kind} {check.target}"
            is_tracked = check.kind in _TRACKED_CHECKS
            if is_tracked and check.up:
                unverified.append(f"{title} counts as up, but it does not test the service again")
            elif pool.name in suspended and not is_tracked:
                unverified.append(f"ha_suspend has stopped the checks of {pool.name}")
            elif check.last_error:
                errors.append(f"{title} fails: {check.last_error}")
            elif check.passed is None:
                unfinished.append(f"{title} has not passed yet")
            elif now - check.passed >= oldest_age:
                oldest_check, oldest_age = title, now - check.passed
    return replace(
        report,
        failure=next(iter(errors + unfinished), ""),
        oldest_check=oldest_check,
        oldest_age=oldest_age,
        unverified=tuple(dict.fromkeys(unverified))[:_MAX_DETAILS],
    )

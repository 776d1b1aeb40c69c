"""Counts the connections of a real server behind firewall marks in the table of IPVS.

The copies of `keep_connections` can lack their mark (`connections.binding`). IPVS forwards them
after a failover, but the counters of the real server never include them.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable, Sequence
from contextlib import suppress
from typing import Final, NamedTuple

from pyvrrp.kernel.lvs.ipvs_listing import Listing, parse_endpoint, parse_rows, read_connections
from pyvrrp.kernel.process.child import in_child
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.observe.selection import is_address_of

_MAX_ROWS: Final = 50_000
_MAX_SECONDS: Final = 0.5
_TIMEOUT_SECONDS: Final = 3.0
_UNCOUNTED: Final = "IPVS does not count the connections of a firewall mark from before a failover"
_AMBIGUOUS: Final = f"{_UNCOUNTED}, and some of them can also belong to another mark of this machine"
_IDLE: Final = "some connections have had no packet since a failover, so they may be open or closed"
_INCOMPLETE: Final = f"{_UNCOUNTED}, and its table could not be read completely"


class Count(NamedTuple):
    active: int = 0
    idle: int = 0
    """Copies that have had no packet since the failover."""
    doubt: str = ""
    """Why `active` may be too low."""
    copies: int = 0
    """The part of `active` that began on another director."""

    def missing_from(self, counter: int) -> int:
        """Return how many connections the counter of IPVS lacks.

        Only copies can be missing. Other rows that it lacks belong to another service, or were cut
        when their server left the pool.
        """
        return max(0, min(self.active - counter, self.copies))


class _Group(NamedTuple):
    """What the rows have in common that differ only in their client and their timeout."""

    protocol: str
    virtual: Endpoint
    real: Endpoint
    state: str
    is_copy: bool


class _Member(NamedTuple):
    """A real server in a pool with a mark."""

    pool: VirtualServer
    port: int
    """The real port in its rows; 0 if they can have any."""
    is_wanted: bool


def pools_with_unbound_copies(config: Config, pools: Iterable[VirtualServer]) -> list[VirtualServer]:
    if config.linked_instance is None or not config.can_copy_ipvs:
        return []
    return list(filter(_has_mark, pools))


def _has_mark(pool: VirtualServer) -> bool:
    return any(service.fwmark for service in pool.services())


async def count_marked(config: Config, server: str, pools: Sequence[VirtualServer]) -> Count:
    """List the table in a child process, because the kernel can take long for that."""

    def count() -> Count:
        listing = read_connections(max_rows=_MAX_ROWS, max_seconds=_MAX_SECONDS, with_origin=True)
        return count_rows(listing, config, server, pools)

    try:
        return await in_child(count, _TIMEOUT_SECONDS)
    except OSError:
        return Count(doubt=_INCOMPLETE)


def count_rows(listing: Listing, config: Config, server: str, pools: Sequence[VirtualServer]) -> Count:
    """A row does not show its mark. So it counts only if it cannot belong to another pool."""
    members = _members(config, server, pools)
    services = (service for pool in config.virtual_servers for service in pool.services())
    unmarked = {(service.protocol.name, service.endpoint) for service in services if service.protocol}
    states: Counter[str] = Counter()
    copies: Counter[str] = Counter()
    doubt = "" if listing.is_complete else _INCOMPLETE
    for row, number in _count_groups(listing.lines).items():
        if (row.protocol, row.virtual) in unmarked:
            continue
        wanted = [member.is_wanted for member in members.get(row.real.address, ()) if _may_own(member, row)]
        if not any(wanted):
            continue
        if row.protocol == "UDP":  # its copy has a mark, unless several pools are possible
            is_uncertain = len(wanted) > 1
        else:
            is_uncertain = not all(wanted) and row.state == "ESTABLISHED"
            if all(wanted):
                states[row.state] += number
                if row.is_copy:
                    copies[row.state] += number
        if is_uncertain and row.is_copy:
            doubt = _AMBIGUOUS
    if copies["NONE"] and not doubt:
        doubt = _IDLE
    return Count(states["ESTABLISHED"], states["NONE"], doubt, copies["ESTABLISHED"])


def _members(config: Config, server: str, pools: Sequence[VirtualServer]) -> dict[Address, list[_Member]]:
    keys = {pool.key for pool in pools}
    members: dict[Address, list[_Member]] = {}
    for pool in filter(_has_mark, config.virtual_servers):
        for endpoint, real in pool.real_servers.places():
            translates_port = real.forwarding is Forwarding.NAT and not pool.persistence_timeout
            is_wanted = pool.key in keys and is_address_of(server, str(endpoint))
            member = _Member(pool, endpoint.port if translates_port else 0, is_wanted)
            members.setdefault(endpoint.address, []).append(member)
    return members


def _may_own(member: _Member, row: _Group) -> bool:
    if member.port not in (0, row.real.port):
        return False
    group, protocol = member.pool.group, member.pool.key.protocol
    if group is None or group.marks or protocol is None:  # only the firewall knows its addresses
        return True
    has_vip = any(row.virtual.address in vips and vips.port in (0, row.virtual.port) for vips in group.ranges)
    return has_vip and protocol.name == row.protocol


def _count_groups(lines: Iterable[bytes]) -> dict[_Group, int]:
    """Count equal rows first, because few of them differ, and parsing addresses is slow."""
    texts = Counter(
        (row.protocol, (row.vip, row.vip_port), (row.real, row.real_port), row.state, row.is_copy)
        for row in parse_rows(lines)
        if not row.is_template
    )
    groups = {}
    for (protocol, virtual, real, state, is_copy), number in texts.items():
        with suppress(ValueError):
            groups[_Group(protocol, parse_endpoint(*virtual), parse_endpoint(*real), state, is_copy)] = number
    return groups

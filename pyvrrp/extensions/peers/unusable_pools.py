"""Finds the virtual servers that a director cannot serve because its real servers are drained or down.

The health of a pool ignores draining. So this module reads the settings.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from pyvrrp.config.agreement import Settings, real_servers_in, says_drained, says_weightless
from pyvrrp.core.lvs.serving import Members, ServerState, health_name, parse_health
from pyvrrp.core.vrrp.snapshot import InstanceTracker
from pyvrrp.model.config import Config
from pyvrrp.model.tracked_pools import KEYWORD
from pyvrrp.observe.others import OtherDirector, OtherInstance

_ALL_DOWN: Final = "has no healthy real server"
_MAX_POOLS: Final = 20
"""Maximum number of pools that the status names for one VIP."""


class Pool(NamedTuple):
    name: str
    """The name of the virtual server in the log."""
    title: str
    """Its name in the messages about health: ``TCP 192.0.2.10:80``."""
    addresses: frozenset[str]
    """Empty if it has a firewall mark or an address that is no VIP. Its clients can then come through any instance."""
    has_ha_suspend: bool
    """If so, a backup runs no health checks, and has only old results."""
    has_protocol: bool
    """A firewall mark has none."""


def configured_pools(config: Config) -> Iterator[Pool]:
    vips = {vip.address for i in config.vrrp_instances for vip in (*i.virtual_ipaddress, *i.virtual_ipaddress_excluded)}
    for virtual in config.virtual_servers:
        key, ranges = virtual.key, virtual.group.ranges if virtual.group else ()
        addresses = [key.endpoint.address] if key.endpoint else [address for span in ranges for address in span]
        if vips.isdisjoint(addresses) and not virtual.announce:
            addresses = []
        title = health_name(virtual)
        yield Pool(str(key), title, frozenset(map(str, addresses)), virtual.ha_suspend, key.protocol is not None)


class Servers(NamedTuple):
    """What one director has reported about its real servers, as in `ThisDirector`."""

    settings: Mapping[str, Settings]
    health: Mapping[str, Sequence[str]]

    def members(self, pool: Pool) -> Members:
        """A server whose health is unknown counts as up. `fail_open` does not count: it is only a last resort."""
        addresses, results = self.health.get(pool.title, ("", ""))
        health = {} if pool.has_ha_suspend else parse_health(addresses, results)
        # The settings of thousands of servers do not fit into a message.
        settings = self.settings.get(f"virtual_server {pool.name}")
        servers = real_servers_in(settings) if settings else dict.fromkeys(health, "")
        weighted = (address for address, description in servers.items() if not says_weightless(description))
        up = (address for address in servers if health.get(address, True))
        members = Members(servers, weighted, up, fail_open=False)
        for address, description in servers.items():
            if says_drained(description):
                members.drain(address)
        return members


def unusable_pools(pools: Iterable[Pool], servers: Servers) -> dict[Pool, Counter[str]]:
    """The pools without a usable real server, and the states of their servers."""
    unusable: dict[Pool, Counter[str]] = {}
    for pool in pools:
        members = servers.members(pool)
        if members.servers and not members.serving:
            unusable[pool] = Counter(map(members.state_of, members.servers))
    return unusable


def with_unusable_pools(
    instances: Iterable[OtherInstance], unusable: Mapping[Pool, Counter[str]], here: Servers
) -> Iterator[OtherInstance]:
    """Add a failure to the other director's backups for each of its `unusable` pools that is better off here."""
    by_address = defaultdict[str | None, list[InstanceTracker]](list)
    for pool, theirs in unusable.items():
        ours = here.members(pool)
        # A server that is only down can come up again, and fail_open uses it.
        if ours.serving or (ours.available and ServerState.DOWN not in theirs):
            failure = _describe(pool, theirs)
            for address in pool.addresses or (None,):
                by_address[address].append(failure)
    for instance in instances:
        reported = instance.failed_trackers or ()
        found = dict.fromkeys(
            failure for vip in (*instance.addresses, None) for failure in by_address[vip][:_MAX_POOLS]
        )
        if found and instance.state == "BACKUP" and all(tracker.kind != KEYWORD for tracker in reported):
            yield replace(instance, failed_trackers=(*reported, *found))
        else:
            yield instance


def _describe(pool: Pool, states: Counter[str]) -> InstanceTracker:
    name = pool.title if pool.has_protocol else pool.name
    if states.keys() == {ServerState.DOWN}:
        return InstanceTracker(kind="virtual_server", name=name, failure=_ALL_DOWN)
    detail = ", ".join(f"{count} {state}" for state, count in sorted(states.items()))
    return InstanceTracker(kind="virtual_server", name=name, failure="has no usable real server", detail=detail)


def without_failed_checks(director: OtherDirector) -> OtherDirector:
    """Leave out the pools that are only down. The log would otherwise warn whenever the backup notices that first."""

    def filtered(instance: OtherInstance) -> OtherInstance:
        if not (failed := instance.failed_trackers):
            return instance
        return replace(instance, failed_trackers=tuple(tracker for tracker in failed if tracker.failure != _ALL_DOWN))

    return replace(director, instances=tuple(map(filtered, director.instances)))

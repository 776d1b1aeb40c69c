"""Finds the virtual servers that a director cannot serve because an operator has drained its real servers.

The health of a pool ignores draining. So this module reads the settings, which older releases send too.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final, NamedTuple

from pyvrrp.config.agreement import DRAINED, Settings
from pyvrrp.core.vrrp.snapshot import InstanceTracker
from pyvrrp.model.config import Config
from pyvrrp.observe.others import OtherInstance

_USABLE: Final = "usable"
_DOWN: Final = "down"
_MAX_POOLS: Final = 20
"""Maximum number of pools that the status names for one VIP."""


class Pool(NamedTuple):
    name: str
    """The name of the virtual server in the log."""
    title: str
    """Its name in the messages about health: ``TCP 192.0.2.10:80``."""
    addresses: frozenset[str]
    """Empty if it has only firewall marks, which can belong to any instance."""


def configured_pools(config: Config) -> Iterator[Pool]:
    for virtual in config.virtual_servers:
        key, ranges = virtual.key, virtual.group.ranges if virtual.group else ()
        addresses = [key.endpoint.address] if key.endpoint else [address for span in ranges for address in span]
        title = f"{key.protocol.name if key.protocol else 'FWM'} {key.endpoint or key}"
        yield Pool(str(key), title, frozenset(map(str, addresses)))


class Servers(NamedTuple):
    """What one director has reported about its real servers, as in `ThisDirector`."""

    settings: Mapping[str, Settings]
    health: Mapping[str, Sequence[str]]

    def states(self, pool: Pool) -> Iterator[str]:
        """The state of each real server. One whose health is unknown counts as healthy."""
        addresses, results = self.health.get(pool.title, ("", ""))
        health = dict(zip(addresses.split(), results.split(), strict=False))
        for line, value in self.settings.get(f"virtual_server {pool.name}", {}).items():
            keyword, _, address = line.partition(" ")
            if keyword != "real_server":
                continue
            if value.endswith(DRAINED):
                yield "drained"
            elif value.startswith("weight 0 "):
                yield "with weight 0"
            else:
                yield _DOWN if health.get(address) == "0" else _USABLE


def drained_pools(pools: Iterable[Pool], servers: Servers) -> dict[Pool, Counter[str]]:
    """The pools without a usable real server, and the states of their servers. Failed checks alone do not count."""
    unusable = {pool: Counter(servers.states(pool)) for pool in pools if _USABLE not in servers.states(pool)}
    return {pool: states for pool, states in unusable.items() if states.keys() - {_DOWN}}


def with_drained_pools(
    instances: Iterable[OtherInstance], drained: Mapping[Pool, Counter[str]], here: Servers
) -> Iterator[OtherInstance]:
    """Add a failure to the other director's backups for each of its `drained` pools that is better off here."""
    by_address = defaultdict[str | None, list[InstanceTracker]](list)
    for pool, theirs in drained.items():
        ours = set(here.states(pool))
        if _USABLE in ours or (_DOWN in ours and _DOWN not in theirs):  # fail_open uses servers that are down
            detail = ", ".join(f"{count} {state}" for state, count in sorted(theirs.items()))
            name = pool.title if pool.addresses else pool.name
            failure = InstanceTracker(
                kind="virtual_server", name=name, failure="has no usable real server", detail=detail
            )
            for address in pool.addresses or (None,):
                by_address[address].append(failure)
    for instance in instances:
        found = dict.fromkeys(
            failure for vip in (*instance.addresses, None) for failure in by_address[vip][:_MAX_POOLS]
        )
        if found and instance.state == "BACKUP":
            yield replace(instance, failed_trackers=(*(instance.failed_trackers or ()), *found))
        else:
            yield instance

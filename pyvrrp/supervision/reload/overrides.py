"""Applies what operators have set with commands to each configuration (`overrides_file` saves it).

- `drain`: the name of each such server, as `pyvrrp show` has it, and the virtual servers to which this is limited; none
  means all. DIRECTOR means this director.
- `drain_orders`: the orders of `share_drains` (`shared_drains.formats`). Their effect is in `drain`.
- `server`: the changes of `pyvrrp server`, which `server_overrides` applies to the configuration of the file.
- `failover`: the name of each such instance, and how (`model.vrrp.Failover`). A second entry has its place too, because
  the file may call it otherwise at the next start. Earlier releases saved no places, but also names of sync groups.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Callable, Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from itertools import chain
from typing import Final, NamedTuple

from pyvrrp.core.notes import Level
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.packed_servers import RealServers
from pyvrrp.model.vrrp import Failover, VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.codec import JSON

DIRECTOR: Final = "director"
ORDERS: Final = "drain_orders"
_AT: Final = " at "
"""Between the name and the place of an instance."""


def with_overrides(config: Config, values: Mapping[str, JSON], log: Callable[[Level, str], None]) -> Config:
    """The configuration with what operators have set with commands."""
    for name, value in values.items():
        if name in (ORDERS, "server"):
            continue
        if name not in _APPLY:  # saved by another release
            log(Level.WARNING, f"this release has no command {name!r}: its settings are not in effect")
            continue
        try:
            config = _APPLY[name](config, value)
        except (LookupError, TypeError, ValueError) as error:
            log(Level.ERROR, f"the settings of pyvrrp {name} cannot be read, and are not in effect: {error!r}")
    return config


def readable_part(command: str, value: JSON) -> JSON:
    """The saved value of a command without its damaged entries. None if it has the wrong type."""
    if command == "server":
        from pyvrrp.supervision.reload.server_overrides import is_readable

        return list(filter(is_readable, value)) if isinstance(value, list) else None
    if command not in (ORDERS, "drain", "failover"):  # saved by another release
        return value
    if not isinstance(value, dict):
        return None
    if command == "drain":
        return {name: limits for name, limits in value.items() if _is_list_of_names(limits)}
    if command == "failover":
        known = [how.value for how in Failover]
        return {name: how for name, how in value.items() if how in known}
    return value


def _is_list_of_names(value: JSON) -> bool:
    return isinstance(value, list) and all(isinstance(name, str) for name in value)


def apply_drain(config: Config, value: JSON) -> Config:
    """The configuration with these servers drained."""
    drained = _as_sets(drained_servers(value))

    def changed(virtual: VirtualServer) -> VirtualServer:
        if any(_is_drained(endpoint, virtual, drained) for endpoint, _ in virtual.real_servers.places()):
            servers = RealServers(
                replace(server, drained=True) if _is_drained(server.endpoint, virtual, drained) else server
                for server in virtual.real_servers
            )
            virtual = replace(virtual, real_servers=servers)
        return replace(virtual, director_drained=True) if virtual.announce and DIRECTOR in drained else virtual

    return replace(config, virtual_servers=tuple(map(changed, config.virtual_servers)))


def _as_sets(drained: Mapping[str, list[str]]) -> dict[str, dict[str, None]]:
    """A server can have thousands of limits. Each becomes a key, so that they keep their order."""
    return {server: dict.fromkeys(limits) for server, limits in drained.items()}


def _is_drained(server: Endpoint, virtual: VirtualServer, drained: Mapping[str, Collection[str]]) -> bool:
    limits = drained.get(str(server))
    return limits is not None and (not limits or any(name in limits for name in names_of(virtual)))


def drained_servers(value: JSON) -> dict[str, list[str]]:
    """Read the value of `drain`."""
    if not isinstance(value, dict):
        raise TypeError(value)
    return {server: [str(name) for name in names] for server, names in value.items() if isinstance(names, list)}


def names_of(virtual: VirtualServer) -> frozenset[str]:
    """The names of a virtual server: its address with or without port, the name of its group, ``FWM 7``."""
    key = virtual.key
    names = {str(key)}
    if key.group is not None:
        names.add(key.group)
    if key.endpoint is not None:
        names |= {str(key.endpoint), str(key.endpoint.address)}
    return frozenset(names)


def has_name(virtual: VirtualServer, name: str) -> bool:
    return name in names_of(virtual)


def apply_failover(config: Config, value: JSON) -> Config:
    """The configuration in which these instances are not master, and neither are the members of their sync groups."""
    failover = {name: Failover(how) for name, how in held_instances(config, value).items()}
    for group in config.groups_with(failover):
        held = {failover.get(name) for name in group.member_names}
        failover |= dict.fromkeys(group.member_names, Failover.FORCED if Failover.FORCED in held else Failover.ON)
    instances = tuple(
        replace(instance, failover=failover[instance.name]) if instance.name in failover else instance
        for instance in config.vrrp_instances
    )
    return replace(config, vrrp_instances=instances)


def held_instances(config: Config, value: JSON) -> dict[str, str]:
    """The instances of the configuration that the saved value means, and those that it does not have."""
    names = {_place(instance): instance.name for instance in reversed(config.vrrp_instances)}
    places = {(instance.name, _place(instance)) for instance in config.vrrp_instances}
    groups = {group.name: group.members for group in config.vrrp_sync_groups}
    saved, held = failovers(value), dict[str, str]()
    known = {name: where for name, _, where in (entry.rpartition(_AT) for entry in saved) if name in saved}
    for name, how in saved.items():
        if name.rpartition(_AT)[0] not in saved:
            where = known.get(name, "")
            is_renamed = where in names and (name, where) not in places
            held |= dict.fromkeys((names[where],) if is_renamed else groups.get(name, (name,)), how)
    return held


def with_places(config: Config, held: Mapping[str, str]) -> dict[str, str]:
    """The value to save for these instances of the configuration."""
    places = {instance.name: _place(instance) for instance in config.vrrp_instances}
    return {**held, **{f"{name}{_AT}{places[name]}": how for name, how in held.items() if name in places}}


def _place(instance: VrrpInstance) -> str:
    return f"{instance.interface} {instance.virtual_router_id} IPv{instance.family}"


def failovers(value: JSON) -> dict[str, str]:
    """Read the value of `failover`."""
    if not isinstance(value, dict):
        raise TypeError(value)
    return {name: str(how) for name, how in value.items()}


def renamed_failovers(value: JSON, old: Config, new: Config) -> dict[str, str]:
    """The saved value for a configuration in which instances have other names.

    It holds for each instance until `pyvrrp resume`, whatever the file calls it, and in whatever sync group it is.
    """
    from pyvrrp.core.vrrp.index import instances_by_key  # the supervisor needs nothing else of the state machines
    from pyvrrp.core.vrrp.vmacs import choose_names, purposes

    before = instances_by_key(old)
    after = instances_by_key(choose_names(new, {}, purposes(old)), before)
    names = {instance.name: after[key].name for key, instance in before.items() if key in after}
    return with_places(new, {names.get(name, name): how for name, how in held_instances(old, value).items()})


def renamed_drains(value: JSON, old: Config, new: Config) -> dict[str, list[str]]:
    """The saved value for a configuration in which servers or their pools have other addresses, ports or marks.

    A drain follows its server only to a port that is new in that pool. Its old name stays while a pool has it.
    """
    drained = _as_sets(drained_servers(value))
    moves = list(_moves(old, new, drained))
    if not moves:
        return drained_servers(value)
    renamed = {name: dict(limits) for name, limits in drained.items()}
    in_use = _servers_of(old, drained, are_drained=False)
    for move in moves:
        name = str(move.new_server)
        if not drained[str(move.server)] and name not in in_use:
            renamed[name] = {}
        elif not _is_drained(move.new_server, move.new_pool, renamed):
            renamed.setdefault(name, {})[str(move.new_pool.key)] = None
    still_drained = _servers_of(new, renamed, are_drained=True)
    for move in moves:
        name = str(move.server)
        if name in renamed and name not in still_drained:
            for limit in names_of(move.pool):
                renamed[name].pop(limit, None)
            if not renamed[name]:
                del renamed[name]
    return {name: list(limits) for name, limits in renamed.items()}


def _servers_of(config: Config, drained: Mapping[str, Collection[str]], *, are_drained: bool) -> set[str]:
    """The names of the servers that are drained in at least one pool, or of those that are not."""
    return {
        str(server)
        for virtual in config.virtual_servers
        for server in _endpoints(virtual)
        if _is_drained(server, virtual, drained) == are_drained
    }


class _Move(NamedTuple):
    """A drained server, and what replaces it in the next configuration."""

    server: Endpoint
    pool: VirtualServer
    new_server: Endpoint
    new_pool: VirtualServer


def _moves(old: Config, new: Config, drained: Mapping[str, Collection[str]]) -> Iterator[_Move]:
    if old.virtual_servers is new.virtual_servers:
        return
    present = {virtual.key: virtual for virtual in new.virtual_servers}
    former = {virtual.key for virtual in old.virtual_servers}
    added = _AddedPools(virtual for virtual in new.virtual_servers if virtual.key not in former)
    seen = set()
    for pool in old.virtual_servers:
        same = present.get(pool.key)
        if same is not None and same.real_servers is pool.real_servers:
            continue
        before = _endpoints(pool)
        servers = tuple(server for server in before if _is_drained(server, pool, drained))
        if not servers:
            continue
        if same is not None:
            yield from (move for move in _moves_to([same], pool, servers) if move.new_server != move.server)
        elif (before, servers) not in seen:  # thousands of pools can have the same servers
            seen.add((before, servers))
            yield from _moves_to(added.similar_to(pool), pool, servers)


def _moves_to(successors: Iterable[VirtualServer], pool: VirtualServer, servers: Iterable[Endpoint]) -> Iterator[_Move]:
    """Find each of these servers of the pool in its successors, or else the new ports of its machine."""
    before = set(_endpoints(pool))
    same: defaultdict[Endpoint, list[VirtualServer]] = defaultdict(list)
    new_ports: defaultdict[Address, list[tuple[Endpoint, VirtualServer]]] = defaultdict(list)
    for successor in successors:
        for server in _endpoints(successor):
            if server in before:
                same[server].append(successor)
            else:
                new_ports[server.address].append((server, successor))
    for server in servers:
        places = [(server, successor) for successor in same[server]] or new_ports[server.address]
        yield from (_Move(server, pool, *place) for place in places)


class _AddedPools:
    """The pools with a new address, port or mark, by their machines."""

    def __init__(self, pools: Iterable[VirtualServer]) -> None:
        self._pools: defaultdict[frozenset[Address], list[VirtualServer]] = defaultdict(list)
        for pool in pools:
            self._pools[_machines(pool)].append(pool)
        self._groups: defaultdict[Address, list[frozenset[Address]]] = defaultdict(list)
        for group in self._pools:
            for machine in group:
                self._groups[machine].append(group)

    def similar_to(self, pool: VirtualServer) -> list[VirtualServer]:
        """Those in which more than half of the machines are the same as in this pool."""
        machines = _machines(pool)
        common = Counter(chain.from_iterable(self._groups[machine] for machine in machines))
        similar = (group for group, number in common.items() if 2 * number > max(len(group), len(machines)))
        return [other for group in similar for other in self._pools[group]]


def _endpoints(virtual: VirtualServer) -> tuple[Endpoint, ...]:
    return tuple(endpoint for endpoint, _ in virtual.real_servers.places())


def _machines(virtual: VirtualServer) -> frozenset[Address]:
    return frozenset(endpoint.address for endpoint in _endpoints(virtual))


def renamed_values(values: Mapping[str, JSON], old: Config, new: Config) -> dict[str, JSON]:
    """What operators have set, with the names of the new configuration."""
    found = dict(values)
    if isinstance(drained := values.get("drain"), dict):
        found["drain"] = {name: [*limits] for name, limits in renamed_drains(drained, old, new).items()}
    if isinstance(held := values.get("failover"), dict):
        found["failover"] = {**renamed_failovers(held, old, new)}
    return found


_APPLY: Final[Mapping[str, Callable[[Config, JSON], Config]]] = {"drain": apply_drain, "failover": apply_failover}

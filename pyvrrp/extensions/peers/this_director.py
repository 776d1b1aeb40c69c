"""The status that this director sends to the others: its instances, its servers, and its last changes of state.

Each kind has several messages, so that a change sends only a part of everything again.
"""

from __future__ import annotations

import json
import zlib
from base64 import b64decode, b64encode
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from typing import Final
from zlib import crc32

from pyvrrp.config.agreement import Settings, settings_of_instance, settings_of_server
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.extensions.link.messages import (
    EVENTS,
    INSTANCES,
    MAX_MESSAGE_LENGTH,
    POOLS,
    PORTS,
    SERVERS,
    SETTINGS,
    UNITS,
)
from pyvrrp.extensions.peers.gateway_watch import OwnForwarding
from pyvrrp.extensions.peers.lost_pools import InstancePools, instance_pools
from pyvrrp.extensions.peers.unusable_pools import Pool, configured_pools
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.others import MissingForwarding, OtherInstance, OtherUnit, isolated_members, obstacle
from pyvrrp.observe.status import DisabledIpv6
from pyvrrp.site.disabled_ipv6 import find_disabled_ipv6
from pyvrrp.time_units import Micros

_COMPRESS_FROM: Final = 2000
"""Length from which a text is compressed."""
_MAX_UNPACKED_LENGTH: Final = 300_000
"""Maximum length of a compressed text when it is unpacked."""
_PACKED: Final = "zlib "
"""The beginning of a compressed text."""
_EVENTS_PER_MESSAGE: Final = 100
"""Number of events in a message."""
_IPV6: Final = "IPv6 for"
"""The kind of the failed tracker that reports a device without IPv6. Its name is a VIP on this device."""


class ThisDirector:
    def __init__(self) -> None:
        self.instances: dict[str, OtherInstance] = {}
        """By name, with times since 1970."""
        self.addresses: dict[str, tuple[str, ...]] = {}
        """The VIPs of the instances."""
        self.servers: dict[str, list[str]] = {}
        """The health of real servers by virtual server: their addresses, and 1 for each that is up."""
        self.pools: Sequence[Pool] = ()
        self.instance_pools: Sequence[InstancePools] = ()
        self.pool_health: Mapping[str, str] = {}
        """The `Health` of each virtual server."""
        self.settings: dict[str, Settings] = {}
        """By instance, sync group and virtual server."""
        self.disabled_forwarding: Sequence[str] = ()
        """The sysctls that keep NAT from working."""
        self._closed_ports: Mapping[str, tuple[InstanceTracker, ...]] = {}
        """By instance: the ports of its master that are closed here. The others get them as failed trackers."""
        self._forwarding: Mapping[str, OwnForwarding] = {}
        """By instance."""
        self._missing_forwarding: Sequence[MissingForwarding] = ()
        """The others get these as failed trackers."""
        self._units: Sequence[OtherUnit] | None = None
        self._config: Config | None = None
        self._disabled_ipv6: dict[str, list[DisabledIpv6]] = {}
        """By instance: the VIPs that this director cannot add. The others get them as failed trackers."""
        self._facts: dict[str, object] = {}
        """The inputs of the descriptions of the instances, to detect changes."""
        self._events: dict[str, None] = {}
        self._count = 0
        """Number of events so far."""

    def describe_instances(self, found: Sequence[InstanceSnapshot], to_epoch: Micros) -> dict[str, str]:
        """The changed messages about the instances, by topic."""
        self._read_disabled_ipv6()
        isolated = isolated_members(found)
        facts: dict[str, object] = {
            instance.name: [
                instance.state,
                instance.since,
                instance.effective_priority,
                instance.failover,
                instance.gives_way,
                instance.faults,
                instance.addresses,
                instance.trackers,
                instance.sync_group,
                instance.replica_checks,
                instance.name in isolated,
                self.disabled_forwarding,
                self._disabled_ipv6.get(instance.name),
            ]
            for instance in found
        }
        if facts == self._facts:
            return {}
        before, self._facts = self._facts, facts
        changed = {name for name in before.keys() | facts.keys() if before.get(name) != facts.get(name)}
        for instance in found:
            if instance.name in changed:
                self.instances[instance.name] = _describe(
                    instance, to_epoch, self.disabled_forwarding, is_isolated=instance.name in isolated
                )
        for name in before.keys() - facts.keys():
            del self.instances[name]
        self.addresses = {name: instance.addresses for name, instance in self.instances.items()}
        return self._instance_messages(changed)

    def _read_disabled_ipv6(self) -> None:
        self._disabled_ipv6 = {}
        if self._config is not None:
            for vip in find_disabled_ipv6(self._config):
                self._disabled_ipv6.setdefault(vip.instance, []).append(vip)

    def _ipv6_failures(self, instance: OtherInstance) -> Iterable[InstanceTracker]:
        """One failure for each device without IPv6. It names a VIP, because device names can differ."""
        if instance.state != "BACKUP":
            return ()  # a failure of the master ends a running drain, which would also break IPv4 connections
        by_cause: dict[str, InstanceTracker] = {}
        for vip in self._disabled_ipv6.get(instance.name, ()):
            # During a reload, the worker may not have the VIP yet. It then turns IPv6 on for a VMAC device.
            if vip.cause not in by_cause and vip.address in instance.addresses:
                failure = InstanceTracker(kind=_IPV6, name=vip.address, failure="is off", detail=vip.cause)
                by_cause[vip.cause] = failure
        return by_cause.values()

    def without_shared_ipv6_failures(self, theirs: Iterable[OtherInstance]) -> Iterator[OtherInstance]:
        """Leave out that another director lacks IPv6 where this one lacks it too.

        Clients lose nothing by a handover between the two, so that must not prevent a failover or a drain.
        """
        lacking: set[tuple[str, str]] = set()
        for vips in self._disabled_ipv6.values():
            lacking.update((_IPV6, vip.address) for vip in vips)
        for instance in theirs:
            if lacking and instance.failed_trackers:
                rest = tuple(each for each in instance.failed_trackers if (each.kind, each.name) not in lacking)
                yield replace(instance, failed_trackers=rest)
            else:
                yield instance

    def describe_closed_ports(self, closed: Mapping[str, tuple[InstanceTracker, ...]]) -> dict[str, str]:
        """The changed messages about the instances, if these ports of their masters are closed here."""
        before, self._closed_ports = self._closed_ports, closed
        changed = {name for name in before.keys() | closed.keys() if before.get(name) != closed.get(name)}
        return self._instance_messages(changed) if changed else {}

    def describe_forwarding(
        self, forwarding: Mapping[str, OwnForwarding], missing: Sequence[MissingForwarding]
    ) -> dict[str, str]:
        """The changed messages about the instances, if this director forwards this much."""
        changed = {name for name, _ in self._forwarding.items() ^ forwarding.items()}
        changed |= {entry.instance for entry in set(self._missing_forwarding) ^ set(missing)}
        self._forwarding, self._missing_forwarding = forwarding, missing
        return self._instance_messages(changed) if changed else {}

    def _forwarding_failures(self, instance: OtherInstance) -> Iterator[InstanceTracker]:
        if instance.state != "BACKUP":
            return  # see `_ipv6_failures`
        for entry in self._missing_forwarding:
            if entry.instance == instance.name and entry.is_certain:
                effect = f"it would not forward IPv{entry.version}"
                yield InstanceTracker(kind="sysctl", name=entry.sysctl, failure="is 0", detail=effect)

    def _instance_messages(self, changed: Iterable[str]) -> dict[str, str]:
        rows = {}
        for name, instance in self.instances.items():
            closed = self._closed_ports.get(name, ()) if compares_ports(instance) else ()
            if instance.state == "MASTER":  # the detail names the other director's program as that of the master
                closed = tuple(replace(failure, detail="") for failure in closed)
            added = (*self._ipv6_failures(instance), *self._forwarding_failures(instance), *closed)
            failed = (*(instance.failed_trackers or ()), *added)
            described = replace(instance, failed_trackers=failed) if added else instance
            if (own := self._forwarding.get(name)) is not None:
                described = replace(described, forwards=own.forwards, is_gateway=own.is_gateway)
            rows[name] = to_json(described)
        return _messages(INSTANCES, rows, changed)

    def clock_was_set(self, later: Micros) -> dict[str, str]:
        """The messages about the instances again, after the clock was stepped."""
        self.instances = {
            name: replace(instance, since=instance.since + later) for name, instance in self.instances.items()
        }
        return self._instance_messages(self.instances)

    def describe_servers(self, found: Iterable[list[str]]) -> dict[str, str]:
        """Describe the servers for the other directors.

        `found` has the protocol and address of each virtual server, then the same fields as `servers`.
        """
        servers = {name: [addresses, results] for name, addresses, results, *_ in found}
        if servers == self.servers:
            return {}
        before, self.servers = self.servers, servers
        changed = {name for name in before.keys() | servers.keys() if before.get(name) != servers.get(name)}
        return _messages(SERVERS, servers, changed)

    def describe_pools(self, health: Mapping[str, str]) -> dict[str, str]:
        """Describe whether this director can serve each virtual server."""
        before, self.pool_health = self.pool_health, health
        changed = {name for name, _ in before.items() ^ health.items()}
        return _messages(POOLS, health, changed) if changed else {}

    def describe_units(self, units: Sequence[OtherUnit]) -> dict[str, str]:
        """Describe the units of `run_unit`. An empty list also tells the others that this release reports them."""
        before, self._units = self._units, units
        return {} if units == before else {UNITS: pack(json.dumps([to_json(unit) for unit in units]))}

    def describe_settings(self, config: Config) -> dict[str, str]:
        """Describe the settings in which the directors must agree."""
        self._config = config
        self.pools = tuple(configured_pools(config))
        self.instance_pools = tuple(instance_pools(config))
        settings = {instance.name: settings_of_instance(instance) for instance in config.vrrp_instances}
        settings |= {
            f"vrrp_sync_group {group.name}": dict.fromkeys(group.members, "") for group in config.vrrp_sync_groups
        }
        settings |= {f"virtual_server {virtual.key}": settings_of_server(virtual) for virtual in config.virtual_servers}
        before, self.settings = self.settings, settings
        changed = {name for name in before.keys() | settings.keys() if before.get(name) != settings.get(name)}
        return _messages(SETTINGS, settings, changed)

    def describe_events(self, lines: Iterable[str]) -> dict[str, str]:
        """The same for the last events, oldest first. New ones are at the end."""
        known, self._events = self._events, dict.fromkeys(lines)
        new = [line for line in self._events if line not in known]
        topics = {self._topic(self._count + number) for number in range(len(new))}
        self._count += len(new)
        last = list(self._events)[-_EVENTS_PER_MESSAGE * (len(EVENTS) - 1) :]
        parts: dict[str, list[str]] = {}
        for number, line in enumerate(last, self._count - len(last)):
            parts.setdefault(self._topic(number), []).append(line)
        return {topic: pack(json.dumps(parts[topic])) for topic in topics if topic in parts}

    @staticmethod
    def _topic(number: int) -> str:
        return EVENTS[number // _EVENTS_PER_MESSAGE % len(EVENTS)]


def compares_ports(instance: OtherInstance) -> bool:
    """Whether it reports closed ports. A master does so only in maintenance, when its service may be stopped."""
    return instance.state == "BACKUP" or (instance.state == "MASTER" and instance.is_last_resort)


def describe_ports(ports: Mapping[str, object]) -> dict[str, str]:
    """All messages about the ports of this director, which are given by VIP. One that is too long is sent empty."""
    texts = _messages(PORTS, ports, ports)
    return dict.fromkeys(PORTS, "[]") | {
        topic: text for topic, text in texts.items() if len(text) <= MAX_MESSAGE_LENGTH
    }


def _messages(topics: tuple[str, ...], rows: Mapping[str, object], changed: Iterable[str]) -> dict[str, str]:
    """The messages that have these rows, by topic, if one of the names in `changed` belongs to them."""
    parts: dict[str, list[object]] = {topic_for(topics, name): [] for name in changed}
    for name, row in rows.items():
        if (topic := topic_for(topics, name)) in parts:
            parts[topic].append([name, row])
    return {topic: pack(json.dumps(found)) for topic, found in parts.items()}


def topic_for(topics: tuple[str, ...], name: str) -> str:
    """The topic that carries the row with this name."""
    return topics[crc32(name.encode(errors="replace")) % len(topics)]


def pack(text: str) -> str:
    """Compress a long text."""
    if len(text) < _COMPRESS_FROM:
        return text
    return _PACKED + b64encode(zlib.compress(text.encode(errors="replace"), 1)).decode()


def unpack(text: str) -> str:
    """Decompress a text, if it is packed. Raises ValueError if it is damaged, or longer than a message may be."""
    if not text.startswith(_PACKED):
        return text
    reader = zlib.decompressobj()
    try:
        content = reader.decompress(b64decode(text.removeprefix(_PACKED)), _MAX_UNPACKED_LENGTH)
    except zlib.error as error:
        raise ValueError(str(error)) from error
    if reader.unconsumed_tail:
        raise ValueError("too long")
    return content.decode(errors="replace")


def _describe(
    instance: InstanceSnapshot, to_epoch: Micros, sysctls: Iterable[str], *, is_isolated: bool
) -> OtherInstance:
    is_usual = instance.state in ("MASTER", "BACKUP") and instance.failover != "forced"
    failed = instance.failed_trackers
    failed += [InstanceTracker(kind="sysctl", name=name, failure="is 0") for name in sysctls]
    if is_isolated:
        failed.append(InstanceTracker(kind="interface", name=instance.interface, failure="gets no advertisements"))
    gateway = instance.track_gateway
    return OtherInstance(
        name=instance.name,
        state=instance.state,
        since=instance.since + to_epoch,
        priority=instance.effective_priority,
        addresses=tuple(address.ip for address in instance.addresses),
        problem="" if is_usual else obstacle(instance),
        failed_trackers=tuple(failed),
        sync_group=instance.sync_group,
        is_last_resort=bool(instance.gives_way),
        is_cut_off=bool(gateway and gateway.is_cut_off),
        is_replica=bool(instance.replica_checks),
    )

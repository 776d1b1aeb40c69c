"""Watches what this director forwards while others are connected, and compares that with their reports.

Each director reports the IP versions that it forwards, and whether it is known to be a gateway. The director that
lacks a version draws the conclusion. So a release that reports nothing causes no alarm.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import suppress
from functools import cache, partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.daemon.gateway_clients import has_routed_clients
from pyvrrp.kernel.child import in_child
from pyvrrp.kernel.forwarding import has_guest_bridge
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.kernel.throttle import CpuTimer, Throttle
from pyvrrp.observe.others import MissingForwarding, OtherDirector, OtherInstance
from pyvrrp.site.gateways import (
    configured_gateways,
    failover_groups,
    forwarded_versions,
    read_forwarding,
    switched_by_scripts,
)
from pyvrrp.site.script_texts import read_script

if TYPE_CHECKING:
    from pyvrrp.model.config import Config

_THROTTLE: Final = Throttle(factor=200, minimum=0.5, maximum=30.0)
"""The pause after reading the sysctls. `update` is called each second."""
_LISTEN_SECONDS: Final = 5.0
_LISTEN_PAUSE_SECONDS: Final = 30.0
"""A master listens for clients this often, but only while a backup forwards more or less than it does."""
_DISK_TIMEOUT_SECONDS: Final = 10.0


class OwnForwarding(NamedTuple):
    """What this director reports about one instance. The fields are those of `OtherInstance`."""

    forwards: tuple[int, ...]
    is_gateway: bool


class GatewayWatch:
    def __init__(self) -> None:
        self.own: dict[str, OwnForwarding] = {}
        """By instance."""
        self.missing: tuple[MissingForwarding, ...] = ()
        self._config: Config | None = None
        self._settings: dict[str, dict[int, str | None]] = {}
        """By instance: the result of `read_forwarding`."""
        self._with_clients: set[str] = set()
        """The instances through which clients have sent packets."""
        self._switched: set[str] | None = None
        """The result of `switched_by_scripts`; None until it is needed."""
        self._task: asyncio.Task[None] | None = None
        self._next_reading = self._next_listening = 0.0

    def configure(self, config: Config | None) -> None:
        self._config, self._switched = config, None
        self._next_reading = self._next_listening = 0.0
        if config is None:
            self.own, self.missing = {}, ()
        if self._task is not None:  # its result is outdated
            self._task.cancel()

    def update(self, instances: Mapping[str, OtherInstance], others: Sequence[OtherDirector] | None) -> None:
        """`instances`: those of this director. `others` is None while a director comes or goes."""
        config = self._config
        if config is None or time.monotonic() < self._next_reading:
            return
        timer = CpuTimer()
        self._read_settings(config)
        if others is not None:
            self._compare(config, instances, others)
        self._next_reading = time.monotonic() + _THROTTLE.pause(timer.seconds())

    def _read_settings(self, config: Config) -> None:
        read = cache(LinuxSysctls().read)
        self._settings = {instance.name: read_forwarding(instance, read) for instance in config.vrrp_instances}
        versions = {name: forwarded_versions(settings) for name, settings in self._settings.items()}
        gateways = set(self._with_clients)
        if any(versions.values()):
            with suppress(OSError):  # the devices cannot be listed
                gateways |= configured_gateways(config, has_guests=has_guest_bridge())
        self.own = {name: OwnForwarding(found, bool(found) and name in gateways) for name, found in versions.items()}

    def _compare(self, config: Config, instances: Mapping[str, OtherInstance], others: Sequence[OtherDirector]) -> None:
        addresses = {name: instance.addresses for name, instance in instances.items() if name in self.own}
        missing: list[MissingForwarding] = []
        doubtful: set[str] = set()
        for other in others:
            for name, theirs in other.counterparts(addresses).items():
                missing += self._find_missing(instances[name], theirs, other.address)
                if instances[name].state == "MASTER" and self._may_be_gateway(name, theirs):
                    doubtful.add(name)
        switched = self._switched
        self.missing = () if switched is None else tuple(entry for entry in missing if entry.instance not in switched)
        if self._task is not None and not self._task.done():
            return
        if missing and switched is None:
            self._task = asyncio.get_running_loop().create_task(self._read_scripts(config))
        elif doubtful and time.monotonic() >= self._next_listening:
            self._task = asyncio.get_running_loop().create_task(self._listen(config, doubtful))

    def _find_missing(self, ours: OtherInstance, theirs: OtherInstance, address: str) -> Iterator[MissingForwarding]:
        """A backup compares itself with its master. A master compares itself with each backup."""
        if not theirs.is_gateway or {ours.state, theirs.state} != {"MASTER", "BACKUP"}:
            return
        for version, sysctl in self._settings[ours.name].items():
            if sysctl is not None and version in (theirs.forwards or ()):
                has_clients = ours.name in self._with_clients
                yield MissingForwarding(
                    instance=ours.name, version=version, sysctl=sysctl, gateway=address, has_clients=has_clients
                )

    def _may_be_gateway(self, name: str, theirs: OtherInstance) -> bool:
        """Whether the directors differ in what they forward, and it is not known yet whether clients need that."""
        own = self.own[name]
        if theirs.forwards is None or name in self._with_clients:
            return False
        forwards_more = not set(own.forwards) <= set(theirs.forwards)
        forwards_less = not set(theirs.forwards) <= set(own.forwards)
        return (forwards_more and not own.is_gateway) or (forwards_less and theirs.is_gateway)

    async def _read_scripts(self, config: Config) -> None:
        try:
            find = partial(switched_by_scripts, config, cache(read_script))
            self._switched = await in_child(find, _DISK_TIMEOUT_SECONDS)
        except OSError:  # the disk hangs
            self._switched = set()

    async def _listen(self, config: Config, names: set[str]) -> None:
        for members in failover_groups(config):
            is_doubtful = any(member.name in names for member in members)
            if is_doubtful and await has_routed_clients(config, members, _LISTEN_SECONDS):
                self._with_clients.update(member.name for member in members)
        self._next_listening = time.monotonic() + _LISTEN_PAUSE_SECONDS

"""Watches what this director forwards while others are connected, and compares that with their reports.

Each director reports the IP versions that it forwards, and whether it is known to be a gateway. The director that
lacks a version draws the conclusion. So a release that reports nothing causes no alarm. Only if both are known to be a
gateway, and no takeover could correct the setting, is that more than a notice.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import replace
from functools import cache, partial
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.observe.others import MissingForwarding, OtherDirector, OtherInstance
from pyvrrp.site.gateways import GatewayLikelihood, forwarded_versions, has_uplink, read_forwarding, read_gateways
from pyvrrp.site.master_actions import MasterActions, master_actions
from pyvrrp.site.script_texts import read_script
from pyvrrp.time_units import SECOND

if TYPE_CHECKING:
    from pyvrrp.model.config import Config

_THROTTLE: Final = Throttle(factor=200, minimum=0.5, maximum=30.0)
"""The pause after reading the sysctls. `update` is called each second."""
_START_TIME: Final = 30 * SECOND
"""How long the units and scripts of a new master may need to switch forwarding on."""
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
        self._gateways: dict[str, GatewayLikelihood] = {}
        self._actions: dict[str, MasterActions] | None = None
        """What a takeover starts; None until it is needed."""
        self._task: asyncio.Task[None] | None = None
        self._next_reading = 0.0

    def configure(self, config: Config | None) -> None:
        self._config, self._actions, self._next_reading = config, None, 0.0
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
        self._gateways = read_gateways(config) if any(versions.values()) else {}
        self.own = {
            name: OwnForwarding(found, is_gateway=bool(found) and self._gateways[name] is GatewayLikelihood.YES)
            for name, found in versions.items()
        }

    def _compare(self, config: Config, instances: Mapping[str, OtherInstance], others: Sequence[OtherDirector]) -> None:
        addresses = {name: instance.addresses for name, instance in instances.items() if name in self.own}
        missing = [
            entry
            for other in others
            for name, theirs in other.counterparts(addresses).items()
            for entry in self._find_missing(instances[name], theirs, other.address)
        ]
        if missing:
            self._gateways = self._gateways or read_gateways(config)
            missing = [entry for entry in missing if self._gateways[entry.instance] >= GatewayLikelihood.MAYBE]
        if not missing:
            self.missing = ()
        elif self._actions is not None:
            self.missing = tuple(self._judge(config, instances, missing, self._actions))
        elif self._task is None or self._task.done():  # after a reload, the last result stays meanwhile
            self._task = asyncio.get_running_loop().create_task(self._read_scripts(config))

    def _find_missing(self, ours: OtherInstance, theirs: OtherInstance, address: str) -> Iterator[MissingForwarding]:
        """A backup compares itself with its master. A master compares itself with each backup."""
        if {ours.state, theirs.state} != {"MASTER", "BACKUP"}:
            return
        for version, sysctl in self._settings[ours.name].items():
            if sysctl is not None and version in (theirs.forwards or ()):
                yield MissingForwarding(
                    instance=ours.name, version=version, sysctl=sysctl, gateway=address, is_certain=theirs.is_gateway
                )

    def _judge(
        self,
        config: Config,
        instances: Mapping[str, OtherInstance],
        missing: Sequence[MissingForwarding],
        actions: Mapping[str, MasterActions],
    ) -> Iterator[MissingForwarding]:
        """Add what this director knows about itself."""
        with_uplink = config.groups_with(instance.name for instance in config.vrrp_instances if has_uplink(instance))
        routers = {name for group in with_uplink for name in group.member_names}
        now = time.time_ns() // 1000
        for entry in missing:
            name, ours = entry.instance, instances[entry.instance]
            if actions[name].enables_forwarding:
                continue
            has_started = ours.state == "MASTER" and now - ours.since > _START_TIME
            may_be_enabled = actions[name].may_start and not has_started and name not in routers
            is_certain = entry.is_certain and self._gateways[name] is GatewayLikelihood.YES and not may_be_enabled
            yield replace(entry, is_certain=is_certain)

    async def _read_scripts(self, config: Config) -> None:
        try:
            self._actions = await in_child(partial(master_actions, config, cache(read_script)), _DISK_TIMEOUT_SECONDS)
        except OSError:  # the disk hangs, so any script may start anything
            self._actions = master_actions(config, lambda path: None)

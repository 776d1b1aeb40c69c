"""Moves VIPs in a cloud, where gratuitous ARP moves nothing.

The supervisor starts a helper (`program`), sends it the addresses that this director must have, and keeps the state
that it reports.
"""

from __future__ import annotations

import os
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level
from pyvrrp.data_classes import frozen
from pyvrrp.kernel.process.child import wait_for
from pyvrrp.model.clouds import Cloud
from pyvrrp.observe.status import CloudSnapshot, CloudState
from pyvrrp.supervision.state_follower import StateFollower
from pyvrrp.time_units import Instant

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.processes.workers import Workers

# ---- Messages between the supervisor and the helper.


@frozen(kw_only=True)
class DesiredInstance:
    """The desired state of an instance in the cloud."""

    name: str
    cloud: Cloud
    addresses: tuple[tuple[str, str], ...]
    """The VIPs and their network devices."""
    master: bool
    since: Instant
    """Last change of the instance's state."""
    heard: int
    """While MASTER: it grows with each advertisement of another master, which may have moved the addresses."""


@frozen(kw_only=True)
class DesiredInstances:
    instances: tuple[DesiredInstance, ...]


# ---- The supervisor's side.

_LEVELS: Final = {CloudState.HERE: Level.NOTICE, CloudState.READY: Level.INFO, CloudState.LOST: Level.WARNING}


class CloudProcess(StateFollower):
    name, kind, prefix, snapshot = "cloud", Kind.CLOUD, "cloud: ", CloudSnapshot

    def __init__(self, workers: Workers, history: History, log: Log) -> None:
        super().__init__(workers, history, log)
        self._config: Config
        self._files = frozenset[str]()
        self._states: dict[tuple[str, str], CloudSnapshot] = {}

    @property
    def reports(self) -> dict[str, object]:
        """What is known of the addresses of all instances with `cloud`."""
        places = [
            (instance.name, address) for instance in self._desired_instances({}) for address, _ in instance.addresses
        ]
        return {"cloud": tuple(self._states[place] for place in places if place in self._states)}

    def configure(self, config: Config) -> None:
        """Use this configuration. The process exists only if it is needed."""
        self._config = config
        paths = sorted({instance.cloud.token_file or "" for instance in self._desired_instances({})})
        with suppress(OSError):  # the disk hangs
            self._files = frozenset(wait_for(lambda: list(map(_version, paths))))
        if not paths:
            self.stop()
        self.status_changed()

    def start_requirements(self, desired: DesiredInstances) -> frozenset[str]:
        """The token files. The helper reads them before it drops its privileges."""
        return self._files

    def desired(self, vrrp: VrrpSnapshot | None) -> DesiredInstances | None:
        instances = self._desired_instances({instance.name: instance for instance in vrrp.instances} if vrrp else {})
        return DesiredInstances(instances=instances) if instances else None

    def _desired_instances(self, states: dict[str, InstanceSnapshot]) -> tuple[DesiredInstance, ...]:
        return tuple(
            _desired_instance(instance, instance.cloud, states.get(instance.name))
            for instance in self._config.vrrp_instances
            if instance.cloud is not None
        )

    def reported(self, snapshot: CloudSnapshot) -> None:
        self._states[snapshot.instance, snapshot.address] = snapshot
        if snapshot.state in _LEVELS:
            self.happened(_LEVELS[snapshot.state], snapshot.instance, snapshot.text)
        else:
            text = f"{snapshot.address} {snapshot.state}"
            self.happened(Level.ERROR, snapshot.instance, text, snapshot.reason)


def _desired_instance(instance: VrrpInstance, cloud: Cloud, state: InstanceSnapshot | None) -> DesiredInstance:
    return DesiredInstance(
        name=instance.name,
        cloud=cloud,
        addresses=tuple((str(address), device) for address, device in instance.cloud_addresses),
        master=state is not None and state.is_master,
        since=0 if state is None else state.since,
        heard=state.stats.advert_rcvd if state is not None and state.is_master else 0,
    )


def _version(path: str) -> str:
    """It changes when the file changes."""
    try:
        status = os.stat(path)
    except OSError:
        return path
    return f"{path} {status.st_ino} {status.st_mtime_ns}"

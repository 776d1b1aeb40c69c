"""The IPVS synchronization daemon of the kernel (lvs_sync_daemon), which follows a VRRP instance.

It runs as master while the instance is MASTER, and as backup otherwise. The vrrp worker controls it, because it knows
of a change first, and runs with or without virtual servers.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import suppress
from dataclasses import replace

from pyvrrp.core.lvs.ipvs_settings import SyncRole, plan_sync
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.model.config import Config
from pyvrrp.model.globals import SyncDaemon
from pyvrrp.model.vrrp import State
from pyvrrp.workers.sync_device import SyncDeviceWatch

_ENDED = frozenset({State.STOP.name, State.DELETED.name})


def sync_daemon_of(config: Config) -> SyncDaemon | None:
    """The synchronization daemon that follows an instance, with its id; None if there is none."""
    sync = config.global_defs.ipvs.lvs_sync_daemon if config.global_defs.ipvs else None
    instance = next((i for i in config.vrrp_instances if sync and sync.instance == i.name), None)
    if sync is None or instance is None:
        return None
    return sync if sync.id is not None else replace(sync, id=instance.virtual_router_id)


class IpvsSync:
    def __init__(self, ipvs: LinuxIpvs, log: Callable[[Level, str], None]) -> None:
        self._ipvs = ipvs
        self._log = log
        self._daemon: SyncDaemon | None = None
        self._role: SyncRole | None = None
        """The role in which it should run; None: it should not run."""
        self._problem = ""
        self._device: SyncDeviceWatch | None = None

    def watch_device(self, namespace: str | None) -> None:
        """Notice when the device is created again. `namespace`: the path of the network namespace of IPVS."""
        self._device = SyncDeviceWatch(self._ipvs, namespace, self._log)

    def watch(self) -> None:
        """Notice when the kernel loads IPVS. It cannot unload it while a synchronization daemon runs."""
        with suppress(KernelError):  # the next change of state retries anyway
            asyncio.get_running_loop().add_reader(self._ipvs.watch(self._ipvs_changed), self._ipvs.read)

    def _ipvs_changed(self, gone: KernelError | None) -> None:
        if gone is None and self._problem:
            self._apply()

    def configure(self, daemon: SyncDaemon | None) -> None:
        if daemon != self._daemon:
            self._daemon = daemon
            if self._role is not None:
                self._apply()

    def state_changed(self, instance: str, state: str) -> None:
        if self._daemon is not None and instance == self._daemon.instance:
            before, role = self._role, SyncRole.MASTER if state == State.MASTER.name else SyncRole.BACKUP
            self._role = None if state in _ENDED else role
            if self._role is None or self._role is not before or self._problem:
                self._apply()

    def _apply(self) -> None:
        """Start what should run, and stop all others.

        An error is logged once. The next change of state retries, and so does the loading of IPVS.
        """
        wanted = {self._role: self._daemon} if self._role is not None and self._daemon is not None else {}
        try:
            self._ipvs.ready()
            refused = self._ipvs.apply(plan_sync(wanted, self._ipvs.settings().daemons))
            problem = "; ".join(str(error) for _, error in refused)
        except KernelError as error:
            problem = str(error)
        if problem and problem != self._problem:
            self._log(Level.ERROR, f"IPVS: connections are not synchronised: {problem}")
        elif self._role is not None and not problem:
            self._log(Level.INFO, f"IPVS: connection synchronisation runs as {self._role.name.lower()}")
        self._problem = problem
        if self._device is not None:
            self._device.follow(wanted)

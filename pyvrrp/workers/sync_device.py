"""Restarts the synchronization daemons of IPVS (lvs_sync_daemon) after their device was created again.

The kernel binds them to the index and the address that the device has at their start. After the deletion of the device,
it still lists them, but they send and receive nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from typing import Final, NamedTuple

from pyvrrp.core.lvs.ipvs_settings import SyncRole, plan_sync
from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.rtnetlink import dump_addresses
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.netns import visit
from pyvrrp.model.globals import SyncDaemon

_POLL_SECONDS: Final = 1.0
"""A poll is one system call. A monitor would get a message for each VIP of a takeover."""


class _Device(NamedTuple):
    number: int
    """Its index; 0 if it does not exist."""
    has_address: bool


def _interfaces(daemons: Mapping[SyncRole, SyncDaemon]) -> set[str]:
    return {daemon.interface for daemon in daemons.values()}


class SyncDeviceWatch:
    def __init__(self, ipvs: LinuxIpvs, namespace: str | None, log: Callable[[Level, str], None]) -> None:
        """`namespace`: the path of the network namespace of IPVS."""
        self._ipvs = ipvs
        self._namespace = namespace
        self._log = log
        self._netlink: Netlink | None = None
        self._wanted: Mapping[SyncRole, SyncDaemon] = {}
        self._bound: _Device | None = None
        """The device at the start of the daemons. None until it has been read."""
        self._problem = ""
        self._timer: asyncio.TimerHandle | None = None

    def follow(self, wanted: Mapping[SyncRole, SyncDaemon]) -> None:
        """The caller has started these daemons, which have the same device. Without any, the watch ends."""
        if _interfaces(wanted) != _interfaces(self._wanted):
            self._bound = None
        self._wanted = wanted
        if self._timer is not None:
            self._timer.cancel()
        if wanted:
            self._poll()
        elif self._netlink is not None:
            self._netlink.close()
            self._netlink = None

    def _poll(self) -> None:
        self._timer = asyncio.get_running_loop().call_later(_POLL_SECONDS, self._poll)
        daemon = next(iter(self._wanted.values()))
        try:
            device = self._read_device(daemon)
        except KernelError:  # the worker reports a missing namespace
            return
        if device is None:
            return
        if self._bound is None or device == self._bound:
            self._bound = device
        elif not device.number:
            self._warn(f"the interface {daemon.interface} has been deleted")
            self._bound = device
        elif self._restart(daemon.interface):
            self._bound = device

    def _read_device(self, daemon: SyncDaemon) -> _Device | None:
        """None while the kernel's network lock is busy."""
        if self._netlink is None:
            with visit(self._namespace):
                self._netlink = Netlink(NETLINK_ROUTE)
        index = self._netlink.device_index(daemon.interface)
        if not index:
            return _Device(0, has_address=False)
        if self._bound == _Device(index, has_address=True):
            return self._bound
        if (entries := network_lock.ask(partial(dump_addresses, self._netlink, index), None)) is None:
            return None
        version = 4 if daemon.group is None else daemon.group.version
        own = (entry for entry in entries if entry.index == index)
        return _Device(index, any(entry.usable and entry.address.version == version for entry in own))

    def _restart(self, interface: str) -> bool:
        """Returns False if it must be tried again, for example because the device is still down."""
        with suppress(KernelError):  # without IPVS, the worker starts the daemons when the module is loaded
            self._ipvs.ready()
            stops = plan_sync({}, self._ipvs.settings().daemons)
            if refused := self._ipvs.apply([*stops, *plan_sync(self._wanted, {})]):
                self._warn("; ".join(str(error) for _, error in refused))
                return False
            self._problem = ""
            self._log(Level.NOTICE, f"IPVS: connection synchronisation has started again on {interface}")
        return True

    def _warn(self, problem: str) -> None:
        if problem != self._problem:
            self._problem = problem
            self._log(Level.WARNING, f"IPVS: connections are not synchronised: {problem}")

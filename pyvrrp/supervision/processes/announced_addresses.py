"""Renews the addresses of `announce` while the checkers worker cannot, because it starts or reloads.

That can take longer than their lifetime, with very many servers or a slow disk. IPVS serves the clients meanwhile.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from contextlib import closing
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.kernel.devices.expiring_addresses import ExpiringAddresses
from pyvrrp.kernel.netns import namespace_path, visit
from pyvrrp.model.config import Config
from pyvrrp.runtime.log import Log, log_refused

_POLL_SECONDS: Final = 1.0
_LIMIT_SECONDS: Final = 60.0
"""Nobody checks the real servers meanwhile. After this time, other directors should get the clients."""


class AnnouncedAddresses:
    def __init__(self, loop: asyncio.AbstractEventLoop, log: Log, is_unattended: Callable[[], bool]) -> None:
        """`is_unattended` returns whether the checkers worker is missing, starts or reloads."""
        self._loop = loop
        self._log = log
        self._is_unattended = is_unattended
        self._config = Config()
        self._attended_at = loop.time()
        self._has_given_up = False
        self._timer: asyncio.TimerHandle | None = None

    def configure(self, config: Config) -> None:
        self._config = config
        if self._timer is not None:
            self._timer.cancel()
            self._timer = None
        else:
            self._attended_at = self._loop.time()
        if any(virtual.announce for virtual in config.virtual_servers):
            self._timer = self._loop.call_later(0, self._poll)

    def _poll(self) -> None:
        self._timer = self._loop.call_later(_POLL_SECONDS, self._poll)
        if not self._is_unattended():
            self._attended_at, self._has_given_up = self._loop.time(), False
        elif self._loop.time() - self._attended_at < _LIMIT_SECONDS:
            self._renew()
        elif not self._has_given_up:
            self._has_given_up = True
            text = f"the checkers worker is not ready after {_LIMIT_SECONDS:.0f} s"
            self._log(Level.ERROR, f"{text}: the addresses of announce expire, and routers use other directors")

    def _renew(self) -> None:
        ipvs = self._config.global_defs.ipvs
        wanted = dict.fromkeys(address for virtual in self._config.virtual_servers for address in virtual.announce)
        try:
            with visit(namespace_path(ipvs.net_namespace_ipvs if ipvs else None)):
                addresses = ExpiringAddresses()
            with closing(addresses):
                log_refused(self._log, addresses.renew_overdue(list(wanted)))
        except (KernelError, OSError) as error:
            self._log(Level.ERROR, f"cannot renew the addresses of announce: {reason_of(error)}")

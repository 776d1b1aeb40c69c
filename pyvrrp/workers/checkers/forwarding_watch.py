"""Watches whether the kernel forwards the answers of real servers behind NAT, for `track_virtual_servers`."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Callable, Mapping
from contextlib import suppress
from typing import Final

from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.errors import KernelError
from pyvrrp.kernel.netlink import Monitor
from pyvrrp.kernel.netns import visit
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.workers.checkers.ip_forwarding import unforwarded_pools

_RTNLGRP_IPV4_NETCONF: Final = 24
_RTNLGRP_IPV6_NETCONF: Final = 25
_DEBOUNCE_SECONDS: Final = 0.2
"""One sysctl can cause a message for each device."""


class ForwardingWatch:
    """Calls `changed` with the virtual servers that lack forwarding, each with the sysctl. Raises KernelError."""

    def __init__(
        self, balancer: Balancer, namespace: str | None, changed: Callable[[Mapping[ServiceKey, str]], None]
    ) -> None:
        self._balancer, self._namespace, self._changed = balancer, namespace, changed
        self._reported: Mapping[ServiceKey, str] = {}
        self._is_scheduled = False
        groups = 1 << (_RTNLGRP_IPV4_NETCONF - 1) | 1 << (_RTNLGRP_IPV6_NETCONF - 1)
        with visit(namespace):
            self._monitor = Monitor(socket.NETLINK_ROUTE, groups)
        asyncio.get_running_loop().add_reader(self._monitor.fileno(), self._read)

    def _read(self) -> None:
        self._monitor.read()  # the messages only cause a look at the sysctls, so their sender does not matter
        self.check_soon()

    def check_soon(self) -> None:
        if not self._is_scheduled:
            self._is_scheduled = True
            asyncio.get_running_loop().call_later(_DEBOUNCE_SECONDS, self._check)

    def _check(self) -> None:
        self._is_scheduled, found = False, self._reported
        with suppress(KernelError), visit(self._namespace):  # `ipvs_problem` reports a namespace that is gone
            found = unforwarded_pools(self._balancer)
        if found != self._reported:
            self._reported = found
            self._changed(found)

"""Watches the addresses of this machine, for ha_suspend, for bind_if, and for directors that are real servers."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from typing import Final

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.net import Address

_DEBOUNCE_SECONDS: Final = 0.1
"""Seconds until the rest of a burst of changes is read."""


class LocalAddresses:
    """Calls `changed` with the addresses of each device, at the start and after each change."""

    def __init__(self, changed: Callable[[Mapping[str, tuple[Address, ...]]], None]) -> None:
        self._changed = changed
        self._links = LinuxLinks()
        self._devices: dict[str, frozenset[Address]] = {}
        self._reported: dict[str, frozenset[Address]] | None = None
        self._descriptor: int | None = None

    def begin(self) -> None:
        self._devices = {name: frozenset(facts.addresses) for name, facts in self._links.dump().items()}
        self._descriptor = self._links.watch(self._device_changed, lambda device, address: None)
        asyncio.get_running_loop().add_reader(self._descriptor, self._read)
        self._report()

    def close(self) -> None:
        if self._descriptor is not None:
            asyncio.get_running_loop().remove_reader(self._descriptor)
            self._descriptor = None
        self._links.close()

    def _device_changed(self, name: str, facts: InterfaceFacts | None) -> None:
        self._devices[name] = frozenset(() if facts is None else facts.addresses)

    def _read(self) -> None:
        if self._links.read():
            asyncio.get_running_loop().call_later(_DEBOUNCE_SECONDS, self._catch_up)
        self._report()

    def _catch_up(self) -> None:
        if self._descriptor is not None:
            self._links.catch_up()
            self._report()

    def _report(self) -> None:
        found = {name: addresses for name, addresses in self._devices.items() if addresses}
        if found != self._reported:
            self._reported = found
            self._changed({name: tuple(sorted(addresses, key=str)) for name, addresses in found.items()})

"""Finds out whether an address belongs to a container or a virtual machine on this machine."""

from __future__ import annotations

from collections.abc import Collection
from contextlib import closing
from functools import cached_property
from ipaddress import ip_address
from typing import Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel.devices.rtnetlink import device_index
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.routes.route_lookups import find_route

_VIRTUAL: Final = frozenset({"veth", "netkit", "tun", "bridge"})


class Containers:
    """The packed addresses of neighbors on virtual devices. It asks the kernel once for each address."""

    def __init__(self, shared: Collection[str]) -> None:
        """`shared`: the devices of VRRP. They lead to other machines, also if this director is a container itself."""
        self._shared = shared
        self._known: dict[bytes, bool] = {}

    @cached_property
    def _devices(self) -> set[int]:
        with closing(LinuxVmacs()) as vmacs:
            devices = vmacs.dump().values()
        virtual = {device.index for device in devices if device.kind in _VIRTUAL and device.mac}
        with_uplink = {device.master for device in devices if device.index not in virtual}
        return virtual.difference(with_uplink, map(device_index, self._shared))

    def __contains__(self, address: object) -> bool:
        assert isinstance(address, bytes)
        if address not in self._known:
            try:
                device, gateway = find_route(ip_address(address)) if self._devices else (0, None)
                self._known[address] = gateway is None and device in self._devices
            except KernelError:  # there is no route
                self._known[address] = False
        return self._known[address]

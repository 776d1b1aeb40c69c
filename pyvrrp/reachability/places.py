"""Where the search for a split brain asks for a VIP."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from contextlib import closing
from ipaddress import ip_address
from typing import Final, NamedTuple

from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.net import Place

MAX_PROBES: Final = 250
"""Maximum number of addresses that are probed."""


class Master(NamedTuple):
    """What the search needs to know of an instance that is MASTER."""

    name: str
    interface: str
    virtual_router_id: int
    source_address: str | None
    vips: Sequence[tuple[str, str]]
    """The device and the address of each VIP that is present."""


def places_of(masters: Iterable[Master]) -> dict[Place, str]:
    """Return the VIPs, each with the name of its instance. Raises KernelError."""
    with closing(LinuxVmacs()) as links:
        parents = {name: link.parent for name, link in links.dump().items() if link.kind in list(DeviceKind)}
    return {
        (parents.get(device, device), ip_address(address)): master.name
        for master in masters
        for device, address in master.vips
    }

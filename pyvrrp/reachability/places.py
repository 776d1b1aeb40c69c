"""Where the search for a split brain asks for a VIP."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import closing
from ipaddress import ip_interface
from typing import Any, Final

from pyvrrp.kernel.vmacs import LinuxVmacs
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.net import Place

MAX_PROBES: Final = 250
"""Maximum number of addresses that are probed."""


def places_of(vips: Mapping[str, Iterable[Mapping[str, Any]]]) -> dict[Place, str]:
    """Return the VIPs that are present, each with the name of its instance. Raises KernelError.

    `vips` has the fields of each `AddressSnapshot`, by instance.
    """
    with closing(LinuxVmacs()) as links:
        parents = {name: link.parent for name, link in links.dump().items() if link.kind in list(DeviceKind)}
    return {
        (parents.get(address["dev"], address["dev"]), ip_interface(address["address"]).ip): instance
        for instance, addresses in vips.items()
        for address in addresses
        if address["present"]
    }

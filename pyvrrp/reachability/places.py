"""Where the search for a split brain asks for a VIP."""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from contextlib import closing
from ipaddress import ip_interface
from typing import Any, Final, TypeAlias

from pyvrrp.kernel.vmacs import LinuxVmacs
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.net import Address

MAX_PROBES: Final = 250
"""Maximum number of addresses that are probed."""

Place: TypeAlias = tuple[str, Address]
"""A network device, and a VIP that its network knows."""
Instance: TypeAlias = Mapping[str, Any]
"""The snapshot of an instance, as JSON."""


def places_of(masters: Iterable[Instance]) -> dict[Place, str]:
    """Return the VIPs that these instances have now, with the name of each instance. Raises KernelError."""
    with closing(LinuxVmacs()) as links:
        parents = {name: link.parent for name, link in links.dump().items() if link.kind in list(DeviceKind)}
    return {
        (parents.get(address["dev"], address["dev"]), ip_interface(address["address"]).ip): master["name"]
        for master in masters
        for address in master["addresses"]
        if address["present"]
    }

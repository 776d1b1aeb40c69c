"""A network device as the kernel describes it. Processes that need no configuration import it too."""

from __future__ import annotations

from pyvrrp.data_classes import frozen


@frozen
class FoundDevice:
    """A network device that exists."""

    index: int
    kind: str
    """Type of the device: ``macvlan``. Empty for hardware."""
    parent: str
    mode: str
    """Mode of a macvlan or ipvlan."""
    mac: bytes
    group: int = 0
    master: int = 0
    """Index of the bond, bridge or VRF that the device belongs to; 0 if there is none."""
    mtu: int = 1500

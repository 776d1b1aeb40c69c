"""Former names of `pyvrrp.daemon.stray_addresses`."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyvrrp.core.vrrp.own_or_virtual import counts_as_leftover
from pyvrrp.kernel.timer import monotonic

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine
    from pyvrrp.model.addresses import VirtualAddress


def is_leftover(machine: Machine, address: VirtualAddress, *, since_start: bool) -> bool | None:
    """`counts_as_leftover` at the present time."""
    return counts_as_leftover(monotonic(), machine, address, since_start=since_start)

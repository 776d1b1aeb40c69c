"""The module `pyvrrp.reachability.transit` of version 0.14.0, which listened for the clients of a gateway."""

from __future__ import annotations

import socket
import time
from collections.abc import Collection
from contextlib import closing
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import KernelError
from pyvrrp.kernel import bpf
from pyvrrp.kernel.forwarding import is_guest_bridge
from pyvrrp.kernel.packet_socket import PacketSocket
from pyvrrp.kernel.route_lookups import find_route
from pyvrrp.released.wire_probes import addresses_of

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.net import Address

_MAX_FRAMES: Final = 5000
"""The limit for the work on a busy machine."""
_HEADERS_ONLY: Final[bpf.Instruction] = (bpf.RETURN, 0, 0, 64)


def has_transit(config: Config, devices: Collection[str], seconds: float) -> bool:
    """Whether a packet for another machine arrives on one of the devices within this time. Raises OSError."""
    services = [key for virtual in config.virtual_servers for key in virtual.services()]
    if any(key.endpoint is None for key in services):
        return False  # with a firewall mark, IPVS can take packets for any address
    # IPVS has its own rules: it takes the packets for virtual servers, and `doctor` knows what NAT needs.
    ignored_targets = {*config.vips, *(key.endpoint.address for key in services if key.endpoint is not None)}
    real_servers = {real.endpoint.address for virtual in config.virtual_servers for real in virtual.real_servers}
    end, count = time.monotonic() + seconds, 0
    with closing(PacketSocket([_HEADERS_ONLY], is_filter_optional=True)) as line:
        while count < _MAX_FRAMES and line.wait(end - time.monotonic()):
            for frame in line.receive():
                count += 1
                if not frame.is_for_this_device or frame.device not in devices:
                    continue
                addresses = addresses_of(frame.data)
                if addresses is None or addresses[0] in real_servers or addresses[1] in ignored_targets:
                    continue
                if _is_other_machine(addresses[1]):
                    return True
                ignored_targets.add(addresses[1])
            if time.monotonic() >= end:
                break
    return False


def _is_other_machine(address: Address) -> bool:
    if address.is_multicast or address.is_link_local or address.is_reserved:  # the last includes 255.255.255.255
        return False
    try:
        device = socket.if_indextoname(find_route(address)[0])
    except (KernelError, OSError):  # there is no route
        return False
    return device != "lo" and not is_guest_bridge(device)

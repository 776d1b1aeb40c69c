"""Small valid parts of a configuration and of a status."""

from __future__ import annotations

from ipaddress import IPv4Address, IPv4Interface
from pathlib import Path

from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.tracked import BfdInstance
from pyvrrp.model.vrrp import VrrpInstance

VRRP_INSTANCE = VrrpInstance(
    name="A",
    interface="eth0",
    virtual_router_id=51,
    virtual_ipaddress=(VirtualAddress(interface=IPv4Interface("192.0.2.10/24"), dev="eth1"),),
)
BFD_INSTANCE = BfdInstance(name="B", neighbor_ip=IPv4Address("192.0.2.126"))
VIRTUAL_SERVER = VirtualServer(key=ServiceKey.of(Endpoint(IPv4Address("192.0.2.10"), 80), Protocol.TCP))


def alive(pid: int) -> bool:
    """Whether a process runs. A zombie does not."""
    try:
        return "State:\tZ" not in Path(f"/proc/{pid}/status").read_text()
    except (FileNotFoundError, ProcessLookupError):
        return False

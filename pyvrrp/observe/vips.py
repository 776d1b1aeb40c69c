"""Turns instances and their ports (`ports`) into the VIPs that `pyvrrp.checkers.ask` tests."""

from __future__ import annotations

from collections.abc import Iterable

from pyvrrp.checkers.ask.answers import Place, Port, Vip
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe import ports


def place_of(port: ports.Port) -> Place:
    """Convert a port that `ports.find_ports` has found."""
    return port.address, Port(port.number, port.protocol)


class VipMaker:
    def __init__(self, config: Config) -> None:
        self.virtual = config.vips
        """The VIPs of all instances, for the parameter `virtual` of `ask`."""
        self._balanced: dict[tuple[Address, int, str], frozenset[Address]] = {}
        """The virtual servers on VIPs, with their NAT real servers."""
        for server in config.virtual_servers:
            places = server.real_servers.places()
            nat = frozenset(endpoint.address for endpoint, real in places if real.forwarding is Forwarding.NAT)
            for key in server.services():
                if key.endpoint is not None and key.protocol is not None and key.endpoint.address in self.virtual:
                    self._balanced[key.endpoint.address, key.endpoint.port, key.protocol.name.lower()] = nat

    def _with_servers(self, address: Address, port: Port) -> Port:
        """Add to a port whether it is a virtual server."""
        for_all_ports = self._balanced.get((address, 0, port.protocol))
        nat = self._balanced.get((address, port.number, port.protocol), for_all_ports)
        return Port(port.number, port.protocol, is_virtual_server=nat is not None, nat_servers=nat or frozenset())

    def vips(self, instance: VrrpInstance, wanted: Iterable[Place], *, is_here: bool) -> list[Vip]:
        """Return all VIPs of the instance, with the ports that are `wanted` on each. `is_here`: it is MASTER."""
        by_address: dict[Address, set[Port]] = {}
        for address, port in wanted:
            by_address.setdefault(address, set()).add(self._with_servers(address, port))
        return [
            Vip(
                address=vip.interface,
                device=vip.dev,
                interface=instance.interface or vip.dev,
                is_here=is_here,
                ports=tuple(sorted(by_address.get(vip.address, ()))),
            )
            for vip in {vip.address: vip for vip in instance.addresses}.values()
        ]

"""Turns instances and their ports (`ports`) into the VIPs that `pyvrrp.checkers.ask` asks."""

from __future__ import annotations

from collections.abc import Iterable

from pyvrrp.checkers.ask.answers import Port, Vip
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe import ports


class VipMaker:
    def __init__(self, config: Config) -> None:
        self.virtual = frozenset(vip.address for instance in config.vrrp_instances for vip in instance.addresses)
        """The VIPs of all instances, for the parameter `virtual` of `ask`."""
        self._balanced: dict[tuple[Address, int, str], frozenset[Address]] = {}
        """The virtual servers on VIPs, with their NAT real servers."""
        for server in config.virtual_servers:
            places = server.real_servers.places()
            nat = frozenset(endpoint.address for endpoint, real in places if real.forwarding is Forwarding.NAT)
            for key in server.services():
                if key.endpoint is not None and key.protocol is not None and key.endpoint.address in self.virtual:
                    self._balanced[key.endpoint.address, key.endpoint.port, key.protocol.name.lower()] = nat

    def port(self, address: Address, number: int, protocol: str) -> Port:
        nat = self._balanced.get((address, number, protocol), self._balanced.get((address, 0, protocol)))
        return Port(number, protocol, is_virtual_server=nat is not None, nat_servers=nat or frozenset())

    def found(self, instance: VrrpInstance, found: Iterable[ports.Port], *, is_here: bool) -> list[Vip]:
        """All VIPs of the instance, with the ports that `ports.find_ports` has found. `is_here`: it is MASTER."""
        return self.vips(instance, ((port.address, port.number, port.protocol) for port in found), is_here=is_here)

    def named(self, instance: VrrpInstance, named: Iterable[Port], *, is_here: bool) -> list[Vip]:
        """All VIPs of the instance, each with these ports."""
        wanted = ((vip.address, port.number, port.protocol) for port in named for vip in instance.addresses)
        return self.vips(instance, wanted, is_here=is_here)

    def vips(self, instance: VrrpInstance, wanted: Iterable[tuple[Address, int, str]], *, is_here: bool) -> list[Vip]:
        """All VIPs of the instance. `wanted`: the address, the number and the protocol of each port."""
        by_address: dict[Address, set[Port]] = {}
        for address, number, protocol in wanted:
            by_address.setdefault(address, set()).add(self.port(address, number, protocol))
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

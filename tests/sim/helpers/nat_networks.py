"""The switches and routers around the site of `nat_histories`, and the ARP packets that the switch ports count."""

from __future__ import annotations

from bisect import bisect_right
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from ipaddress import ip_address

from pyvrrp.core.vrrp.messages import DefaultGatewaysFound, Event
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.gateway_probes import GatewayProbes
from pyvrrp.tools.simulate.topology import Port
from pyvrrp.tools.simulate.world import World

ROUTERS = {4: ip_address("192.0.2.253"), 6: ip_address("2001:db8:1::253")}
"""For a default route that comes with the VIP."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Surroundings:
    drops_probes_on: tuple[str, ...] = ()
    """The interfaces whose switch drops ARP packets from 0.0.0.0."""
    route_from: str = ""
    """What gives only the master a default route: virtual_routes or notify_master."""
    router_ignores_directors: bool = False
    """Their own addresses are outside its network."""
    standby_seconds: float = 0
    """The active router shares the fate of the master's interface. After this time, a standby router replaces it."""


USUAL = Surroundings()
NETWORKS = {
    "switches drop probes": Surroundings(drops_probes_on=("eth0", "eth1")),
    "front switch drops probes": Surroundings(drops_probes_on=("eth0",)),
    "inner switch drops probes": Surroundings(drops_probes_on=("eth1",)),
    "virtual_routes": Surroundings(route_from="virtual_routes"),
    "virtual_routes, deaf router": Surroundings(route_from="virtual_routes", router_ignores_directors=True),
    "notify_master": Surroundings(route_from="notify_master"),
    "notify_master, deaf router": Surroundings(route_from="notify_master", router_ignores_directors=True),
}
STANDBY_ROUTERS = {"VRRP": Surroundings(standby_seconds=3.6), "HSRP": Surroundings(standby_seconds=10)}


class SurroundedProbes(GatewayProbes):
    """The questions of `track_gateway` in these surroundings."""

    def __init__(self, world: World, seed: int, surroundings: Surroundings, family: int) -> None:
        super().__init__(world, seed, self._report)
        self._surroundings = surroundings
        self._router = ROUTERS[family]
        self._arp_times: dict[Port, list[Micros]] = defaultdict(list)

    def count_announcements(self, director: Director, vips: Iterable[VirtualAddress], repeat: int) -> None:
        for vip in vips:
            self._count((director.name, vip.dev), repeat)

    def arp_peak(self, since: Micros, *, shares_port: bool = False) -> int:
        """Return the most packets that one switch port has got in a second."""
        by_port: dict[object, list[Micros]] = defaultdict(list)
        for (name, device), times in self._arp_times.items():
            by_port[name if shares_port else (name, device)] += (at for at in times if at >= since)
        return max((_most_in_a_second(sorted(times)) for times in by_port.values()), default=0)

    def _count(self, port: Port, packets: int = 1) -> None:
        if self._world.network.can_send(port):
            self._arp_times[port] += [self._world.now] * packets

    def _report(self, director: Director, event: Event) -> None:
        if isinstance(event, DefaultGatewaysFound) and self._surroundings.route_from:
            event = DefaultGatewaysFound(event.at, event.interface, (self._router,) if director.held else ())
        self._world._report_probe(director, event)

    def _ask(self, port: Port, address: Address) -> Iterator[tuple[str, Micros | None]]:
        self._count(port)
        network, directors = self._world.network, self._world.directors
        is_vip = address in directors[port[0]].virtual
        if is_vip and address.version == 4 and port[1] in self._surroundings.drops_probes_on:
            return
        if not is_vip and self._surroundings.router_ignores_directors:
            return
        for name, device in network.neighbors(port):
            if directors[name].has_address(device, address) and network.path(port, (name, device)):
                self._count((name, device))
        yield from super()._ask(port, address)


def _most_in_a_second(times: list[Micros]) -> int:
    return max((bisect_right(times, at + SECOND) - number for number, at in enumerate(times)), default=0)

"""Directors with `track_gateway` between a router and a server, without a kernel.

A port has the name of its machine and the number of its network: `a0` is in front, and `a1` is on the servers' side.
`r0` is the router's port. The client and the server believe the last gratuitous ARP that has reached them.
"""

from __future__ import annotations

from ipaddress import ip_address

from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp import messages
from pyvrrp.core.vrrp.gateway_tracker import ANSWER_TIME
from pyvrrp.core.vrrp.router import Router
from pyvrrp.model.config import Config
from pyvrrp.time_units import SECOND
from tests.conformance.helpers.play import instance, us, vip

ROUTER = ip_address("192.0.2.254")
FRONT = "eth0", ip_address("192.0.2.100")
INSIDE = "eth1", ip_address("10.0.0.254")
STEP = ANSWER_TIME


def nat_instance(**changes):
    """As `pyvrrp init --gateway` writes it."""
    fields = {
        "version": 3,
        "advert_int": us(0.2),
        "down_timer_adverts": 15,
        "preempt": False,
        "track_gateway": True,
        "virtual_ipaddress_excluded": (vip("10.0.0.254/24", "eth1"),),
    }
    return instance(**fields | changes)


def nat_config(**changes) -> Config:
    return Config(vrrp_instances=(nat_instance(**changes),))


class ProbingDirector:
    def __init__(self, site: NatSite, name: str, config: Config) -> None:
        self.site, self.name, self.config = site, name, config
        self.is_running = False
        self.held: set = set()
        self.announced: set = set()
        self.down: set[str] = set()
        self.logs: list[str] = []
        self.states: list[str] = []
        self.questions = 0
        self.announcements = 0

    def start(self, previous=None, *, handed_over: bool = False) -> None:
        self.router = Router(self.config)
        masters = frozenset() if previous is None else self.router.adopt(previous, still_runs=handed_over)
        self.is_running = True
        self._next_round, self._number, self._answers = self.site.now, 0, None
        for device in ("eth0", "eth1"):
            self.set_link(device, up=True)
        self.handle(messages.Started(self.site.now, masters))

    def set_link(self, device: str, *, up: bool) -> None:
        self.down = self.down - {device} if up else self.down | {device}
        address = ip_address("192.0.2.1" if device == "eth0" else "10.0.0.1") + "abc".index(self.name)
        facts = messages.InterfaceFacts(2 + int(device[-1]), up, bytes(6), (address,))
        self.handle(messages.InterfaceChanged(self.site.now, device, facts))

    def reload(self, config: Config) -> None:
        self.handle(messages.Reconfigured(self.site.now, config))

    def lose_power(self) -> None:
        self.is_running = False
        self.held.clear()

    @property
    def view(self):
        return self.router.snapshot().instances[0]

    def handle(self, event) -> None:
        for action in self.router.handle(event):
            match action:
                case messages.AddAddresses():
                    self.held |= {(each.dev, each.address) for each in action.addresses}
                case messages.RemoveAddresses():
                    self.held -= {(each.dev, each.address) for each in action.addresses}
                case messages.SendAdvert() | messages.SendGratuitousArps():
                    self.site.packets.append((self.name, action))
                case messages.ReportTransition():
                    self.states.append(action.transition.new)
                case Log():
                    self.logs.append(action.text)

    def step(self) -> None:
        now, gateways = self.site.now, self.router.gateways
        self.handle(messages.TimePassed(now))
        if gateways is None or not gateways.interfaces:
            return
        if self._answers is not None:
            self.handle(messages.NeighborsProbed(now, "eth0", self._began, self._answers, frozenset(self.announced)))
            self.announced.clear()
            self._answers = None
            self._next_round = self._began + gateways.interval("eth0")
        elif now >= self._next_round:
            has_route = self.held or not self.site.has_route_only_with_vip
            self.handle(messages.DefaultGatewaysFound(now, "eth0", self.site.default_gateways if has_route else ()))
            places = [place for place in gateways.questions("eth0", self._number) if place[0] not in self.down]
            self._answers = {place: self.site.answers(self.name, place) for place in places}
            self._began = now
            self._number += 1
            self.questions += len(places)


class NatSite:
    def __init__(self, make_config=nat_config, **changes) -> None:
        self.now = 0
        self.default_gateways = (ROUTER,)
        self.mute: set[str] = set()
        self.deaf: set[str] = set()
        self.drops_vrrp = False
        self.drops_probes_on: set[str] = set()
        self.has_route_only_with_vip = False
        self.others = {"r": {("eth0", ROUTER)}}
        """The addresses of the machines that are no directors."""
        self.packets: list = []
        self.learned: dict = {}
        priorities = {"a": 150, "b": 100, "c": 50}
        self.directors = {
            name: ProbingDirector(self, name, make_config(priority=priority, **changes))
            for name, priority in priorities.items()
        }
        self.a, self.b, self.c = self.directors.values()

    def start(self, names: str = "ab") -> NatSite:
        for name in names:
            self.directors[name].start()
        self.run(10)
        assert self.holders == "a"
        for director in self.directors.values():
            director.states.clear()
        return self

    def count_announcements(self, seconds: float) -> tuple[int, int]:
        """Run, and return how often a and b have announced their VIPs."""
        self.a.announcements = self.b.announcements = 0
        self.run(seconds)
        return self.a.announcements, self.b.announcements

    def cut(self, *ports: str) -> None:
        self.mute.update(ports)
        self.deaf.update(ports)

    def join(self, *ports: str) -> None:
        self.mute.difference_update(ports)
        self.deaf.difference_update(ports)

    @property
    def holders(self) -> str:
        """The directors that have the servers' gateway."""
        return "".join(name for name, director in self.directors.items() if INSIDE in director.held)

    def answers(self, asker: str, place) -> tuple[str, ...]:
        if asker != "host" and place[0] in self.drops_probes_on and place not in self.others["r"]:
            return ()
        machines = self.others | {name: director.held for name, director in self.directors.items()}
        having = (name for name, places in machines.items() if place in places)
        return tuple(
            name for name in having if self._reaches(asker, name, place[0]) and self._reaches(name, asker, place[0])
        )

    def _reaches(self, sender: str, receiver: str, device: str) -> bool:
        return sender != receiver and sender + device[-1] not in self.mute and receiver + device[-1] not in self.deaf

    def run(self, seconds: float) -> float:
        """Return for how many of these seconds a client in the VIP's network is not served."""
        lost = 0
        for _ in range(us(seconds) // STEP):
            self.now += STEP
            for director in self._running():
                director.step()
            while self.packets:
                self._deliver(*self.packets.pop(0))
            lost += 0 if self._is_served() else STEP
        return lost / SECOND

    def _running(self) -> list[ProbingDirector]:
        return [director for director in self.directors.values() if director.is_running]

    def _is_served(self) -> bool:
        name = self.learned.get(FRONT)
        return name == self.learned.get(INSIDE) and all(
            name in self.answers("host", place) for place in (FRONT, INSIDE)
        )

    def _deliver(self, sender: str, action) -> None:
        if isinstance(action, messages.SendGratuitousArps):
            self.directors[sender].announcements += 1
            for each in action.addresses:
                self._announce(sender, (each.dev, each.address))
            return
        packet = action.interface, action.source, action.destinations[0], 255, action.message
        for director in self._running():
            if self._reaches(sender, director.name, action.interface) and not self.drops_vrrp:
                director.handle(messages.DatagramReceived(self.now, *packet))

    def _announce(self, sender: str, place) -> None:
        if self._reaches(sender, "host", place[0]):
            self.learned[place] = sender
        for director in self._running():
            if self._reaches(sender, director.name, place[0]):
                director.announced.add(place)

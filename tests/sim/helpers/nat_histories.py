"""Generated histories of a NAT site with one fault, and the outage of a client in the network of the VIP.

python -m tests.sim.helpers.nat_histories SEED [NETWORK]    shows a history with and without `track_gateway`
"""

from __future__ import annotations

import functools
import sys
from dataclasses import dataclass
from ipaddress import ip_interface
from random import Random

from pyvrrp.core.vrrp.messages import Action, SendGratuitousArps
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.scenario import read_step
from pyvrrp.tools.simulate.steps import SetRouter, Start, TimedStep
from pyvrrp.tools.simulate.world import World
from tests.sim.helpers.nat_networks import NETWORKS, ROUTERS, USUAL, SurroundedProbes, Surroundings
from tests.unit.config.helpers.files import loaded

REQUEST_SECONDS = 0.1
ARP_TIMEOUT: Micros = 30 * SECOND
"""For so long, a neighbor keeps the MAC address of a director that does not answer."""
TIMERS = {
    "init": "version 3\nadvert_int 0.2\ndown_timer_adverts 15",
    "default": "advert_int 1",
    "fast": "version 3\nadvert_int 0.2",
}
LAYOUTS = "one instance", "group on one network", "group on both networks"
VIPS = {4: ("192.0.2.10/24", "10.0.0.254/24"), 6: ("2001:db8:1::10/64", "2001:db8:2::254/64")}
SECOND_VIPS = {4: "192.0.2.11/24", 6: "2001:db8:1::11/64"}
FAULTS = {
    "cut {} eth0": "heal",
    "cut {} eth0 in": "heal",
    "cut {} eth0 out": "heal",
    "cut {} eth1": "heal",
    "cut {} eth1 in": "heal",
    "cut {} eth1 out": "heal",
    "link {} eth0 down": "link {} eth0 up",
    "link {} eth1 down": "link {} eth1 up",
    "cut {} eth0; cut {} eth1": "heal",
    "cut * eth0": "heal",
    "cut * eth1": "heal",
    "cut * eth0; cut * eth1": "heal",
    "partition {}": "heal",
    "partition {} on eth0": "heal",
    "router down": "router up",
    "loss 10%": "heal",
    "delay 150ms": "heal",
    "crash {}": "start {}",
    "stop {}": "start {}",
    "kill {}": "",
    "stall {} SECONDS": "",
    "reload {} same": "",
}
"""Each fault with its repair. {} is one director, and * stands for all: their switch fails."""


@dataclass(frozen=True, slots=True, kw_only=True)
class SiteOptions:
    priorities: tuple[int, ...] = (100, 90)
    """Of the directors a, b and c. a starts first."""
    timers: str = "init"
    preempts: bool = False
    layout: str = LAYOUTS[0]
    family: int = 4
    has_second_vip: bool = False
    surroundings: Surroundings = USUAL

    def text(self, priority: int, keyword: str) -> str:
        def instance(name: str, number: int, interface: str, vip: str, more: str = "") -> str:
            return (
                f"vrrp_instance {name} {{\nstate BACKUP\ninterface {interface}\nvirtual_router_id {number}\n"
                f"priority {priority}\n{TIMERS[self.timers]}\n{'' if self.preempts else 'nopreempt'}\n"
                f"higher_prio_send_advert\nvirtual_ipaddress {{\n{vip}\n}}\n{more}\n}}\n"
            )

        vip, gateway = VIPS[self.family]
        if self.has_second_vip:
            vip += f"\n{SECOND_VIPS[self.family]}"
        if self.surroundings.route_from == "virtual_routes":
            keyword += f"\nvirtual_routes {{\ndefault via {ROUTERS[self.family]} dev eth0\n}}"
        if self.layout == "one instance":
            excluded = f"virtual_ipaddress_excluded {{\n{gateway} dev eth1\n}}"
            return instance("front", 1, "eth0", vip, f"{keyword}\n{excluded}")
        interface = "eth0" if self.layout == "group on one network" else "eth1"
        group = "vrrp_sync_group site {\ngroup {\nfront\nback\n}\n}\n"
        return (
            group + instance("front", 1, "eth0", vip, keyword) + instance("back", 2, interface, f"{gateway} dev eth1")
        )

    def configs(self, keyword: str) -> dict[str, Config]:
        priorities = zip("abc", self.priorities, strict=False)
        return {name: _load(self.text(priority, keyword)) for name, priority in priorities}


@functools.cache
def _load(text: str) -> Config:
    return loaded(text).config


@dataclass(frozen=True, slots=True, kw_only=True)
class History:
    seed: int
    site: SiteOptions
    fault: str
    hits_master: bool
    seconds: float
    has_dead_router: bool
    """The router has died long before the fault."""


def generate(seed: int, surroundings: Surroundings = USUAL) -> History:
    """Consecutive seeds have all faults in turn."""
    random = Random(seed)
    site = SiteOptions(
        priorities=random.choice([(100, 90), (90, 100), (100, 100), (100, 90, 80), (80, 90, 100)]),
        timers=random.choice(list(TIMERS)),
        preempts=random.random() < 0.3,
        layout=random.choices(LAYOUTS, (3, 1, 1))[0],
        family=random.choice((4, 4, 6)),
        has_second_vip=seed // len(FAULTS) % 2 == 1,
        surroundings=surroundings,
    )
    return History(
        seed=seed,
        site=site,
        fault=list(FAULTS)[seed % len(FAULTS)],
        hits_master=random.random() < 0.5,
        seconds=round(random.choice((1, 2, 4, 6, 12, 40)) * random.uniform(0.5, 1), 2),
        has_dead_router=random.random() < 0.2,
    )


@dataclass(slots=True)
class ArpEntry:
    """The client's entry for the VIP, or a real server's entry for its gateway."""

    address: Address
    director: str = ""
    expires: Micros = 0


class NatWorld(World):
    """The client is served if its requests and the server's answers pass the same director."""

    def __init__(self, history: History, keyword: str) -> None:
        configs = history.site.configs(keyword)
        random = Random(history.seed)
        starts = [TimedStep(random.randrange(4 * SECOND, 5 * SECOND), Start(name)) for name in configs if name != "a"]
        super().__init__(configs, starts, seed=history.seed, reload=lambda name, _: configs[name])
        surroundings = history.site.surroundings
        self._probes = self.probes = SurroundedProbes(self, history.seed, surroundings, history.site.family)
        self._standby_time = round(surroundings.standby_seconds * SECOND)
        self.announcements: list[Micros] = []
        self.victim = ""
        vip, gateway = (ip_interface(text).ip for text in VIPS[history.site.family])
        self.entries = {"eth0": ArpEntry(vip), "eth1": ArpEntry(gateway)}
        self.lost: list[Micros] = []
        """The times of the requests without an answer."""
        self.run(10 * SECOND)
        if history.has_dead_router:
            self.apply("router down")
        self.run(random.randrange(20 * SECOND, 21 * SECOND))
        self._fault_began = self.now

    @property
    def outage(self) -> float:
        return round(len(self.lost) * REQUEST_SECONDS, 1)

    def arp_peak(self, *, shares_port: bool = False) -> int:
        """The most ARP packets that a switch port has got in a second, since the fault began."""
        return self.probes.arp_peak(self._fault_began, shares_port=shares_port)

    def lose_active_router(self) -> None:
        """The client is behind the routers, so it waits for the standby router too."""
        self.take(SetRouter(up=False))
        self.call_at(self.now + self._standby_time, lambda: self.take(SetRouter(up=True)))

    def ask_for_gateway_again(self) -> None:
        """A server flushes its ARP cache. Of two directors with the address, the failed one answers first."""
        if self.victim in self.masters():
            self._learn("eth1", self.victim)

    def masters(self) -> list[str]:
        return [name for name, director in self.directors.items() if director.held]

    def apply(self, steps: str) -> None:
        names = {name: name for name in self.directors}
        for step in filter(None, steps.split("; ")):
            for text in dict.fromkeys(step.replace("*", name) for name in names):
                self.take(read_step(text.split(), names))

    def send_requests(self, seconds: float) -> None:
        for _ in range(round(seconds / REQUEST_SECONDS)):
            self.run(self.now + round(REQUEST_SECONDS * SECOND))
            if not self.is_served():
                self.lost.append(self.now)

    def is_served(self) -> bool:
        front, back = map(self._resolve, self.entries)
        has_route = self.network.is_router_up or not self._standby_time
        return has_route and front is not None and front == back

    def _resolve(self, device: str) -> str | None:
        """Return the director to which the neighbor sends its packets; None if they are lost."""
        entry = self.entries[device]
        for name in [entry.director] if self.now < entry.expires else self.directors:
            if self.network.is_connected((name, device)) and self.directors[name].has_address(device, entry.address):
                self._learn(device, name)
                return name
        return None

    def _learn(self, device: str, director: str) -> None:
        self.entries[device].director = director
        self.entries[device].expires = self.now + ARP_TIMEOUT

    def _perform(self, director: Director, actions: list[Action]) -> bool:
        for action in actions:
            if isinstance(action, SendGratuitousArps):
                self.announcements.append(self.now)
                self.probes.count_announcements(director, action.addresses, action.repeat)
                for vip in action.addresses:
                    if self.network.can_send((director.name, vip.dev)):
                        self._learn(vip.dev, director.name)
        return super()._perform(director, actions)

    def timeline(self) -> str:
        lines = [(step.at, f"* {step.what}") for step in self.results.steps]
        lines += [
            (change.at, f"{change.director} {change.instance} {change.state}: {change.why}")
            for change in self.results.changes
        ]
        lines += [(at, "gratuitous ARP") for at in self.announcements]
        lines += [(at, f"the last lost request; the outage is {self.outage} s") for at in self.lost[-1:]]
        return "\n".join(f"{at / SECOND:7.3f} {text}" for at, text in sorted(lines))


def play_fault(history: History, keyword: str) -> NatWorld:
    """Play the history until just before the repair."""
    world = NatWorld(history, keyword)
    assert world.is_served(), world.timeline()
    (master,) = world.masters()
    backup = next(name for name in world.directors if name != master)
    world.victim = victim = master if history.hits_master else backup
    world.apply(history.fault.replace("{}", victim).replace("SECONDS", f"{history.seconds}s"))
    if history.site.surroundings.standby_seconds:
        world.lose_active_router()
    world.send_requests(history.seconds)
    return world


def play(history: History, keyword: str) -> NatWorld:
    world = play_fault(history, keyword)
    world.apply(FAULTS[history.fault].replace("{}", world.victim))
    world.send_requests(12)
    if not world.is_served():
        world.send_requests(ARP_TIMEOUT / SECOND)
    return world


def describe(history: History) -> str:
    plain, tracked = (play(history, keyword).timeline() for keyword in ("", "track_gateway"))
    return f"{history}\n--- without track_gateway\n{plain}\n--- with track_gateway\n{tracked}\n"


if __name__ == "__main__":
    chosen = NETWORKS[sys.argv[2]] if sys.argv[2:] else USUAL
    sys.stdout.write(describe(generate(int(sys.argv[1]), chosen)))

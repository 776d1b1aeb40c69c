"""Directors with a real `Router` and a real `Balancer` each, for `track_virtual_servers`.

The servers, the network, its faults and a client are simulated.
"""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, replace
from enum import Enum, StrEnum, auto
from functools import lru_cache, partial
from heapq import heappop, heappush
from ipaddress import IPv4Address
from itertools import count
from random import Random

from pyvrrp.core.lvs import messages as lvs
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp import messages as vrrp
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.rules import DEFAULT_RULES, ElectionRules
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Transition
from pyvrrp.model.checkers import HttpCheck
from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.tracked_pools import Health, PoolResult
from pyvrrp.model.vrrp import Failover, State
from pyvrrp.net import VRRP_GROUP4
from pyvrrp.time_units import MILLISECOND, SECOND, Micros
from tests.unit.config.helpers.files import loaded

TIMERS_OF_INIT = "version 3\nadvert_int 0.2\ndown_timer_adverts 15"


class Server(Enum):
    """How a real server behaves towards one director."""

    WORKS = "works"
    REFUSES = "refuses"
    SILENT = "silent"
    BAD_PAGE = "the last url fails"


class Fault(StrEnum):
    """What can be wrong with a director for a while."""

    POWER = auto()
    """It is off, and boots at the end."""
    LATE_PORT = auto()
    """It boots, and its switch ports forward nothing yet."""
    GAP = auto()
    """All its frames are lost, and its links stay up."""
    CABLE = auto()
    """Its link to the client and the other directors is down."""
    DEAF = auto()
    """It receives nothing on that link."""
    MUTE = auto()
    """What it sends on that link is lost."""
    FIREWALL = auto()
    """It drops the advertisements of the others, and nothing else."""
    FAILOVER = auto()
    """`pyvrrp failover`, and `pyvrrp resume` at the end."""
    TIMEOUT = auto()
    """The servers do not answer it."""
    REFUSAL = auto()
    """The servers refuse its connections."""


CANNOT_SEND = frozenset({Fault.POWER, Fault.LATE_PORT, Fault.GAP, Fault.CABLE, Fault.MUTE})
CANNOT_RECEIVE = frozenset({Fault.POWER, Fault.LATE_PORT, Fault.GAP, Fault.CABLE, Fault.DEAF})
SILENT_SERVERS = frozenset({Fault.LATE_PORT, Fault.GAP, Fault.TIMEOUT})


@dataclass(frozen=True, kw_only=True)
class Settings:
    """What all directors have in common."""

    instance: str = "nopreempt"
    """More lines of each instance."""
    timers: str = ""
    members: int = 1
    weight: int = -60
    """Of the tracked file."""
    pools: tuple[tuple[int, ...], ...] = ((1, 2),)
    """The numbers of the real servers of each virtual server."""
    virtual: str = "delay_loop 2\nconnect_timeout 1\nretry 1\ndelay_before_retry 1"
    urls: int = 0
    """0: TCP_CHECK."""
    quorum: int = 1

    def text(self, priority: int) -> str:
        text = "track_file uplink {\nfile /run/uplink\n}\n"
        if self.members > 1:
            names = "\n".join(f"V{number}" for number in range(self.members))
            text += f"vrrp_sync_group G {{\ngroup {{\n{names}\n}}\nsync_group_tracking_weight\n}}\n"
        for number in range(self.members):
            text += f"vrrp_instance V{number} {{\ninterface eth0\nvirtual_router_id {number + 1}\npriority {priority}\n"
            text += f"{self.instance}\n{self.timers}\n{'' if number else 'track_virtual_servers'}\n"
            text += f"track_file {{\nuplink weight {self.weight}\n}}\n"
            text += f"virtual_ipaddress {{\n192.0.2.10{number}\n}}\n}}\n"
        urls = "".join(f"url {{\npath /{number}\n}}\n" for number in reversed(range(self.urls)))
        check = f"HTTP_GET {{\n{urls}}}" if urls else "TCP_CHECK {\n}"
        for place, numbers in enumerate(self.pools):
            text += f"virtual_server 192.0.2.10{place % self.members} {80 + place} {{\nprotocol TCP\nlb_kind NAT\n"
            text += f"lb_algo rr\nquorum {self.quorum}\n{self.virtual}\n"
            text += "".join(f"real_server 10.0.0.{number} 80 {{\n{check}\n}}\n" for number in numbers) + "}\n"
        return text


@lru_cache
def load_config(settings: Settings, priority: int) -> Config:
    return loaded(settings.text(priority)).config


class ClusterMember:
    def __init__(self, cluster: Cluster, number: int, priority: int) -> None:
        self.cluster, self.priority, self.address = cluster, priority, IPv4Address(f"192.0.2.{number}")
        self.config = load_config(cluster.settings, priority)
        self.servers = {server: Server.WORKS for pool in cluster.settings.pools for server in pool}
        """Other servers refuse."""
        self.is_running = self.tracker_fails = False
        self.is_mute = self.is_deaf = False
        """Whether the network loses the advertisements from it, and those to it."""
        self.faults: list[Fault] = []
        self.has_resigned = False
        self.announced_at: Micros = 0
        """When it sent the last gratuitous ARP."""
        self.log: list[str] = []
        self._timers: dict[object, Micros | None] = {}

    def __repr__(self) -> str:
        return str(self.address)

    @property
    def is_master(self) -> bool:
        return self.is_running and all(machine.state is State.MASTER for machine in self.router.machines)

    @property
    def view(self) -> InstanceSnapshot:
        return next(self.router.instances())

    @property
    def is_reachable(self) -> bool:
        """Whether packets pass between it and the client, in both directions."""
        return self.is_running and (CANNOT_SEND | CANNOT_RECEIVE).isdisjoint(self.faults)

    @property
    def is_usable(self) -> bool:
        """Whether it reaches both the client and a working server."""
        return self.is_reachable and Server.WORKS in self.servers.values()

    @property
    def is_ready(self) -> bool:
        """Whether it is usable, and its health checks have not removed the servers."""
        return self.is_usable and self._results[0].health is not Health.LOST

    # What can happen to it.

    def begin_fault(self, fault: Fault) -> None:
        self.faults.append(fault)
        if fault in (Fault.POWER, Fault.LATE_PORT):
            self.is_running = False
        self._apply_faults(fault)

    def end_fault(self, fault: Fault) -> None:
        self.faults.remove(fault)
        self._apply_faults(fault)

    def _apply_faults(self, changed: Fault) -> None:
        faults = set(self.faults)
        self.is_mute = bool(faults & CANNOT_SEND)
        self.is_deaf = bool(faults & CANNOT_RECEIVE) or Fault.FIREWALL in faults
        if faults & SILENT_SERVERS:
            self.set_servers(Server.SILENT)
        else:
            self.set_servers(Server.REFUSES if Fault.REFUSAL in faults else Server.WORKS)
        if not self.is_running and Fault.POWER not in faults:
            self.start()
        elif changed is Fault.CABLE:
            self._report_link()
        elif changed is Fault.FAILOVER:
            self.set_failover(resigns=Fault.FAILOVER in faults)
        self.cluster.has_changed = True

    def set_failover(self, *, resigns: bool) -> None:
        self.has_resigned = resigns
        failover = Failover.ON if resigns else Failover.OFF
        instances = tuple(replace(each, failover=failover) for each in self.config.vrrp_instances)
        config = replace(self.config, vrrp_instances=instances)
        self.to_router(vrrp.Reconfigured(self.cluster.now, config))

    def start(self) -> None:
        self.is_running = True
        self.has_resigned = False
        self._results = (PoolResult(self.config.tracked_pools[0].instances, Health.UNKNOWN),)
        self._start_router(Router(self.config, self.cluster.rules), frozenset())
        self._start_balancer(None)

    def replace_vrrp_worker(self, *, crashed: bool = True) -> None:
        router = Router(self.config, self.cluster.rules)
        self._start_router(router, router.adopt(self.router.snapshot(), still_runs=not crashed))

    def replace_checkers_worker(self) -> None:
        self._start_balancer(self.balancer.snapshot(None))

    def restart(self) -> None:
        self.replace_checkers_worker()
        self.replace_vrrp_worker(crashed=False)

    def reload(self, settings: Settings) -> None:
        self.config = load_config(settings, self.priority)
        self.to_router(vrrp.Reconfigured(self.cluster.now, self.config))
        self.to_balancer(lvs.Reconfigured(self.cluster.now, self.config))

    def set_tracker(self, *, fails: bool) -> None:
        self.tracker_fails = fails
        self.to_router(vrrp.TrackerChanged(self.cluster.now, Tracker.FILE, "uplink", int(fails)))

    def set_servers(self, behaviour: Server) -> None:
        self.servers = dict.fromkeys(self.servers, behaviour)

    # Its workers.

    def _start_router(self, router: Router, masters: frozenset[str]) -> None:
        self.router, now = router, self.cluster.now
        self._report_link()
        self.set_tracker(fails=self.tracker_fails)
        self.to_router(vrrp.Started(now, masters))
        self.to_router(vrrp.PoolsChanged(now, self._results))

    def _report_link(self) -> None:
        is_up = Fault.CABLE not in self.faults
        facts = vrrp.InterfaceFacts(2, is_up, bytes(6), (self.address,))
        self.to_router(vrrp.InterfaceChanged(self.cluster.now, "eth0", facts))

    def _start_balancer(self, previous: lvs.LvsSnapshot | None) -> None:
        self.balancer = Balancer(self.cluster.now + int(self.address))
        self.to_balancer(lvs.Started(self.cluster.now, self.config, previous))

    def to_router(self, event: vrrp.Event) -> None:
        if not self.is_running:
            return
        cluster = self.cluster
        for action in self.router.handle(event):
            if type(action) is vrrp.SendAdvert:
                at = cluster.now + MILLISECOND
                datagram = vrrp.DatagramReceived(at, "eth0", self.address, VRRP_GROUP4, 255, action.message)
                for other in cluster.directors:
                    if other is not self and not self.is_mute and not other.is_deaf:
                        cluster.call_at(at, partial(other.to_router, datagram))
            elif type(action) is vrrp.ReportTransition:
                cluster.transitions.append((self, action.transition))
                cluster.has_changed = True
                change = action.transition
                cluster.trace(self, f"({change.instance}) {change.new}: {change.cause}")
            elif type(action) is vrrp.SendGratuitousArps:
                self.announced_at = cluster.now
                if action.instance == "V0" and not self.is_mute:
                    cluster.client.learn(self)
            elif type(action) is Log:
                self.log.append(action.text)
                cluster.trace(self, action.text)
        self._set_timer(self.router, self.router.not_before, vrrp.TimePassed)

    def to_balancer(self, event: lvs.Event) -> None:
        for action in self.balancer.handle(event):
            match action:
                case lvs.StartCheck(number, checker):
                    server = self.servers.get(checker.connect.target.address.packed[-1], Server.REFUSES)
                    is_other_url = isinstance(checker, HttpCheck) and checker.urls[0].path != "/0"
                    works = server is Server.WORKS or (server is Server.BAD_PAGE and is_other_url)
                    at = event.at + (checker.connect.connect_timeout if server is Server.SILENT else MILLISECOND)
                    result = lvs.CheckFinished(at, number, None if works else "failed")
                    self.cluster.call_at(at, partial(self._deliver, self.balancer, result))
                case lvs.ReportPools(results):
                    self._results = results
                    self.cluster.has_changed = True
                    self.to_router(vrrp.PoolsChanged(event.at, results))
        self._set_timer(self.balancer, self.balancer.deadline(), lvs.TimePassed)

    def _set_timer(self, machine: Router | Balancer, at: Micros | None, event: type) -> None:
        if at is not None and (at != self._timers.get(machine) or at <= self.cluster.now):
            self._timers[machine] = at = max(at, self.cluster.now)
            self.cluster.call_at(at, partial(self._deliver, machine, event(at)))

    def _deliver(self, machine: Router | Balancer, event: vrrp.Event | lvs.Event) -> None:
        """The event is lost if the worker was replaced."""
        if machine is self.router:
            self.to_router(event)
        elif machine is self.balancer and self.is_running:
            self.to_balancer(event)


class Client:
    """It sends to the director in its ARP entry for the first VIP.

    Like a router, it keeps that entry for hours, so only a gratuitous ARP changes it.
    """

    def __init__(self, cluster: Cluster) -> None:
        self.cluster = cluster
        self.arp_entry: ClusterMember | None = None

    def learn(self, director: ClusterMember) -> None:
        if director is not self.arp_entry:
            self.arp_entry = director
            self.cluster.has_changed = True

    @property
    def is_served(self) -> bool:
        director = self.arp_entry
        return director is not None and director.is_master and director.is_ready


class Cluster:
    """At first, all servers work, and the first director is master, unless another one preempts.

    A `seed` varies the phases of all timers, and the order of the addresses, which breaks ties.
    """

    def __init__(
        self,
        settings: Settings,
        priorities: tuple[int, ...] = (150, 100),
        rules: ElectionRules = DEFAULT_RULES,
        seed: int | None = None,
    ) -> None:
        self.settings, self.rules, self.now = settings, rules, SECOND
        self.client = Client(self)
        self.has_changed = False
        """Whether the current event may have changed what the client sees."""
        self.on_change: Callable[[], None] = lambda: None
        self.trace: Callable[[ClusterMember, str], None] = lambda director, text: None
        self.transitions: list[tuple[ClusterMember, Transition]] = []
        self._calls: list[tuple[Micros, int, Callable[[], None]]] = []
        self._order = count()
        random = Random(seed)
        numbers = list(range(1, len(priorities) + 1))
        if seed is not None:
            random.shuffle(numbers)
        places = zip(numbers, priorities, strict=True)
        self.directors = [ClusterMember(self, number, priority) for number, priority in places]
        self.hold = self.directors[0].config.tracked_pools[0].hold / SECOND
        for director in self.directors:
            director.start()
            self.run(4.3 if seed is None else random.uniform(4, 6))
        self.run(self.hold + 8)
        self.transitions.clear()

    @property
    def master(self) -> ClusterMember:
        (master,) = (director for director in self.directors if director.is_master)
        return master

    def call_at(self, at: Micros, call: Callable[[], None]) -> None:
        heappush(self._calls, (at, next(self._order), call))

    def run(self, seconds: float) -> None:
        end = self.now + round(seconds * SECOND)
        while self._calls and self._calls[0][0] <= end:
            self.now, _, call = heappop(self._calls)
            call()
            if self.has_changed:
                self.has_changed = False
                self.on_change()
        self.now = end

"""Directors with a real `Router` and a real `Balancer` each, and simulated servers, for `track_virtual_servers`."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass
from enum import Enum
from functools import partial
from heapq import heappop, heappush
from ipaddress import IPv4Address
from itertools import count

from pyvrrp.core.lvs import messages as lvs
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp import messages as vrrp
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Transition
from pyvrrp.model.checkers import HttpCheck
from pyvrrp.model.tracked import Tracker
from pyvrrp.model.tracked_pools import Health, PoolResult
from pyvrrp.model.vrrp import State
from pyvrrp.net import VRRP_GROUP4
from pyvrrp.units import MILLISECOND, SECOND, Micros
from tests.unit.config.files import loaded

TIMERS_OF_INIT = "version 3\nadvert_int 0.2\ndown_timer_adverts 15"


class Server(Enum):
    """How a real server behaves towards one director."""

    WORKS = "works"
    REFUSES = "refuses"
    SILENT = "silent"
    BAD_PAGE = "the last url fails"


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


class Director:
    def __init__(self, cluster: Cluster, number: int, priority: int) -> None:
        self.cluster, self.priority, self.address = cluster, priority, IPv4Address(f"192.0.2.{number}")
        self.config = loaded(cluster.settings.text(priority)).config
        self.servers = {server: Server.WORKS for pool in cluster.settings.pools for server in pool}
        """Other servers refuse."""
        self.is_running = self.tracker_fails = False
        self.is_mute = self.is_deaf = False
        """Whether the network loses the advertisements from it, and those to it."""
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

    # What can happen to it.

    def start(self) -> None:
        self.is_running = True
        self._results = (PoolResult(self.config.tracked_pools[0].instances, Health.UNKNOWN),)
        self._start_router(Router(self.config), frozenset())
        self._start_balancer(None)

    def replace_vrrp_worker(self, *, crashed: bool = True) -> None:
        router = Router(self.config)
        self._start_router(router, router.adopt(self.router.snapshot(), still_runs=not crashed))

    def replace_checkers_worker(self) -> None:
        self._start_balancer(self.balancer.snapshot(None))

    def restart(self) -> None:
        self.replace_checkers_worker()
        self.replace_vrrp_worker(crashed=False)

    def reload(self, settings: Settings) -> None:
        self.config = loaded(settings.text(self.priority)).config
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
        self.to_router(vrrp.InterfaceChanged(now, "eth0", vrrp.InterfaceFacts(2, True, bytes(6), (self.address,))))
        self.set_tracker(fails=self.tracker_fails)
        self.to_router(vrrp.Started(now, masters))
        self.to_router(vrrp.PoolsChanged(now, self._results))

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
            elif type(action) is vrrp.SendGratuitousArps:
                self.announced_at = cluster.now
            elif type(action) is Log:
                self.log.append(action.text)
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


class Cluster:
    """At first, all servers work, and the first director is master, unless another one preempts."""

    def __init__(self, settings: Settings, priorities: tuple[int, ...] = (150, 100)) -> None:
        self.settings, self.now = settings, SECOND
        self.transitions: list[tuple[Director, Transition]] = []
        self._calls: list[tuple[Micros, int, Callable[[], None]]] = []
        self._order = count()
        self.directors = [Director(self, number, priority) for number, priority in enumerate(priorities, 1)]
        self.hold = self.directors[0].config.tracked_pools[0].hold / SECOND
        for director in self.directors:
            director.start()
            self.run(4.3)
        self.run(self.hold + 8)
        self.transitions.clear()

    @property
    def master(self) -> Director:
        (master,) = (director for director in self.directors if director.is_master)
        return master

    def call_at(self, at: Micros, call: Callable[[], None]) -> None:
        heappush(self._calls, (at, next(self._order), call))

    def run(self, seconds: float) -> None:
        end = self.now + round(seconds * SECOND)
        while self._calls and self._calls[0][0] <= end:
            self.now, _, call = heappop(self._calls)
            call()
        self.now = end

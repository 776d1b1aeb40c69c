"""Reloads of routes, beside routes of other programs. Those must be there after each reload, and after the stop."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import IPv6Address

from tests.chaos.reloads.comparison import Reload
from tests.chaos.reloads.edits import STOP
from tests.chaos.reloads.instance_files import InstanceFile, lan
from tests.chaos.reloads.instances import Instances
from tests.chaos.reloads.route_files import DEFAULTS, DESTINATIONS, FOREIGN, PEERS, RouteFile, foreign_route
from tests.topology.helpers.net import Host
from tests.waiting import until


def make() -> Routes:
    return Routes()


class Routes(Instances):
    def __init__(self) -> None:
        super().__init__()
        self.settings |= DEFAULTS
        self._foreign = dict.fromkeys(FOREIGN, "none")
        self._has_uplink = False

    def _set_up(self, host: Host) -> None:
        super()._set_up(host)
        peer = f"peer name {self.net.port(host, 'ppp0')} netns {self.net.switch.namespace}"
        host.run_ip(
            f"link add name ppp0 arp off type veth {peer}", "link set ppp0 addrgenmode none", "link set ppp0 up"
        )
        self.net.set_cable(host, "ppp0", up=True)
        until(lambda: "state UP" in host.run("ip", "link", "show", "ppp0"))
        host.run_ip(f"address add 100.65.0.2 peer {PEERS[4]} dev ppp0", f"route add {PEERS[6]} dev ppp0")

    def play(self, *words: str) -> None:
        if words == (STOP,) and (option := self.settings["machine.tuning"]) != "none":
            self._tune(option)
        super().play(*words)

    def _tune(self, option: str) -> None:
        """`ip route change` replaces the first route of a destination, so that one must be ours."""
        first = self.host.run("ip", "-oneline", "route", "show", "default").partition("\n")[0].split()
        is_foreign = " ".join(("route", *first)) in self.untouched[self.host]
        if "via" in first and "nexthop" not in first and not is_foreign:
            self.host.run("ip", "route", "change", *first, option, lan("eth1", 4, 1) if option == "src" else "20")

    def file(self) -> RouteFile:
        return RouteFile(self.settings, self.directory)

    def change_machines(self) -> bool:
        """The fresh machine has no daemon now, so it shows what must be left after the stop."""
        commands = []
        for key, old in self._foreign.items():
            if (new := self.settings[key]) != old:
                commands += [] if old == "none" else [f"route del {foreign_route(key, old)}"]
                commands += [] if new == "none" else [f"route {new.partition(',')[0]} {foreign_route(key, new)}"]
                self._foreign[key] = new
        if (uplink := self.settings["machine.uplink"]) != "none" and not self._has_uplink:
            self._has_uplink = True
            for family in (4, 6):
                commands.append(
                    f"-{family} route add default dev ppp0 metric 2000 table {254 if uplink == 'main' else 9}"
                )
                commands.append(f"-{family} rule add not fwmark 9 lookup 9 priority 9000")
        if commands:
            for host in self.untouched:
                for command in commands:
                    host.run("ip", *command.split())
            self.untouched = dict.fromkeys(self.untouched, self.kernel(self.fresh_host))
        return bool(commands)

    def kernel(self, host: Host, configured: Collection[str] = ()) -> set[str]:
        """What `ip` shows of joined IPv6 routes depends on their order, and it omits some. /proc has each hop."""
        found, hops, metrics = super().kernel(host, configured), set(), []
        for line in host.run("cat", "/proc/net/ipv6_route").splitlines():
            to, length, _, _, gateway, metric, *_, device = line.split()
            if f"{IPv6Address(int(to, 16))}/{int(length, 16)}" == DESTINATIONS[6]:
                hops.add(f"hop via {IPv6Address(int(gateway, 16))} dev {device} metric {int(metric, 16)}")
                metrics += [int(metric, 16)] if int(gateway, 16) else []
        joined = [f" metric {metric} " for metric in metrics if metrics.count(metric) > 1]
        return hops | {fact for fact in found if DESTINATIONS[6] not in fact or not any(j in fact for j in joined)}

    def disturbed(self, reload: Reload[InstanceFile]) -> Iterator[str]:
        yield from super().disturbed(reload)
        for fact in self.untouched[self.host] - reload.after.facts:
            if fact.startswith(("route", "hop")) and DESTINATIONS[6] not in fact:
                yield f"the route of another program is gone: {fact}"

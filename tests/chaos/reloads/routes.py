"""Reloads of routes, beside routes of other programs. Those must be there after each reload, and after the stop."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from ipaddress import IPv6Address

from tests.chaos.reloads.comparison import Reload
from tests.chaos.reloads.instance_files import InstanceFile
from tests.chaos.reloads.instances import Instances
from tests.chaos.reloads.route_files import DEFAULTS, DESTINATIONS, FOREIGN, RouteFile, foreign_route
from tests.topology.net import Host


def make() -> Routes:
    return Routes()


class Routes(Instances):
    def __init__(self) -> None:
        super().__init__()
        self.settings |= DEFAULTS
        self._foreign = dict.fromkeys(FOREIGN, "none")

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

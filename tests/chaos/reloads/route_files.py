"""Files whose routes share their destination with each other, and with routes of other programs.

Routes with an odd number are for IPv6. A step `machine.f0=ORDER,PROTOCOL,WAY` changes a route of another program.
The machine also has the point-to-point device ppp0. `machine.uplink` adds default routes through it, in the main table
or behind policy rules. With `machine.tuning`, a script changes our IPv4 route before the stop.
"""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path
from random import Random

from tests.chaos.helpers.sequences import JUDGE
from tests.chaos.reloads import instance_files
from tests.chaos.reloads.edits import STOP, Editor, Settings, block, choices_of, defaults
from tests.chaos.reloads.instance_files import ROUTES, RULES, STATIC, Entry, InstanceFile, lan

FOREIGN = tuple(f"machine.f{number}" for number in range(6))
DESTINATIONS = {4: "0.0.0.0/0", 6: "fd40::/64"}
PEERS = {4: "100.64.0.1", 6: "fd64::1"}
"""The other end of ppp0."""
MACHINE = choices_of(["machine"], uplink="none|main|rule", tuning="none|src|initcwnd")
CHOICES = {
    **choices_of(
        ROUTES,
        owner="v0|v0|v1|v1|static|none",
        way="lan|lan|other|gateway|device|blackhole|multipath|ppp|peer",
        option="none|none|mtu|smaller|source|source|metric|append|protocol|untracked",
    ),
    **choices_of(RULES[:2], owner="none|v0|static", match="none|mark|suppress", table="7|8"),
    **choices_of(["v0"], track="none|none|eth2"),
}
DEFAULTS = defaults(instance_files.CHOICES | instance_files.FIXED | CHOICES | MACHINE) | dict.fromkeys(FOREIGN, "none")
_FOREIGN_CHOICES = (
    ("prepend", "append"),
    ("dhcp", "static", "18"),
    ("gateway", "gateway", "similar", "metric", "device", "unreachable", "multipath"),
)


def sequence(seed: int, reloads: int) -> Iterator[str]:
    """Random steps with this number of reloads. Other programs change their routes before the start and later."""
    random = Random(seed)
    editor = Editor(random, CHOICES, lambda settings: RouteFile(settings, Path()).text, DEFAULTS)

    def foreign_changes(keys: list[str]) -> Iterator[str]:
        for key in keys:
            yield editor.set(key, "none" if random.random() < 0.3 else ",".join(map(random.choice, _FOREIGN_CHOICES)))

    yield from foreign_changes(random.sample(FOREIGN, 4))
    yield from (editor.set(key, random.choice(values)) for key, values in MACHINE.items())
    yield from editor.first_file()
    yield JUDGE
    for _ in range(reloads):
        yield from foreign_changes(random.sample(FOREIGN, random.choice((0, 0, 2, 4))))
        yield from editor.reloads(1)
    yield from (STOP, JUDGE)


def foreign_route(key: str, value: str) -> str:
    """The route as words for `ip route`. It differs from all others, and the kernel can tell it from ours."""
    number = FOREIGN.index(key)
    family, (_, protocol, way) = 6 if number % 2 else 4, value.split(",")
    own, shared = (f"via {lan('eth0', family, host)} dev eth0" for host in (20 + number, 7))
    if family == 6 and number != {"similar": None, "device": 1, "unreachable": 3}.get(way, number):
        way = "gateway"  # the kernel takes each IPv6 hop only once for a metric
    first = f"via {lan('eth0', family, 30 + number)} dev eth0"
    start, unique = f"{DESTINATIONS[family]} proto {protocol}", f"advmss {1000 + number}"
    return {
        "gateway": f"{start} {own}",
        "similar": f"{start} {shared} {unique}",
        "metric": f"{start} {shared} metric {100 + number}",
        "device": f"{start} dev eth3 {unique}",
        "unreachable": f"unreachable {start} {unique}" + (" dev lo" if family == 6 else ""),
        "multipath": f"{start} nexthop {first} nexthop {own}",
    }[way]


class RouteFile(InstanceFile):
    def _route(self, number: int, own: Settings) -> Entry:
        family = 6 if number % 2 else 4
        to, host = DESTINATIONS[family], 5 if number == 3 else 7
        usual, other = (f"via {lan(device, family, host)} dev {device}" for device in ("eth0", "eth1"))
        device = f"{to} dev eth{number // 2}" + (" scope link" if family == 4 else "")
        line = {
            "lan": f"{to} {usual}",
            "other": f"{to} {other}",
            "gateway": f"{to} via {lan('eth0', family, 10 + number)}",
            "device": device,
            "blackhole": f"blackhole {to}" if family == 4 else device,
            "multipath": to,
            "ppp": f"{to} dev ppp0" + (" scope link" if family == 4 else "") if number < 2 else device,
            "peer": f"{to} via {PEERS[family]}" if number < 2 else f"{to} {other}",
        }[own["way"]]
        options = {"mtu": "mtu 1400", "smaller": "mtu 1300", "metric": "metric 5", "append": "append"}
        options |= {"source": f"src {lan('eth0', family, 1)}", "protocol": "protocol 4 no_track"}
        options["untracked"] = "" if own["owner"] == STATIC else "no_track"
        hops = f"nexthop {usual} nexthop {other}" if own["way"] == "multipath" else ""
        line = " ".join(filter(None, (line, options.get(own["option"]), hops)))
        keyword = "static_routes" if own["owner"] == STATIC else "virtual_routes"
        # The pattern also finds the other route of this IP version.
        needs = block(self._settings, f"r{(number + 2) % 4}"), own, self._settings["v0.track"]
        return Entry(keyword, line, own["owner"], r"(?<!group )default " if family == 4 else f"{to} ", needs)

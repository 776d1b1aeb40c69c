"""Routes for the machine of `inline_director`, and what its kernel has of them."""

from __future__ import annotations

from pyvrrp.core.vrrp.messages import InterfaceChanged, TimePassed
from pyvrrp.time_units import SECOND
from tests.topology.helpers.inline_director import InlineDirector
from tests.waiting import eventually

NET, NET6 = "10.9.0.0/16", "2001:db8:9::/64"
VIA, OTHER = "via 192.0.2.7 dev eth0", "via 192.0.2.8 dev eth0"
VIA6, OTHER6 = "via 2001:db8::7 dev eth0", "via 2001:db8::8 dev eth0"
SRC = "src 192.0.2.1"


def routes(director: InlineDirector, to: str = NET) -> list[str]:
    lines = director.host.run("ip", "-6" if ":" in to else "-4", "-o", "route", "show", to).splitlines()
    return [line.removeprefix(to).replace(" proto keepalived", "").strip() for line in lines]


async def try_each_repair(director: InlineDirector) -> None:
    """Wait until the kernel's messages are handled. Then let a device come up, and let the retry timer expire."""
    watch = director.performer.repairs._watch
    assert watch is not None
    await eventually(lambda: not watch._monitor._monitor.has_unread and watch._timer is None)
    for facts in (None, director.links.dump()["eth2"]):
        director.do(InterfaceChanged(director.now, "eth2", facts))
    for _ in range(2):
        director.now += SECOND
        director.do(TimePassed(director.now))

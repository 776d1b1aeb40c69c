"""Advertisements of other clusters, as `doctor` hears them."""

from __future__ import annotations

from collections.abc import Iterator
from ipaddress import ip_address
from typing import Any

from pyvrrp.net import IPPROTO_VRRP, VRRP_GROUP4, VRRP_GROUP6
from pyvrrp.time_units import SECOND
from pyvrrp.wire.frames import Advert
from pyvrrp.wire.vrrp import AdvertV3, encode_v3


def block(more: str = "", *, name: str = "V", vrid: int | str = 51, vip: str = "192.0.2.100", version: int = 3) -> str:
    lines = ("interface eth0", f"virtual_router_id {vrid}", f"version {version}", more, "virtual_ipaddress {", vip, "}")
    return "\n".join((f"vrrp_instance {name} {{", *lines, "}\n"))


def advert(vip: str = "192.0.2.77", *, vrid: int = 51, to: str = "") -> Advert:
    source, group = (ip_address("fe80::71"), VRRP_GROUP6) if ":" in vip else (ip_address("192.0.2.71"), VRRP_GROUP4)
    destination = ip_address(to or group)
    content: dict[str, Any] = {"virtual_router_id": vrid, "priority": 100, "addresses": (ip_address(vip),)}
    return Advert(
        mac=bytes(6),
        vlan=None,
        source=source,
        destination=destination,
        ttl=255,
        protocol=IPPROTO_VRRP,
        identification=0,
        payload=encode_v3(AdvertV3(advert_int=100, **content), source, destination),
        version=3,
        kind=1,
        interval=SECOND,
        auth="",
        **content,
    )


class Network:
    """Stands in for `Neighborhood`. The advertisements arrive after `delay` seconds."""

    def __init__(self, *adverts: Advert, vhid: int = 0, delay: float = 0) -> None:
        self._adverts, self._delay = adverts, delay
        self.answers, self.all_answers = {}, {}
        self.carp = {("eth0", vhid): ip_address("192.0.2.91")} if vhid else {}

    def adverts(self, seconds: float) -> Iterator[tuple[int, str, Advert]]:
        self._delay -= seconds
        if self._delay <= 0:
            yield from ((0, "eth0", packet) for packet in self._adverts * 2)

    def close(self) -> None:
        pass

"""The pools, and the configuration of a history."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from tests.kernel.helpers.traffic_bed import FAMILIES, NAMES, PORT, pool, server

BRIEF_SECONDS = 15
"""The short `persistence_timeout`. It is longer than the 10 s for which IPVS keeps a connection after a reset."""
KINDS = {
    "tcp": (1, "protocol TCP"),
    "udp": (1, "protocol UDP"),
    "sticky": (5, "protocol TCP\n persistence_timeout 1800"),
    "brief": (6, f"protocol TCP\n persistence_timeout {BRIEF_SECONDS}"),
}
"""Each family has these pools: the last part of the VIP, and the keywords."""
FLOOD_VIP = "10.77.0.7"
"""The pool for the generated connections that make the table large."""
GATEWAYS = {"inet": "10.71.12.1", "inet6": "fd71::1"}


def vip(kind: str, family: str) -> str:
    return FAMILIES[family][:-1] + str(KINDS[kind][0])


def vips(family: str) -> list[str]:
    return sorted({vip(kind, family) for kind in KINDS})


@dataclass(frozen=True)
class Settings:
    inet: str = "NAT"
    inet6: str = "DR"
    failure: str = "remove"
    """What happens to a failed server: it is removed, it is removed with its connections, or it gets the weight 0."""

    def method(self, family: str) -> str:
        return self.inet if family == "inet" else self.inet6

    @property
    def sysctls(self) -> list[str]:
        expires = int(self.failure == "expire")
        return [f"net.ipv4.vs.expire_nodest_conn={expires}", "net.ipv4.vs.expire_quiescent_template=1"]

    def configuration(self, files: Path, weight: int) -> str:
        """Files decide about the health of the servers and of the director, so a busy machine cannot change it."""
        text = "".join(f"track_file {name} {{\n file {files / name}\n weight 0\n}}\n" for name in (*NAMES, "fault"))
        ipv4 = "\n".join([*vips("inet"), FLOOD_VIP, f"{GATEWAYS['inet']} dev eth1"])
        ipv6 = "\n".join([*vips("inet6"), f"{GATEWAYS['inet6']} dev eth1"])
        text += (
            "vrrp_instance VI {\n version 3\n interface eth0\n virtual_router_id 5\n advert_int 1\n nopreempt\n"
            " down_timer_adverts 8\n keep_connections\n track_file {\n fault\n }\n"
            f" virtual_ipaddress {{\n{ipv4}\n }}\n virtual_ipaddress_excluded {{\n{ipv6}\n }}\n}}\n"
        )
        inhibit = "inhibit_on_failure\n" * (self.failure == "inhibit")
        checks = {name: f"{inhibit} FILE_CHECK {{\n track_file {name}\n }}" for name in NAMES}
        for family in FAMILIES:
            method = self.method(family)
            servers = "".join(server(name, family, method=method, weight=weight, more=checks[name]) for name in NAMES)
            text += "".join(_pool(vip(kind, family), method, more, servers) for kind, (_, more) in KINDS.items())
        return text + _pool(FLOOD_VIP, "DR", "protocol TCP", pool(method="DR"))


def _pool(address: str, method: str, keywords: str, servers: str) -> str:
    return f"virtual_server {address} {PORT} {{\n lvs_sched rr\n lvs_method {method}\n {keywords}\n{servers}}}\n"

"""Describes a setup: one pool on two directors, and the step that its administrator forgot.

client --- router --- front network: the directors, the VIPs, and servers with DR
             |
             +------- back network: the other servers; with NAT also the directors and their gateway VIP

With `rules=office`, the client sends its requests through a further network, which only the directors are in.
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import asdict, dataclass
from pathlib import Path

MASTER, BACKUP, SERVER = "master", "backup", "server"
DIRECTORS = (MASTER, BACKUP)
NUMBERS = {MASTER: 1, BACKUP: 2, SERVER: 21, "server2": 22}
"""The last part of each machine's addresses."""
ROUTER = 254
FRONT, BACK, OUTSIDE, OFFICE = "front", "back", "outside", "office"
_PREFIXES = {
    "4": {FRONT: "192.0.2.", BACK: "198.51.100.", OUTSIDE: "203.0.113.", OFFICE: "10.5.0."},
    "6": {FRONT: "2001:db8:1::", BACK: "2001:db8:2::", OUTSIDE: "2001:db8:3::", OFFICE: "2001:db8:5::"},
}
MARK = 7
_SPREADING = ("rr", "wrr", "lc", "wlc", "sh", "mh")
"""The other schedulers send a few short requests to the same server. Clients would not notice a fault of another."""
CHOICES = {
    "method": ("nat", "snat", "dr", "tun"),
    "service": ("tcp", "tcp", "udp", "dns"),
    "ip": ("4", "6"),
    "match": ("address", "address", "group", "group", "mark", "mark+protocol"),
    "scheduler": (*_SPREADING, *_SPREADING, "dh", "lblc", "lblcr", "sed", "nq", "fo", "ovf"),
    "persistent": ("no", "yes"),
    "firewall": ("none", "stateless", "stateful"),
    "rp_filter": ("0", "1", "2"),
}
"""A value that is repeated is chosen more often."""
RULES = ("plain", "ban", "foreign-nat", "office", "notrack")
"""Further rules of the directors: none, a banned client, NAT for containers and a VPN, a pool for one interface only,
and a pool without connection tracking."""
VARIANTS = {
    "nat": ("plain", "other-port"),
    "snat": ("plain", "other-port", "masquerade"),
    "dr": ("plain", "dummy", "local-route", "redirect", "redirect-port"),
    "tun": ("plain", "on-tunnel"),
}


@dataclass(frozen=True)
class Setup:
    method: str = "nat"
    variant: str = "plain"
    """With NAT, what the director translates. Otherwise, how a server accepts the VIP; `plain`: it is on lo."""
    service: str = "tcp"
    """`dns` is the UDP service that doctor can query."""
    ip: str = "4"
    match: str = "address"
    """How the virtual server selects its packets."""
    scheduler: str = "rr"
    persistent: str = "no"
    firewall: str = "none"
    """The kind of firewall on the directors and the servers."""
    rp_filter: str = "0"
    """The value that the distribution sets for all devices."""
    rules: str = "plain"
    without: str = "nothing"
    """The step that is left out, as MACHINE:STEP."""

    @classmethod
    def parse(cls, words: Iterable[str]) -> Setup:
        """Read words such as `method=dr`. Raises ValueError."""
        values = dict(word.partition("=")[::2] for word in words)
        allowed = {**CHOICES, "rules": RULES, "variant": VARIANTS.get(values.get("method", cls.method), ())}
        for name, value in values.items():
            if name != "without" and value not in allowed.get(name, ()):
                raise ValueError(f"{name}={value} is unknown; choose from {sorted(set(allowed.get(name, allowed)))}")
        return cls(**values)

    def __str__(self) -> str:
        defaults = asdict(Setup()) | {"method": None}
        return " ".join(f"{name}={value}" for name, value in asdict(self).items() if value != defaults[name])

    @property
    def is_nat(self) -> bool:
        return self.method in ("nat", "snat")

    @property
    def has_mark(self) -> bool:
        return self.match.startswith("mark")

    @property
    def redirects(self) -> bool:
        return self.variant.startswith("redirect")

    @property
    def lb_kind(self) -> str:
        return "NAT" if self.is_nat else self.method.upper()

    @property
    def protocol(self) -> str:
        return "tcp" if self.service == "tcp" else "udp"

    @property
    def port(self) -> int:
        return {"tcp": 80, "udp": 1812, "dns": 53}[self.service]

    @property
    def server_port(self) -> int:
        return self.port + 8000 if self.variant.endswith("-port") else self.port

    @property
    def check_port(self) -> int:
        """The TCP port of the health checks."""
        return self.server_port if self.protocol == "tcp" else 9000

    def address(self, network: str, number: int) -> str:
        return f"{_PREFIXES[self.ip][network]}{number}"

    def with_prefix(self, network: str, number: int = 0) -> str:
        return f"{self.address(network, number)}/{24 if self.ip == '4' else 64}"

    @property
    def vips(self) -> list[str]:
        return [self.address(FRONT, number) for number in ((10, 11) if self.match == "group" else (10,))]

    @property
    def gateway_vip(self) -> str:
        return self.address(BACK, 10)

    @property
    def server_network(self) -> str:
        return FRONT if self.method == "dr" else BACK

    @property
    def servers(self) -> dict[str, str]:
        """The address of each real server, by its name."""
        names = (SERVER, "server2") if self.scheduler in _SPREADING else (SERVER,)
        return {name: self.address(self.server_network, NUMBERS[name]) for name in names}

    @property
    def clients(self) -> list[str]:
        """Enough addresses that the hashing schedulers use both servers."""
        return [self.address(OUTSIDE, number) for number in range(101, 113)]

    @property
    def stranger(self) -> str:
        """An address of the router, which sends requests too."""
        return self.address(OUTSIDE, ROUTER)

    @property
    def excludes_stranger(self) -> bool:
        return self.rules in ("ban", "office")

    def networks(self, machine: str) -> dict[str, str]:
        """The network of each interface."""
        office = {"eth2": OFFICE} if self.rules == "office" else {}
        if machine == "client":
            return {"eth0": OUTSIDE} | office
        if machine not in DIRECTORS:
            return {"eth0": self.server_network}
        return {"eth0": FRONT} | ({"eth1": BACK} if self.is_nat else {}) | office

    def leaves_out(self, machine: str, step: str) -> bool:
        return f"{machine}:{step}" == self.without

    def script(self, machine: str) -> str:
        """Return shell commands that run after the steps. Only the examples of the manual have any."""
        return ""

    def configuration(self, fault_file: Path) -> str:
        """Return the file of a director. It gives up the VIPs while `fault_file` contains 1."""
        lines = ["track_file fault {", f"file {fault_file}", "weight 0", "}"]
        lines += ["vrrp_instance web {", "interface eth0", "virtual_router_id 51", "version 3", "nopreempt"]
        lines += ["priority 250", "track_file {", "fault", "}", "virtual_ipaddress {"]
        lines += ["fe80::10/64"] if self.ip == "6" else []
        lines += [f"{self.address(OFFICE, 10)} dev eth2"] if self.rules == "office" else []
        lines += [*self.vips, *([f"{self.gateway_vip} dev eth1"] if self.is_nat else []), "}", "}"]
        return "\n".join([*lines, self.virtual_server()])

    def virtual_server(self) -> str:
        lines = []
        if self.match == "group":
            lines += ["virtual_server_group shop {", *(f"{vip} {self.port}" for vip in self.vips), "}"]
        head = {"address": f"{self.vips[0]} {self.port}", "group": "group shop"}.get(self.match, f"fwmark {MARK}")
        lines += [f"virtual_server {head} {{", f"lb_algo {self.scheduler}", f"lb_kind {self.lb_kind}", "delay_loop 5"]
        lines += ["ip_family inet6"] if self.has_mark and self.ip == "6" else []
        lines += [f"protocol {self.protocol.upper()}"] if self.match != "mark" else []
        lines += ["persistence_timeout 300"] if self.persistent == "yes" else []
        for address in self.servers.values():
            lines += [f"real_server {address} {self.server_port if self.is_nat else self.port} {{"]
            lines += ["weight 100"] if self.scheduler == "ovf" else []  # its limit of active connections
            lines += ["TCP_CHECK {", f"connect_port {self.check_port}", "}", "}"]
        return "\n".join([*lines, "}", ""])

"""Files with virtual servers, real servers and health checks.

The servers in `HEALTHY` listen on the ports in `OPEN`. All other connections are refused at once.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path
from random import Random

from tests.chaos.helpers.sequences import JUDGE
from tests.chaos.reloads.edits import STOP, Editor, Settings, block, braces, choices_of

SERVICES = ("p0", "p1", "p2")
SERVERS = (1, 2, 3, 4)
HEALTHY = (1, 2)
SORRY = (8, 9)
"""The last parts of the addresses of real servers and sorry servers."""
OPEN = (80, 8080)

CHOICES = {
    **choices_of(SERVICES[:1], present="yes"),
    **choices_of(SERVICES[1:], present="yes|yes|yes|no"),
    **choices_of(
        SERVICES,
        place="5|1|9",
        kind="tcp|tcp|udp|ipv6|mark|group|group",
        port="80|80|443",
        range="1-2|2-3|1-3",
        name="a|b",
        scheduler="rr|wrr|wlc|sh|flags|slow|slow",
        method="NAT|DR|TUN",
        persistence="none|50|60|granular",
        sorry="none|none|8|9|inhibit",
        quorum="1|1|2|3",
        option="none|alpha|inhibit_on_failure|omega|ha_suspend",
        delay="1|2",
    ),
    **choices_of(
        [f"{service}r{server}" for service in SERVICES for server in SERVERS],
        present="no|yes|yes|yes",
        place="5|1",
        weight="1|2|5|0",
        option="none|none|inhibit_on_failure|limits|method",
        check="tcp|tcp|tcp|port|closed|http|two|script|file|none",
        timeout="60|90",
    ),
}


def sequence(seed: int, reloads: int) -> Iterator[str]:
    """Random steps with this number of reloads."""
    editor = Editor(Random(seed), CHOICES, lambda settings: PoolFile(settings, Path()).text, {})
    yield from editor.first_file()
    yield JUDGE
    yield from editor.reloads(reloads)
    yield from (STOP, JUDGE)


def server_address(server: int, family: int) -> str:
    return f"10.1.0.{server}" if family == 4 else f"fd01::{server}"


@dataclass(frozen=True)
class Pool:
    """A virtual server."""

    settings: Settings
    head: str
    """What follows the keyword `virtual_server`."""
    services: list[str]
    """Its services in IPVS, as `ipvsadm -Sn` writes them."""
    servers: dict[int, Settings]

    @property
    def family(self) -> int:
        return 6 if self.settings["kind"] == "ipv6" else 4

    @property
    def is_suspended(self) -> bool:
        """With `ha_suspend`, the checks do not run: the machine has only the VIP of the first pool."""
        has_vip = any(" 10.0.0.1:" in service for service in self.services)
        return self.settings["option"] == "ha_suspend" and not has_vip

    def basis(self, server: int) -> object:
        """The settings that decide whether the server is in the table."""
        own = self.settings
        has_sorry = own["sorry"] != "none"
        # A sorry server replaces all others without a quorum, so each server matters then.
        relevant = self.servers if has_sorry else {server: self.servers.get(server, {})}
        health = {number: [one.get(key) for key in ("weight", "option", "check")] for number, one in relevant.items()}
        return health, own["sorry"], own["option"], own["quorum"] if has_sorry else ""


class PoolFile:
    def __init__(self, settings: Settings, directory: Path) -> None:
        """`directory` has the tracked files."""
        present = [key for key in SERVICES if settings[f"{key}.present"] == "yes"]
        self.pools = {key: _pool(key, settings) for key in sorted(present, key=lambda key: settings[f"{key}.place"])}
        checks = {
            _file_name(number)
            for pool in self.pools.values()
            for number, server in pool.servers.items()
            if server["check"] == "file"
        }
        blocks = [braces("global_defs", "script_user root")]
        blocks += [braces(f"track_file {name}", f"file {directory / name}", "weight 0") for name in sorted(checks)]
        for key, pool in self.pools.items():
            if pool.head.startswith("group"):
                addresses = f"10.0.{key[1]}.{pool.settings['range']} {pool.settings['port']}"
                blocks.append(braces(f"virtual_server_{pool.head}", addresses))
            blocks.append(braces(f"virtual_server {pool.head}", *_pool_lines(pool)))
        self.text = "".join(f"{text}\n" for text in blocks)


def _pool(key: str, settings: Settings) -> Pool:
    own, number = block(settings, key), int(key[1])
    if (own["kind"], own["option"]) == ("mark", "ha_suspend"):
        own["option"] = "none"
    vip, port = f"10.0.{number}.1", own["port"]
    first, last = map(int, own["range"].split("-"))
    head, services = {
        "tcp": (f"{vip} {port}", [f"-t {vip}:{port}"]),
        "udp": (f"{vip} {port}", [f"-u {vip}:{port}"]),
        "ipv6": (f"fd00::1{number} {port}", [f"-t [fd00::1{number}]:{port}"]),
        "mark": (f"fwmark {number + 1}", [f"-f {number + 1}"]),
        "group": (f"group {key}{own['name']}", [f"-t 10.0.{number}.{host}:{port}" for host in range(first, last + 1)]),
    }[own["kind"]]
    servers = {server: block(settings, f"{key}r{server}") for server in SERVERS}
    present = [server for server in SERVERS if servers[server]["present"] == "yes"] or [SERVERS[0]]
    return Pool(own, head, services, {n: servers[n] for n in sorted(present, key=lambda n: servers[n]["place"])})


def _pool_lines(pool: Pool) -> Iterator[str]:
    own = pool.settings
    port = "0" if own["kind"] == "mark" else own["port"]  # only NAT could change the port
    yield f"delay_loop {own['delay']}\nwarmup 0\nlvs_method {own['method']}"
    scheduler = {"flags": "sh\nsh-port", "slow": "wrr\nslow_start 2"}.get(own["scheduler"], own["scheduler"])
    yield f"lvs_sched {scheduler}"
    yield {"mark": "", "udp": "protocol UDP"}.get(own["kind"], "protocol TCP")
    yield f"quorum {min(int(own['quorum']), max(1, sum(int(server['weight']) for server in pool.servers.values())))}"
    if own["option"] != "none":
        yield own["option"]
    if own["persistence"] == "granular":
        yield f"persistence_timeout 50\npersistence_granularity {'255.255.255.0' if pool.family == 4 else 64}"
    elif own["persistence"] != "none":
        yield f"persistence_timeout {own['persistence']}"
    if own["sorry"] != "none":
        yield f"sorry_server {server_address(9 if own['sorry'] == '9' else 8, pool.family)} {port}"
        yield "sorry_server_inhibit" if own["sorry"] == "inhibit" else ""
    for number, server in pool.servers.items():
        option = {"none": "", "limits": "uthreshold 100\nlthreshold 50", "method": "lvs_method DR"}
        lines = f"weight {server['weight']}", option.get(server["option"], server["option"]), _checks(number, server)
        yield braces(f"real_server {server_address(number, pool.family)} {port}", *lines)


def _checks(number: int, server: Settings) -> str:
    def connects(keyword: str, port: int, *more: str) -> str:
        return braces(keyword, f"connect_port {port}", f"connect_timeout {server['timeout']}", "retry 0", *more)

    http = connects("HTTP_GET", 80, braces("url", "path /", "status_code 200"))
    script = f'misc_path "/bin/{"true" if number in HEALTHY else "false"}"'
    return {
        "tcp": connects("TCP_CHECK", 80),
        "port": connects("TCP_CHECK", 8080),
        "closed": connects("TCP_CHECK", 81),
        "http": http,
        "two": f"{connects('TCP_CHECK', 80)}\n{connects('TCP_CHECK', 8080)}",
        "script": braces("MISC_CHECK", script, f"misc_timeout {server['timeout']}"),
        "file": braces("FILE_CHECK", f"track_file {_file_name(number)}"),
        "none": "",
    }[server["check"]]


def _file_name(server: int) -> str:
    return "good" if server in HEALTHY else "bad"

"""What three directors are configured to do, what has happened to them, and what must be true because of that."""

from __future__ import annotations

from collections.abc import Collection, Iterator
from dataclasses import dataclass, field
from ipaddress import ip_address
from pathlib import Path
from typing import Any

DIRECTORS = "d1", "d2", "d3"
SEGMENTS = "eth0", "eth1"
DETOURS = 60
"""What a failed script takes from the priority."""


@dataclass
class VirtualRouter:
    """The settings of an instance, the same on all directors."""

    number: int
    """Decides which addresses, routes and rules it has."""
    vrid: int
    device: int
    """Number of its virtual MAC device."""
    interface: str = "eth0"
    family: int = 4
    mode: str = "preempt"
    addresses: int = 1
    route: int = 0
    rule: int = 0
    vmac: int = 0
    unicast: int = 0
    keep_connections: int = 0
    track: str = "nothing"
    grouped: int = 0

    @property
    def has_vmac(self) -> bool:
        return bool(self.vmac and not self.unicast)

    @property
    def vmac_name(self) -> str:
        return f"vmac{self.device}"

    @property
    def place(self) -> str:
        """The device of the virtual addresses."""
        return self.vmac_name if self.has_vmac else self.interface

    @property
    def prefix(self) -> int:
        return 24 if self.family == 4 else 64

    @property
    def vips(self) -> list[str]:
        return self.possible_vips[: self.addresses]

    @property
    def possible_vips(self) -> list[str]:
        host = 100 + 10 * self.number
        return [address(self.interface, self.family, host + index) for index in range(3)]

    @property
    def route_text(self) -> str:
        gateway = address(self.interface, self.family, 99)
        return f"{network(self.family, 1, self.number)} via {gateway} dev {self.interface}"

    @property
    def rule_text(self) -> str:
        return f"from {network(self.family, 2, self.number)} table 100"


def address(interface: str, family: int, host: int) -> str:
    segment = SEGMENTS.index(interface)
    return f"10.0.{segment}.{host}" if family == 4 else f"2001:db8:{segment + 1}::{host}"


def network(family: int, kind: int, number: int) -> str:
    return f"10.{kind}.{number}.0/24" if family == 4 else f"2001:db8:{kind}0:{number + 1}::/64"


@dataclass
class State:
    """One director."""

    priorities: dict[str, int]
    names: dict[str, str]
    removed: set[str] = field(default_factory=set)
    """Virtual routers that its file does not have."""
    links: dict[str, str] = field(default_factory=lambda: dict.fromkeys(SEGMENTS, "up"))
    runs: bool = False
    held: set[str] = field(default_factory=set)
    """Virtual routers for which `pyvrrp failover` is in effect."""
    is_unsure: bool = False
    """Whether a command had no answer, so that `held` may be wrong."""
    is_bad: bool = False
    """Whether the tracked script finds a problem."""
    silent: set[str] = field(default_factory=set)
    """The disks that do not answer: that with the `scripts` and the tracked file, and that with the `events`."""
    number: int = 0
    """In the tracked file."""
    has_leftovers: bool = False
    """Whether all processes were killed, and there was no new start yet."""

    @property
    def script_fails(self) -> bool:
        return self.is_bad or "scripts" in self.silent


class Model:
    """The cluster as it should be."""

    def __init__(self) -> None:
        self.routers = {
            f"v{number}": VirtualRouter(number, 10 + number, number, SEGMENTS[number % 2]) for number in range(4)
        }
        self.directors = {
            name: State(dict.fromkeys(self.routers, 200 - 40 * place), {member: member for member in self.routers})
            for place, name in enumerate(DIRECTORS)
        }

    def set(self, router: str, setting: str, value: str) -> None:
        one = self.routers[router]
        setattr(one, setting, type(getattr(one, setting))(value))

    # Configuration.

    def group(self, router: str) -> list[str]:
        """The members of its sync group; itself without one."""
        return (
            [name for name, router in self.routers.items() if router.grouped]
            if self.routers[router].grouped
            else [router]
        )

    def leader(self, router: str) -> str:
        """The member whose priority, mode and trackers all members of the sync group have."""
        return self.group(router)[0]

    def command_name(self, director: str, router: str) -> str:
        """The name by which `pyvrrp failover` knows it."""
        return "G" if self.routers[router].grouped else self.directors[director].names[router]

    def members(self, director: str, router: str) -> list[str]:
        """Those of the group that the file of this director has."""
        return [member for member in self.group(router) if member not in self.directors[director].removed]

    def own_address(self, director: str, interface: str, family: int) -> str:
        return address(interface, family, DIRECTORS.index(director) + 1)

    def priority(self, director: str, router: str) -> int:
        """Different on all directors, so that one of them is the best."""
        return self.directors[director].priorities[self.leader(router)] + DIRECTORS.index(director)

    def track(self, router: str) -> str:
        """Members of a group have no weights: they could disagree."""
        track = self.routers[self.leader(router)].track
        return "script" if self.routers[router].grouped and track in ("weight", "file") else track

    def needs_file(self, director: str) -> bool:
        """Whether a priority depends on the tracked file, which cannot be read now."""
        tracks = {self.track(router) for router in self.routers}
        return "file" in tracks and "scripts" in self.directors[director].silent

    def text(self, director: str, directory: Path) -> str:
        """The configuration file."""
        here = self.directors[director]
        there = [name for name in self.routers if name not in here.removed]
        members = [here.names[name] for name in there if self.routers[name].grouped]
        far = directory / f"{director}.far"
        script = f'script "{far}/check"\n interval 1'
        return "\n".join(
            [
                f"global_defs {{\n router_id {director}\n script_user root\n vrrp_garp_master_delay 1\n}}",
                f"vrrp_script script {{\n {script}\n}}",
                f"vrrp_script weight {{\n {script}\n weight -{DETOURS}\n}}",
                f"vrrp_track_file file {{\n file {far}/number\n weight 1\n}}",
                *(self._instance(director, name) for name in there),
                *([f"vrrp_sync_group G {{\n group {{\n {' '.join(members)}\n }}\n}}"] if members else []),
                "",
            ]
        )

    def _instance(self, director: str, name: str) -> str:
        one = self.routers[name]
        mode = {"preempt": "", "nopreempt": "nopreempt", "delay": "preempt_delay 2"}[
            self.routers[self.leader(name)].mode
        ]
        keeper = next((each for each, router in self.routers.items() if router.keep_connections), None)  # only one may
        peers = "\n".join(self.own_address(each, one.interface, one.family) for each in DIRECTORS)
        other = SEGMENTS[one.interface == SEGMENTS[0]]
        track = {
            "nothing": "",
            "script": "track_script {\n script\n }",
            "weight": "track_script {\n weight\n }",
            "file": "track_file {\n file weight 1\n }",
            "interface": f"track_interface {{\n {other}\n }}",
        }[self.track(name)]
        lines = [
            f"vrrp_instance {self.directors[director].names[name]} {{",
            f"interface {one.interface}\n virtual_router_id {one.vrid}\n priority {self.priority(director, name)}",
            f"version 3\n advert_int {0.3 + 0.1 * (one.number % 3):.1f}",
            mode,
            f"use_vmac {one.vmac_name}" if one.has_vmac else "",
            f"unicast_peer {{\n {peers}\n }}" if one.unicast else "",
            "keep_connections" if name == keeper else "",
            track,
            "virtual_ipaddress {",
            *(f"{vip}/{one.prefix}" for vip in one.vips),
            "}",
            f"virtual_routes {{\n {one.route_text}\n }}" if one.route else "",
            f"virtual_rules {{\n {one.rule_text}\n }}" if one.rule else "",
        ]
        return "\n ".join(line for line in lines if line) + "\n}"

    # What must be true.

    def is_able(self, director: str, router: str) -> bool:
        """Whether this instance has no fault of its own."""
        one, here = self.routers[router], self.directors[director]
        usable = {device: state in ("up", "naked") for device, state in here.links.items()}
        if not usable[one.interface] or (here.links[one.interface] == "naked" and one.family == 4):
            return False
        track = self.track(router)
        return not ((track == "script" and here.script_fails) or (track == "interface" and not all(usable.values())))

    def is_held(self, director: str, router: str) -> bool:
        """Whether this instance takes no part, because a member of its group does not."""
        return not self.directors[director].held.isdisjoint(self.members(director, router))

    def strength(self, director: str, router: str) -> int:
        """The effective priority."""
        here, priority, track = self.directors[director], self.priority(director, router), self.track(router)
        if self.is_held(director, router):
            return 1
        priority -= DETOURS if track == "weight" and here.script_fails else 0
        priority += here.number if track == "file" else 0
        return max(1, min(254, priority))

    def candidates(self, router: str) -> list[str]:
        """The directors that can be master."""
        return [name for name, members in self.teams(router).items() if router in members]

    def teams(self, router: str) -> dict[str, list[str]]:
        """The members of its sync group on each director that can be master of them."""
        teams = {name: self.members(name, router) for name, here in self.directors.items() if here.runs}
        return {
            name: team for name, team in teams.items() if team and all(self.is_able(name, member) for member in team)
        }

    def is_split(self, router: str) -> bool:
        """Whether its sync group has other members on another director. Then perhaps none can be master of all."""
        return len(set(map(tuple, self.teams(router).values()))) > 1

    def best(self, router: str) -> str | None:
        """The director that must be master. None if several may be: it depends on what happened before."""
        if self.is_split(router) or self.routers[self.leader(router)].mode == "nopreempt":
            return None
        strengths = {name: self.strength(name, router) for name in self.candidates(router)}
        best = [name for name, strength in strengths.items() if strength == max(strengths.values())]
        return best[0] if len(best) == 1 else None

    def problems(self, kernels: dict[str, set[str]]) -> Iterator[str]:
        """What the kernels of the directors should have, or should not. This also finds who is master."""
        self.masters: dict[str, str | None] = {}
        wanted: dict[str, set[str]] = {name: set() for name in DIRECTORS}
        for name, router in self.routers.items():
            vip = f"address {router.vips[0]} on "
            masters = [each for each in DIRECTORS if any(item.startswith(vip) for item in kernels[each])]
            able, best = self.candidates(name), self.best(name)
            if len(masters) != bool(able) and not (self.is_split(name) and not masters):
                yield f"{name}: {router.vips[0]} is on {masters}, and must be on one of {able}"
            elif best and masters != [best]:
                yield f"{name}: {masters} is master, and {best} must be"
            self.masters[name] = masters[0] if masters else None
            for each in masters:
                wanted[each] |= {f"address {vip} on {router.place}" for vip in router.vips}
                wanted[each] |= {f"route {router.route_text.split()[0]}"} if router.route else set()
                wanted[each] |= {f"rule {router.rule_text.split()[1]}"} if router.rule else set()
            for each, here in self.directors.items():
                if here.runs and name not in here.removed and router.has_vmac:
                    there = here.links[router.interface] not in ("deleted", "renamed")
                    wanted[each] |= {f"device {router.vmac_name}"} if there else set()
        for each, kernel in kernels.items():
            ours = {item for item in kernel if self._is_ours(item)}
            renamed = "renamed" in self.directors[each].links.values()  # a VMAC may stay on its card
            for item in sorted(ours ^ wanted[each]):
                if not (renamed and item.startswith("device ")):
                    yield f"{each} {'has' if item in ours else 'lacks'} {item}"

    def _is_ours(self, item: str) -> bool:
        """Whether only a daemon makes this."""
        kind, name, *_ = item.split()
        if kind == "device":
            return name.startswith(("vmac", "vrrp"))
        text = name.partition("/")[0]
        if text == "None":
            return False
        value = ip_address(text)
        if kind == "address":
            return any(text in address for address in self._all_vips())
        return value in (
            ip_address(network(value.version, (kind == "rule" and 2) or 1, n).partition("/")[0]) for n in range(4)
        )

    def _all_vips(self) -> Iterator[Collection[str]]:
        for router in self.routers.values():
            for interface in SEGMENTS:
                for family in (4, 6):
                    yield [address(interface, family, 100 + 10 * router.number + each) for each in range(3)]

    def wrong_claims(self, director: str, status: dict[str, Any], kernel: set[str]) -> Iterator[str]:
        """What `pyvrrp show` says otherwise than the kernel or the file."""
        here, vrrp = self.directors[director], status["vrrp"]
        if vrrp is None:
            yield f"{director}: show has no instances"
            return
        found = {instance["name"]: instance for instance in vrrp["instances"]}
        wanted = {here.names[name]: name for name in self.routers if name not in here.removed}
        if found.keys() != wanted.keys():
            yield f"{director}: show has the instances {sorted(found)}, and the file {sorted(wanted)}"
            return
        for name, shown in found.items():
            router = wanted[name]
            able = all(self.is_able(director, member) for member in self.members(director, router))
            is_master = self.masters[router] == director
            expected = {
                "state": "MASTER" if is_master else "BACKUP" if able else "FAULT",
                "effective_priority": self.strength(director, router),
                "failover": "on" if self.is_held(director, router) else "off",
                "second_master": None,
            }
            for key, value in expected.items():
                if shown[key] != value:
                    yield f"{director} {name}: show says {key} {shown[key]!r}, and it must be {value!r}"
            for each in shown["addresses"]:
                there = f"address {each['address'].partition('/')[0]} on {each['dev']}" in kernel
                if each["present"] is not there:
                    yield f"{director} {name}: show says present {each['present']} for {each['address']}"
            for each in shown["routing"]:
                if each["present"] is not is_master:
                    yield f"{director} {name}: show says present {each['present']} for {each['text']}"
        for worker in status["daemon"]["workers"]:
            if worker["problem"]:
                yield f"{director}: the {worker['role']} worker: {worker['problem']}"

"""Files with instances, sync groups, trackers, addresses, routes and rules.

The machine has eth0 and eth1 with addresses, eth2 with addresses but without a cable, and eth3 without an address.
Addresses, routes and rules have an owner, so that an edit can move them between instances and the static blocks.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from random import Random

from tests.chaos.helpers.sequences import JUDGE
from tests.chaos.reloads.edits import STOP, Editor, Settings, block, braces, choices_of, defaults, listed

ROLES = ("master", "backup", "fault", "mixed")
"""In `mixed`, two instances are MASTER and two BACKUP. `fault` begins without cables, or with a failed tracker."""
INSTANCES = ("v0", "v1", "v2", "v3")
ADDRESSES = ("a0", "a1", "a2", "a3", "a4")
ROUTES = ("r0", "r1", "r2", "r3")
RULES = ("u0", "u1", "u2")
GROUPS = ("g0", "g1")
SCRIPTS = ("s0", "s1")
STATIC = "static"
SLOW = 10
"""Seconds between advertisements for a BACKUP. It waits for 100 of them, so it never takes over during a test."""
_OWNERS = "none|static|static|v0|v0|v1|v1|v2|v3"

CHOICES = {
    **choices_of(INSTANCES[:2], present="yes|yes|yes|yes|no"),
    **choices_of(INSTANCES[2:], present="no|yes|yes|yes|yes"),
    **choices_of(INSTANCES[0::2], family="4"),
    **choices_of(["v1"], family="6"),
    **choices_of(["v3"], family="6|4"),
    **choices_of(
        INSTANCES,
        name="a|b",
        place="5|1|9",
        interface="eth0|eth0|eth0|eth1|eth1|eth2",
        id="50|50|51",
        vmac="none|none|plain|plain|plain|named|renamed|mac|base|addresses",
        priority="100|50|150",
        host="1|2",
        length="wide|narrow",
        accept="yes|no",
        option="none|nopreempt|unicast|promote|untracked|garp|interval|version|lifetime|source",
        group="none|none|none|g0|g0|g1",
        track="none|none|none|s0|s1|file|process|eth1|eth2|weighted",
    ),
    **choices_of(
        ADDRESSES,
        owner=_OWNERS,
        subnet="own|own|shared|lan",
        dev="usual|usual|eth1|eth3",
        length="wide|narrow|host",
        option="none|label|scope|excluded|noprefixroute|broadcast|deprecated|untracked",
        place="5|1",
    ),
    **choices_of(
        ROUTES,
        owner=_OWNERS,
        to="network|default",
        way="lan|device|address|address|source|blackhole|multipath",
        option="none|mtu|smaller|metric|table|advmss|protocol|untracked",
    ),
    **choices_of(
        RULES, owner=_OWNERS, match="none|http|https|mark|iif|user|suppress", table="7|8", priority="1000|2000|none"
    ),
    **choices_of(GROUPS, name="a|b", track="none|none|s0|eth3|file"),
    **choices_of(SCRIPTS, name="a|b", command="true|true|other|false", weight="0|-20|10", interval="1|2"),
    **choices_of(["file"], name="a|b", number="0|0|1", weight="0|-10"),
    **choices_of(["process"], name="a|b", weight="0|-10|0_reverse"),
    **choices_of(["global"], table="usual|named", garp="usual|once", prefix="vrrp|vrrp|own"),
}
FIXED = {
    **choices_of(INSTANCES, role="master|backup"),
    **choices_of(["machine"], cables="in|out", alarm="none|off|on", promote="1|0"),
}
"""What edits do not change. With an alarm, all instances track a file, and are in FAULT while it is on."""


def sequence(seed: int, reloads: int) -> Iterator[str]:
    """Random steps with this number of reloads. The seeds take the roles in turn."""
    random, role = Random(seed), ROLES[seed % len(ROLES)]
    editor = Editor(random, CHOICES, lambda settings: InstanceFile(settings, Path()).text, defaults(FIXED))
    for name in {"backup": INSTANCES, "mixed": INSTANCES[2:]}.get(role, ()):
        yield editor.set(f"{name}.role", "backup")
    key, broken, repaired = random.choice([("machine.cables", "out", "in"), ("machine.alarm", "on", "off")])
    if role == "fault":
        yield editor.set(key, broken)
    if random.random() < 0.5:
        yield editor.set("machine.promote", "0")
    yield from editor.first_file()
    yield JUDGE
    yield from editor.reloads(reloads)
    if role == "fault":  # some mistakes of a reload in FAULT show only on the master
        yield from (editor.set(key, repaired), JUDGE)
    yield from (STOP, JUDGE)


def lan(device: str, family: int, host: int) -> str:
    """An address in the network of the device. This machine has host 1, and the other director 9."""
    return f"192.168.{device[-1]}.{host}" if family == 4 else f"fd00:{device[-1]}::{host}"


@dataclass(frozen=True)
class Entry:
    """An address, a route or a rule."""

    keyword: str
    line: str
    owner: str
    """`STATIC`, or one of `INSTANCES`."""
    pattern: str
    """Finds it in the output of `ip`."""
    needs: tuple[object, ...] = ()
    """The device and the address without which the kernel drops it."""


@dataclass(frozen=True)
class Instance:
    name: str
    interface: str
    id: int
    family: int
    device: str
    """The keywords for its VMAC devices."""
    is_backup: bool
    """Whether the test advertises as its master."""
    settings: Settings

    @property
    def router(self) -> tuple[str, int, int, str]:
        """An instance continues through a reload if this stays the same."""
        return self.interface, self.id, self.family, self.device

    @property
    def is_unicast(self) -> bool:
        return self.settings["option"] == "unicast" and not self.device

    @property
    def version(self) -> int:
        """A master of version 2 would need seconds to start."""
        return 2 if self.settings["option"] == "version" and self.is_backup and self.family == 4 else 3


class InstanceFile:
    def __init__(self, settings: Settings, directory: Path) -> None:
        """`directory` has the tracked files."""
        self._settings = dict(settings)
        self._directory = directory
        self.instances: dict[str, Instance] = {}
        """By their names in `INSTANCES`."""
        for key in INSTANCES:
            if settings[f"{key}.present"] == "yes":
                self.instances[key] = self._instance(key)
        self.entries = {key: self._first_address(key) for key in self.instances}
        for keys, make in ((ADDRESSES, self._address), (ROUTES, self._route), (RULES, self._rule)):
            for key in sorted(keys, key=lambda key: settings.get(f"{key}.place", "")):
                if settings[f"{key}.owner"] in (STATIC, *self.instances):
                    self.entries[key] = make(int(key[1]), block(settings, key))
        self.text = "".join(f"{text}\n" for text in self._blocks() if text)

    def group_of(self, instance: Instance) -> list[Instance]:
        """The members of its sync group, or the instance alone."""
        group = instance.settings["group"]
        return [instance] if group == "none" else self._members(group)

    def advertised(self, key: str) -> list[str]:
        return [line.partition("/")[0] for line in self._lines(key, "virtual_ipaddress")]

    def _members(self, group: str) -> list[Instance]:
        return [instance for instance in self.instances.values() if instance.settings["group"] == group]

    def _instance(self, key: str) -> Instance:
        own, number = block(self._settings, key), int(key[1])
        device = {
            "none": "",
            "plain": "use_vmac",
            "named": f"use_vmac one{number}",
            "renamed": f"use_vmac two{number}",
            "mac": f"use_vmac own{number} 02:00:00:00:01:0{number}",
            "base": "use_vmac\nvmac_xmit_base",
            "addresses": "use_vmac\nuse_vmac_addr",
        }[own["vmac"]]
        is_backup = own["role"] == "backup"
        router_id = int(own["id"]) + (100 if is_backup else 0)
        instance = Instance(key + own["name"], own["interface"], router_id, int(own["family"]), device, is_backup, own)
        # VMACs for addresses on other interfaces have the MAC address of the ID, so it is taken there too.
        is_taken = any(
            (other.id, other.family) == (instance.id, instance.family)
            and (other.interface == instance.interface or "addresses" in (own["vmac"], other.settings["vmac"]))
            for other in self.instances.values()
        )
        return replace(instance, id=router_id + 10 * number) if is_taken else instance

    # Addresses, routes and rules. Those with an odd number are for IPv6.

    def _first_address(self, key: str) -> Entry:
        instance = self.instances[key]
        own = instance.settings
        if instance.family == 4:
            address = f"10.1{key[1]}.0.{own['host']}/{24 if own['length'] == 'wide' else 28}"
        else:
            address = f"fd1{key[1]}::{own['host']}/{64 if own['length'] == 'wide' else 80}"
        return Entry("virtual_ipaddress", address, key, _address_pattern(address), instance.router)

    def _address(self, number: int, own: Settings) -> Entry:
        family, instance = 6 if number % 2 else 4, self.instances.get(own["owner"])
        dev = own["dev"]
        if dev == "usual":
            dev = "eth0" if instance is None else instance.interface
        host = {
            "own": f"10.2{number}.0.1" if family == 4 else f"fd2{number}::1",
            "shared": f"10.30.0.1{number}" if family == 4 else f"fd30::1{number}",
            "lan": lan(dev, family, 10 + number),
        }[own["subnet"]]
        lengths = {"wide": (24, 64), "narrow": (25, 80), "host": (32, 128)}[own["length"]]
        address = f"{host}/{lengths[number % 2]}"
        has_vmac = instance is not None and bool(instance.device)
        options = {
            "label": f"label {dev}:{number}" if family == 4 and not has_vmac else "",
            "scope": "scope link" if family == 4 and own["subnet"] == "own" else "",
            "noprefixroute": "noprefixroute" if own["subnet"] == "own" else "",
            "broadcast": "brd +" if family == 4 and own["length"] != "host" else "",
            "deprecated": "preferred_lft 0" if family == 6 else "",
            "untracked": "" if instance is None else "no_track",
        }
        keyword = "virtual_ipaddress"
        if instance is None:
            keyword = "static_ipaddress"
        elif instance.family != family or own["option"] == "excluded":
            keyword = "virtual_ipaddress_excluded"
        is_implied = instance is not None and dev == instance.interface
        line = _words(address, "" if is_implied else f"dev {dev}", options.get(own["option"], ""))
        needs = (dev, instance.router) if instance is not None and has_vmac else (dev,)
        return Entry(keyword, line, own["owner"], _address_pattern(address), needs)

    def _route(self, number: int, own: Settings) -> Entry:
        """Route N may have its gateway or its source in the subnet of address N."""
        family = 6 if number % 2 else 4
        to = f"172.16.{number}.0/24" if family == 4 else f"fd40:{number}::/64"
        pattern = re.escape(f"{to} ")
        if own["to"] == "default" and number < 2:
            to, pattern = (
                ("default", r"(?<!group )default (?!.* pref )") if family == 4 else ("::/0", r"default .* pref ")
            )
        way, needs = own["way"], ()
        address, about = self.entries.get(f"a{number}"), block(self._settings, f"a{number}")
        if address is None or address.owner not in (STATIC, own["owner"]):
            way = "lan" if way in ("address", "source") else way
        elif way == "address" and (about["subnet"] != "own" or about["length"] == "host" or "nopre" in address.line):
            way = "source"
        usual = f"via {lan('eth0', family, 7)} dev eth0"
        if way in ("address", "source") and address is not None:
            host, needs = address.line.partition("/")[0], (address.line, address.needs, address.owner)
            line = f"{to} via {host[:-1]}7" if way == "address" else f"{to} {usual} src {host}"
        elif way == "blackhole":
            line = f"blackhole {to}"
        elif way == "device":
            line = f"{to} dev eth1" if to != "default" else "0.0.0.0/0 dev eth1"
        else:
            line = f"{to} {usual}" if way == "lan" else to
        options = {"mtu": "mtu 1400", "smaller": "mtu 1300", "metric": "metric 5", "table": "table 7"}
        options |= {"advmss": "advmss 1200", "protocol": "protocol 99 no_track"}
        options["untracked"] = "" if own["owner"] == STATIC else "no_track"
        option = options.get(own["option"], "")
        hops = f"nexthop {usual} nexthop via {lan('eth1', family, 7)} dev eth1" if way == "multipath" else ""
        keyword = "static_routes" if own["owner"] == STATIC else "virtual_routes"
        return Entry(keyword, _words(line, option, hops), own["owner"], pattern, needs)

    def _rule(self, number: int, own: Settings) -> Entry:
        source = f"from fd50:{number}::/64" if number % 2 else f"from 10.50.{number}.0/24"
        match = {"none": "", "http": "dport 80", "https": "dport 443", "mark": "fwmark 5", "iif": "iif eth1"}
        match |= {"user": "uidrange 100-200", "suppress": "suppress_prefixlength 0"}
        priority = "" if own["priority"] == "none" else f"priority {own['priority']}"
        line = _words(source, match[own["match"]], f"table {own['table']}", priority)
        keyword = "static_rules" if own["owner"] == STATIC else "virtual_rules"
        return Entry(keyword, line, own["owner"], re.escape(f"{source} "))

    def _lines(self, owner: str, keyword: str) -> list[str]:
        return [entry.line for entry in self.entries.values() if (entry.owner, entry.keyword) == (owner, keyword)]

    # Blocks.

    def _blocks(self) -> Iterator[str]:
        own = block(self._settings, "global")
        yield braces(
            "global_defs",
            "script_user root",
            "nftables named" if own["table"] == "named" else "",
            "" if own["prefix"] == "vrrp" else f"vmac_prefix {own['prefix']}",
            "vrrp_garp_master_repeat 1" if own["garp"] == "once" else "",
        )
        yield from self._trackers()
        for keyword in ("static_ipaddress", "static_routes", "static_rules"):
            yield listed(keyword, self._lines(STATIC, keyword))
        for group in GROUPS:
            if names := [member.name for member in self._members(group)]:
                head, tracker = f"vrrp_sync_group {self._name(group)}", self._settings[f"{group}.track"]
                yield braces(head, braces("group", *names), "sync_group_tracking_weight", self._track(tracker))
        for key in sorted(self.instances, key=lambda key: self._settings[f"{key}.place"]):
            yield braces(f"vrrp_instance {self.instances[key].name}", *self._instance_lines(key))

    def _name(self, key: str) -> str:
        return key + self._settings[f"{key}.name"]

    def _trackers(self) -> Iterator[str]:
        used = {instance.settings["track"] for instance in self.instances.values()}
        used |= {self._settings[f"{group}.track"] for group in GROUPS if self._members(group)}
        for key in sorted(used.intersection(SCRIPTS)):
            own = block(self._settings, key)
            command = "/bin/true other" if own["command"] == "other" else f"/bin/{own['command']}"
            timing = f"interval {own['interval']}\ntimeout 600\nweight {own['weight']}"
            yield braces(f"vrrp_script {self._name(key)}", f'script "{command}"', timing)
        if "file" in used:
            own = block(self._settings, "file")
            path = self._directory / own["number"]
            yield braces(f"track_file {self._name('file')}", f"file {path}", f"weight {own['weight']}")
        if "process" in used:
            weight = f"weight {self._settings['process.weight'].replace('_', ' ')}"
            yield braces(f"vrrp_track_process {self._name('process')}", "process never-runs", weight)
        if self._settings["machine.alarm"] != "none":
            yield braces("track_file alarm", f"file {self._directory / 'alarm'}", "weight 0")

    def _track(self, tracker: str) -> str:
        if tracker in SCRIPTS:
            return braces("track_script", self._name(tracker))
        if tracker in ("file", "process"):
            return braces(f"track_{tracker}", self._name(tracker))
        return listed("track_interface", [{"none": "", "weighted": "eth2 weight -30"}.get(tracker, tracker)])

    def _instance_lines(self, key: str) -> Iterator[str]:
        instance = self.instances[key]
        own = instance.settings
        yield f"interface {instance.interface}\nvirtual_router_id {instance.id}\nversion {instance.version}"
        yield f"priority {own['priority']}"
        if instance.is_backup:
            yield f"advert_int {SLOW}\ndown_timer_adverts 100"
        else:
            yield f"advert_int {0.12 if own['option'] == 'interval' else 0.1}\ndown_timer_adverts 1"
        yield instance.device
        yield "accept" if own["accept"] == "yes" else "no_accept"
        options = {"nopreempt": "nopreempt", "promote": "promote_secondaries"}
        options |= {"garp": "garp_master_delay 9", "lifetime": "vip_lifetime 3600"}
        if not instance.is_backup:  # without a cable, a BACKUP would not hear its master
            options["untracked"] = "dont_track_primary"
        if instance.family == 4:
            options["source"] = f"mcast_src_ip {lan(instance.interface, 4, 1)}"
        yield options.get(own["option"], "")
        if instance.is_unicast:
            yield braces("unicast_peer", lan(instance.interface, instance.family, 9))
        tracked = "eth2" if own["track"] == "weighted" else own["track"]
        if tracked not in (instance.interface, self._settings.get(f"{own['group']}.track")):
            yield self._track(own["track"])
        if self._settings["machine.alarm"] != "none":
            yield braces("track_file", "alarm")
        for keyword in ("virtual_ipaddress", "virtual_ipaddress_excluded", "virtual_routes", "virtual_rules"):
            yield listed(keyword, self._lines(key, keyword))


def _words(*words: str) -> str:
    return " ".join(filter(None, words))


def _address_pattern(address: str) -> str:
    return rf"inet6? {re.escape(address)} "

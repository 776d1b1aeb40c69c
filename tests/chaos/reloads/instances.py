"""Reloads of instances, on this kernel. For a BACKUP, the test itself sends the advertisements of the master."""

from __future__ import annotations

import json
import os
import re
import socket
import struct
from collections.abc import Collection, Iterator
from contextlib import AbstractContextManager, suppress
from ipaddress import ip_address
from typing import Any

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.observe.status import Status
from pyvrrp.reload_plan.plan import Change, How
from pyvrrp.wire.checksum import checksum
from pyvrrp.wire.vrrp import AdvertV2, AdvertV3, encode_v2, encode_v3
from tests.chaos.reloads.comparison import Comparison, Outcome, Reload
from tests.chaos.reloads.edits import defaults
from tests.chaos.reloads.instance_files import CHOICES, FIXED, SLOW, STATIC, Instance, InstanceFile, lan
from tests.topology.helpers.net import Host, inside, monitored
from tests.waiting import until

DEVICES = ("eth0", "eth1", "eth2", "eth3")
WITH_CABLE = ("eth0", "eth1", "eth3")
_DEVICE = re.compile(r"\b(?:vrrp|one|two|own)[\d.]+")
"""What may be the name of a VMAC device."""
_INCIDENTAL = re.compile(r"^\d+: | secondary| linkdown|\\|(?<=proto kernel scope link) src \S+")
"""Indexes, the link state, and which address of a subnet came first."""
_AUTOMATIC = re.compile(r"table local|fe80::/64")
"""Routes that follow from addresses and links."""


def make() -> Instances:
    return Instances()


class Instances(Comparison[InstanceFile]):
    def __init__(self) -> None:
        super().__init__(defaults(CHOICES | FIXED))
        self._machine = {key: self.settings[key] for key in FIXED if key.startswith("machine.")}
        """The settings that the machines have now."""
        for name, number in (("0", 0), ("1", 1), ("alarm", 0)):
            (self.directory / name).write_text(f"{number}\n")
        self.net.switch.set_sysctls("net.ipv6.conf.default.disable_ipv6=1")
        with inside(self.net.switch.namespace):
            self._wire = socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM)
        for host in (self.host, self.fresh_host):
            self._set_up(host)
        self.remember_machines()

    def _set_up(self, host: Host) -> None:
        host.set_sysctls("net.ipv6.conf.default.accept_dad=0", "net.ipv4.conf.all.promote_secondaries=1")
        host.set_sysctls("net.ipv4.conf.default.promote_secondaries=0")
        for device in DEVICES:
            peer = f"peer name {self.net.port(host, device)} netns {self.net.switch.namespace}"
            commands = [f"link add name {device} address {_mac(device).hex(':')} type veth {peer}"]
            commands += [f"link set {device} addrgenmode none", f"link set {device} up"]
            if device != "eth3":
                addresses = f"{lan(device, 4, 1)}/24", f"{lan(device, 6, 1)}/64 nodad", "fe80::1/64 nodad"
                commands += [f"address add {address} dev {device}" for address in addresses]
            host.run_ip(*commands)
        self._set_cables(host, up=True)

    def _set_cables(self, host: Host, *, up: bool) -> None:
        for device in WITH_CABLE:
            self.net.set_cable(host, device, up=up)
        number = len(WITH_CABLE) if up else 0
        until(lambda: len(re.findall(r"^\d+: eth.*state UP", host.run("ip", "link"), re.MULTILINE)) == number)

    def change_machines(self) -> bool:
        before, now = self._machine, {key: self.settings[key] for key in self._machine}
        self._machine = now
        if before == now:
            return False
        (self.directory / "next").write_text("1\n" if now["machine.alarm"] == "on" else "0\n")
        (self.directory / "next").replace(self.directory / "alarm")
        old, new = (f"ipv4/conf/all/promote_secondaries {values['machine.promote']}" for values in (before, now))
        for host in (self.host, self.fresh_host):
            self._set_cables(host, up=now["machine.cables"] == "in")
            host.set_sysctls(f"net.ipv4.conf.all.promote_secondaries={now['machine.promote']}")
            self.untouched[host] = self.untouched[host] - {f"setting {old}"} | {f"setting {new}"}
        return True

    def close(self) -> None:
        self._wire.close()
        super().close()

    def file(self) -> InstanceFile:
        return InstanceFile(self.settings, self.directory)

    # Check 1: the same as after a fresh start.

    def kernel(self, host: Host, configured: Collection[str] = ()) -> set[str]:
        """A running device keeps its name, so only those in `configured` count. The others get their MAC address."""
        found, names = set(), {}
        for link in json.loads(host.run("ip", "-json", "-details", "link")):
            if link["ifname"] not in (*DEVICES, "lo") and "link" in link and link["link"] in DEVICES:
                mode = link["linkinfo"]["info_data"]["mode"]
                found.add(f"device {link['ifname']} on {link['link']} {link['address']} {mode} {'UP' in link['flags']}")
                name = link["ifname"]
                names[name] = name if name in configured else f"<{link['address']} on {link['link']}>"
        for what, command in (
            ("address", "-oneline address"),
            ("route", "-oneline route show table all"),
            ("rule", "-4 rule"),
            ("rule", "-6 rule"),
        ):
            lines = (_INCIDENTAL.sub("", line) for line in host.run("ip", *command.split()).splitlines())
            lines = (re.sub(r"\b[1-9]\d*sec", "limited", line) for line in lines)
            found |= {f"{what} {line}" for line in lines if what != "route" or not _AUTOMATIC.search(line)}
        found.update(_firewall(json.loads(host.run("nft", "--json", "list", "ruleset"))["nftables"]))
        found.update(_settings(host, [*DEVICES, "all", "default", *names]))
        return {" ".join(_DEVICE.sub(lambda word: names.get(word[0], word[0]), fact).split()) for fact in found}

    def facts(self, host: Host, file: InstanceFile, status: Status) -> set[str]:
        found = self.kernel(host, re.findall(r"use_vmac (\w+)", file.text))
        found |= {f"instance {seen.name} {seen.state}, priority {seen.effective_priority}" for seen in status.instances}
        if status.vrrp is not None:
            found |= {f"group {group.name} {group.state}" for group in status.vrrp.sync_groups}
            found |= {f"tracker {tracker.name} {tracker.state}" for tracker in status.vrrp.trackers}
        return found

    def pending(self, host: Host, file: InstanceFile, status: Status) -> Iterator[str]:
        running = {instance.name: instance for instance in status.instances}
        for key, instance in file.instances.items():
            state = running.get(instance.name)
            wanted = "BACKUP" if any(member.is_backup for member in file.group_of(instance)) else "MASTER"
            if state is None or state.state not in ("FAULT", wanted):
                yield f"{instance.name} is {state and state.state}, not {wanted}"
            elif state.state == "MASTER":
                if absent := [entry for entry in (*state.addresses, *state.routing) if not entry.present]:
                    yield f"{instance.name} lacks {absent}"
            elif state.state == "BACKUP" and instance.is_backup and state.master_address is None:
                yield f"{instance.name} knows no master"
            if instance.is_backup and state is not None and state.state != "FAULT":
                self._advertise(host, instance, file.advertised(key))
        if status.vrrp is not None:
            yield from (f"{tracker.name} has not run" for tracker in status.vrrp.trackers if tracker.has_run is False)
            yield from (f"{entry.text} is missing" for entry in status.vrrp.static if not entry.present)

    def _advertise(self, host: Host, instance: Instance, vips: list[str]) -> None:
        """Send one advertisement of the master."""
        device, family = instance.interface, instance.family
        source, destination, mac = lan(device, family, 9), lan(device, family, 1), _mac(device)
        if not instance.is_unicast and family == 4:
            destination, mac = "224.0.0.18", bytes.fromhex("01005e000012")
        elif not instance.is_unicast:
            source, destination, mac = "fe80::9", "ff02::12", bytes.fromhex("333300000012")
        sender, receiver, addresses = ip_address(source), ip_address(destination), tuple(map(ip_address, vips))
        common: dict[str, Any] = {"virtual_router_id": instance.id, "priority": 200, "addresses": addresses}
        if instance.version == 2:
            message = encode_v2(AdvertV2(advert_int=SLOW, **common))
        else:
            message = encode_v3(AdvertV3(advert_int=100 * SLOW, **common), sender, receiver)
        ends = sender.packed + receiver.packed
        if family == 4:
            start = struct.pack("!BBHIBB", 0x45, 0, 20 + len(message), 0, 255, 112)
            protocol, header = 0x0800, start + checksum(start + ends).to_bytes(2) + ends
        else:
            protocol, header = 0x86DD, struct.pack("!IHBB", 6 << 28, len(message), 112, 255) + ends
        with suppress(OSError):  # the cable is out
            self._wire.sendto(header + message, (self.net.port(host, device), protocol, 0, 0, mac))

    # Check 2: what the edit did not touch.

    def watched(self) -> AbstractContextManager[list[str]]:
        return monitored(self.host, "link", "address", "route", "rule")

    def disturbed(self, reload: Reload[InstanceFile]) -> Iterator[str]:
        old, new = reload.before.file, reload.after.file
        masters = {STATIC}
        for before, after in _continued(reload):
            # On a busy machine, a file that is new counts as 0 until it has been read.
            must_stay = before.state == after.state and not (after.state == "FAULT" and _has_new_file(reload))
            if must_stay and (transitions := _transitions(after, reload)):
                yield f"{after.name} has changed its state: {transitions}"
            elif "INIT" in _transitions(after, reload):
                yield f"{after.name} has started again"
            if any(re.match(rf"Deleted \d+: {before.vmac}@", event) for event in reload.events):
                yield f"the device of {after.name} was gone"
            if before.state == after.state == "MASTER":
                masters |= {f"old {before.name[:2]}", f"new {after.name[:2]}"}
        for key in old.entries.keys() & new.entries.keys():
            one, two = old.entries[key], new.entries[key]
            owners = {
                owner if owner == STATIC else f"{side} {owner}"
                for side, owner in (("old", one.owner), ("new", two.owner))
            }
            if (one.line, one.needs) != (two.line, two.needs) or not owners <= masters:
                continue
            if any(re.search(one.pattern, fact) for fact in reload.before.facts ^ reload.after.facts):
                continue  # a rule without a priority gets it from its place in the file
            for event in reload.events:
                # The kernel drops IPv4 routes without an event, so their return counts too.
                is_route4 = "routes" in one.keyword and ":" not in one.line
                if re.search(one.pattern, event) and (event.startswith("Deleted") or is_route4):
                    yield f"`{one.line}` was gone: {event}"

    # Check 3: the plan.

    def unplanned(self, reload: Reload[InstanceFile]) -> Iterator[str]:
        changes = [change for change in reload.plan.changes if change.what == "vrrp_instance"]
        planned = {change.new_name: change for change in changes if change.how is not How.REMOVED}
        former = {instance.name: instance for instance in reload.before.status.instances}
        for after in reload.after.status.instances:
            change = planned.get(after.name, Change(what="", name=after.name, how=How.CHANGED))
            before = None if change.how is How.ADDED else former.pop(change.name, None)
            starts = "INIT" in _transitions(after, reload)
            if starts != (change.restarts or change.how is How.ADDED):
                yield f"the plan is wrong about the restart of {after.name}: {change}"
            yield from _unplanned_state(None if starts else before, after, reload)
        if former.keys() != {change.name for change in changes if change.how is How.REMOVED}:
            yield f"the plan is wrong about removed instances: {sorted(former)} are gone"
        if reload.before.facts != reload.after.facts and not reload.plan.changes:
            yield "the plan has no changes"
        yield from _unplanned_entries(reload)


def _unplanned_entries(reload: Reload[InstanceFile]) -> Iterator[str]:
    """Each address, route and rule with another line is in the plan."""
    old, new = reload.before.file.entries, reload.after.file.entries
    for key in old.keys() | new.keys():
        entries = [entries[key] for entries in (old, new) if key in entries]
        differs = any(
            re.search(entry.pattern, fact) for entry in entries for fact in reload.before.facts ^ reload.after.facts
        )
        if differs and (len(entries) == 1 or entries[0].line != entries[1].line):
            keywords = {entry.keyword for entry in entries}
            if not any(change.what in keywords for change in reload.plan.changes):
                yield f"the plan has no {entries[-1].keyword}: {entries[-1].line}"


def _unplanned_state(
    before: InstanceSnapshot | None, after: InstanceSnapshot, reload: Reload[InstanceFile]
) -> Iterator[str]:
    """`before` is None if the instance starts. The plan cannot know the results of new scripts and of elections."""
    forecast = next((forecast for forecast in reload.plan.forecasts if forecast.name == after.name), None)
    if forecast is None:
        is_same = before and (before.state, before.effective_priority) == (after.state, after.effective_priority)
        if not is_same and not _meets_master(after, reload):
            yield f"the plan is silent about {after.name}, which is {after.state}, {after.effective_priority}"
        return
    if not forecast.may_change_priority and forecast.priority != after.effective_priority:
        yield f"the plan is wrong about the priority {after.effective_priority} of {after.name}: {forecast}"
    possible = {"BACKUP": {"BACKUP", "MASTER"}, "INIT": {"BACKUP", "MASTER"}}.get(forecast.state, {forecast.state})
    if before is not None and before.state == "MASTER" and forecast.state == "BACKUP":
        possible = {"BACKUP"}
    if forecast.may_fault:
        possible |= {"FAULT", "BACKUP", "MASTER"} if forecast.state == "FAULT" else {"FAULT"}
    if after.state not in possible and not _meets_master(after, reload):
        yield f"the plan is wrong about the state {after.state} of {after.name}: {forecast}"


def _meets_master(instance: InstanceSnapshot, reload: Reload[InstanceFile]) -> bool:
    """Whether it is BACKUP because a member of its sync group has found a master that was unknown before."""
    known = {after.name for before, after in _continued(reload) if before.master_address is not None}
    members = [member for member in reload.after.status.instances if member.sync_group == instance.sync_group]
    is_news = all(member.name not in known for member in members if member.master_address is not None)
    return instance.state == "BACKUP" and instance.sync_group is not None and is_news


def _has_new_file(reload: Reload[InstanceFile]) -> bool:
    before, after = (set(re.findall(r"file /\S+", outcome.file.text)) for outcome in (reload.before, reload.after))
    return not after <= before


def _by_router(outcome: Outcome[InstanceFile]) -> dict[object, InstanceSnapshot]:
    running = {instance.name: instance for instance in outcome.status.instances}
    return {instance.router: running[instance.name] for instance in outcome.file.instances.values()}


def _continued(reload: Reload[InstanceFile]) -> list[tuple[InstanceSnapshot, InstanceSnapshot]]:
    """The instances that are the same virtual router on the same device before and after the reload."""
    before, after = _by_router(reload.before), _by_router(reload.after)
    return [(before[router], after[router]) for router in before if router in after]


def _transitions(instance: InstanceSnapshot, reload: Reload[InstanceFile]) -> str:
    """Its changes of state since the reload began."""
    recent = (change for change in instance.transitions if change.at > reload.before.status.taken)
    return ", ".join(f"{change.old} to {change.new} ({change.reason})" for change in recent)


def _mac(device: str) -> bytes:
    return bytes((2, 0, 0, 0, 0, int(device[-1])))


def _firewall(objects: list[dict[str, Any]]) -> Iterator[str]:
    """Tables, chains, rules, sets, and each element of a set."""
    for item in objects:
        [(kind, content)] = item.items()
        content.pop("handle", None)
        for element in content.pop("elem", ()):
            yield f"nftables {content['family']} {content['table']} {content['name']} has {element}"
        yield f"nftables {kind} {content}"


def _settings(host: Host, devices: list[str]) -> list[str]:
    """The kernel settings of these devices."""
    found = []
    with inside(host.namespace):
        for folder in (f"{family}/conf/{device}" for family in ("ipv4", "ipv6") for device in devices):
            with suppress(FileNotFoundError):  # the device has just gone
                for name in os.listdir(f"/proc/sys/net/{folder}"):
                    with suppress(OSError), open(f"/proc/sys/net/{folder}/{name}", "rb", buffering=0) as file:
                        found.append(f"setting {folder}/{name} {file.read(64).decode()}")
    return found

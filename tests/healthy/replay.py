"""The verdicts of the product on recorded facts. Only its readers of the kernel and the disk are replaced."""

from __future__ import annotations

import asyncio
import json
import socket
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import replace
from functools import partial
from ipaddress import ip_address, ip_interface, ip_network
from typing import Any
from unittest.mock import Mock, patch

from pyvrrp.config import load
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.errors import ConfigProblem
from pyvrrp.exporters.web.prometheus import all_families, render
from pyvrrp.extensions.peers.pair import Pair
from pyvrrp.kernel.sockets.listeners import Listener, Process, Sockets
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.net import Address
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import Status
from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.facts import Daemon, Device, Host, Route, SavedSysctl
from pyvrrp.tools.diagnosis.host.own_network import LazyMapping
from pyvrrp.tools.diagnosis.services.database_logins import Outcome, database_logins
from tests.healthy.facts import Facts, firewall_of
from tests.healthy.rows import ADDRESSES, BACKUP, MASTER
from tests.healthy.sites import HealthySite
from tests.topology.helpers.replay import Scrape
from tests.unit.config.helpers.files import source

_FILE = "/etc/keepalived/keepalived.conf"
_PID = 5_000_000
"""No real process has it."""
_ROUNDS = 6
"""The directors must exchange their ports, find a difference twice, and report it."""
_ROUND_SECONDS = 61
"""Longer than each pause of the daemon."""


class RecordedDirector:
    def __init__(self, site: HealthySite, facts: Facts) -> None:
        self.facts = facts
        self.source = source(facts["conf"])
        self.loaded = load(self.source)
        self.read_script = {f"/etc/keepalived/{name}": text for name, text in site.files.items()}.get
        listeners = (*_listeners(facts["sockets"], _PID), *_listeners(facts.get("neighbor_sockets", ()), _PID + 1))
        routes = [(ip_network(to.replace("default", "0.0.0.0/0")), device, via) for to, device, via in facts["routes"]]
        self._routes = sorted(routes, key=lambda route: -route[0].prefixlen)
        self.host = Host(
            devices={device["name"]: _device(device) for device in facts["devices"]},
            sysctls={path: int(value) for path, value in facts["sysctls"].items()},
            routes=LazyMapping(self._find_route),
            route_from=lambda _, address: self._find_route(address),
            default_routes=frozenset(4 for to, _, _ in routes if not to.prefixlen),
            default_gateways=lambda name: [ip_address(via) for _, device, via in routes if via and device == name],
            firewall=firewall_of(facts),
            listeners=listeners,
            programs=tuple(dict.fromkeys(listener.owners[0] for listener in listeners)),
            daemons=(Daemon(pid=_PID, config_file=_FILE, routers=frozenset()),),
            unit_files=frozenset(site.units),
            saved_sysctls=lambda: [SavedSysctl(*setting, "/etc/sysctl.conf") for setting in facts["sysctls"].items()],
            starts_at_boot=True,
        )
        held = {(name, address) for name, found in self.host.addresses_by_device.items() for address in found}
        added = {(name, address) for name, address in held if address in self.loaded.config.vips}
        self.host = replace(self.host, added_addresses=lambda: added)

    def _find_route(self, address: Address) -> Route | None:
        if address in self.host.own_addresses:
            return Route(device="lo")
        found = (Route(device=name, gateway=via and ip_address(via)) for to, name, via in self._routes if address in to)
        return next(found, None)

    def findings_before_start(self) -> list[ConfigProblem]:
        """Those of `pyvrrp doctor --before-start --listen 0`."""
        programs = Programs(find=lambda name: name, read=self.read_script)
        case = Case(_FILE, self.loaded, self.host, self.source, programs=programs, before_start=True)
        working_database = partial(database_logins, run=lambda *_: Outcome(0, ""))
        examinations = [working_database if each is database_logins else each for each in doctor.MACHINE]
        forbidden = AssertionError("a replay must not ask this machine: record the fact instead")
        with (
            patch.object(doctor, "MACHINE", examinations),
            patch.object(doctor, "own_rules", lambda _: ()),  # it tries rules in the real kernel
            patch.object(subprocess, "Popen", side_effect=forbidden),
            patch.object(socket.socket, "connect", side_effect=forbidden),
        ):
            return doctor._examine_director(case, 0, ())[0]


def _device(described: Mapping[str, Any]) -> Device:
    return Device(**{**described, "addresses": tuple(map(ip_interface, described["addresses"]))})


def _listeners(sockets: Iterable[list[Any]], pid: int) -> Iterator[Listener]:
    """Each name is one process. Those of a neighbor have another `pid`, because they may have the same names."""
    for name, protocol, address, port, ipv6_only, free_bind in sockets:
        yield Listener(
            protocol=protocol,
            address=ip_address(address),
            port=port,
            ipv6_only=ipv6_only,
            free_bind=free_bind,
            owners=(Process(name=name, pid=pid, command=f"{name}\0"),),
        )


def read_statuses(site: HealthySite, pair: Mapping[str, Facts]) -> dict[str, Status]:
    """The status of each director, after the two have compared their reports."""
    directors = {name: RecordedDirector(site, facts) for name, facts in pair.items()}
    statuses = {name: from_json(Status, facts["status"], lenient=True) for name, facts in pair.items()}
    if directors[MASTER].loaded.config.linked_instance is None:
        return statuses
    reports = asyncio.run(_Link(directors).run())
    return {name: replace(status, **reports[name]) for name, status in statuses.items()}


class _Link:
    """Carries the messages of `keep_connections`. The directors take turns, and each reads its own facts."""

    def __init__(self, directors: Mapping[str, RecordedDirector]) -> None:
        self._directors = directors
        self._current = directors[MASTER]
        self._skipped_seconds = 0
        self._outboxes: dict[str, dict[str, str]] = {name: {} for name in directors}

    async def run(self) -> dict[str, dict[str, Any]]:
        """Returns what each director adds to its status."""
        with self._replaced_readers():
            pairs = {name: self._start(name) for name in self._directors}
            for _ in range(_ROUNDS):
                self._skipped_seconds += _ROUND_SECONDS
                await self._take_turn(MASTER, pairs[MASTER], BACKUP)
                await self._take_turn(BACKUP, pairs[BACKUP], MASTER)
            return {name: pair.reports for name, pair in pairs.items()}

    def _start(self, name: str) -> Pair:
        director = self._current = self._directors[name]

        async def read_snapshot(worker: str, part: str) -> str | None:
            found = director.facts["checkers"].get(part)
            return None if found is None else json.dumps(found)

        outbox = self._outboxes[name]
        pair = Pair(Mock(read_snapshot=read_snapshot), Mock(directory="/nonexistent"), Mock(), outbox.update)
        outbox |= pair.configure(director.loaded.config)
        pair.servers_changed()
        return pair

    async def _take_turn(self, name: str, pair: Pair, other: str) -> None:
        self._current = self._directors[name]
        for topic, text in self._outboxes[other].items():
            pair.listeners[topic](ADDRESSES[other], text)
        self._outboxes[other].clear()
        # The state is old, whenever this machine has booted.
        vrrp = from_json(VrrpSnapshot, self._current.facts["status"]["vrrp"], lenient=True)
        instances = [replace(each, since=-(10**9)) for each in vrrp.instances]
        self._outboxes[name] |= pair.describe(name, instances, ADDRESSES[name])
        pair.connected([ADDRESSES[other]], is_master=name == MASTER)
        while tasks := asyncio.all_tasks() - {asyncio.current_task()}:
            await asyncio.gather(*tasks)

    def _replaced_readers(self) -> ExitStack:
        async def in_this_process(function: Callable[[], object], *_: object) -> object:
            return function()

        functions = {
            "read_sockets": lambda: Sockets(dict(enumerate(self._current.host.listeners)), ()),
            "with_owners": lambda sockets, _: iter(sockets.by_inode.values()),
            "read_programs": lambda: iter(self._current.host.programs),
            "read_own_addresses": lambda: set(self._current.host.own_addresses),
            "read_script": lambda path: self._current.read_script(path),
            "read_settings": lambda *_: {},
            "in_child": in_this_process,
            "in_unprivileged_child": in_this_process,
            "drop_privileges": lambda: None,
            "set_scheduler": lambda *_: None,
        }
        stack, monotonic = ExitStack(), time.monotonic
        stack.enter_context(_replaced_in_all_modules(functions))
        stack.enter_context(
            patch.object(LinuxSysctls, "read", lambda _, path: self._current.facts["sysctls"].get(path))
        )
        stack.enter_context(patch.object(socket, "if_nameindex", lambda: [*enumerate(self._current.host.devices, 1)]))
        stack.enter_context(patch.object(time, "monotonic", lambda: monotonic() + self._skipped_seconds))
        return stack


@contextmanager
def _replaced_in_all_modules(functions: Mapping[str, Callable[..., object]]) -> Iterator[None]:
    """A module that is imported meanwhile gets the original at the end, too."""
    port_watch, pair = (sys.modules[f"pyvrrp.extensions.peers.{name}"] for name in ("port_watch", "pair"))
    originals = {name: (vars(pair) | vars(port_watch))[name] for name in functions}
    _rebind(originals, functions)
    try:
        yield
    finally:
        _rebind(functions, originals)


def _rebind(old: Mapping[str, object], new: Mapping[str, object]) -> None:
    for module_name, module in list(sys.modules.items()):
        if module_name.startswith("pyvrrp."):
            names = vars(module)
            names.update({name: new[name] for name in old if names.get(name) is old[name]})


def scrape(cluster: str, statuses: Mapping[str, Status]) -> Scrape:
    """The series that Prometheus would store for a pair. The timers of a busy test machine are no incident."""
    found = {}
    for name, status in statuses.items():
        target = f'job="pyvrrp",cluster="{cluster}",instance="{cluster}-{name}"'
        text = render(all_families(status), openmetrics=False).decode()
        for line in ("up 1", *text.splitlines()):
            if not line.startswith(("#", "pyvrrp_timer_lateness")):
                series, _, value = line.rpartition(" ")
                metric, _, labels = series.removesuffix("}").partition("{")
                found[f"{metric}{{{target},{labels}}}"] = float(value)
    return found

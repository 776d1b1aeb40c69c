"""A router and a performer that run in the process of the test, in the namespace of a host."""

from __future__ import annotations

import re
from collections.abc import Iterator
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest

from pyvrrp.config import load
from pyvrrp.config.expand import expand
from pyvrrp.core.notes import Log
from pyvrrp.core.vrrp.messages import (
    Event,
    InterfaceChanged,
    Reconfigured,
    Started,
    StopRequested,
    TimePassed,
)
from pyvrrp.core.vrrp.resources import STATIC
from pyvrrp.core.vrrp.router import Router
from pyvrrp.kernel.config_files import Files
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.kernel.saved_settings import SavedSettings, read_saved
from pyvrrp.model.config import Config
from pyvrrp.time_units import SECOND
from pyvrrp.workers.vrrp import resource_record
from pyvrrp.workers.vrrp.lifetimes import Lifetimes
from pyvrrp.workers.vrrp.performer import Performer
from tests.fakes.worker import FakeWorker
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until


def master(*vips: str, routes: tuple[str, ...] = (), rules: tuple[str, ...] = (), vrid: int = 1, more: str = "") -> str:
    blocks = {
        "virtual_ipaddress": [f"192.0.2.{100 + vrid}/32"],
        "virtual_ipaddress_excluded": vips,
        "virtual_routes": routes,
        "virtual_rules": rules,
    }
    inner = "".join(block(name, *lines) for name, lines in blocks.items())
    return f"vrrp_instance V{vrid} {{\ninterface eth0\nvirtual_router_id {vrid}\n{more}\n{inner}}}\n"


def block(name: str, *lines: str) -> str:
    return "\n".join((f"{name} {{", *lines, "}\n")) if lines else ""


class InlineDirector:
    """A vrrp worker without sockets and timers."""

    def __init__(self, host: Host, folder: Path, stack: ExitStack) -> None:
        self.host, self._folder = host, folder
        self.logs: list[str] = []
        self.now = 0
        self._stack = stack
        self.links = stack.enter_context(closing(LinuxLinks()))

    def start(self, text: str) -> None:
        self.router = Router(self._load(text))
        addresses = self._stack.enter_context(closing(LinuxAddresses()))
        ignore: Any = lambda *_: None  # noqa: E731
        packets: Any = SimpleNamespace(send=ignore, announce=ignore)
        reports: Any = SimpleNamespace(
            is_deadline_due=lambda: False, gave_up=ignore, note_resumed=ignore, put=self._log
        )
        worker: Any = FakeWorker()
        lifetimes = Lifetimes(addresses, ignore, ignore)
        self.performer = Performer(
            worker, addresses, lifetimes, packets, {}, reports, ignore, ignore, self.do, addresses.removal, self._wanted
        )
        self.performer.configure(self.router.config)
        self._stack.callback(self.performer.repairs.stop)
        self._stack.callback(self.performer._get_routing().close)
        for name, facts in self.links.dump().items():
            self.do(InterfaceChanged(self.now, name, facts))
        self.do(Started(self.now))
        self.now += 10 * SECOND
        self.do(TimePassed(self.now))

    def reload(self, text: str) -> None:
        config = self._load(text)
        self.performer.configure(config)
        self.do(Reconfigured(self.now, config))
        self.performer.compare_with_kernel()

    def stop(self) -> None:
        self.do(StopRequested(self.now))
        assert read_saved(resource_record.SUFFIX, str(self._folder)) == {}

    def do(self, event: Event) -> None:
        is_reload = isinstance(event, Reconfigured)
        for refusal in self.performer.perform(self.router.handle(event), print, is_reload=is_reload):
            self.do(refusal)

    def _load(self, text: str) -> Config:
        (path := self._folder / "keepalived.conf").write_text(text)
        return load(expand(str(path), Files(), "host", {})).config

    def _log(self, reports: list[object], _: object) -> None:
        self.logs += [report.text for report in reports if isinstance(report, Log)]

    def _wanted(self) -> list[Any]:
        virtual = [(m.config.name, m.instance.resources.present_in_order) for m in self.router.machines]
        return [(STATIC, self.router.static.present_in_order), *virtual]

    def kernel(self) -> list[str]:
        """Addresses, routes and rules, without times and without what depends on the order of addresses."""
        queries = "ip -o addr; ip -d -o route show table all; ip -4 rule; ip -6 rule"
        lines = self.host.run("sh", "-c", queries).splitlines()
        # The kernel adds the local route of an IPv6 address later, in the background.
        lines = [line for line in lines if not re.match(r"local \S*:.* proto kernel", line)]
        lines = [re.sub(r" src \S+", "", line) if "proto kernel" in line else line for line in lines]
        rounded = (re.sub(r"(\d+)sec", lambda found: f"{round(int(found[1]) / 1000)}ks", line) for line in lines)
        return sorted(line.replace(" secondary", "") for line in rounded)


@pytest.fixture
def host() -> Iterator[Host]:
    with closing(Net()) as net:
        yield net.add_host("director")


@pytest.fixture
def director(host: Host, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Iterator[InlineDirector]:
    """eth0 has addresses of its own. eth1 and eth2 have none, and promote_secondaries is off."""
    monkeypatch.setattr(resource_record, "SavedSettings", partial(SavedSettings, str(tmp_path)))
    commands = ["sysctl -qw net.ipv4.conf.all.promote_secondaries=0 net.ipv4.conf.default.promote_secondaries=0"]
    for dev in ("eth0", "eth1", "eth2"):
        commands.append(f"ip link add {dev} type veth peer name {dev}p")
        commands += [f"ip link set {end} addrgenmode none; ip link set {end} up" for end in (dev, f"{dev}p")]
    commands += ["ip addr add 192.0.2.1/24 dev eth0", "ip addr add 2001:db8::1/64 dev eth0 nodad"]
    host.run("sh", "-ec", "\n".join(commands))
    with inside(host.namespace), ExitStack() as stack:
        made = InlineDirector(host, tmp_path, stack)
        until(lambda: all(facts.up for name, facts in made.links.dump().items() if "eth" in name), "links are up")
        yield made

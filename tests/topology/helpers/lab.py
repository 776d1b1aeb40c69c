"""A network for tests: directors on a bridge, a daemon on each, and a capture of all packets.

    def test_election(lab):
        lab.start("d1", OURS, instance(priority=150))
        lab.until(lambda: lab.holders() == ["d1"], what="d1 takes the VIP")

When a test fails, tests/conftest.py adds the text of `describe()` to the report: steps, packets, logs and status.
"""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from pathlib import Path

from tests.topology.helpers.daemons import Daemon
from tests.topology.helpers.net import Host, Net
from tests.topology.helpers.tap import Advert, Garp, Tap
from tests.waiting import WITHIN, until

VIP = "192.0.2.100"
VIP_2 = "198.51.100.100"
PREFIXES = ("192.0.2.", "198.51.100.", "203.0.113.", "198.18.0.")
PATIENCE = 0.025
"""Seconds between two checks of `holds_for`. Use `monitored` to find a shorter break."""
SLACK = 10
"""Seconds that a busy machine may add to the times of the protocol. tests/bench measures speed."""

CALM = 1
"""Seconds between two advertisements if no backup may ever take over. A busy machine can then pause for three."""
URGENT = "global_defs {\n vrrp_rt_priority 50\n vrrp_rlimit_rttime 1000000\n}\n"
"""For tests of packet times to which the fixture gives no real-time priority, such as those with keepalived."""
PRIORITY_ZERO = "@nh,176,8 0"
"""The nftables expression for an IPv4 advertisement with priority 0."""


def instance(
    name: str = "VI_1",
    *,
    priority: int = 100,
    vrid: int = 51,
    device: str = "eth0",
    version: int = 3,
    interval: float = 0.1,
    vips: tuple[str, ...] = (f"{VIP}/24",),
    password: str | None = None,
    more: str = "",
) -> str:
    """The text of a vrrp_instance. `more` is added unchanged."""
    lines = [
        f"vrrp_instance {name} {{",
        f"    version {version}",
        "    state BACKUP",
        f"    interface {device}",
        f"    virtual_router_id {vrid}",
        f"    priority {priority}",
        f"    advert_int {interval:g}",
        *(
            ["    authentication {", "        auth_type PASS", f"        auth_pass {password}", "    }"]
            if password
            else []
        ),
        *([f"    {more}"] if more else []),
        "    virtual_ipaddress {",
        *(f"        {vip}" for vip in vips),
        "    }",
        "}",
    ]
    return "\n".join(lines) + "\n"


def sync_group(name: str, *members: str) -> str:
    return f"vrrp_sync_group {name} {{\n    group {{\n        {' '.join(members)}\n    }}\n}}\n"


def skew(priority: int, *, version: int = 3, interval: float = 0.1) -> float:
    """RFC 3768 and RFC 9568, section 6.1; seconds."""
    return (256 - priority) / 256 * (1 if version == 2 else interval)


def master_down(priority: int, *, version: int = 3, interval: float = 0.1) -> float:
    return 3 * interval + skew(priority, version=version, interval=interval)


class Lab:
    """Directors d1, d2 … with 192.0.2.1, .2 … on eth0, and with two segments 198.51.100.1 … on eth1."""

    def __init__(self, directory: Path, *, directors: int = 2, segments: int = 1, real_time: bool = False) -> None:
        """With `real_time`, each wait protects the workers of its daemons against stalls."""
        self._real_time = real_time
        self.directory = directory
        self.daemons: dict[str, Daemon] = {}
        self.hosts: dict[str, Host] = {}
        self._began = time.time()
        self._acts: list[tuple[float, str]] = []
        self._stack = contextlib.ExitStack()
        with self._stack:  # removes everything if an error occurs
            self.net = Net()
            self._stack.callback(self.net.close)
            self.taps = [self._add_segment(number) for number in range(segments)]
            for number in range(1, directors + 1):
                self._add_director(number, segments)
            self._stack = self._stack.pop_all()

    def _add_segment(self, number: int) -> Tap:
        bridge = f"br{number}"
        self.net.add_bridge(bridge)
        tap = Tap(self.net.switch, bridge)
        self._stack.callback(tap.close)
        return tap

    def _add_director(self, number: int, segments: int) -> None:
        host = self.net.add_host(f"d{number}")
        self.hosts[host.name] = host
        for segment in range(segments):
            device = f"eth{segment}"
            self.net.connect(
                host, device, f"br{segment}", f"{self.address(host.name, segment)}/24", mac=self.mac(host.name, segment)
            )

    # ---- state

    @property
    def tap(self) -> Tap:
        return self.taps[0]

    def address(self, name: str, segment: int = 0) -> str:
        return PREFIXES[segment] + name.removeprefix("d")

    def mac(self, name: str, segment: int = 0) -> str:
        return f"02:00:00:00:{segment:02x}:{int(name.removeprefix('d')):02x}"

    def holders(self, vip: str = VIP) -> list[str]:
        """The directors that have the address."""
        return [name for name, host in self.hosts.items() if host.holds(vip)]

    def adverts(self, name: str, *, since: float = 0, vrid: int | None = None, segment: int = 0) -> list[Advert]:
        """Advertisements that the director has sent."""
        return self.taps[segment].adverts(vrid, source=self.address(name, segment), since=since)

    def garps(self, name: str, vip: str = VIP, *, since: float = 0, segment: int = 0) -> list[Garp]:
        return self.taps[segment].garps(vip, mac=self.mac(name, segment), since=since)

    # ---- steps of a test; each returns the time just before it, in seconds of CLOCK_REALTIME

    def start(self, name: str, program: str, *conf: str, flags: tuple[str, ...] = (), wait: bool = True) -> float:
        """Start a daemon. With `wait`, return when it handles signals and commands, or has exited."""
        at = self._act(f"start {program} on {name}")
        self.daemons[name] = Daemon(program, self.hosts[name], self.directory, "".join(conf), flags)
        if wait:
            self.until_started(name)
        return at

    def kill(self, name: str) -> float:
        at = self._act(f"kill -9 everything on {name}")
        self.daemons[name].kill()
        return at

    def stop(self, name: str) -> float:
        """Stop the daemon. Its exit status must be 0."""
        at = self._act(f"stop {name}")
        status = self.daemons[name].stop()
        assert status == 0, f"{name} ended with status {status}"
        return at

    def reload(self, name: str, *conf: str) -> float:
        at = self._act(f"reload {name}")
        self.daemons[name].reload("".join(conf) if conf else None)
        return at

    def set_cable(self, name: str, segment: int = 0, *, up: bool) -> float:
        at = self._act(f"cable of {name} eth{segment} {'back' if up else 'pulled'}")
        self.net.set_cable(self.hosts[name], f"eth{segment}", up=up)
        return at

    def set_isolated(self, isolated: bool) -> float:
        """Separate all directors from each other, or connect them again. Their links stay up."""
        at = self._act("the network is cut in two" if isolated else "the network heals")
        for host in self.hosts.values():
            for segment in range(len(self.taps)):
                self.net.set_isolated(host, f"eth{segment}", isolated=isolated)
        return at

    def drop_adverts(self, name: str, match: str = "") -> None:
        """Drop the advertisements that arrive at a director, and match this nftables expression."""
        chain = f"chain i {{ type filter hook input priority 0; ip protocol vrrp {match} drop; }}"
        self.hosts[name].run("nft", f"table ip loss {{ {chain}; }}")

    def accept_adverts(self, name: str) -> None:
        """Undo each `drop_adverts` of a director."""
        self.hosts[name].run("nft", "delete table ip loss")

    def make_late(self, name: str, *, after: str) -> None:
        """Let a backup lose the election when the master `after` resigns: it does not receive the priority 0.

        Otherwise, the skew times decide. They differ by milliseconds, so on a busy machine any backup can win.
        """
        self.drop_adverts(name, f"ip saddr {self.address(after)} {PRIORITY_ZERO}")

    def _act(self, what: str) -> float:
        at = time.time()
        self._acts.append((at, what))
        return at

    # ---- waiting

    def until(self, condition: Callable[[], object], *, within: float = WITHIN, lasting: float = 0, what: str) -> float:
        """Wait until the condition has been true for `lasting` seconds without a break. Returns how long that took.

        On a busy machine, a director may take over for a moment from a master that is late. If it refuses the
        advertisements of the master, it does so for ever.
        """
        return until(lambda: self._poll(condition), what, within=within, lasting=lasting)

    def holds_for(self, condition: Callable[[], object], *, seconds: float, what: str) -> None:
        """Fail if the condition becomes false within this time."""
        end = time.monotonic() + seconds
        while time.monotonic() < end:
            assert self._poll(condition), f"no longer: {what}"
            time.sleep(PATIENCE)

    def _poll(self, condition: Callable[[], object]) -> object:
        result = condition()
        if self._real_time:
            for daemon in list(self.daemons.values()):
                daemon.protect_workers()
        return result

    def until_master(self, name: str, vip: str = VIP, *, lasting: float = 0) -> float:
        """Wait until only this director has the virtual address, and MASTER is the newest state that it has logged."""
        took = self.until(lambda: self.holders(vip) == [name], lasting=lasting, what=f"{name} alone holds {vip}")
        if name not in self.daemons:  # the test started it in another way
            return took
        states = self.daemons[name].states
        return took + self.until(lambda: "MASTER" in states().values(), what=f"{name} logs this")

    def next_advert(self, name: str, *, after: Advert) -> Advert:
        """Wait for the director's first advertisement after another one, which may be only microseconds older."""

        def later() -> list[Advert]:
            return [advert for advert in self.adverts(name) if advert.at > after.at]

        self.until(later, what=f"{name} advertises again")
        return later()[0]

    def until_logged(self, name: str, text: str) -> float:
        daemon = self.daemons[name]
        return self.until(lambda: text in daemon.log(), what=f"{name} logs: {text}")

    def until_started(self, name: str) -> float:
        daemon = self.daemons[name]
        return self.until(
            lambda: "Startup complete" in daemon.log() or daemon.process.poll() is not None, what=f"{name} has started"
        )

    def until_backup(self, name: str) -> float:
        """Wait until the log says that it has entered BACKUP since its start. It may be MASTER meanwhile."""
        return self.until_logged(name, "Entering BACKUP STATE")

    # ---- afterwards

    def describe(self) -> str:
        """Steps, packets, addresses, logs and status, for the report of a failed test."""
        events = self._acts + [
            (packet.at, f"{tap.bridge}: {packet}") for tap in self.taps for packet in tap.seen(self._began)
        ]
        lines: list[str] = []
        repeated = 0
        for at, text in sorted(events):
            if lines and lines[-1].endswith(text):
                repeated += 1
                continue
            if repeated:
                lines.append(f"{'':9}    ... {repeated} more of these")
                repeated = 0
            lines.append(f"{at - self._began:9.4f}  {text}")
        if repeated:
            lines.append(f"{'':9}    ... {repeated} more of these")
        for name, host in self.hosts.items():
            lines.append(f"--- {name}: addresses {' '.join(host.addresses())}")
        return "\n".join([*lines, *(daemon.describe() for daemon in self.daemons.values())])

    def close(self) -> None:
        with self._stack:
            for daemon in self.daemons.values():
                daemon.kill()

"""One of the directors on which random steps are played: its network cards, and its daemon."""

from __future__ import annotations

import contextlib
import os
import signal
import threading
import time
from collections.abc import Callable, Iterable
from typing import TYPE_CHECKING, Any

from pyvrrp.observe.control import ControlError, NoDaemonError, RefusedError, run_command
from tests.chaos.helpers.model import DIRECTORS, SEGMENTS
from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.net import Host

if TYPE_CHECKING:
    from tests.chaos.helpers.directors import Cluster

LIMIT = 25.0
"""Seconds after which everything must be as the model says."""
ORDERLY = 5.0
"""Seconds in which the workers of a killed supervisor must have ended."""


class ChaosDirector:
    """One of the three machines."""

    def __init__(self, name: str, cluster: Cluster) -> None:
        self.name = name
        self.cluster = cluster
        self.model = cluster.model.directors[name]
        self.host: Host = cluster.net.add_host(name)
        self.host.set_sysctls(*(f"net.ipv4.conf.{scope}.promote_secondaries=1" for scope in ("all", "default")))
        for device in SEGMENTS:
            self.plug(device)
        self.daemon: Daemon | None = None
        self.may_end = True
        """Whether a step has ended the daemon."""
        self.is_outdated = False
        """Whether the last command to use a changed file had no answer."""
        self.suspended: set[int] = set()
        self.silence = contextlib.ExitStack()
        """Closed when all disks answer."""
        self.starved: dict[int, tuple[int, int]] = {}
        """By process id: the former limit of open files."""
        self.far = cluster.directory / f"{name}.far"
        self.far.mkdir()
        check = self.far / "check"
        check.write_text(f"#!/bin/sh\ntest ! -e {cluster.directory / name}.bad\n")
        check.chmod(0o755)
        self.jobs: list[threading.Thread] = []
        self.write()

    # The network.

    def plug(self, device: str) -> None:
        segment, number = SEGMENTS.index(device), DIRECTORS.index(self.name) + 1
        self.cluster.net.plug(self.host, device, f"br{segment}", mac=f"02:00:00:00:0{segment}:0{number}")
        self.host.set_link(device, up=True)
        self.add_own_addresses(device)

    def add_own_addresses(self, device: str) -> None:
        for family, length, more in ((4, 24, ""), (6, 64, "nodad")):
            address = self.cluster.model.own_address(self.name, device, family)
            with contextlib.suppress(AssertionError):  # it is still there
                self.host.run_ip(f"address add {address}/{length} dev {device} {more}")

    def link(self, device: str, state: str) -> None:
        """Bring an interface into this state, from `up`, or back to `up`."""
        before, net = self.model.links[device], self.cluster.net
        if (before == "up") is (state == "up"):
            return
        self.model.links[device] = state
        match before if state == "up" else state, state == "up":
            case "down", back:
                self.host.set_link(device, up=back)
            case "renamed", back:
                old, new = (f"{device}x", device) if back else (device, f"{device}x")
                self.host.run_ip(f"link set {old} down", f"link set {old} name {new}", f"link set {new} up")
            case "deleted", True:
                self.plug(device)
            case "deleted", False:
                self.host.run_ip(f"link delete {device}")
            case "unplugged", back:
                net.set_cable(self.host, device, up=back)
            case "naked", False:
                self.host.run_ip(
                    f"address delete {self.cluster.model.own_address(self.name, device, 4)}/24 dev {device}"
                )
        if state == "up":
            self.add_own_addresses(device)

    def exchange_cards(self) -> None:
        """The cards exchange their names, and their cables too, so that each name stands for the same network again."""
        if any(state != "up" for state in self.model.links.values()):
            return
        one, two = SEGMENTS
        for device in SEGMENTS:
            self.host.run_ip(f"link set {device} down", f"address flush dev {device}")
        self.host.run_ip(f"link set {one} name x", f"link set {two} name {one}", f"link set x name {two}")
        ports = [self.cluster.net.port(self.host, device) for device in SEGMENTS]
        self.cluster.net.switch.run_ip(
            *(f"link set {port} down" for port in ports),
            f"link set {ports[0]} name x",
            f"link set {ports[1]} name {ports[0]}",
            f"link set x name {ports[1]}",
            *(f"link set {port} master br{segment} up" for segment, port in enumerate(ports)),
        )
        for device in SEGMENTS:
            self.host.set_link(device, up=True)
            self.add_own_addresses(device)

    # What is tracked.

    def set_script(self, result: str) -> None:
        self.model.is_bad = result == "fails"
        path = self.cluster.directory / f"{self.name}.bad"
        path.touch() if self.model.is_bad else path.unlink(missing_ok=True)

    def set_number(self, number: int) -> None:
        self.model.number = number
        new = self.cluster.directory / f"{self.name}.number"
        new.write_text(f"{number}\n")
        new.replace(self.far / "number")  # the disk may not answer who opens the file

    # The daemon.

    def write(self) -> None:
        (self.cluster.directory / f"{self.name}.conf").write_text(self.text())

    def text(self) -> str:
        return self.cluster.model.text(self.name, self.cluster.directory)

    @property
    def runs(self) -> bool:
        return self.daemon is not None and self.daemon.process.poll() is None

    def pid(self, role: str) -> int | None:
        """The process id of the supervisor or of a worker, if it runs."""
        if not self.runs or self.daemon is None:
            return None
        if role == "supervisor":
            return self.daemon.pid
        try:
            pid = int((self.cluster.directory / f"{self.name}.{role}.pid").read_text())
        except (OSError, ValueError):
            return None
        return pid if pid in self.host.processes() else None

    def signal(self, role: str, number: int) -> int | None:
        pid = self.pid(role)
        if pid is not None:
            with contextlib.suppress(ProcessLookupError):
                os.kill(pid, number)
        return pid

    def start(self) -> None:
        """As systemd does: whatever is left of the last daemon after a while is killed first."""
        if self.runs:
            return
        end = time.monotonic() + ORDERLY
        while self.host.processes() and time.monotonic() < end:
            time.sleep(0.05)
        self.host.kill_all()
        self.suspended.clear()
        self.may_end = self.model.has_leftovers = False
        self.daemon = Daemon(OURS, self.host, self.cluster.directory, self.text())

    def stop(self) -> None:
        self.may_end = True
        self.signal("supervisor", signal.SIGTERM)

    def command(self, command: str, /, **arguments: Any) -> Any:
        """Run a command of `pyvrrp` in the daemon, as soon as it listens. None if it cannot answer."""
        end = time.monotonic() + LIMIT
        while self.runs and self.daemon is not None and time.monotonic() < end:
            try:
                return run_command(self.daemon.socket, command, arguments, timeout=LIMIT)
            except NoDaemonError:
                time.sleep(0.1)
            except RefusedError as error:
                return str(error)
            except ControlError:
                return None
        return None

    def background(self, work: Callable[[], object]) -> None:
        """Do this while the next steps are played."""
        thread = threading.Thread(target=work, daemon=True)
        thread.start()
        self.jobs.append(thread)

    def apply(self, how: str) -> None:
        """Have the daemon use the file."""
        if how == "midway" and self.runs and self.daemon is not None:
            known, text = len(self.daemon.log()), "Replacing the program"
            self.background(lambda: self.use_file("restart"))
            restart = self.jobs[-1]
            while restart.is_alive() and not self.suspended and text not in self.daemon.log()[known:]:
                time.sleep(0.05)  # until it is refused, if not before
        self.write()
        if how == "bounce" and self.runs and self.daemon is not None:
            self.stop()
            with contextlib.suppress(TimeoutError, Exception):
                self.daemon.process.wait(LIMIT)
            self.start()
        elif how == "signal":
            self.background(self.hang_up)
        elif how in ("reload", "restart"):
            self.background(lambda: self.use_file(how))

    @property
    def listens(self) -> bool:
        """Whether it answers commands. Before that, a signal, a lack of descriptors or half a file may end it."""
        return self.daemon is not None and os.path.exists(self.daemon.socket)

    def use_file(self, command: str) -> None:
        self.is_outdated = self.command(command) is None

    def hang_up(self) -> None:
        while self.runs and not self.listens:
            time.sleep(0.05)
        self.signal("supervisor", signal.SIGHUP)

    def failover(self, name: str, members: Iterable[str]) -> None:
        answer = self.command("failover", name=name)
        if isinstance(answer, dict) and answer["outcome"] in ("taken over", "inactive", "no master"):
            self.model.held |= set(members)
        elif not isinstance(answer, dict) or answer["outcome"] != "returned":
            self.model.is_unsure = True

    def resume(self, name: str, members: Iterable[str]) -> None:
        if isinstance(self.command("resume", name=name), bool):
            self.model.held -= set(members)
        else:
            self.model.is_unsure = True

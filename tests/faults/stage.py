"""Two directors, each with its own file systems, and a client. Each method causes a fault."""

from __future__ import annotations

import contextlib
import itertools
import os
import resource
import select
import shutil
import signal
import socket
import struct
import subprocess
import sys
import sysconfig
import tempfile
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from tests.faults.cable import Cable, Quality
from tests.faults.watch import PORT, Watch
from tests.topology.helpers.daemons import OURS, PROGRAMS
from tests.topology.helpers.lab import VIP, instance
from tests.topology.helpers.net import Host, Net, inside
from tests.topology.helpers.silent_disk import silent
from tests.waiting import until

SETUP = Path(__file__).parent / "private_mounts.sh"
PRIORITIES = {"d1": 150, "d2": 100}
PROGRAM_FILES = str(Path(__file__).resolve().parents[2] / "pyvrrp"), sysconfig.get_paths()["stdlib"], "/usr/sbin"
KEPT_IN_TMP = {
    path.parts[2]
    for path in map(Path, (SETUP, sys.prefix, sys.base_prefix, sys.pycache_prefix or "/", *PROGRAMS.values()))
    if path.is_relative_to("/tmp") and path.exists()
}
"""Directories in /tmp that the daemons need, such as the checkout."""
EXTRA_LINES: list[str] = []
"""Lines that all instances get (option --line)."""
FILE_SYSTEMS = ("/run", "/tmp", "/var/lib/pyvrrp")
SERVER_PORTS = 8080, 8081
"""Where the directors answer if IPVS leads the connections to them, as two real servers."""
SERVICE = f"""
virtual_server {VIP} {PORT} {{
    delay_loop 1
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server ADDRESS {SERVER_PORTS[0]} {{
        TCP_CHECK {{
            connect_timeout 1
        }}
    }}
    real_server ADDRESS {SERVER_PORTS[1]} {{
        TCP_CHECK {{
            connect_timeout 1
        }}
    }}
}}
"""
SERVER, GATEWAY = "10.0.0.21", "10.0.0.254"
REFERENCE_SERVICE = (
    SERVICE.replace("ADDRESS", SERVER)
    .replace("delay_loop 1", "delay_loop 6\n    retry RETRIES\n    delay_before_retry 3")
    .replace("connect_timeout 1", "connect_timeout 3")
)
"""With the timings of examples/lvs-nat."""
SCRIPT = """#!/bin/sh
# Hangs as soon as there is a file with the name of its argument.
[ ! -e "DIRECTORY/$1" ] || exec sleep 1000
"""


@dataclass(frozen=True, slots=True, kw_only=True)
class Needs:
    """What a pair of directors has besides one virtual address."""

    instance: str = ""
    """More lines of the vrrp_instance."""
    master: str = ""
    """The same, for d1 only."""
    others: str = ""
    """More blocks of the configuration. In both, DIRECTORY is that of the scripts, ADDRESS the director's address, and
    OTHER that of the other one."""
    balanced: bool = False
    """The client's connections go through IPVS."""
    reference: bool = False
    """As examples/lvs-nat: nopreempt, and real servers behind eth1. pyvrrpd also has track_virtual_servers."""
    retries: int = 1
    """Of the checks of these servers."""
    bonded: bool = False
    """eth0 is a bond of two cables."""
    syslog: bool = False
    resolver: str = ""
    """Address of the name server."""


def _without_replaced(text: str) -> str:
    """The instance without the lines that `--line` replaces: those with the same keyword."""
    replaced = {line.split()[0] for line in EXTRA_LINES}
    lines = [line for line in text.split("\n") if line.strip() in EXTRA_LINES or not replaced & set(line.split()[:1])]
    return "\n".join(lines)


class Stage:
    def __init__(self, program: str, needs: Needs) -> None:
        self.program = program
        self.needs = needs
        self.directory = Path(tempfile.mkdtemp(prefix="pyvrrp-faults.", dir="/var/tmp"))
        self.directory.chmod(0o755)
        self.daemons: dict[str, subprocess.Popen[bytes]] = {}
        self.cables: dict[str, Cable] = {}
        self.wrappers: dict[str, list[str]] = {}
        """For each director, a command that executes its programs, for example with a CPU limit."""
        self._stack = contextlib.ExitStack()
        with self._stack:
            self._stack.callback(shutil.rmtree, self.directory, ignore_errors=True)
            self.net = Net()
            self._stack.callback(self.net.close)
            self.net.add_bridge("br0")
            self.net.add_bridge("br1")
            self.hosts: dict[str, Host] = {}
            for name in PRIORITIES:
                self.hosts[name] = self.net.add_host(name)
                self.plug(name)
            self.client = self.net.add_host("client")
            self.net.connect(self.client, "eth0", "br0", "192.0.2.9/24")
            self._add_services()
            self._stack = self._stack.pop_all()

    def close(self) -> None:
        with self._stack:
            for cable in self.cables.values():
                cable.close()
            for name in self.daemons:
                self.hosts[name].kill_all()
                self.daemons[name].wait()

    def silence(self, path: str, what: str) -> None:
        """A disk does not answer. `what`: EXECUTION or OPENING of the files there."""
        self._held.enter_context(silent(self.directory / path, what))

    def answer(self) -> None:
        """The disk answers again."""
        self._held.close()

    # Setup

    def _add_services(self) -> None:
        """Provide what the daemons and the client use."""
        self.syslog_hangs = False
        if self.needs.syslog:
            self._start_syslog()
        self._start_silent_servers()
        script = self.directory / "script"
        script.write_text(SCRIPT.replace("DIRECTORY", str(self.directory)))
        script.chmod(0o755)
        (self.directory / "far").mkdir()
        self._held = self._stack.enter_context(contextlib.ExitStack())
        for name in PRIORITIES:
            shutil.copy(script, self.directory / "far" / self.address(name))
        server = self._add_server_network() if self.needs.reference else None
        self.watch = Watch(
            self.hosts, self.client, VIP, SERVER_PORTS if self.needs.balanced or server else [PORT], server
        )
        self._stack.callback(self.watch.close)

    @staticmethod
    def address(name: str) -> str:
        return f"192.0.2.{name.removeprefix('d')}"

    def plug(self, name: str) -> None:
        """Connect the director's interface, with its address."""
        host, mac = self.hosts[name], f"02:00:00:00:00:0{name.removeprefix('d')}"
        if self.needs.bonded:
            host.netlink.link("add", ifname="eth0", kind="bond", bond_mode=1, bond_miimon=100, address=mac)
            for member in ("member0", "member1"):
                self.net.plug(host, member, "br0")
                host.netlink.link("set", index=host.index(member), master=host.index("eth0"))
        else:
            self.net.plug(host, "eth0", "br0", mac=mac)
        host.set_link("eth0", up=True)
        host.add_address("eth0", f"{self.address(name)}/24")

    def _add_server_network(self) -> Host:
        """Connect eth1 of the directors to a new host for the real servers."""
        server = self.net.add_host("server")
        for host, address in ((self.hosts["d1"], "10.0.0.1"), (self.hosts["d2"], "10.0.0.2"), (server, SERVER)):
            self.net.connect(host, "eth1", "br1", f"{address}/24")
            host.run("sysctl", "-qw", "net.ipv4.ip_forward=1")
        server.run("ip", "route", "add", "default", "via", GATEWAY)
        return server

    def _start_silent_servers(self) -> None:
        """A mail server and a name server that never answer, at the address of the client."""
        with inside(self.client.namespace):
            mail = socket.create_server(("0.0.0.0", 25))
            names = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
        names.bind(("0.0.0.0", 53))
        self._stack.callback(mail.close)
        self._stack.callback(names.close)

    def _start_syslog(self) -> None:
        """Read what the daemons write to syslog, until `syslog_hangs` is set."""
        readers = []
        for name in PRIORITIES:
            made = self._stack.enter_context(socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM))
            made.bind(str(self.directory / f"{name}.syslog"))
            readers.append(made)

        def read() -> None:
            while not self.syslog_hangs:
                for reader in select.select(readers, [], [], 0.1)[0]:
                    reader.recv(65536)

        thread = threading.Thread(target=read, daemon=True)
        thread.start()

        def stop() -> None:
            self.syslog_hangs = True
            thread.join()

        self._stack.callback(stop)

    def configuration(self, name: str) -> str:
        other = next(each for each in PRIORITIES if each != name)
        more = "\n    ".join([*EXTRA_LINES, self.needs.instance, self.needs.master if name == "d1" else ""])
        if self.needs.reference:
            more += f"\nnopreempt\nvirtual_ipaddress_excluded {{\n{GATEWAY}/24 dev eth1\n}}"
            more += "\ntrack_virtual_servers" if self.program == OURS else ""
        text = (
            "global_defs {\n    script_user root\n}\n"
            + (SERVICE if self.needs.balanced else "")
            + (REFERENCE_SERVICE.replace("RETRIES", str(self.needs.retries)) if self.needs.reference else "")
            + self.needs.others
            + _without_replaced(instance(priority=PRIORITIES[name], version=2, interval=1, more=more))
        )
        for word, value in (("ADDRESS", self.address(name)), ("OTHER", self.address(other))):
            text = text.replace(word, value)
        return text.replace("DIRECTORY", str(self.directory))

    def start(self, name: str, file_systems: str = "") -> None:
        """`file_systems`: "full" or "read-only"."""
        conf = self._conf(name)
        conf.write_text(self.configuration(name))
        log = str(self.directory / f"{name}.syslog") if self.needs.syslog else ""
        resolver = ""
        if self.needs.resolver:
            resolver = str(self.directory / "resolv.conf")
            Path(resolver).write_text(f"nameserver {self.needs.resolver}\n")
        arguments = ["-n", "-l", "-D", *([] if log else ["-G"]), "-f", str(conf)]
        for flag, role in {"-p": "daemon", "-r": "vrrp", "-c": "checkers", "-b": "bfd"}.items():
            arguments += [flag, f"/run/pair/{role}.pid"]
        command = self.hosts[name].command(
            *("unshare", "--mount", "--propagation", "private", str(SETUP), log, resolver, file_systems),
            PROGRAMS[self.program],
        )
        environment = {key: value for key, value in os.environ.items() if key != "STATE_DIRECTORY"}
        environment["KEPT_IN_TMP"] = "\n".join(KEPT_IN_TMP)
        with self._log(name).open("a") as output:
            self.daemons[name] = subprocess.Popen(
                [*self.wrappers.get(name, ()), *command, *arguments],
                stdin=subprocess.DEVNULL,
                stdout=output,
                stderr=output,
                start_new_session=True,
                env=environment,
            )

    def _conf(self, name: str) -> Path:
        return self.directory / f"{name}.conf"

    def _log(self, name: str) -> Path:
        return self.directory / f"{name}.log"

    def log(self, name: str) -> str:
        return self._log(name).read_text(errors="replace")

    def begin(self) -> None:
        """d1 serves the client, and d2 is ready to take over."""
        for name in PRIORITIES:
            self.start(name)
            if self.needs.reference:  # with nopreempt, the first master stays
                self.until(self.watch.owners, "d1 is master")
        self.until(lambda: "Entering BACKUP STATE" in self.log("d2"), "d2 is backup")
        self.until(lambda: self.watch.owners() == ("d1",) and self.watch.is_served(4), "d1 serves the client")

    # Waiting

    def until(self, condition: Callable[[], object], what: str, within: float = 30) -> None:
        until(condition, what, within=within, describe=self.describe)

    def wait(self, seconds: float) -> None:
        time.sleep(seconds)

    def describe(self) -> str:
        return "\n".join(f"--- {name}\n{self.log(name)}" for name in self.daemons)

    # Processes

    def pids(self, name: str, *roles: str) -> list[int]:
        """Those of the processes with these roles (daemon, vrrp, checkers, bfd), or of all processes."""
        if not roles:
            return self.hosts[name].processes()
        root = f"/proc/{self.daemons[name].pid}/root/run/pair"
        return [int(Path(root, f"{role}.pid").read_text()) for role in roles]

    def signal(self, name: str, number: signal.Signals, *roles: str) -> None:
        for pid in self.pids(name, *roles):
            with contextlib.suppress(ProcessLookupError):  # the role may have no process after another fault
                os.kill(pid, number)

    def kill(self, name: str, *roles: str) -> None:
        self.signal(name, signal.SIGKILL, *roles)

    def suspend(self, name: str, *roles: str) -> None:
        self.signal(name, signal.SIGSTOP, *roles)

    def resume(self, name: str) -> None:
        self.signal(name, signal.SIGCONT)

    def reload_half(self, name: str) -> None:
        """Reload while the file is being written: its second half is missing."""
        text = self._conf(name).read_text()
        self._conf(name).write_text(text[: text.index("virtual_ipaddress")])
        self.daemons[name].send_signal(signal.SIGHUP)

    def reload(self, name: str, more: str = "", *, instance: str = "") -> None:
        """`more`: further lines of the configuration. `instance`: further lines of the instance."""
        text = self._conf(name).read_text() + more
        if instance:
            text = text.replace("interface eth0", f"interface eth0\n    {instance}", 1)
        self._conf(name).write_text(text)
        self.daemons[name].send_signal(signal.SIGHUP)

    def exhaust_descriptors(self, name: str) -> None:
        """No process can open another file."""
        for pid in self.pids(name):
            with contextlib.suppress(OSError):
                used = set(map(int, os.listdir(f"/proc/{pid}/fd")))
                free = next(number for number in itertools.count() if number not in used)
                self._limit(pid, resource.RLIMIT_NOFILE, free)

    def exhaust_memory(self, name: str) -> None:
        """No process can get more memory."""
        for pid in self.pids(name):
            used = int(Path(f"/proc/{pid}/statm").read_text().split()[0]) * resource.getpagesize()
            self._limit(pid, resource.RLIMIT_AS, used)

    @staticmethod
    def _limit(pid: int, which: int, value: int | None) -> None:
        """Set the soft limit, by default to the hard one."""
        hard = resource.prlimit(pid, which)[1]
        resource.prlimit(pid, which, (hard if value is None else value, hard))

    def relieve(self, name: str) -> None:
        """End both shortages."""
        for pid in self.pids(name):
            for which in (resource.RLIMIT_NOFILE, resource.RLIMIT_AS):
                self._limit(pid, which, None)

    def hang(self, script: str) -> None:
        """Let the scripts with this argument hang from now on."""
        (self.directory / script).touch()

    def unhang(self, script: str) -> None:
        (self.directory / script).unlink()

    # File systems

    def inside_mounts(self, name: str, *argv: str) -> None:
        """Run a command with the file systems of the director."""
        target = f"--target={self.daemons[name].pid}"
        subprocess.run(["nsenter", target, "--mount", *argv], check=False, capture_output=True)

    def fill(self, name: str) -> None:
        for place in FILE_SYSTEMS:
            self.inside_mounts(name, "dd", "if=/dev/zero", f"of={place}/fill", "bs=4096")

    def read_only(self, name: str) -> None:
        for place in FILE_SYSTEMS:
            self.inside_mounts(name, "mount", "-o", "remount,ro", place)

    def lose_programs(self, name: str) -> None:
        """The files of the daemon and of its interpreter are missing, as during an upgrade or after a disk failure."""
        for place in PROGRAM_FILES:
            self.inside_mounts(name, "mount", "-t", "tmpfs", "nothing", place)

    def find_programs(self, name: str) -> None:
        for place in PROGRAM_FILES:
            self.inside_mounts(name, "umount", place)

    # Network

    def cable(self, name: str, *, up: bool, device: str = "eth0") -> None:
        self.net.set_cable(self.hosts[name], device, up=up)

    def step_clock(self, seconds: int) -> None:
        """Change the time of day, of the user-mode-linux guest only."""
        assert "User Mode Linux" in Path("/proc/cpuinfo").read_text()
        time.clock_settime(time.CLOCK_REALTIME, time.time() + seconds)

    def occupy(self, seconds: float, processes: int = 4) -> None:
        """Let other processes use all processors. In the guest only, which has one of the machine's."""
        assert "User Mode Linux" in Path("/proc/cpuinfo").read_text()
        busy = [subprocess.Popen(["sh", "-c", "while :; do :; done"]) for _ in range(processes)]
        self.wait(seconds)
        for process in busy:
            process.kill()
            process.wait()

    def run(self, name: str, *argv: str) -> str:
        return self.hosts[name].run(*argv, check=False)

    def disturb(self, name: str, **quality: float | str) -> None:
        """Make the director's cable a bad one, or change how bad it is."""
        wanted = Quality(**quality)  # type: ignore[arg-type]
        if name in self.cables:
            self.cables[name].quality = wanted
        else:
            self.cables[name] = Cable(self.net, self.hosts[name], "br0", wanted)

    def intrude(self, seconds: float) -> None:
        """Another machine has the virtual address by mistake, and announces it."""
        intruder = self.net.add_host("intruder")
        mac = "02:00:00:00:00:66"
        self.net.plug(intruder, "eth0", "br0", mac=mac)
        intruder.add_address("eth0", f"{VIP}/24")
        intruder.set_link("eth0", up=True)
        everybody, own = b"\xff" * 6, bytes.fromhex(mac.replace(":", ""))
        request = struct.pack("!HHBBH", 1, 0x0800, 6, 4, 1) + own + socket.inet_aton(VIP)
        with inside(intruder.namespace), socket.socket(socket.AF_PACKET, socket.SOCK_RAW) as wire:
            wire.bind(("eth0", 0))
            end = time.monotonic() + seconds
            while time.monotonic() < end:
                wire.send(everybody + own + b"\x08\x06" + request + everybody + socket.inet_aton(VIP))
                self.wait(0.5)
        intruder.netlink.link("del", index=intruder.index("eth0"))

    def fail_server(self) -> None:
        """One of the two real servers ends."""
        self.watch.failing.add(SERVER_PORTS[1])

    def lose_servers(self, name: str, seconds: float) -> None:
        """The switch drops the frames between the director and the real servers. Its link stays up."""
        port = self.net.port(self.hosts[name], "eth1")
        self.net.switch.run_ip(f"link set dev {port} nomaster")
        self.wait(seconds)
        self.net.switch.run_ip(f"link set dev {port} master br1")

    def cut_off(self, name: str, seconds: float) -> None:
        """Cut the director off from all hosts with its link up. Reconnect it shortly before its next advertisement."""
        self.disturb(name, loss=1)
        self.wait(seconds)
        cable = self.cables[name]
        self.until(lambda: 0.75 < time.monotonic() - cable.advert_at < 0.9, "the other one has just advertised")
        self.disturb(name)

    def unplug(self, name: str) -> None:
        """The interface disappears."""
        host = self.hosts[name]
        for device in ("member0", "member1", "eth0") if self.needs.bonded else ("eth0",):
            host.netlink.link("del", index=host.index(device))

    # Machines

    def power_off(self, name: str) -> None:
        """The machine loses power and sends nothing more."""
        if name in self.cables:
            self.cables.pop(name).close()
        self.unplug(name)
        self.hosts[name].kill_all()
        self.daemons[name].wait()

    def flood(self, name: str, changes: int = 1500) -> None:
        """Change more addresses than a netlink socket can keep messages."""
        addresses = [f"10.99.{number >> 8}.{number & 255}/32 dev lo" for number in range(changes // 2)]
        lines = [f"addr {verb} {address}" for verb in ("add", "del") for address in addresses]
        command = self.hosts[name].command("ip", "-batch", "-")
        subprocess.run(command, input="\n".join(lines), text=True, check=True)

    def power_on(self, name: str, file_systems: str = "") -> None:
        self.plug(name)
        self.start(name, file_systems)

    def restart(self, name: str, after: float, file_systems: str = "") -> None:
        """All processes of the daemon are killed, and it is started again, as a service manager does."""
        self.hosts[name].kill_all()
        self.daemons[name].wait()
        self.wait(after)
        self.start(name, file_systems)

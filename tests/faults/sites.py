"""A pair with the files that `pyvrrp init` writes, or with examples/lvs-nat, and nginx as its service."""

from __future__ import annotations

import contextlib
import os
import re
import secrets
import shutil
import signal
import socket
import subprocess
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from pyvrrp.kernel.libc import real_time_priority, set_scheduler
from tests.faults.stage import PRIORITIES, Needs, Stage
from tests.topology.helpers import provider
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS
from tests.topology.helpers.lab import VIP
from tests.topology.helpers.net import Host, inside

EXAMPLE = Path(__file__).resolve().parents[2] / "examples/lvs-nat"
GATEWAY = "10.71.12.1"
ROUTER = "192.0.2.126"
"""The default gateway of directors with NAT. The client does not need it."""
SERVERS = {"NAT": ("10.71.12.69", "10.71.12.76"), "DR": ("192.0.2.21", "192.0.2.22"), "uplink": (provider.ROUTER,)}
NGINX = """daemon off;
master_process off;
pid {path}.pid;
events {{ worker_connections 1000; }}
http {{ access_log off; client_header_timeout 1h; keepalive_timeout 1h; server {{ listen {port}; return 204; }} }}
"""
CONNTRACK_MAX = 512
OUR_KEYWORDS = re.compile(
    r"^ *(keep_connections|reset_broken_connections|share_drains|track_virtual_servers|track_gateway|redispatch)\b.*\n",
    re.MULTILINE,
)
"""The lines of `pyvrrp init --password --server` that keepalived does not know."""


@dataclass(frozen=True, slots=True)
class Kind:
    title: str
    options: str | None
    """Of `pyvrrp init`. None: the files of the example."""
    forwarding: str = ""
    """A key of SERVERS. Empty: the service runs on the directors."""
    program: str = OURS

    @property
    def has_ipvs(self) -> bool:
        return self.forwarding in ("NAT", "DR")

    def has(self, option: str) -> bool:
        return option in (self.options or "")


KINDS = {
    "keepalived": Kind("keepalived", "--password secret", program=KEEPALIVED),
    "plain": Kind("`init`", ""),
    "password": Kind("`--password`", "--password secret"),
    "service": Kind("`--service`", "--service nginx"),
    "keepalived-preempt": Kind("keepalived, preempts", "--password secret --preempt", program=KEEPALIVED),
    "preempt": Kind("`--preempt`", "--preempt"),
    "keepalived-example": Kind("keepalived, `lvs-nat`", None, "NAT", KEEPALIVED),
    "example": Kind("`lvs-nat`", None, "NAT"),
    "nat": Kind("`--server`, NAT", f"--gateway {GATEWAY}/24", "NAT"),
    "keepalived-dr": Kind("keepalived, DR", "--password secret", "DR", KEEPALIVED),
    "dr": Kind("`--server`, DR", "", "DR"),
    "uplink": Kind("`--uplink`", "--uplink eth1", "uplink"),
}


@contextlib.contextmanager
def _real_time() -> Iterator[None]:
    """This thread ends a fault on time also on a busy machine."""
    before = os.sched_getscheduler(0), real_time_priority()
    with contextlib.suppress(PermissionError):
        set_scheduler(os.SCHED_RR, 10)
    try:
        yield
    finally:
        set_scheduler(*before)


class FaultSite(Stage):
    """d1 has the higher priority. eth0 leads to the client, or is the primary member of bond1, beside eth2."""

    def __init__(self, kind: Kind, *, bonded: bool = False) -> None:
        self.kind = kind
        is_example = kind.options is None
        self.target = provider.ROUTER if kind.forwarding == "uplink" else VIP, 15000 if is_example else 80
        self.files: dict[str, str] = {}
        self._interface = "bond1" if bonded or is_example else "eth0"
        self._bridges = {"eth0": "br0"}
        if kind.forwarding in ("NAT", "uplink"):
            self._bridges["eth1"] = "br1"
        if bonded or is_example:
            self._bridges["eth2"] = "br0"
        self._services: dict[str, subprocess.Popen[bytes]] = {}
        self._suffix = secrets.token_hex(4)
        super().__init__(kind.program, Needs(bonded=bonded or is_example))

    # Setup

    def plug(self, name: str) -> None:
        host, number = self.hosts[name], name.removeprefix("d")
        for device, bridge in self._bridges.items():
            self.net.plug(host, device, bridge, mac=f"02:00:00:00:0{device[-1]}:0{number}")
        if self.needs.bonded:
            bond = "link add bond1 type bond mode active-backup miimon 100 primary eth0"
            host.run_ip(bond, "link set eth0 master bond1", "link set eth2 master bond1")
        host.run_ip(f"link set {self._interface} up", f"address add {self.address(name)}/25 dev {self._interface}")
        if self.kind.forwarding == "NAT":
            host.run_ip("link set eth1 up", f"address add 10.71.12.1{number}/24 dev eth1")
            host.run_ip(f"route add default via {ROUTER}")

    def unplug(self, name: str) -> None:
        self.hosts[name].run_ip(*(f"link del {device}" for device in dict.fromkeys((self._interface, *self._bridges))))

    def _add_services(self) -> None:
        if self.kind.forwarding == "NAT":
            self.router = self.net.add_host("router")
            self.net.connect(self.router, "eth0", "br0", f"{ROUTER}/25")
        for number, address in enumerate(SERVERS.get(self.kind.forwarding, ())):
            self._add_server(self.net.add_host(f"s{number}"), address)
        for host in self.hosts.values() if self.kind.forwarding else ():
            host.set_sysctls("net.ipv4.ip_forward=1")
            if self.kind.forwarding == "uplink":
                self._masquerade(host)
        paths = [EXAMPLE / f"director{number}/keepalived.conf" for number in (1, 2)]
        if self.kind.options is not None:
            paths = [self._conf(name) for name in PRIORITIES]
            options = [f"--interface={self._interface}", f"--vip={VIP}/25", *self.kind.options.split()]
            if self.kind.has_ipvs:
                options += [f"--server={address}:80" for address in SERVERS[self.kind.forwarding]]
            advice = self.hosts["d1"].run(str(BIN / "pyvrrp"), "init", *map(str, paths), *options)
            for host in self.hosts.values():
                host.set_sysctls(*re.findall(r"net\.ipv4\.(?:vs\.\w+|ip_nonlocal_bind)=\d", advice))
        for name, path in zip(PRIORITIES, paths, strict=True):
            text = re.sub(r"192\.0\.2\.10\b", VIP, path.read_text())  # the example has another VIP than the tests
            if self.kind.program == KEEPALIVED:
                text = OUR_KEYWORDS.sub("", text)
            # All hosts see all processes, so each nginx has its own name.
            self.files[name] = text.replace(" process nginx", f" process {name}{self._suffix}")

    def _add_server(self, host: Host, address: str) -> None:
        self.net.connect(host, "eth0", "br0" if self.kind.forwarding == "DR" else "br1", f"{address}/24")
        if self.kind.forwarding == "NAT":
            host.run_ip(f"route add default via {GATEWAY}")
        elif self.kind.forwarding == "DR":
            host.set_sysctls("net.ipv4.conf.all.arp_ignore=1", "net.ipv4.conf.all.arp_announce=2")
            host.add_address("lo", f"{VIP}/32")
        else:
            self.client.run_ip(f"route add default via {VIP}")
            dhcp = (
                "dnsmasq --keep-in-foreground --conf-file=/dev/null --port=0 --user=root --no-ping --pid-file "
                f"--log-facility={self.directory}/dhcp.log --leasefile-ro --dhcp-authoritative "
                f"--dhcp-range={provider.ADDRESS},{provider.ADDRESS}"
            )
            self._spawn(host, *dhcp.split())
        self._serve(host)

    def _masquerade(self, host: Host) -> None:
        """Load the firewall of the manual. A user-mode-linux kernel has only iptables for IPv4."""
        if "UML" in os.environ:
            host.run("iptables-legacy", "-t", "nat", "-A", "POSTROUTING", "-o", "eth1", "-j", "MASQUERADE")
            host.run("iptables-legacy", "-A", "INPUT", "-i", "eth1", "-p", "tcp", "-j", "DROP")
        else:
            (rules,) = re.findall(r"```nft\n(.*?)```", provider.PAGE.read_text(), re.DOTALL)
            host.run("nft", rules)

    def _spawn(self, host: Host, *argv: str) -> subprocess.Popen[bytes]:
        process = self._stack.enter_context(subprocess.Popen(host.command(*argv)))
        self._stack.callback(process.kill)
        return process

    def _serve(self, host: Host) -> None:
        """Start nginx, unless it runs."""
        path = self.directory / f"{host.name}{self._suffix}"
        if host.name not in self._services:
            path.symlink_to(shutil.which("nginx") or "/usr/sbin/nginx")
            Path(f"{path}.conf").write_text(NGINX.format(path=path, port=self.target[1]))
        elif self._services[host.name].poll() is None:
            return
        self._services[host.name] = self._spawn(host, str(path), "-e", "stderr", "-c", f"{path}.conf")

    def configuration(self, name: str) -> str:
        return self.files[name]

    # States

    def owners(self, address: str = VIP) -> list[str]:
        return [name for name, host in self.hosts.items() if host.holds(address)]

    def states(self, name: str) -> list[str]:
        return re.findall(r"Entering (\w+) STATE", self.log(name)) if name in self.daemons else []

    def takeovers(self) -> int:
        """A new worker that keeps the VIP also enters MASTER, but does not count."""
        logs = self.describe()
        return logs.count("Entering MASTER") - logs.count("worker restarted: no other director had taken over")

    def answers(self) -> bool:
        with inside(self.client.namespace), socket.socket() as connection:
            connection.settimeout(0.5)
            return connection.connect_ex(self.target) == 0

    def is_ready(self, backup: str) -> bool:
        """Whether it is BACKUP, and has copied the connections since its last takeover or start."""
        recent = re.split("Entering MASTER|Starting pyvrrp", self.log(backup))[-1]
        has_copies = "copied from" in recent or "keep_connections" not in self.files[backup]
        return self.states(backup)[-1:] == ["BACKUP"] and has_copies

    def boot(self, name: str) -> None:
        """Start what does not run on the director, and wait until its instance has a state."""
        if not self.kind.forwarding:
            self._serve(self.hosts[name])
        if name not in self.daemons or self.daemons[name].poll() is not None:
            before = self.states(name)
            self.start(name)
            self.until(lambda: self.states(name) != before, f"{name} starts", 90)

    def until_master(self, name: str) -> None:
        self.until(lambda: self.owners() == [name], f"only {name} has the VIP")

    def begin(self, master: str = "d1") -> None:
        """`master` serves the client, and the other one is ready to take over. This also works after a fault."""
        (backup,) = set(PRIORITIES) - {master}
        while self.cables:
            self.cables.popitem()[1].close()
        self.boot(master)
        self.until(lambda: len(self.owners()) == 1, "one director has the VIP")
        if self.owners() != [master]:
            with self.unplugged(backup):
                self.until_master(master)
        self.boot(backup)
        self.until(lambda: self.is_ready(backup), f"{backup} is ready", 90)
        for host in self.net.hosts:
            host.run_ip("neigh flush all")
        self.until(lambda: self.owners() == [master] and self.answers(), f"{master} serves the client")

    # Commands and faults

    def pyvrrp(self, name: str, *arguments: str) -> subprocess.CompletedProcess[str]:
        enter = "nsenter", f"--target={self.daemons[name].pid}", "--mount", "--net"
        command = [*self.wrappers.get(name, ()), *enter, str(BIN / "pyvrrp"), *arguments]
        return subprocess.run(command, capture_output=True, text=True, check=False)

    def stop(self, name: str) -> None:
        self.daemons[name].terminate()
        self.daemons[name].wait(60)

    def kill_service(self, name: str) -> None:
        self._services[name].kill()
        self._services[name].wait()

    def cable(self, name: str, *, up: bool, device: str = "") -> None:
        """By default, all cables that lead to the client."""
        for each in [device] if device else [each for each, bridge in self._bridges.items() if bridge == "br0"]:
            super().cable(name, up=up, device=each)

    @contextlib.contextmanager
    def unplugged(self, name: str, device: str = "") -> Iterator[None]:
        self.cable(name, up=False, device=device)
        try:
            yield
        finally:
            self.cable(name, up=True, device=device)

    @contextlib.contextmanager
    def blocked(self, name: str, only_bridge: str = "") -> Iterator[None]:
        """The switch drops all frames from and to the director, or those on one bridge. Its links stay up."""
        switch = self.net.switch
        bridge_of_port = {}
        for device, bridge in self._bridges.items():
            if not only_bridge or bridge == only_bridge:
                port = switch.index(self.net.port(self.hosts[name], device))
                bridge_of_port[port] = bridge
        for port in bridge_of_port:
            switch.netlink.link("set", index=port, master=0)
        yield
        for port, bridge in bridge_of_port.items():
            switch.netlink.link("set", index=port, master=switch.index(bridge))

    @contextlib.contextmanager
    def dropping(self, host: Host, device: str, *, sent: bool, received: bool) -> Iterator[None]:
        """The switch drops the frames that a device sends, or those that it would receive. Its link stays up."""
        port = self.net.port(host, device)
        commands = ["add table bridge fault", "add chain bridge fault drops { type filter hook forward priority 0; }"]
        if sent:
            commands.append(f'add rule bridge fault drops iifname "{port}" drop')
        if received:
            commands.append(f'add rule bridge fault drops oifname "{port}" drop')
        self.net.switch.run("nft", "; ".join(commands))
        try:
            yield
        finally:
            self.net.switch.run("nft", "delete table bridge fault")

    def gap(self, name: str, seconds: float) -> None:
        with _real_time(), self.blocked(name):
            self.wait(seconds)

    def pause(self, name: str, seconds: float) -> None:
        """Imitate a paused virtual machine: its processes stop, its frames are lost, and its clock continues."""
        pids = self.pids(name)
        with _real_time(), self.blocked(name):
            for number, delay in ((signal.SIGSTOP, seconds), (signal.SIGCONT, 0)):
                for pid in pids:
                    with contextlib.suppress(ProcessLookupError):
                        os.kill(pid, number)
                self.wait(delay)

    def fill_conntrack(self, name: str, seconds: float) -> None:
        """Open connections fill the table. Only in a guest kernel, because the limit applies to all namespaces."""
        assert "User Mode Linux" in Path("/proc/cpuinfo").read_text()
        host, limit = self.hosts[name], Path("/proc/sys/net/netfilter/nf_conntrack_max")
        limit.with_name("nf_conntrack_buckets").write_text(str(CONNTRACK_MAX))
        host.run("iptables-legacy", "-I", "INPUT", "-m", "conntrack", "--ctstate", "ESTABLISHED", "-j", "ACCEPT")
        with contextlib.ExitStack() as stack:
            with inside(host.namespace):
                listener = stack.enter_context(socket.create_server(("127.0.0.1", 0), backlog=CONNTRACK_MAX))
                for _ in range(CONNTRACK_MAX):
                    stack.enter_context(socket.socket()).connect(listener.getsockname())
            stack.callback(limit.write_text, limit.read_text())
            limit.write_text(str(CONNTRACK_MAX))
            self.wait(seconds)

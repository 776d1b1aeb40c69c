"""Builds the machines of a setup as network namespaces, and runs daemons, clients and doctor on them.

Starting Python takes seconds in the guest. So the daemons are forks of this process, and doctor runs in it.
"""

from __future__ import annotations

import io
import json
import os
import subprocess
import tempfile
from collections import defaultdict
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing, contextmanager, redirect_stderr, redirect_stdout, suppress
from pathlib import Path
from typing import Any

from pyvrrp import api
from pyvrrp.cli.parser import app
from tests.chaos.pools import steps
from tests.chaos.pools.daemons import fork_daemon
from tests.chaos.pools.setups import BACK, BACKUP, DIRECTORS, FRONT, MASTER, NUMBERS, OFFICE, OUTSIDE, ROUTER, Setup
from tests.chaos.pools.traffic import answered_ports, request_of_stranger, serving
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

Finding = dict[str, Any]


class StalledError(Exception):
    """A director has taken over by itself, because the guest got no CPU for seconds."""


@contextmanager
def running(setup: Setup) -> Iterator[PoolNetwork]:
    with tempfile.TemporaryDirectory() as directory, closing(Net()) as net, ExitStack() as stack:
        site = PoolNetwork(setup, net, Path(directory))
        for name in DIRECTORS:  # before there is a thread
            stack.enter_context(site.daemon(name))
        stack.enter_context(serving(setup, site.hosts))
        site.wait_for_takeover()
        yield site


class PoolNetwork:
    def __init__(self, setup: Setup, net: Net, directory: Path) -> None:
        self.setup = setup
        self.hosts = {name: net.add_host(name) for name in (*DIRECTORS, *setup.servers, "client")}
        self.active = MASTER
        """The director that has the VIPs."""
        self.has_admitted_stranger = False
        """A request of the stranger has got through the firewall of a director."""
        self._router = net.switch
        self._directory = directory
        self._sockets: dict[str, str] = {}
        self._takeovers = 0
        for host in net.hosts:
            host.set_sysctls("net.ipv6.conf.default.accept_dad=0")
        self._build()

    def _build(self) -> None:
        setup = self.setup
        router = [f"sysctl net.ipv{setup.ip}.conf.all.forwarding=1"]
        for network in dict.fromkeys((FRONT, BACK, *setup.networks("client").values())):
            router.append(f"ip link add {network} up type bridge mcast_snooping 0")
            router.append(f"ip address add {setup.with_prefix(network, ROUTER)} dev {network}")
        commands = defaultdict(list)
        for name, host in self.hosts.items():
            for device, network in setup.networks(name).items():
                router.append(f"ip link add name {name}-{device} type veth peer name {device} netns {host.namespace}")
                router.append(f"ip link set dev {name}-{device} master {network} up")
                address = setup.with_prefix(network, NUMBERS.get(name, 100))
                commands[name] += [f"ip link set {device} up", f"ip address add {address} dev {device}"]
            if name != "client":
                commands[name] += steps.commands(setup, name)
        commands["client"] += (f"ip address add {address} dev eth0" for address in setup.clients)
        commands["client"].append(f"ip route add default via {setup.address(OUTSIDE, ROUTER)}")
        if setup.rules == "office":
            commands["client"] += (f"ip route add {vip} via {setup.address(OFFICE, 10)}" for vip in setup.vips)
        self._apply(self._router, router)
        for name, host in self.hosts.items():
            self._apply(host, commands[name])
            if name != "client" and (script := setup.script(name)):
                host.run("sh", "-ec", script)

    def _apply(self, host: Host, commands: Iterable[str]) -> None:
        """Run the commands of `steps`, with one process for each program."""
        arguments = _by_first_word(commands)
        host.run_ip(*arguments["ip"])
        host.set_sysctls(*arguments["sysctl"])
        if host in (self._router, self.hosts["client"]):
            return
        tables = {"filter": [], **_by_first_word(arguments["iptables"])}
        text = "".join("\n".join([f"*{table}", *rules, "COMMIT\n"]) for table, rules in tables.items())
        program = "iptables-restore" if self.setup.ip == "4" else "ip6tables-restore"
        with inside(host.namespace):
            subprocess.run([program], input=text, text=True, check=True)

    @contextmanager
    def daemon(self, name: str) -> Iterator[None]:
        base = self._directory / name
        base.with_suffix(".conf").write_text(self.setup.configuration(base.with_suffix(".fault")))
        self._set_fault(name, name == BACKUP)  # so the master wins the first election
        pid = fork_daemon(self.hosts[name], base)
        self._sockets[name] = f"/run/pyvrrp/{pid}.sock"
        try:
            yield
        finally:
            self.hosts[name].kill_all()
            os.waitpid(pid, 0)
            Path(self._sockets[name]).unlink(missing_ok=True)

    def logs(self) -> str:
        return "".join(f"{name}:\n{(self._directory / f'{name}.log').read_text()}" for name in DIRECTORS)

    def _table(self, name: str, file: str) -> list[list[str]]:
        return [line.split() for line in self.hosts[name].read_net(file).splitlines()[1:]]

    def _settled_master(self) -> str | None:
        """Return the master, if both directors have their servers and the backup receives its advertisements."""
        try:
            statuses = {name: api.status(socket=path) for name, path in self._sockets.items()}
        except api.ControlError:
            return None
        roles = {}
        for name, status in statuses.items():
            servers = [server for pool in status.virtual_servers for server in pool.real_servers]
            if servers and all(server.alive for server in servers):
                roles |= {state.state: name for state in status.instances if state.master_address}
        return roles["MASTER"] if roles.keys() == {"MASTER", "BACKUP"} else None

    def _count_takeovers(self) -> int:
        return self.logs().count("Entering MASTER STATE")

    def _set_fault(self, name: str, has_fault: bool) -> None:
        (self._directory / f"{name}.fault").write_text(f"{has_fault:d}\n")

    @property
    def _standby(self) -> str:
        return BACKUP if self.active == MASTER else MASTER

    def fail_over(self) -> None:
        """Move the VIPs by a tracked file. `pyvrrp failover` could refuse a director that is not ready."""
        self._check_roles()
        self._set_fault(self.active, True)
        self.active = self._standby
        self.wait_for_takeover()

    def wait_for_takeover(self) -> None:
        """Wait until the active director is master. Then make the other one its backup."""
        self._takeovers += 1
        until(lambda: self._count_takeovers() >= self._takeovers, "a director takes over", describe=self.logs)
        self._set_fault(self._standby, False)
        until(self._settled_master, "the directors have their roles", describe=self.logs)
        self._check_roles()

    def _check_roles(self) -> None:
        if self._count_takeovers() != self._takeovers:
            raise StalledError

    def failed_clients(self) -> int:
        """Return how many clients get no answer, or bypass the active director."""
        if self.setup.method != "dr" or self.setup.ip != "4":
            return self._failed_requests()
        # ARP entries expire. A server that reveals the VIP then gets the next clients directly.
        for host in (self._router, *(self.hosts[name] for name in self.setup.servers)):
            host.run_ip("neighbor flush all")
        return self._failed_requests() or self._failed_requests()

    def _failed_requests(self) -> int:
        with request_of_stranger(self.setup, self._router) as port_of_stranger:
            answered = answered_ports(self.setup, self.hosts["client"])
        self._check_roles()
        servers = {int(row[2], 16): row[5] for row in self._table(self.active, "ip_vs_conn")}
        self.has_admitted_stranger |= port_of_stranger in servers
        failed = len(self.setup.clients) - len(answered & servers.keys())
        assert failed or len({servers[port] for port in answered}) == len(self.setup.servers), "a server got no client"
        return failed

    def doctor(self, name: str) -> list[Finding]:
        if name in DIRECTORS:
            return self._doctor(name, str(self._directory / f"{name}.conf"), "--listen", "1.2")
        found = []
        for vip in self.setup.vips:
            service = f"{vip}:{self.setup.port}" if self.setup.ip == "4" else f"[{vip}]:{self.setup.port}"
            found += self._doctor(name, "--real-server", service, "--lb-kind", self.setup.lb_kind)
        return found

    def _doctor(self, name: str, *arguments: str) -> list[Finding]:
        output, namespace = io.StringIO(), self.hosts[name].namespace
        with inside(namespace), redirect_stdout(output), redirect_stderr(output), suppress(SystemExit):
            app(["doctor", "--json", *arguments])
        assert output.getvalue().startswith("{"), output.getvalue()
        self._check_roles()
        report = json.loads(output.getvalue())
        blank = dict.fromkeys(("check", "effect", "command", "machine"), "")
        # The sentence about the director's own gateway must not excuse a wrong gateway of a real server.
        texts = (text for text in report.get("not_tested", ()) if "behind a router" not in text)
        untested = (blank | {"severity": "not checked", "message": text} for text in texts)
        return [*report["findings"], *untested]

    def shell(self, name: str, command: str) -> subprocess.CompletedProcess[str]:
        with inside(self.hosts[name].namespace):
            return subprocess.run(["sh", "-c", command], capture_output=True, text=True, timeout=300, check=False)


def _by_first_word(lines: Iterable[str]) -> defaultdict[str, list[str]]:
    groups = defaultdict(list)
    for line in lines:
        first, _, rest = line.partition(" ")
        groups[first].append(rest)
    return groups

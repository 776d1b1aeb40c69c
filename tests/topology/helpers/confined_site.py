"""Two directors whose daemons have fewer rights than root on a host, with a client and a server.

    client ── 192.0.2.0/24, 2001:db8::/64 ── first, second ── 198.51.100.0/24 ── server

`CONFINEMENTS` has the columns of the table in tests/topology/daemon/test_fewer_rights.py.
"""

from __future__ import annotations

import re
import shlex
import socket
import subprocess
import sys
from contextlib import ExitStack, closing
from dataclasses import replace
from http.client import HTTPConnection, HTTPException
from pathlib import Path

from tests.logs import watch
from tests.topology.helpers.engine import DEFAULT_CAPABILITIES, ROOT, Options
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.net import inside
from tests.waiting import until

FIRST, SECOND, CLIENT, SERVER = "first", "second", "client", "server"
DIRECTORS = (FIRST, SECOND)
VIP, VIP_6 = "192.0.2.10", "2001:db8::10"
GATEWAY, SERVER_ADDRESS = "198.51.100.10", "198.51.100.21"
FILE = "/etc/keepalived/keepalived.conf"
_ADDRESSES = {
    FIRST: ["192.0.2.1", "198.51.100.1"],
    SECOND: ["192.0.2.2", "198.51.100.2"],
    CLIENT: ["192.0.2.50"],
    SERVER: [SERVER_ADDRESS],
}
CONTAINERS = {
    "guide": Options.of_the_guide(),
    # The guide of 0.12.0 had these, and such containers still run.
    "four": Options(capabilities=frozenset({"NET_ADMIN", "NET_RAW", "SETUID", "SETGID"}), is_read_only=True),
    "pod": Options.of_the_pod(),
    "docker": Options(capabilities=DEFAULT_CAPABILITIES | {"NET_ADMIN"}),
}
CONFINEMENTS = (*CONTAINERS, "lxc", "hardened")
REFUSALS = r"(?i).*(?:not permitted|permission denied|read-only file|does not need).*"


def _child_of(pid: int) -> int:
    children = Path(f"/proc/{pid}/task/{pid}/children")
    until(children.read_text, f"process {pid} has a child")
    return int(children.read_text())


class ConfinedSite(Machines):
    def __init__(self, directory: Path, confinement: str, stack: ExitStack) -> None:
        self.confinement = confinement
        self.container = CONTAINERS.get(confinement)
        self._stack = stack
        self._daemons: dict[str, subprocess.Popen[bytes]] = {}
        super().__init__(directory, _ADDRESSES, stack)
        for name, number in ((FIRST, 1), (SECOND, 2), (CLIENT, 50)):
            self.run(name, f"ip address add 2001:db8::{number}/64 dev eth0 nodad")
        for name in DIRECTORS:  # as systemd sets them
            self.run(name, "sysctl -w net.ipv4.conf.all.rp_filter=0 net.ipv4.conf.default.rp_filter=2")

    # An unprivileged LXC is a whole machine in a user namespace.

    def _is_lxc(self, name: str) -> bool:
        return self.confinement == "lxc" and name in DIRECTORS

    def _add(self, name: str, stack: ExitStack) -> None:
        if not self._is_lxc(name):
            super()._add(name, stack)
            return
        namespaces = ["--user", "--net", "--mount", "--pid", "--mount-proc", "--kill-child"]
        process = stack.enter_context(subprocess.Popen(["unshare", *namespaces, "sleep", "infinity"]))
        stack.callback(process.kill)
        pid = self._pids[name] = _child_of(process.pid)
        until(lambda: Path(f"/proc/{pid}/comm").read_text() == "sleep\n", "the machine has its /proc")
        for file in ("uid_map", "gid_map"):
            Path(f"/proc/{pid}/{file}").write_text("0 100000 65536")
        folders = "/run /var/lib /etc/keepalived /etc/sysctl.d /etc/systemd/system"
        self.run(name, f"for folder in {folders}; do mount -t tmpfs -o mode=755 tmpfs $folder; done; ip link set lo up")

    def command(self, name: str, script: str) -> list[str]:
        program, *arguments = super().command(name, script)
        return [program, "--user", *arguments] if self._is_lxc(name) else [program, *arguments]

    # The daemons

    def write(self, name: str, path: str, text: str) -> None:
        self.run(name, f"printf %s {shlex.quote(text)} > {path}; chmod 600 {path}")

    def share_processes(self) -> None:
        """Give later containers the option `--pid host`."""
        self.container = replace(self.container, has_host_pids=True)

    def _confined(self, *program: str) -> list[str]:
        if self.container is not None:
            return self.container.run_command(*program)
        if self.confinement == "lxc":
            return list(program)
        state = self._directory / "state.conf"
        state.write_text("ReadWritePaths=/var/lib\n")  # the sandbox does not know StateDirectory=
        unit = [f"{ROOT}/conf/pyvrrp.service", f"{ROOT}/conf/pyvrrp.service.d/hardened.conf", str(state)]
        return [
            "env",
            f"--chdir={ROOT}",
            sys.executable,
            "-m",
            "tests.packaging.helpers.sandbox",
            *unit,
            "--",
            *program,
        ]

    def launch(self, name: str) -> subprocess.Popen[bytes]:
        script = "exec " + shlex.join(self._confined("pyvrrpd", "-n", "-l"))
        with (self._directory / f"{name}.log").open("w") as log:
            self._daemons[name] = self.background(self.command(name, script), stdout=log, stderr=log)
        watch(Path(log.name))
        return self._daemons[name]

    def background(self, command: list[str], **streams) -> subprocess.Popen[bytes]:
        """Start a command on a director. At the end of the test, it ends with that machine."""
        process = self._stack.enter_context(subprocess.Popen(command, stdin=subprocess.DEVNULL, **streams))
        self._stack.callback(self._end_machines)
        return process

    def _end_machines(self) -> None:
        for name in set(DIRECTORS) & self._pids.keys():
            self.switch_off(name)

    def start(self) -> None:
        """Start both daemons. The first director becomes master."""
        for name, state in ((FIRST, "MASTER"), (SECOND, "BACKUP")):
            self.launch(name)
            self.until_logged(name, "Startup complete")
            self.until_logged(name, f"Entering {state} STATE")

    def stop(self, name: str) -> None:
        subprocess.run(self.beside_daemon(name, "kill $(cat /run/keepalived.pid)"), check=False)
        assert self._daemons.pop(name).wait(120) == 0

    def beside_daemon(self, name: str, script: str) -> list[str]:
        """The operator's command: `docker exec`, or `docker run` before the start, or a shell of the machine."""
        if self.container is None:
            return self.command(name, script)
        if name not in self._daemons:
            return self.command(name, shlex.join(self.container.run_command("sh", "-c", f"exec {script}")))
        engine = _child_of(self._daemons[name].pid)
        return self.container.exec_command(_child_of(engine), "env", self._path, "sh", "-c", script)

    def pyvrrp(self, name: str, arguments: str, *, status: int | None = 0) -> str:
        command = self.beside_daemon(name, f"pyvrrp {arguments}")
        done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=False)
        assert status in (None, done.returncode), f"pyvrrp {arguments} on {name}:\n{done.stdout}\n{self.describe()}"
        return done.stdout

    def log(self, name: str) -> str:
        return (self._directory / f"{name}.log").read_text()

    def until_logged(self, name: str, text: str) -> None:
        until(lambda: text in self.log(name), f"{name} logs: {text}", within=60, describe=self.describe)

    def describe(self) -> str:
        return "".join(f"--- {name}\n{self.log(name)}" for name in self._daemons)

    def refusals(self) -> list[str]:
        return re.findall(REFUSALS, self.describe())

    # Services and the client

    def start_nginx(self, *names: str) -> None:
        """It runs on the machine itself, and answers with the machine's name."""
        for name in names:
            server = f"listen 80; listen [::]:80; keepalive_timeout 1h; return 200 {name};"
            text = f"user root; master_process off; events {{}} http {{ access_log off; server {{ {server} }} }}"
            self.write(name, "/run/nginx.conf", text)
            self.run(name, "mkdir -p /var/lib/nginx; nginx -e stderr -c /run/nginx.conf")

    def signal_nginx(self, name: str, signal: str) -> None:
        self.run(name, f"kill -{signal} $(cat /run/nginx.pid)")

    def _connect(self, address: str, timeout: float) -> HTTPConnection:
        connection = HTTPConnection(address, 80)
        connection.auto_open = 0
        with open(f"/proc/{self._pids[CLIENT]}/ns/net", "rb") as namespace, inside(namespace.fileno()):
            connection.sock = socket.create_connection((address, 80), timeout)
        return connection

    def connect(self, address: str) -> HTTPConnection:
        """Open a connection of the client, which lasts until the end of the test."""
        return self._stack.enter_context(closing(self._connect(address, timeout=60)))

    def until_served(self, name: str, *addresses: str) -> None:
        """Wait until this machine answers new connections of the client."""

        def answer(address: str) -> str | None:
            try:
                with closing(self._connect(address, timeout=1)) as connection:
                    return request(connection)
            except (OSError, HTTPException):
                return None

        until(
            lambda: all(answer(address) == name for address in addresses),
            f"{name} serves the client on {addresses}",
            describe=self.describe,
        )


def request(connection: HTTPConnection) -> str:
    """Return the name of the machine that answers."""
    connection.request("GET", "/")
    return connection.getresponse().read().decode()

"""The site of docs/balance-a-web-service.md, with real web servers and curl as its client."""

from __future__ import annotations

import json
import shlex
import subprocess
import sys
from collections.abc import Collection
from contextlib import ExitStack
from pathlib import Path

from tests.kernel.helpers.guide_bed import GuideBed
from tests.kernel.helpers.services_bed import UNPACKED
from tests.kernel.helpers.web_servers import SITE, WebServer
from tests.kernel.helpers.web_service_page import ADDRESSES, PAGE, played
from tests.topology.helpers.machines import replacing, start_readme_pair, stop_second_director

PORTS = (80, 443)


class WebSiteBed(GuideBed):
    def __init__(self, directory: Path, setup: str, web_server: WebServer, stack: ExitStack) -> None:
        super().__init__(directory, ADDRESSES[setup], stack)
        self.setup = setup
        self.web_server = web_server
        self.servers = self._servers or self.directors
        self._files = directory / "web"
        self._write_files()
        self._curl = f"curl --silent --max-time 10 --cacert {self._files}/site.crt"
        for name in self.servers:
            if not Path("/", web_server.program).exists():
                self.machines.run(name, f"mount -t overlay -o lowerdir={UNPACKED}/usr:/usr overlay /usr")
            self.machines.run(name, f"cp -r {self._files} /run/web")
            if web_server.proxy:
                self._start(name, "proxy", web_server.proxy)
            self.deploy(name)

    def _write_files(self) -> None:
        self._files.mkdir()
        for name, text in self.web_server.files.items():
            (self._files / name).write_text(text)
        for name, host in (("site", SITE), ("other", "other.example.com")):
            command = (
                "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes"
                f" -subj /CN={host} -addext subjectAltName=DNS:{host} -keyout {name}.key -out {name}.crt"
            )
            subprocess.run(command.split(), cwd=self._files, check=True, capture_output=True)

    def _start(self, machine: str, part: str, script: str) -> None:
        # The end of the input ends the first process of a PID namespace, and with it all others.
        script = f"cd /run/web; ({script}) </dev/null & read"
        command = self.machines.command(machine, f"NAME={machine} exec unshare -pf bash -c {shlex.quote(script)}")
        self._programs[f"{machine} {part}"] = self._stack.enter_context(
            subprocess.Popen(command, stdin=subprocess.PIPE)
        )

    def stop_application(self, server: str) -> None:
        if process := self._programs.pop(f"{server} application", None):
            process.communicate()

    def deploy(self, server: str, *, is_broken: bool = False) -> None:
        """Replace the application. This returns before the new one has started."""
        self.stop_application(server)
        code = ("import missing_library\n" if is_broken else "") + self.web_server.code
        self.machines.run(server, f"printf %s {shlex.quote(code)} >/run/web/app.py")
        self._start(server, "application", self.web_server.application)

    def file_of(self, director: str) -> Path:
        return self._directory / director / "keepalived.conf"

    def follow_the_guide(self) -> None:
        """Begin with a pair that already runs README's file."""
        start_readme_pair(self.machines)
        stop_second_director(self.machines, PAGE)
        self.until(lambda: len(self.working()) == len(self.servers) * len(PORTS), "the web servers have started")
        for where, block in played(self.setup):
            if where != ["client"]:
                self.machines.play(where, replacing(block))

    def visit(self) -> set[str]:
        """Run the guide's `curl` twice, which reaches each port of each server. Returns the lines of all pages."""
        (printed,) = (block for where, block in played(self.setup) if where == ["client"])
        curl = printed.strip().replace("curl", self._curl)
        script = f"{curl} && {curl} || echo failed"
        return set(self.machines.run("client", script).splitlines())

    def status(self, server: str, port: int) -> int:
        """The status that a client gets from one server, or 0. With two networks, a director asks."""
        url = f"{'https' if port == 443 else 'http'}://{SITE}/"
        options = f"--connect-to ::{self.address(server)}: --output /dev/null --write-out '%{{http_code}}'"
        asker = "director2" if self.setup == "Two networks" else "client"
        return int(self.machines.run(asker, f"{self._curl} {options} {url} || true"))

    def working(self) -> set[str]:
        """The real servers from which a client gets a page or a redirect."""
        places = ((server, port) for server in self.servers for port in PORTS)
        return {f"{self.address(server)}:{port}" for server, port in places if 200 <= self.status(server, port) < 400}

    def real_servers(self, machines: Collection[str], ports: Collection[int] = PORTS) -> set[str]:
        return {f"{self.address(machine)}:{port}" for machine in machines for port in ports}

    def shown(self, director: str, key: str, *names: str) -> set[str]:
        """The real servers for which `pyvrrp show --json` says `alive` or `drained`."""
        pools = json.loads(self.machines.run(director, f"pyvrrp show {shlex.join(names)} --json"))["lvs"]
        return {real["address"] for pool in pools["virtual_servers"] for real in pool["real_servers"] if real[key]}

    def until_up(self, expected: set[str]) -> None:
        """Wait until each director says that exactly these real servers are up. The client must agree."""
        for director in self.directors:
            self.until(lambda name=director: self.shown(name, "alive") == expected, f"{director} has {expected} up")
        assert self.working() == expected

    def run_loop(self, loop: str, *, is_broken: bool) -> tuple[int, list[str], str]:
        """Run the deployment loop on the backup. Returns its status, the servers that it changed, and its output."""
        script = f'ssh() {{ echo "ssh $1"; read _; }}; exec 2>&1\n{loop}'
        command = self.machines.command("director2", script)
        changed, output = [], ""
        with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True, bufsize=1) as process:
            try:
                for line in process.stdout:
                    sys.stdout.write(line)
                    output += line
                    if line.startswith("ssh "):
                        (server,) = (name for name in self.servers if self.address(name) == line.split()[1])
                        assert self.in_use("director1") == set(self.servers) - {server}, "both ports are drained"
                        self.deploy(server, is_broken=is_broken)
                        assert self.visit() == set(self.servers) - {server}
                        changed.append(server)
                        process.stdin.write("\n")
                process.wait()
            finally:
                process.kill()
        return process.returncode, changed, output

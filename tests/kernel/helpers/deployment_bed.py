"""Directors with the files of `pyvrrp init --server`, two web servers and a client, for a deployment."""

from __future__ import annotations

import json
import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

from tests.kernel.helpers import web_traffic
from tests.kernel.helpers.guide_bed import GuideBed
from tests.kernel.helpers.web_traffic import Visit

SERVERS = {"web1": "192.0.2.21", "web2": "192.0.2.22"}
"""They have the guide's addresses also with NAT, so that its commands need no change."""
GATEWAY = "192.0.2.254"
URGENT = "nice -n -3"
"""All machines share one CPU, and a command must not delay the daemons or the traffic."""
SSH = '#!/bin/sh\necho "ssh $*"\nread answer\n'
"""It waits while the test does the work of the remote command."""


class DeploymentBed(GuideBed):
    def __init__(self, directory: Path, stack: ExitStack, method: str, directors: int = 2) -> None:
        self._is_nat = method == "NAT"
        public = "10.0.0" if self._is_nat else "192.0.2"
        self.vip = f"{public}.10"
        addresses = {name: [address] for name, address in SERVERS.items()}
        addresses["client"] = [f"{public}.99"]
        for number in range(1, directors + 1):
            name = f"director{number}"
            addresses[name] = [f"{public}.{number}"]
            if self._is_nat:
                addresses[name].append(f"192.0.2.{number}")
        super().__init__(directory, addresses, stack)
        ssh = directory / "programs/ssh"
        ssh.write_text(SSH)
        ssh.chmod(0o755)
        self.files = [directory / name / "keepalived.conf" for name in self.directors]
        self.steps = self._write_files()
        """What `pyvrrp init` has printed."""

    def _write_files(self) -> str:
        words = ["pyvrrp init", *map(str, self.files), f"--interface eth0 --vip {self.vip}/24"]
        words += [f"--server {address}:80" for address in SERVERS.values()]
        if self._is_nat:
            words.append(f"--gateway {GATEWAY}/24")
        return self.machines.run("director1", " ".join(words))

    def start_servers(self) -> None:
        for name in SERVERS:
            if self._is_nat:
                self.machines.run(name, f"ip route add default via {GATEWAY}")
            else:
                self.machines.run(name, "sysctl net.ipv4.conf.all.arp_ignore=1 net.ipv4.conf.all.arp_announce=2")
                self.machines.run(name, f"ip addr add {self.vip}/32 dev lo")
            self.serve(name)

    def start_directors(self) -> None:
        """director1 becomes master."""
        sysctls = f"net.ipv4.vs.expire_nodest_conn=1 net.ipv4.ip_forward={int(self._is_nat)}"
        for name in self.directors:
            self.machines.run(name, f"modprobe ip_vs; sysctl {sysctls} && {URGENT} systemctl start pyvrrp")
            self.until(lambda: self.masters() == ["director1"], "director1 is master")
        self.until_in_use(*SERVERS)
        self._until_takeover_is_possible("director1")

    def start(self) -> None:
        """Start all programs. The client holds a connection to web2."""
        self.start_servers()
        self.start_directors()
        self._start_traffic("held", "client", f"hold {self.vip} web2")

        def is_copied() -> bool:
            tables = (self.machines.run(name, "ipvsadm -Lnc") for name in self.directors)
            return all(re.search(f"ESTABLISHED.*{SERVERS['web2']}", table) for table in tables)

        self.until(is_copied, "all directors know the held connection")
        self._start_traffic("visits", "client", f"visit {self.vip}")
        self.until(lambda: len(self.visits()) >= 10, "the clients have begun")

    def spawn(self, name: str, machine: str, script: str) -> subprocess.Popen[bytes]:
        """Run a script in the background. `output` and `stop` know it by this name."""
        command = self.machines.command(machine, script)
        with (self._directory / f"{name}.out").open("ab") as file:
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file, bufsize=0)
        self._programs[name] = self._stack.enter_context(process)
        self._stack.callback(process.kill)
        return process

    def _start_traffic(self, name: str, machine: str, arguments: str) -> None:
        self.spawn(name, machine, f"exec {URGENT} {sys.executable} -IS {web_traffic.__file__} {arguments}")

    def serve(self, name: str, status: int = 200) -> None:
        self._start_traffic(name, name, f"serve {name} {status}")

    def stop(self, name: str) -> None:
        process = self._programs.pop(name)
        process.communicate()
        assert process.returncode == 0, self.output(name)

    def output(self, name: str) -> str:
        return (self._directory / f"{name}.out").read_text()

    def visits(self) -> list[Visit]:
        """Return the connections that have ended."""
        lines = (self.output("held") + self.output("visits")).splitlines()
        return [Visit(*json.loads(line)) for line in lines]

    def masters(self) -> list[str]:
        return [name for name in self.directors if f" {self.vip}/" in self.machines.run(name, "ip -o addr")]

    def fail_over(self) -> None:
        (master,) = self.masters()
        self._until_takeover_is_possible(master)
        self.machines.run(master, "pyvrrp failover && pyvrrp resume")
        assert master not in self.masters()

    def _until_takeover_is_possible(self, master: str) -> None:
        script = "pyvrrp status --takeover >&2; echo $?"
        self.until(lambda: self.machines.run(master, script) == "0\n", "a backup would take over")

    def switch_master_off(self) -> None:
        (master,) = self.masters()
        self.machines.switch_off(master)
        self.directors.remove(master)
        self.until(self.masters, "a backup takes over")

    def describe(self) -> str:
        outputs = [self.output(name) for name in self._programs if name != "visits"]
        return "\n".join([*outputs, super().describe()])

"""No program on a real server sees the probes of `redispatch`, even if the director is short of CPU time."""

from __future__ import annotations

import os
import re
import shutil
import sys
import time
from collections.abc import Iterator
from contextlib import ExitStack
from glob import glob
from pathlib import Path
from typing import NamedTuple

import pytest

from tests.kernel.helpers.real_servers import POSTFIX
from tests.kernel.helpers.services_bed import UNPACKED
from tests.topology.helpers.machines import Machines
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.release]

DIRECTOR, SERVER, SAME_SERVER = "192.0.2.1", "192.0.2.21", "192.0.2.22"
PROBES = 60
"""In each part of the test."""
POSTGRES = max(glob("/usr/lib/postgresql/*/bin"), default="")


class Program(NamedTuple):
    file: str
    port: int
    script: str
    """It runs the program in the foreground, with its log on stdout or stderr."""
    ready_line: str
    """What it logs when it is ready."""


NGINX = """
echo 'daemon off; pid /run/nginx.pid; error_log stderr debug; master_process off; events {}
    http { access_log off; server { listen 80; return 204; } }' >nginx.conf
mkdir /var/lib/nginx
nginx -e stderr -c /run/nginx.conf
"""
SSHD = """
mkdir sshd
ssh-keygen -q -t ed25519 -N '' -f key
(cat /etc/passwd; echo sshd:x:65000:65000::/run/sshd:/bin/false) >passwd
mount --bind passwd /etc/passwd
/usr/sbin/sshd -D -e -f /dev/null -h /run/key -o LogLevel=VERBOSE -o PidFile=none
"""
POSTGRESQL = f"""
install -d -o postgres data
runuser -u postgres -- {POSTGRES}/initdb -D data --no-sync
unshare --ipc runuser -u postgres -- {POSTGRES}/postgres -D data -h '*' -k '' \\
    -c log_connections=on -c dynamic_shared_memory_type=mmap
"""
# MariaDB counts the errors only of a client whose name it knows.
MARIADB = f"""
echo {DIRECTOR} director >hosts
mount --bind hosts /etc/hosts
install -d -o daemon database
mariadbd --no-defaults --user=daemon --datadir=/run/database --socket=/run/database/socket --log-warnings=9 \\
    --skip-grant-tables --skip-innodb --default-storage-engine=MEMORY --max-connect-errors=2
"""
PROGRAMS = {
    "nginx": Program("nginx", 80, NGINX, "epoll timer"),
    "sshd": Program("sshd", 22, SSHD, "Server listening on ::"),
    "Postfix": Program("postfix", 25, f"NAME=mail\n{POSTFIX}", "daemon started"),
    "PostgreSQL": Program(f"{POSTGRES}/postgres", 5432, POSTGRESQL, "ready to accept connections"),
    "MariaDB": Program("mariadbd", 3306, MARIADB, "Version: "),
}
STALLS = """
worker=$(cat /run/checkers.pid)
for round in 1 2 3 4 5; do kill -STOP $worker; sleep 0.3; kill -CONT $worker; sleep 0.002; done
"""
"""The worker stands still for longer than Linux delays the last packet of a handshake."""


class ProbedProgram:
    """A director that only probes: its pool has no health checks, which the program would see."""

    def __init__(self, program: Program, directory: Path, stack: ExitStack) -> None:
        self.program, self._log = program, directory / "program.log"
        self.machines = Machines(directory, {"director": [DIRECTOR], "server": [SERVER]}, stack)
        self.machines.run("server", f"ip address add {SAME_SERVER}/24 dev eth0")
        if (UNPACKED / "usr").exists():
            self.machines.run("server", f"mount -t overlay -o lowerdir={UNPACKED}/usr:/usr overlay /usr")
        self._log.touch()
        self.machines.run("server", f"({program.script}) 2>&1 </dev/null | cat >>{self._log} 2>&1 &")
        until(lambda: program.ready_line in self.log(), "the program is ready", within=120, describe=self.log)
        until(lambda: time.time() - self._log.stat().st_mtime > 2, "the program has logged its start")
        servers = "".join(f"real_server {address} {program.port} {{\n}}\n" for address in (SERVER, SAME_SERVER))
        pool = f"virtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_kind NAT\nlb_algo rr\nredispatch\n{servers}}}\n"
        (directory / "director/keepalived.conf").write_text(pool)

    def log(self) -> str:
        return self._log.read_text()

    def count(self, name: str) -> int:
        """A TCP counter of the server's kernel."""
        names, values = re.findall(r"Tcp: (.*)", self.machines.run("server", "cat /proc/net/snmp"))
        return int(values.split()[names.split().index(name)])

    def until_probed(self, meanwhile: str) -> None:
        """Wait until the server's kernel has counted more handshakes that were reset before their end."""
        goal = self.count("AttemptFails") + PROBES

        def is_probed() -> bool:
            self.machines.run("director", meanwhile)
            return self.count("AttemptFails") >= goal

        until(is_probed, f"{PROBES} probes arrive", within=120)

    def connect(self) -> str:
        """Complete a handshake from the director, as a TCP_CHECK does. Returns the greeting, if there is one."""
        script = (
            f"import select, socket; line = socket.create_connection(('{SERVER}', {self.program.port}));"
            " print(select.select([line], [], [], 2)[0] and line.recv(999))"
        )
        return self.machines.run("director", f'{sys.executable} -c "{script}"')


@pytest.fixture
def site(request: pytest.FixtureRequest, tmp_path: Path) -> Iterator[ProbedProgram]:
    program = PROGRAMS[request.param]
    if not shutil.which(program.file, path=f"{os.environ['PATH']}:/usr/sbin:{UNPACKED}/usr/sbin"):
        pytest.skip(f"needs {request.param}, which tests/run release provides")
    with ExitStack() as stack:
        yield ProbedProgram(program, tmp_path, stack)


@pytest.mark.parametrize("site", PROGRAMS, indirect=True)
def test_the_program_sees_no_probe(site: ProbedProgram) -> None:
    before = site.log()
    site.machines.run("director", "systemctl start pyvrrp")
    site.until_probed("sleep 1")
    site.until_probed(STALLS)
    assert site.count("PassiveOpens") == 0
    assert site.log() == before

    # It would have logged a whole handshake, and MariaDB would have blocked the director.
    assert "is blocked" not in site.connect()
    until(lambda: site.log() != before, "the program logs a connection")
    if site.program is PROGRAMS["MariaDB"]:
        until(lambda: "is blocked" in site.connect(), "MariaDB blocks the director")

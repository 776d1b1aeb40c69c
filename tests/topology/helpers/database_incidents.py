"""Incidents in front of a real database, with the files of `pyvrrp init`, or with keepalived and a common check."""

from __future__ import annotations

import json
import subprocess
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path
from typing import NamedTuple

from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS
from tests.topology.helpers.databases import Database, MariaDB, PostgreSQL, Redis
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.patroni import KEY_SECONDS, Patroni
from tests.topology.helpers.samba import Samba
from tests.topology.helpers.writer import Writer
from tests.waiting import until

VIP = "192.0.2.10"
ADDRESSES = {"director1": "192.0.2.1", "director2": "192.0.2.2", "client": "192.0.2.100"}
FILE = "/etc/keepalived/keepalived.conf"
INCIDENT_SECONDS = 5
"""The check of `init` fails twice within this time."""
CONNECTIONS = 12
COMMON_CHECKS: dict[type[Database], str] = {
    Redis: "/usr/bin/pgrep -x redis-server",
    PostgreSQL: "/usr/bin/env pg_isready",
    MariaDB: "/usr/bin/mariadb-admin ping",
    Patroni: "/usr/bin/curl -fs http://{address}:8008/primary",
    Samba: "/usr/bin/pgrep -x --runstates D,R,S smbd",  # nothing reaps zombies on these machines
}
"""What guides for keepalived use. The first three need no login, so a full database or a password cannot fail them."""
_KEEPALIVED_FILE = """
vrrp_script database {{
    script "{check}"
    user root
    interval 2
    fall 2
}}
vrrp_instance main {{
    interface eth0
    virtual_router_id 10
    priority {priority}
    virtual_ipaddress {{
        {vip}/24
    }}
    track_script {{
        database
    }}
}}
"""


class Damage(NamedTuple):
    lost_writes: int
    longest_pause: float
    """In seconds, between two acknowledged writes."""


def _limit_connections(database: Database) -> None:
    """With the default limit, a burst would need thousands of clients."""
    if isinstance(database, PostgreSQL):
        database.sql(f"alter system set max_connections = {CONNECTIONS}")
        database.stop()
        database.start()
    elif isinstance(database, MariaDB):
        database.sql(f"set global max_connections = {CONNECTIONS}")
    else:
        database.run(f"redis-cli config set maxclients {CONNECTIONS}")


class IncidentSite:
    """A primary and a replica, on two directors that run `program`, and a client that writes to the VIP."""

    def __init__(self, kind: type[Database], program: str, directory: Path, stack: ExitStack) -> None:
        self.program, self._directory = program, directory
        self._machines = Machines(directory, {name: [address] for name, address in ADDRESSES.items()}, stack)
        self.primary, self.replica, self.client = (kind(self._machines, name) for name in ADDRESSES)
        if isinstance(self.client, Patroni):
            self.client.start_etcd()
        self.primary.create()
        self.replica.create(primary=ADDRESSES[self.primary.name])
        if kind not in (Patroni, Samba):
            _limit_connections(self.primary)
        if kind is MariaDB:
            self._use_account_without_privileges()
        if program == OURS:
            self._start_pyvrrp()
        else:
            self._start_keepalived(COMMON_CHECKS[kind])
        self.until_holder(self.primary)
        # In the other incidents, the client has one of the few connections, and must not give it up at a stall.
        patience = {"patience": 2.0} if kind is Patroni else {}
        self.writer = stack.enter_context(Writer(self.client, VIP, **patience))
        self.writer.until_writing()

    def _use_account_without_privileges(self) -> None:
        """Doctor advises such an account. Unlike root, it gets no connection to a full database."""
        for director in (self.primary, self.replica):
            assert isinstance(director, MariaDB)
            director.sql("set sql_log_bin = 0; create user checker@localhost identified by 'first'")
            director.run(r"printf '[client]\nuser=checker\npassword=first\n' > /etc/keepalived/my.cnf")

    def _start_pyvrrp(self) -> None:
        files = f"{FILE} {self._directory / self.replica.name}/keepalived.conf"
        self.primary.run(f"pyvrrp init {files} --interface eth0 --vip {VIP}/24 --service {self.primary.service}")
        for director in (self.primary, self.replica):
            director.run("pyvrrp doctor --before-start --listen 0 && systemctl enable --now pyvrrp")

    def _start_keepalived(self, check: str) -> None:
        for director, priority in ((self.primary, 100), (self.replica, 90)):
            own_check = check.format(address=ADDRESSES[director.name])
            text = _KEEPALIVED_FILE.format(check=own_check, priority=priority, vip=VIP)
            (self._directory / director.name / "keepalived.conf").write_text(text)
            director.run(f"{PROGRAMS[KEEPALIVED]} -n -l > {self._directory}/keepalived-{director.name}.log 2>&1 &")
            self.until_holder(self.primary)

    def holders(self) -> list[Database]:
        databases = (self.primary, self.replica)
        return [database for database in databases if f" {VIP}/" in database.run("ip -o address show eth0")]

    def until_holder(self, director: Database, lasting: float = 0) -> None:
        what = f"only {director.name} has the VIP"
        until(lambda: self.holders() == [director], what, within=60, lasting=lasting, describe=self.logs)

    def logs(self) -> str:
        return "".join(f"\n{log.name}:\n{log.read_text()}" for log in self._directory.glob("*.log"))

    def doctor_problems(self, director: Database) -> list[str]:
        """What doctor says about the check of the database."""
        findings = json.loads(director.run("pyvrrp doctor --listen 0 --json || true"))["findings"]
        return [one["message"] for one in findings if (one["check"], one["severity"]) == ("database-check", "problem")]

    def play(self, incident: Callable[[IncidentSite], None]) -> Damage:
        began = time.monotonic()
        incident(self)
        until(lambda: self.client.write(VIP, 0), "a new client can write", describe=self.logs)
        self.writer.until_writing()
        return Damage(len(self.writer.missing()), self.writer.longest_pause(since=began))


def burst(site: IncidentSite) -> None:
    """Clients use all connections of the primary for some seconds."""
    sessions: list[subprocess.Popen[bytes]] = []

    def is_full() -> bool:
        if not site.client.write(VIP, 0):
            return True
        sessions.append(site.writer.open_idle_session())
        return False

    try:
        until(is_full, "the database is full", within=60, lasting=INCIDENT_SECONDS)
        assert site.holders() == [site.primary], site.logs()
    finally:
        for session in sessions:
            session.communicate(timeout=60)


def changed_password(site: IncidentSite) -> None:
    """The operator forgets the password file of the check, and undoes the change when doctor reports it."""
    change, undo = _PASSWORD_CHANGES[type(site.primary)]
    for director in (site.replica, site.primary):
        director.run(change)
    site.until_holder(site.primary, lasting=INCIDENT_SECONDS)
    if site.program == OURS:
        for director in (site.primary, site.replica):
            (problem,) = site.doctor_problems(director)
            assert "cannot ask" in problem
    for director in (site.replica, site.primary):
        director.run(undo)


_RELOAD = f"kill -HUP $(head -n 1 {PostgreSQL.DATA}/postmaster.pid)"
_ALTER_USER = "mariadb -e \"set sql_log_bin = 0; alter user checker@localhost identified by '{}'\""
_PASSWORD_CHANGES: dict[type[Database], tuple[str, str]] = {
    Redis: ("redis-cli config set requirepass second", "REDISCLI_AUTH=second redis-cli config set requirepass ''"),
    PostgreSQL: (
        f"sed -i s/peer$/scram-sha-256/ {PostgreSQL.DATA}/pg_hba.conf; {_RELOAD}",
        f"sed -i s/scram-sha-256$/peer/ {PostgreSQL.DATA}/pg_hba.conf; {_RELOAD}",
    ),
    MariaDB: (_ALTER_USER.format("second"), _ALTER_USER.format("first")),
}
"""The commands that lock the check out, and that let it in again."""


def hanging_patroni(site: IncidentSite) -> None:
    """The leader key expires, and the other node is promoted, while the old primary still accepts writes."""
    assert isinstance(site.primary, Patroni)
    site.primary.hang()
    until(site.replica.is_primary, "the replica is promoted", within=KEY_SECONDS + 60)
    site.until_holder(site.replica)
    assert site.primary.is_primary()

"""Real databases on `Machines`, with their sockets and local logins where Debian has them.

    primary, replica = Redis(machines, "director1"), Redis(machines, "director2")
    primary.create()
    replica.create(primary="192.0.2.1")
    assert Redis(machines, "client").write("192.0.2.10", 1)

Each database stores a set of numbers. Its processes and files end with its machine.
"""

from __future__ import annotations

import subprocess
from abc import ABC, abstractmethod
from pathlib import Path
from shlex import quote
from typing import Protocol

from tests.waiting import until

_START_SECONDS = 120


class Shells(Protocol):
    """What a database needs of `Machines`. Each machine has its own /run and /var/lib."""

    def command(self, name: str, script: str) -> list[str]: ...

    def run(self, name: str, script: str) -> str: ...


class Database(ABC):
    """The server and the client programs of a database on one machine."""

    service: str
    """Its name for `pyvrrp init --service`."""
    port: int
    promote_command: str
    """A shell command that makes a replica the primary. Root runs it on the machine of the replica."""

    def __init__(self, machines: Shells, name: str) -> None:
        self.machines = machines
        self.name = name

    @abstractmethod
    def create(self, primary: str | None = None) -> None:
        """Start a new server, and wait until it is ready. With the address of a `primary`, it is a replica."""

    @abstractmethod
    def start(self) -> None:
        """Start the server again after `stop`, with its data and its role, and wait until it answers."""

    @abstractmethod
    def stop(self) -> None:
        """Shut the server down, as an upgrade does."""

    @abstractmethod
    def is_primary(self) -> bool:
        """Whether the server runs and accepts writes."""

    @abstractmethod
    def write(self, address: str, number: int) -> bool:
        """Store a number, as a client on this machine. Returns whether the server has acknowledged it."""

    @abstractmethod
    def numbers(self, address: str) -> set[int]:
        """The numbers that a client on this machine finds at an address."""

    def promote(self) -> None:
        self.run(self.promote_command)
        until(self.is_primary, f"{self.service} on {self.name} is a primary")

    def run(self, script: str) -> str:
        return self.machines.run(self.name, script)

    def ask(self, script: str) -> str | None:
        """The output of a command that may fail. None if it fails."""
        done = subprocess.run(self.machines.command(self.name, script), capture_output=True, text=True, check=False)
        return None if done.returncode else done.stdout.strip()

    def _until_output(self, script: str, text: str, log: str) -> None:
        until(
            lambda: text in (self.ask(script) or ""),
            f"`{script}` on {self.name} prints {text}",
            within=_START_SECONDS,
            describe=lambda: self.ask(f"tail -n 20 {log}") or "",
        )

    def _until_removed(self, pid_file: str) -> None:
        until(lambda: self.ask(f"test -e {pid_file}") is None, f"{self.service} on {self.name} has stopped")


class Redis(Database):
    service = "redis"
    port = 6379
    promote_command = "redis-cli replicaof no one"
    server, client = "redis-server", "redis-cli"
    _LOG = "/run/redis.log"

    def create(self, primary: str | None = None) -> None:
        settings = ["dir /var/lib", "protected-mode no", "repl-diskless-sync-delay 0", "daemonize yes"]
        settings += ["pidfile /run/redis.pid", f"logfile {self._LOG}"]
        if primary is not None:
            settings.append(f"replicaof {primary} {self.port}")
        self.run(f"printf '%s\\n' {' '.join(map(quote, settings))} > /run/redis.conf")
        self.start()
        if primary is not None:
            self._until_output(f"{self.client} info replication", "master_link_status:up", self._LOG)

    def start(self) -> None:
        self.run(f"{self.server} /run/redis.conf")
        self._until_output(f"{self.client} ping", "PONG", self._LOG)

    def stop(self) -> None:
        self.run("kill $(cat /run/redis.pid)")
        self._until_removed("/run/redis.pid")

    def is_primary(self) -> bool:
        return "role:master" in (self.ask(f"{self.client} info replication") or "")

    def write(self, address: str, number: int) -> bool:
        return self.ask(f"timeout 3 {self.client} -h {address} sadd numbers {number}") in ("0", "1")

    def numbers(self, address: str) -> set[int]:
        return set(map(int, self.run(f"{self.client} -h {address} smembers numbers").split()))


class PostgreSQL(Database):
    """Local users log in by their names (peer), and other machines without a password."""

    service = "postgresql"
    port = 5432
    promote_command = "runuser -u postgres -- psql -c 'select pg_promote()'"
    DATA = "/var/lib/postgresql/data"
    _LOG = "/run/postgresql/log"

    def _as_postgres(self, command: str) -> str:
        programs = max(Path("/usr/lib/postgresql").glob("*/bin"))
        return f"runuser -u postgres -- {programs}/{command}"

    def create(self, primary: str | None = None) -> None:
        self.run("install -d -o postgres /var/lib/postgresql /run/postgresql")
        if primary is not None:
            options = f"--host {primary} --write-recovery-conf --checkpoint fast --no-sync"
            self.run(self._as_postgres(f"pg_basebackup -D {self.DATA} {options}"))
            self.start()
            return
        self.run(self._as_postgres(f"initdb -D {self.DATA} --auth-local peer --auth-host trust --no-sync"))
        self.run(f"printf 'host %s all all trust\\n' all replication >> {self.DATA}/pg_hba.conf")
        # With the default, a killed server would leave files in the /dev/shm of the host.
        settings = "listen_addresses = '*'\ndynamic_shared_memory_type = mmap\nshared_buffers = 16MB"
        self.run(f"echo {quote(settings)} >> {self.DATA}/postgresql.conf")
        self.start()
        self.sql("create table numbers (number bigint)")

    def start(self) -> None:
        start = self._as_postgres(f"pg_ctl -D {self.DATA} -l {self._LOG} -t {_START_SECONDS} start")
        self.run(f"unshare --ipc {start}")  # a killed server would leave its shared memory on the host

    def stop(self) -> None:
        self.run(self._as_postgres(f"pg_ctl -D {self.DATA} stop"))

    def sql(self, statement: str) -> str:
        """Run a statement on the server of this machine."""
        return self.run(self._as_postgres(f"psql -Atc {quote(statement)}")).strip()

    def is_primary(self) -> bool:
        return self.ask(self._as_postgres("psql -Atc 'show transaction_read_only'")) == "off"

    def write(self, address: str, number: int) -> bool:
        return (
            self.ask(f"timeout 5 psql -h {address} -U postgres -c 'insert into numbers values ({number})'") is not None
        )

    def numbers(self, address: str) -> set[int]:
        return set(map(int, self.run(f"psql -h {address} -U postgres -Atc 'select number from numbers'").split()))


class MariaDB(Database):
    """Root logs in through the socket. Other machines use the accounts `shop` and `replica`, without a password."""

    service = "mariadb"
    port = 3306
    promote_command = "mariadb -e 'stop slave; set global read_only = 0'"
    _LOG = "/run/mysqld/log"
    _SETTINGS = "/run/mysqld/server.cnf"
    _OPTIONS = f"--defaults-file={_SETTINGS} --user=daemon --datadir=/var/lib/mysql"

    def create(self, primary: str | None = None) -> None:
        server_id = 1 if primary is None else 2
        settings = [
            "[mysqld]",
            "socket = /run/mysqld/mysqld.sock",
            "pid-file = /run/mysqld/mysqld.pid",
            f"log-error = {self._LOG}",
            "skip-name-resolve",
            "log-bin = binlog",
            f"server-id = {server_id}",
            "innodb-buffer-pool-size = 16M",
            "innodb-log-file-size = 4M",
        ]
        self.run("install -d -o daemon /var/lib/mysql /run/mysqld")
        self.run(f"printf '%s\\n' {' '.join(map(quote, settings))} > {self._SETTINGS}")
        self.run(f"mariadb-install-db {self._OPTIONS} --skip-test-db")
        self.start()
        self.sql(
            "set sql_log_bin = 0; create database shop; create table shop.numbers (number bigint primary key);"
            " create user shop, replica; grant all on shop.* to shop; grant replication slave on *.* to replica"
        )
        if primary is not None:
            self.run(f"echo read-only >> {self._SETTINGS}")
            self.sql("set global read_only = 1")
            self.follow(primary)

    def follow(self, primary: str) -> None:
        """Replicate from this address."""
        self.sql(f"change master to master_host = '{primary}', master_user = 'replica', master_connect_retry = 1")
        self.sql("start slave")
        self._until_output("mariadb -Ee 'show slave status'", "Slave_IO_Running: Yes", self._LOG)

    def make_dual_master(self, replica: MariaDB, address: str) -> None:
        """Let the replica with this address accept writes too, and replicate them to this server."""
        replica.run(f"sed -i /^read-only/d {self._SETTINGS}")
        replica.sql("set global read_only = 0")
        self.follow(address)

    def start(self) -> None:
        self.run(f"mariadbd {self._OPTIONS} > /dev/null 2>&1 &")
        self._until_output("mariadb -Ne 'select 1'", "1", self._LOG)

    def stop(self) -> None:
        self.run("kill $(cat /run/mysqld/mysqld.pid)")
        self._until_removed("/run/mysqld/mysqld.pid")

    def sql(self, statement: str) -> str:
        """Run statements on the server of this machine."""
        return self.run(f"mariadb -Ne {quote(statement)}").strip()

    def is_primary(self) -> bool:
        return self.ask("mariadb -Ne 'select @@read_only'") in ("0", "OFF")

    def write(self, address: str, number: int) -> bool:
        return (
            self.ask(f"timeout 5 mariadb -h {address} -u shop shop -e 'replace numbers values ({number})'") is not None
        )

    def numbers(self, address: str) -> set[int]:
        return set(map(int, self.run(f"mariadb -h {address} -u shop shop -Ne 'select number from numbers'").split()))

"""Valkey and MySQL, which Debian 12 lacks. `tests/run release` installs them from conda-forge."""

from __future__ import annotations

import sys
from pathlib import Path
from shlex import quote

import pytest

from tests.topology.helpers.databases import Database, Redis, Shells

PROGRAMS = Path(sys.prefix, "databases/bin")


def _provide(database: Database, *programs: str) -> None:
    """Put the programs into the PATH of a service and into that of the commands, on this machine only."""
    if not all((PROGRAMS / program).exists() for program in programs):
        pytest.skip(f"needs {programs[0]}, which tests/run release installs with micromamba")
    if database.ask("mountpoint /usr/sbin") is None:
        links = " ".join(f"{PROGRAMS}/{program}" for program in programs)
        database.run(f"mkdir /run/sbin && ln -s {links} /run/sbin")
        database.run("mount -t overlay overlay -o lowerdir=/run/sbin:/usr/sbin /usr/sbin")


class Valkey(Redis):
    service = "valkey"
    promote_command = "valkey-cli replicaof no one"
    server, client = "valkey-server", "valkey-cli"

    def __init__(self, machines: Shells, name: str) -> None:
        super().__init__(machines, name)
        _provide(self, self.server, self.client)


class MySQL(Database):
    """Its socket is not where the client expects it, so the option file of the check names it."""

    service = "mysql"
    port = 3306
    SOCKET = "/run/mysql.sock"
    promote_command = f"mysql -S {SOCKET} -e 'stop replica; set persist read_only = 0'"
    _LOG = "/run/mysql.log"
    _OPTIONS = (  # with --no-defaults, a replica would lose its `set persist read_only` at a restart
        "--defaults-file=/dev/null --user=root --datadir=/var/lib/mysql"
        f" --log-error={_LOG} --innodb-buffer-pool-size=16M"
    )

    def __init__(self, machines: Shells, name: str) -> None:
        super().__init__(machines, name)
        _provide(self, "mysqld", "mysql")

    def create(self, primary: str | None = None) -> None:
        self.run(f"printf '[client]\\nsocket={self.SOCKET}\\n' > /etc/keepalived/my.cnf")
        self.run(f"mysqld {self._OPTIONS} --initialize-insecure")
        self.start()
        self.sql(
            "set sql_log_bin = 0; create database shop; create table shop.numbers (number bigint primary key);"
            " create user shop, copy; grant all on shop.* to shop; grant replication slave on *.* to copy"
        )
        if primary is not None:
            self.sql("set persist read_only = 1; set persist server_id = 2")
            self.sql(f"change replication source to source_host = '{primary}', source_user = 'copy'; start replica")

    def start(self) -> None:
        files = f"--socket={self.SOCKET} --pid-file=/run/mysql.pid"
        self.run(f"mysqld {self._OPTIONS} {files} --mysqlx=OFF --skip-name-resolve > /dev/null 2>&1 &")
        self._until_output(f"mysql -S {self.SOCKET} -Ne 'select 1'", "1", self._LOG)

    def stop(self) -> None:
        self.run("kill $(cat /run/mysql.pid)")
        self._until_removed("/run/mysql.pid")

    def sql(self, statement: str) -> str:
        """Run statements on the server of this machine."""
        return self.run(f"mysql -S {self.SOCKET} -Ne {quote(statement)}").strip()

    def is_primary(self) -> bool:
        return self.ask(f"mysql -S {self.SOCKET} -Ne 'select @@read_only'") == "0"

    def write(self, address: str, number: int) -> bool:
        return self.ask(f"timeout 5 mysql -h {address} -u shop shop -e 'replace numbers values ({number})'") is not None

    def numbers(self, address: str) -> set[int]:
        return set(map(int, self.run(f"mysql -h {address} -u shop shop -Ne 'select number from numbers'").split()))

"""The check whether a database accepts writes. ``pyvrrp init`` writes it, and ``pyvrrp doctor`` tries it.

The check is a shell command inside keepalived.conf, not a file. If a director lacked the file, its daemon would ignore
the check, and give the VIP to a replica. The command has no quotes or backslashes, which the versions of keepalived
read differently. Passwords are in files, because each user can read the command line of a process.
"""

from __future__ import annotations

import re
from dataclasses import dataclass, replace
from enum import IntEnum
from typing import Final

from pyvrrp.model.scripts import Command

PAGE: Final = '"A VIP in front of a database" in databases.md'
_DIRECTORY: Final = "/etc/keepalived"
_CONNECTION_OPTIONS: Final = (
    r"(?: (?:-[hpsPSU]|--(?:host|port|socket|user|cluster|cacert|cert|key))[ =][\w./:@][\w./:@-]*| --tls)*"
)
"""The options of the clients that only say where and as whom to connect."""


class Result(IntEnum):
    """The exit statuses of the check."""

    WRITABLE = 0
    READ_ONLY = 1
    CANNOT_ASK = 2
    DOWN = 3


@dataclass(frozen=True, slots=True, kw_only=True)
class WriteCheck:
    """How to ask one kind of database. The three answers are patterns of the shell for the output of the client."""

    database: str
    port: int
    clients: tuple[str, ...]
    """The names that its client program can have, the most common one first."""
    user: str = "root"
    """The user whom the database lets in without a password, in a default installation."""
    setup: str
    """Commands that let the client find the password file."""
    query: str
    """The command that asks. `{client}` stands for the client with its connection options."""
    read_only: str
    writable: str
    down: str
    password_file: str
    password_format: str
    """What to write into that file."""

    def shell_text(self, client: str) -> str:
        """The commands of the check. Each failure prints one line, which `pyvrrp show` repeats."""
        name = self.database
        steps = (
            "exec >&2;",
            f"{self.setup};",
            f"answer=$({self.query.format(client=client)} 2>&1);",
            "case $answer in",
            f"{self.read_only}) echo {name} is read-only; exit {Result.READ_ONLY};;",
            f"{self.writable}) exit {Result.WRITABLE};;",
            f"{self.down}) echo {name} is down: $answer; exit {Result.DOWN};;",
            f"*) echo cannot ask {name}: $answer; exit {Result.CANNOT_ASK};;",
            "esac",
        )
        return " ".join(steps)

    def find_client(self, command: Command) -> str | None:
        """The client program of a command that is this check, and differs at most in its connection options."""
        if len(command.words) != 3 or command.words[:2] != ("/bin/sh", "-c"):
            return None
        before, after = map(re.escape, self.shell_text("\0").split("\0"))
        client = "|".join(map(re.escape, self.clients))
        found = re.fullmatch(f"{before}({client}){_CONNECTION_OPTIONS}{after}", command.words[2], re.ASCII)
        return None if found is None else found[1]


POSTGRESQL: Final = WriteCheck(
    database="PostgreSQL",
    port=5432,
    clients=("psql",),
    user="postgres",
    setup=f"cd /; export LC_ALL=C PGPASSFILE={_DIRECTORY}/pgpass",
    query="echo show transaction_read_only | {client} -wXAx postgres",
    read_only="*read_only?on*",
    writable="*read_only?off*",
    down="*Is?the?server?running*|*database?system?is*",
    password_file=f"{_DIRECTORY}/pgpass",
    password_format="the line `*:*:postgres:postgres:PASSWORD`",
)
MARIADB: Final = WriteCheck(
    database="MariaDB",
    port=3306,
    clients=("mariadb", "mysql"),
    setup=f"export MYSQL_HOME={_DIRECTORY}",
    # A node of Galera that has lost its cluster refuses BEGIN with error 1047.
    query="echo select @@read_only | {client} --vertical --init-command=begin",
    read_only="*read_only:?1*|*read_only:?ON*|*read_only:?NO_LOCK*|*ERROR?1047*",
    writable="*read_only:?0*|*read_only:?OFF*",
    down="*ERROR?200[23]*",
    password_file=f"{_DIRECTORY}/my.cnf",
    password_format="the lines `[client]`, `user=NAME` and `password=PASSWORD`. The account needs no privileges",
)
MYSQL: Final = replace(MARIADB, database="MySQL", clients=("mysql", "mariadb"))
REDIS: Final = WriteCheck(
    database="Redis",
    port=6379,
    clients=("redis-cli",),
    setup=f"set -a; test -e {_DIRECTORY}/redis.password && REDISCLI_AUTH=$(cat {_DIRECTORY}/redis.password)",
    query="{client} info replication",
    # With min-replicas-to-write, a primary without replicas refuses writes.
    read_only="*role:slave*|*good_slaves:0*",
    writable="*role:master*",
    down="*Connection?refused*|*No?such?file*",
    password_file=f"{_DIRECTORY}/redis.password",
    password_format="only the password",
)
VALKEY: Final = replace(REDIS, database="Valkey", clients=("valkey-cli", "redis-cli"))

BY_PROCESS: Final = {
    "postgres": POSTGRESQL,
    "postmaster": POSTGRESQL,
    "mariadbd": MARIADB,
    "mysqld": MYSQL,
    "redis-server": REDIS,
    "valkey-server": VALKEY,
}
"""The check for each name that the process of a database can have."""


def find_write_check(command: Command) -> WriteCheck | None:
    """The check from which a command comes, even if the operator has changed the command."""
    return next((check for check in BY_PROCESS.values() if f"cannot ask {check.database}:" in str(command)), None)


def reports_failure(text: str) -> bool:
    """Whether a text quotes a result of a check that no healthy replica has."""
    names = (check.database for check in BY_PROCESS.values())
    return any(f"cannot ask {name}:" in text or f"{name} is down:" in text for name in names)

"""The check whether a database accepts writes. ``pyvrrp init`` writes it, and ``pyvrrp doctor`` tries it.

The check is a shell command inside keepalived.conf, not a file. If a director lacked the file, its daemon would ignore
the check, and give the VIP to a replica. The command has no quotes or backslashes, which the versions of keepalived
read differently. Passwords are in files, because each user can read the command line of a process.

A check that cannot ask succeeds only on the director that has the VIP. Without the VIP, a full database would never
learn that its clients have closed their connections, and would stay full.
"""

from __future__ import annotations

import re
from dataclasses import replace
from enum import IntEnum
from typing import Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.model.scripts import Command

PAGE: Final = '"A VIP in front of a database" in databases.md'
_DIRECTORY: Final = "/etc/keepalived"
_CONNECTION_OPTIONS: Final = (
    r"(?: (?:-[hpsPSU]|--(?:host|port|socket|user|cluster|cacert|cert|key))[ =][\w./:@][\w./:@-]*| --tls)*"
)
"""The options of the clients that only say where and as whom to connect."""
_HAS_VIP: Final = "ip -o address show to {vip} 2>/dev/null | grep -qvw lo"
"""A real server of direct routing always has the VIP on lo, so that device does not count."""


class Result(IntEnum):
    """The exit statuses of the check."""

    WRITABLE = 0
    READ_ONLY = 1
    CANNOT_ASK = 2
    """On the director that has the VIP, the check prints the same message, but exits with 0."""
    DOWN = 3


@frozen(kw_only=True)
class WriteCheck:
    """How to ask one kind of database. The three answers are patterns of the shell for the output of the client."""

    database: str
    port: int
    clients: tuple[str, ...]
    """The names that its client program can have, the most common one first."""
    user: str = "root"
    """The user whom the database lets in without a password, in a default installation."""
    setup: str
    """Commands that let the client find the password file, or the server. `{port}` stands for `port`."""
    query: str
    """The command that asks. `{client}` stands for the client with its connection options."""
    options: str = _CONNECTION_OPTIONS
    """A regular expression for these options."""
    read_only: str
    writable: str
    down: str
    replica_state: str = "read-only"
    password_file: str = ""
    password_format: str = ""
    """What to write into that file."""
    needs_answer: bool = False
    """The check also fails on the director with the VIP if it cannot ask."""

    def shell_text(self, client: str, vip: str | None = None) -> str:
        """The commands of the check. Unless the database accepts writes, they print one line for `pyvrrp show`.

        Without `vip`, the check fails on each director if it cannot ask.
        """
        return self._shell_text(client, vip, str(self.port))

    def _shell_text(self, client: str, vip: str | None, port: str) -> str:
        name = self.database
        cannot_ask = f"exit {Result.CANNOT_ASK}"
        if vip is not None and not self.needs_answer:
            cannot_ask = f"{_HAS_VIP.format(vip=vip)} || {cannot_ask}"
        steps = (
            "exec >&2;",
            f"{self.setup.format(port=port)};",
            f"answer=$({self.query.format(client=client)} 2>&1);",
            "case $answer in",
            f"{self.read_only}) echo {name} is {self.replica_state}; exit {Result.READ_ONLY};;",
            f"{self.writable}) exit {Result.WRITABLE};;",
            f"{self.down}) echo {name} is down: $answer; exit {Result.DOWN};;",
            f"*) echo cannot ask {name}: $answer; {cannot_ask};;",
            "esac",
        )
        return " ".join(steps)

    def match(self, text: str, vip: str | None) -> WrittenCheck | None:
        """Compares the text of a command with this check. Only its connection options and its port may differ."""
        programs = "|".join(map(re.escape, self.clients))
        pattern = re.escape(self._shell_text("CLIENT_OF_CHECK", vip, "PORT_OF_CHECK"))
        pattern = pattern.replace("CLIENT_OF_CHECK", f"(?P<client>(?:{programs}){self.options})")
        pattern = pattern.replace("PORT_OF_CHECK", r"(?P<port>\d{1,5})")
        found = re.fullmatch(pattern, text, re.ASCII)
        if found is None:
            return None
        port = int(found.groupdict().get("port", self.port))
        return WrittenCheck(replace(self, port=port), found["client"], vip)


class WrittenCheck(NamedTuple):
    """A check as it is in a configuration."""

    check: WriteCheck
    client: str | None
    """The client with its connection options. None if the operator has changed more than these."""
    vip: str | None
    """The address that the check looks for if it cannot ask."""

    @property
    def is_outdated(self) -> bool:
        """As in release 0.14.0, it takes the VIP away if it cannot ask."""
        return self.vip is None and not self.check.needs_answer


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
    # Newer clients also use the number 2002 if the database is full. Error 3032 is the offline_mode of MySQL.
    down="*ERROR?200[23]*Can?t?connect*|*ERROR?3032*",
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
    # A stopped container has no route. While a script hangs, Redis answers each client with BUSY.
    down="*Connection?refused*|*No?such?file*|*No?route*|*BUSY*",
    password_file=f"{_DIRECTORY}/redis.password",
    password_format="only the password",
)
VALKEY: Final = replace(REDIS, database="Valkey", clients=("valkey-cli", "redis-cli"))
PATRONI: Final = WriteCheck(
    database="Patroni",
    port=8008,
    clients=("curl",),
    user="nobody",
    # The API may listen only on the address of its node, which differs on each director.
    setup=(
        "set -f; port={port}; set -- $(ss -Hltn sport = :$port);"
        " case $4 in *[]0-9]:*) patroni=$4;; *) patroni=localhost:$port;; esac"
    ),
    query="{client} -gisS -m 3 --noproxy * $patroni/primary",
    options=r"(?: --(?:cacert|cert|key) /[\w./@-]+| --proto-default https| -k| --insecure)*",
    read_only="HTTP/1.??503*",
    writable="HTTP/1.??200*role*",
    down="curl:??7?*",
    replica_state="not the leader",
    # While Patroni hangs, its PostgreSQL still accepts writes, but another node is promoted.
    needs_answer=True,
)
PATRONI_WITH_TLS: Final = "curl -k --proto-default https"
"""The request stays on this machine, and the certificate need not name the address on which the API listens."""

BY_DATABASE: Final = {check.database: check for check in (POSTGRESQL, MARIADB, MYSQL, REDIS, VALKEY, PATRONI)}
"""The keys are the values of `Program.database_check`."""
_DOWN_IN_0_14: Final = {MARIADB.down: "*ERROR?200[23]*", REDIS.down: "*Connection?refused*|*No?such?file*"}
"""The patterns that differed in release 0.14.0."""


def find_write_check(command: Command) -> WrittenCheck | None:
    """The check from which a command comes, even if the operator has changed the command."""
    text = command.words[-1] if command.words else ""
    checks = [check for check in BY_DATABASE.values() if f"{check.writable}) exit" in text]
    if not checks or "case $answer in" not in text:
        return None
    found = re.search(r"\baddress show (?:dev \S+ )?to ([\da-fA-F.:]+)", text)
    vip = None if found is None else found[1]
    if command.words == ("/bin/sh", "-c", text):
        for check in checks:
            former = replace(check, down=_DOWN_IN_0_14.get(check.down, check.down))
            if written := check.match(text, vip):
                return written
            if written := former.match(text, None):
                return written._replace(check=check)
    return WrittenCheck(checks[0], None, vip)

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
OFFLINE: Final = "it is in offline mode"
REJECTS_CONNECTIONS: Final = "pg_isready exits with 1"
"""PostgreSQL starts, stops or recovers from a crash. It says so in its language, but `pg_isready` reads the code."""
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
    """`workers.vrrp.replicas` reads from the message whether that is a healthy replica."""
    CANNOT_ASK = 2
    """On the director that has the VIP, the check prints the same message, but exits with 0."""
    DOWN = 3


@frozen(kw_only=True)
class DatabaseCheck:
    """How to ask one kind of database. The answers are patterns of the shell for the output of the client."""

    database: str
    port: int
    clients: tuple[str, ...]
    """The names that its client program can have, the most common one first."""
    user: str = "root"
    """The user whom the database lets in without a password, in a default installation."""
    setup: str
    """Commands that let the client find the password file, or the server. `{port}` stands for `port`."""
    query: str
    """The command that asks. Here or in `setup`, `{client}` stands for the client with its connection options."""
    options: str = _CONNECTION_OPTIONS
    """A regular expression for these options."""
    read_only: str
    writable: str
    down: str
    offline: str = ""
    """The pattern for a database that admits the check, but no ordinary client."""
    not_ready: str = ""
    """The pattern for a database that refuses writes, but is no healthy replica. It is tried after `read_only`."""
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
        name = self.database
        cannot_ask = f"exit {Result.CANNOT_ASK}"
        if vip is not None and not self.needs_answer:
            cannot_ask = f"{_HAS_VIP.format(vip=vip)} || {cannot_ask}"
        steps = (
            "exec >&2;",
            f"{self.setup.format(client=client, port=self.port)};",
            f"answer=$({self.query.format(client=client)} 2>&1);",
            "case $answer in",
            self.offline and f"{self.offline}) echo {name} is down: {OFFLINE}; exit {Result.DOWN};;",
            f"{self.read_only}) echo {name} is {self.replica_state}; exit {Result.READ_ONLY};;",
            self.not_ready and f"{self.not_ready}) echo {name} is not ready; exit {Result.READ_ONLY};;",
            f"{self.writable}) exit {Result.WRITABLE};;",
            f"{self.down}) echo {name} is down: $answer; exit {Result.DOWN};;",
            f"*) echo cannot ask {name}: $answer; {cannot_ask};;",
            "esac",
        )
        return " ".join(filter(None, steps))


class ConfiguredCheck(NamedTuple):
    """A check as it is in a configuration."""

    check: DatabaseCheck
    client: str | None
    """The client with its connection options. None if the operator has changed more than these."""
    vip: str | None
    """The address that the check looks for if it cannot ask."""
    is_older: bool = False
    """It lacks a part of the check that `pyvrrp init` writes today."""


POSTGRESQL: Final = DatabaseCheck(
    database="PostgreSQL",
    port=5432,
    clients=("psql",),
    user="postgres",
    # Both clients get the connection options. With LC_ALL=C, their own messages are English.
    setup=f"cd /; export LC_ALL=C PGPASSFILE={_DIRECTORY}/pgpass; set -- {{client}} ",
    query=(
        "echo show transaction_read_only | $* -wXAx postgres 2>&1"
        " || (shift; pg_isready -q $* 2>/dev/null; echo pg_isready exits with $?)"
    ),
    read_only="*read_only?on*",
    writable="*read_only?off*",
    # The last pattern is for machines without pg_isready.
    down=f"*{REJECTS_CONNECTIONS.replace(' ', '?')}|*Is?the?server?running*|*database?system?is*",
    password_file=f"{_DIRECTORY}/pgpass",
    password_format="the line `*:*:postgres:postgres:PASSWORD`",
)
_GALERA_QUERY: Final = "select @@wsrep_sst_method // show status where value like 2 and not @@wsrep_desync"
"""Lists wsrep_local_state only on a donor. The query can have no quotes, so it selects the row by its value."""
_BLOCKED_DONOR: Final = "*method:?rsync*wsrep_local_state*|*method:?mysqldump*wsrep_local_state*"
"""With other methods for a state transfer, a donor still accepts writes."""
_SQL_CLIENT: Final = "{client} --vertical --force --delimiter=// --init-command=begin"
"""It goes on after a query for a variable that this server does not have."""
MARIADB: Final = DatabaseCheck(
    database="MariaDB",
    port=3306,
    clients=("mariadb", "mysql"),
    setup=f"export MYSQL_HOME={_DIRECTORY}",
    # A node of Galera that has lost its cluster refuses BEGIN with error 1047.
    query=f"echo select @@read_only // {_GALERA_QUERY} | {_SQL_CLIENT}",
    read_only="*read_only:?1*|*read_only:?ON*|*read_only:?NO_LOCK*",
    not_ready=f"*ERROR?1047*|{_BLOCKED_DONOR}",
    writable="*read_only:?0*|*read_only:?OFF*",
    # Newer clients also use the number 2002 if the database is full. Error 3032 is the offline_mode of MySQL.
    down="*ERROR?200[23]*Can?t?connect*|*ERROR?3032*",
    password_file=f"{_DIRECTORY}/my.cnf",
    password_format="the lines `[client]`, `user=NAME` and `password=PASSWORD`. The account needs no privileges",
)
MYSQL: Final = replace(
    MARIADB,
    database="MySQL",
    clients=("mysql", "mariadb"),
    query=f"echo select @@read_only // select @@offline_mode // {_GALERA_QUERY} | {_SQL_CLIENT}",
    offline="*offline_mode:?1*",  # root gets no error 3032
)
REDIS: Final = DatabaseCheck(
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
PATRONI: Final = DatabaseCheck(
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
    read_only="HTTP/1.??503*state?:??running*",
    not_ready="HTTP/1.??503*",
    writable="HTTP/1.??200*role*",
    down="curl:??7?*",
    replica_state="not the leader",
    # While Patroni hangs, its PostgreSQL still accepts writes, but another node is promoted.
    needs_answer=True,
)
PATRONI_WITH_TLS: Final = "curl -k --proto-default https"
"""The request stays on this machine, and the certificate need not name the address on which the API listens."""
PATRONI_CERTIFICATE: Final = (
    "write `--cert FILE --key FILE` after `https` in the check, and after `user` an account that can read both files"
)
"""What the check needs if the API of Patroni has `verify_client: required`."""

BY_DATABASE: Final = {check.database: check for check in (POSTGRESQL, MARIADB, MYSQL, REDIS, VALKEY, PATRONI)}
"""The keys are the values of `Program.database_check`."""


def recognize_check(command: Command) -> ConfiguredCheck | None:
    """The check from which a command comes, even if an earlier release wrote it, or the operator has changed it.

    Releases only add to a check. So an older one lacks a word of today's, and a word that today's lacks is a change of
    the operator.
    """
    text = command.words[-1] if command.words else ""
    candidates = [check for check in BY_DATABASE.values() if f"{check.writable}) exit" in text]
    if not candidates or "case $answer in" not in text:
        return None
    check = next((check for check in candidates if f"cannot ask {check.database}:" in text), candidates[0])
    if port := _find(r"\bport=(\d{1,5});", text):
        check = replace(check, port=int(port))
    vip = _find(r"\baddress show (?:dev \S+ )?to ([\da-fA-F.:]+)", text)
    programs = "|".join(map(re.escape, check.clients))
    client = _find(rf"(?:\$\(|\| |set -- )((?:{programs}){check.options}) ", text)
    todays = check.shell_text(client or check.clients[0], vip)
    is_older = not _words(todays, with_paths=False) <= _words(text) | set(check.clients)
    is_unchanged = text == todays or (is_older and _words(text) <= _words(todays))
    if not is_unchanged or command.words != ("/bin/sh", "-c", text):
        client = None
    return ConfiguredCheck(check, client, vip, is_older)


def _find(pattern: str, text: str) -> str | None:
    found = re.search(pattern, text, re.ASCII)
    return None if found is None else found[1]


def _words(text: str, *, with_paths: bool = True) -> set[str]:
    return {word for word in re.findall(r"[\w./-]+", text) if with_paths or "/" not in word}

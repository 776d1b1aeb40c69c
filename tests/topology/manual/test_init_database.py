"""The files and the steps of `pyvrrp init --service`, with real databases and a client that writes."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack
from itertools import count
from pathlib import Path
from typing import Any

import pytest

from tests.topology.helpers.conda_databases import MySQL, Valkey
from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS
from tests.topology.helpers.databases import Database, MariaDB, PostgreSQL, Redis
from tests.topology.helpers.machines import Machines
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]

VIP = "192.0.2.10"
FIRST, SECOND = DIRECTORS = "director1", "director2"
ADDRESSES = {FIRST: ["192.0.2.1"], SECOND: ["192.0.2.2"], "client": ["192.0.2.100"]}
FILE = "/etc/keepalived/keepalived.conf"
PASSWORD = "correct-horse"
TAKEOVER_SECONDS = 5
"""A backup that could take over would do so within this time."""
GO_BACK = Path(__file__).parents[3] / "docs/reference/go-back.md"


def before_release(*values: object, marks: tuple[pytest.MarkDecorator, ...] = ()) -> Any:
    return pytest.param(*values, marks=(pytest.mark.release, *marks))


class DatabasePair:
    """Two directors with a database each, and a client."""

    def __init__(self, kind: type[Database], directory: Path, stack: ExitStack) -> None:
        self.machines = Machines(directory, ADDRESSES, stack)
        self.first, self.second, self.client = (kind(self.machines, name) for name in ADDRESSES)
        self._directory = directory
        self._numbers = count(1)
        self._steps = ""

    def create_pair(self) -> None:
        self.first.create()
        self.second.create(primary=ADDRESSES[FIRST][0])

    def init(self) -> None:
        files = f"{FILE} {self._directory / SECOND}/keepalived.conf"
        self._steps = self.first.run(
            f"pyvrrp init {files} --interface eth0 --vip {VIP}/24 --service {self.first.service}"
        )

    def start(self, name: str, program: str = OURS) -> None:
        """Follow the printed steps, or go back to keepalived as its guide says."""
        if program == OURS:
            (block,) = re.findall(r"On each director, run as root:\n((?: {5}.*\n)+)", self._steps)
            self.machines.play([name], block)
            return
        (remove_keywords,) = re.findall(r"(sed -i -E .*auth_hmac.*) keepalived.conf.new", GO_BACK.read_text())
        self.machines.run(name, f"{remove_keywords} {FILE}")
        assert self.machines.run(name, f"unshare --pid --fork {PROGRAMS[KEEPALIVED]} -t -f {FILE} 2>&1") == ""
        self.machines.run(name, f"{PROGRAMS[KEEPALIVED]} -n -l -f {FILE} >> {self._directory}/keepalived.log 2>&1 &")

    def holders(self) -> list[str]:
        return [name for name in DIRECTORS if f" {VIP}/" in self.machines.run(name, "ip -o address")]

    def until_writable(self, name: str) -> None:
        until(lambda: self.holders() == [name], f"only {name} has the VIP", within=60)
        until(lambda: self.client.write(VIP, next(self._numbers)), "the client can write", within=60)

    def until_nobody_has_vip(self) -> None:
        until(lambda: not self.holders(), "no director has the VIP", lasting=TAKEOVER_SECONDS)

    def doctor(self) -> tuple[int, list[dict[str, Any]]]:
        """The exit status of `doctor --before-start` on the first director, and what it says about the database."""
        report = json.loads(self.first.run("pyvrrp doctor --before-start --listen 0 --json || true"))
        findings = [one for one in report["findings"] if one["check"] in ("database-check", "tracker")]
        return report["status"], findings

    def describe(self) -> str:
        return self._steps + "".join(f"\n{log.name}:\n{log.read_text()}" for log in self._directory.glob("*.log"))


@pytest.fixture
def site(kind: type[Database], tmp_path: Path) -> Iterator[DatabasePair]:
    with ExitStack() as stack:
        yield DatabasePair(kind, tmp_path, stack)


@pytest.mark.parametrize(
    ("kind", "program"),
    [
        (Redis, OURS),
        *(before_release(kind, OURS) for kind in (PostgreSQL, MariaDB, MySQL, Valkey)),
        pytest.param(Redis, KEEPALIVED, marks=pytest.mark.keepalived),
        *(before_release(kind, KEEPALIVED, marks=(pytest.mark.keepalived,)) for kind in (PostgreSQL, MariaDB)),
    ],
)
def test_the_vip_follows_the_primary(site: DatabasePair, program: str) -> None:
    site.create_pair()
    site.init()
    site.start(SECOND, program)  # a replica may start first
    site.start(FIRST, program)
    site.until_writable(FIRST)
    if program == OURS:
        assert " is read-only" in " ".join(site.second.run("pyvrrp show").split())

        def until_verdict(word: str) -> None:
            def verdicts() -> set[str]:
                return {one.run("pyvrrp status --plugin || true").split()[1] for one in (site.first, site.second)}

            until(lambda: verdicts() == {word}, f"the plugin says {word} on both directors", within=60)

        until_verdict("OK")
        site.second.stop()
        until_verdict("WARNING")
        site.second.start()
        until_verdict("OK")

    site.first.stop()
    site.until_nobody_has_vip()
    site.first.start()
    site.until_writable(FIRST)

    site.first.stop()
    site.second.promote()
    site.until_writable(SECOND)

    site.first.start()  # as a primary, until somebody makes it a replica
    until(lambda: site.holders() == [SECOND], "the VIP stays with the new primary", lasting=TAKEOVER_SECONDS + 2)


@pytest.mark.release
@pytest.mark.parametrize("kind", [MariaDB])
def test_a_dual_master(site: DatabasePair) -> None:
    assert isinstance(site.first, MariaDB)
    assert isinstance(site.second, MariaDB)
    site.create_pair()
    site.first.make_dual_master(site.second, ADDRESSES[SECOND][0])
    site.init()
    site.start(FIRST)
    site.until_writable(FIRST)
    site.start(SECOND)

    site.first.stop()
    site.until_writable(SECOND)
    site.first.start()
    until(lambda: site.holders() == [SECOND], "the VIP stays", lasting=TAKEOVER_SECONDS + 2)

    site.second.sql("set global read_only = 1")
    site.until_writable(FIRST)


def require_password(database: Database) -> str:
    """Let the database refuse the check. Returns the text for the password file, in the form that doctor describes."""
    if isinstance(database, Redis):
        database.run(f"{database.client} config set requirepass {PASSWORD}")
        return PASSWORD
    if isinstance(database, PostgreSQL):
        database.sql(f"alter user postgres password '{PASSWORD}'")
        database.run(f"sed -i s/peer$/scram-sha-256/ {database.DATA}/pg_hba.conf")
        database.stop()
        database.start()
        return f"*:*:postgres:postgres:{PASSWORD}"
    assert isinstance(database, MariaDB | MySQL)
    database.sql(f"create user checker@localhost identified by '{PASSWORD}'")
    database.sql("alter user root@localhost identified by 'another'")
    return f"[client]\nuser=checker\npassword={PASSWORD}"


@pytest.mark.parametrize("kind", [Redis, *map(before_release, (PostgreSQL, MariaDB, MySQL, Valkey))])
def test_doctor_stops_the_start_until_the_check_has_the_password(site: DatabasePair, tmp_path: Path) -> None:
    site.first.create()
    site.init()
    (tmp_path / "typed").write_text(require_password(site.first) + "\n")
    (tmp_path / "editor").write_text(f'cat {tmp_path}/typed >> "$1"')

    status, (problem,) = site.doctor()
    assert (status, problem["severity"]) == (1, "problem")
    assert "cannot ask" in problem["message"]

    site.first.run(f"EDITOR='sh {tmp_path}/editor'; {problem['command']}")
    assert site.first.run(f"stat -c %a {problem['command'].split()[-1]}") == "600\n"
    site.start(FIRST)
    until(lambda: site.holders() == [FIRST], "the director has the VIP", within=60)
    assert PASSWORD not in site.describe() + site.first.run(f"cat {FILE}; pyvrrp show --json")


@pytest.mark.parametrize("kind", [Redis, *map(before_release, (PostgreSQL, MariaDB))])
def test_a_stopped_database_does_not_block_the_start(site: DatabasePair) -> None:
    site.init()
    _, (notice,) = site.doctor()
    assert notice["severity"] == "notice"
    assert " is down: " in notice["message"]
    site.start(FIRST)
    site.first.create()
    site.until_writable(FIRST)


@pytest.mark.release
@pytest.mark.parametrize("kind", [Redis])
def test_doctor_finds_a_database_on_another_port(site: DatabasePair) -> None:
    site.first.create()
    site.first.run("redis-cli config set port 6380")
    site.init()
    _, (problem,) = site.doctor()
    assert problem["severity"] == "problem"
    assert "0.0.0.0:6380" in problem["hint"]

    site.first.run(f"sed -i 's/redis-cli/& -p 6380/' {FILE}")
    assert site.doctor()[1] == []


@pytest.mark.release
@pytest.mark.parametrize("kind", [MySQL])
def test_mysql_keeps_the_vip_after_a_new_password_but_not_in_offline_mode(site: DatabasePair) -> None:
    assert isinstance(site.first, MySQL)
    site.first.create()
    site.first.sql("create user checker@localhost identified by 'first'")
    site.first.run(r"printf 'user=checker\npassword=first\n' >> /etc/keepalived/my.cnf")
    site.init()
    site.start(FIRST)
    site.until_writable(FIRST)

    site.first.sql("alter user checker@localhost identified by 'second'")
    until(lambda: site.holders() == [FIRST], "the VIP stays", lasting=TAKEOVER_SECONDS)

    site.first.sql("alter user checker@localhost identified by 'first'; set global offline_mode = 1")
    until(lambda: not site.holders(), "no director has the VIP")

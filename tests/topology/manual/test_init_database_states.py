"""The checks of `pyvrrp init` with real databases that are in an unusual state. No daemon runs."""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.tools.database_checks import Result
from tests.topology.helpers.conda_databases import MySQL
from tests.topology.helpers.databases import Database, MariaDB, PostgreSQL
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.patroni import Patroni
from tests.unit.config.helpers.files import source
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.normal_priority]

DIRECTOR, CLIENT = "director1", "client"
FILE = "/etc/keepalived/keepalived.conf"


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as stack:
        yield Machines(tmp_path, {DIRECTOR: ["192.0.2.1"], CLIENT: ["192.0.2.100"]}, stack)


def init(database: Database, service: str) -> str:
    said = database.run(f"pyvrrp init {FILE} --interface eth0 --vip 192.0.2.10/24 --service {service}")
    return " ".join(said.split())


def until_result(database: Database, result: Result) -> str:
    """Run the check of the file until it has this exit status. Returns its message."""
    (script,) = load(source(database.run(f"cat {FILE}"))).config.vrrp_scripts
    user = script.script.user
    command = database.machines.command(DIRECTOR, f'setpriv --reuid {user} /bin/sh -c "$(cat)"')
    runs: list[subprocess.CompletedProcess[str]] = []

    def has_result() -> bool:
        runs.append(subprocess.run(command, input=script.script.words[-1], capture_output=True, text=True, check=False))
        return runs[-1].returncode == result

    until(has_result, f"the check has the result {result.name}", within=60, describe=lambda: str(runs[-1]))
    return runs[-1].stderr


def test_a_german_postgresql_that_rejects_connections_is_down(machines: Machines) -> None:
    database = PostgreSQL(machines, DIRECTOR)
    database.create()
    init(database, "postgresql")
    until_result(database, Result.WRITABLE)

    database.stop()
    database.run("cp -a /usr/lib/locale /run/locale && mount --bind /run/locale /usr/lib/locale")
    database.run("localedef -i de_DE -f UTF-8 /usr/lib/locale/de_DE.utf8")
    database.run(f"echo \"lc_messages = 'de_DE.UTF-8'\" >> {database.DATA}/postgresql.conf")
    database.start()
    database.run("runuser -u postgres -- psql -c 'select pg_sleep(600)' > /dev/null 2>&1 &")
    until(
        lambda: database.sql("select count(*) from pg_stat_activity where wait_event = 'PgSleep'") == "1", "a session"
    )
    database.run(f"kill -TERM $(head -n 1 {database.DATA}/postmaster.pid)")  # the stop waits for that session
    assert "Datenbanksystem" in until_result(database, Result.DOWN)


def test_a_node_of_galera_fails_only_while_it_blocks_writes_as_a_donor(machines: Machines) -> None:
    """A donor with rsync takes the same lock, and has the same state."""
    database = MariaDB(machines, DIRECTOR)
    database.create()
    database.stop()
    settings = "wsrep-on=1 wsrep-provider=/usr/lib/galera/libgalera_smm.so wsrep-cluster-address=gcomm://"
    settings += " binlog-format=row wsrep-provider-options=gcache.size=4M"
    database.run(f"printf '%s\\n' {settings} >> /run/mysqld/server.cnf")
    database.start()
    init(database, "mariadb")
    until_result(database, Result.WRITABLE)

    database.sql("set global wsrep_desync = 1")
    until(lambda: "Desynced" in database.sql("show status like 'wsrep_local_state_comment'"), "the node is desynced")
    until_result(database, Result.WRITABLE)
    database.sql("set global wsrep_desync = 0")

    database.run("mariadb -e 'flush tables with read lock; select sleep(600)' > /dev/null 2>&1 &")
    until_result(database, Result.READ_ONLY)
    database.sql("set global wsrep_sst_method = mariabackup")
    until_result(database, Result.WRITABLE)


def test_mysql_in_offline_mode_is_down_although_it_admits_root(machines: Machines) -> None:
    database = MySQL(machines, DIRECTOR)
    database.create()
    init(database, "mysql")
    assert until_result(database, Result.WRITABLE) == ""
    database.sql("set global offline_mode = 1")
    assert until_result(database, Result.DOWN) == "MySQL is down: it is in offline mode\n"


class PatroniWithCertificates(Patroni):
    OPTIONS = "--cert /run/api.crt --key /run/api.key"

    def create(self, primary: str | None = None) -> None:
        self.run("openssl req -x509 -newkey rsa -nodes -subj /CN=api -keyout /run/api.key -out /run/api.crt 2>&1")
        self.run("chown postgres /run/api.key; install -d -o postgres /var/lib/postgresql /run/postgresql")
        self.write_settings(
            certfile="/run/api.crt", keyfile="/run/api.key", cafile="/run/api.crt", verify_client="required"
        )
        self.start()
        request = f"curl -fsk --noproxy '*' {self.OPTIONS} https://{self.address}:8008/primary"
        self._until_output(request, "running", self._LOG)


def test_postgresql_gets_the_check_of_its_patroni_which_works_with_the_advised_certificate(machines: Machines) -> None:
    Patroni(machines, CLIENT).start_etcd()
    database = PatroniWithCertificates(machines, DIRECTOR)
    database.create()
    said = init(database, "postgresql")
    assert "Patroni manages postgresql" in said
    until_result(database, Result.CANNOT_ASK)

    (place,) = re.findall(r"write `--cert FILE --key FILE` after `(\w+)`", said)
    database.run(f"sed -i 's#{place}#& {database.OPTIONS}#; s/user nobody/user postgres/' {FILE}")
    until_result(database, Result.WRITABLE)
    assert "database-check" not in database.run("pyvrrp doctor --before-start --listen 0 --json || true")

"""`pyvrrp init --service` for a database. tests/topology/manual/test_init_database.py uses the real ones."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.model.config import Config
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.init import service as init_service
from pyvrrp.tools.write_checks import MARIADB, MYSQL, POSTGRESQL, REDIS, VALKEY, Result, WriteCheck
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.config.helpers.files import source


@pytest.fixture(autouse=True)
def empty_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    """No database is installed."""
    monkeypatch.setattr(init_service, "_read_unit", lambda name: {})
    monkeypatch.setattr(init_service.processlist, "process_ids", list)
    monkeypatch.setattr(init_service, "which", lambda *_, **__: None)


def written(tmp_path: Path, *options: str) -> tuple[Config, str]:
    """The configuration, and what init has said."""
    done = init(tmp_path / "a.conf", tmp_path / "b.conf", *VIP, *options)
    assert done.exit_code == 0, done.stderr
    loaded = load(source((tmp_path / "a.conf").read_text()))
    assert loaded.problems == ()
    return loaded.config, " ".join(done.stdout.split())


@pytest.mark.slow
@pytest.mark.parametrize(
    ("name", "check", "client"),
    [
        ("postgresql", POSTGRESQL, "psql"),
        ("postgresql-16", POSTGRESQL, "psql"),
        ("postgresql@15-main", POSTGRESQL, "psql --cluster 15/main"),
        ("patroni", POSTGRESQL, "psql"),
        ("MariaDB", MARIADB, "mariadb"),
        ("mysql", MYSQL, "mysql"),
        ("redis", REDIS, "redis-cli"),
        ("redis_6379", REDIS, "redis-cli"),
        ("valkey-server", VALKEY, "valkey-cli"),
    ],
)
def test_the_vip_follows_the_database_that_accepts_writes(
    tmp_path: Path, name: str, check: WriteCheck, client: str
) -> None:
    config, _ = written(tmp_path, "--service", name)
    (script,), (instance,) = config.vrrp_scripts, config.vrrp_instances
    assert script.script.words == ("/bin/sh", "-c", check.shell_text(client))
    assert script.script.user == check.user
    assert check.find_client(script.script) == client.split()[0]
    assert [(track.name, track.weight) for track in instance.track_script] == [(script.name, 0)]
    assert "\n    nopreempt " in (tmp_path / "a.conf").read_text()


def test_check_has_no_advice_for_the_file(tmp_path: Path) -> None:
    written(tmp_path, "--service", "redis", "--service", "mariadb")
    assert [problem.message for problem in examine(str(tmp_path / "a.conf"), advice=True) if not problem.device] == []


def test_the_installed_client_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(init_service, "which", lambda program, **_: program if program == "mariadb" else None)
    config, _ = written(tmp_path, "--service", "mysql")
    assert MYSQL.find_client(config.vrrp_scripts[0].script) == "mariadb"


@pytest.mark.parametrize("name", ["mariadb", "patroni", "mongodb"])
def test_the_steps_leave_the_database_alone(tmp_path: Path, name: str) -> None:
    _, said = written(tmp_path, "--service", name, "--service", "haproxy")
    assert "systemctl enable haproxy systemctl restart haproxy pyvrrp doctor" in said
    assert f"service {name} restart" not in said
    assert "--test" not in said
    assert "drain" not in said + (tmp_path / "a.conf").read_text()
    assert "pyvrrp promotes no database" in said
    assert "databases.md" in said
    assert "Preemption" not in said


@pytest.mark.parametrize(
    ("options", "words"),
    [
        ("--service redis --preempt", "Preemption can lose writes"),
        ("--service mysql", "Set read_only"),
        ("--service redis-server@cache", "The check asks the default port"),
    ],
)
def test_warnings(tmp_path: Path, options: str, words: str) -> None:
    assert words in written(tmp_path, *options.split())[1]


@pytest.mark.parametrize("has_client", [True, False])
@pytest.mark.parametrize("has_user", [True, False])
def test_it_names_what_the_check_lacks_if_the_database_is_in_a_container(
    monkeypatch: pytest.MonkeyPatch, has_client: bool, has_user: bool
) -> None:
    monkeypatch.setattr(init_service, "which", lambda program, **_: program if has_client else None)
    check = replace(POSTGRESQL, user="root" if has_user else "no-such-user")
    monkeypatch.setitem(init_service.BY_PROCESS, "postgres", check)
    said = " ".join(init_service.parse_service("postgresql").warnings)
    assert ("This machine has no `psql`" in said) == (not has_client)
    assert ("write `user root` in each file" in said) == (not has_user)


@pytest.mark.parametrize(
    ("check", "output", "result"),
    [
        (MARIADB, "mysql: Deprecated program name\n*** 1. row ***\n@@read_only: 0", Result.WRITABLE),
        (MARIADB, "@@read_only: OFF", Result.WRITABLE),
        (MARIADB, "@@read_only: ON", Result.READ_ONLY),
        (MARIADB, "@@read_only: NO_LOCK_NO_ADMIN", Result.READ_ONLY),
        (MARIADB, "ERROR 1040 (HY000): Too many connections", Result.CANNOT_ASK),
        (POSTGRESQL, "perl: warning: Setting locale failed.\ntransaction_read_only|off", Result.WRITABLE),
        (POSTGRESQL, "psql: error: FATAL:  the database system is starting up", Result.DOWN),
        (REDIS, "role:slave\r\nmaster_host:master", Result.READ_ONLY),
        (REDIS, "role:master\r\nmin_slaves_good_slaves:0", Result.READ_ONLY),
        (REDIS, "role:master\r\nmin_slaves_good_slaves:1", Result.WRITABLE),
        (REDIS, "", Result.CANNOT_ASK),
    ],
)
def test_answers_of_other_versions_and_states(tmp_path: Path, check: WriteCheck, output: str, result: Result) -> None:
    (tmp_path / "output").write_text(output)
    (tmp_path / "client").write_text(f"cat {tmp_path}/output")
    text = check.shell_text(f"sh {tmp_path}/client").replace("/etc/keepalived", str(tmp_path))
    done = subprocess.run(["/bin/sh", "-c", text], capture_output=True, text=True, check=False)
    assert done.returncode == result
    assert len(done.stderr.splitlines()) == (result != Result.WRITABLE)

"""`pyvrrp init --service` for a database. tests/topology/manual/test_init_database.py uses the real ones."""

from __future__ import annotations

import json
import os
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.model.config import Config
from pyvrrp.tools.database_checks import (
    MARIADB,
    MYSQL,
    PATRONI,
    PATRONI_WITH_TLS,
    POSTGRESQL,
    REDIS,
    VALKEY,
    DatabaseCheck,
    recognize_check,
)
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.init import patroni
from pyvrrp.tools.init import service as init_service
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.config.helpers.files import source
from tests.unit.site.helpers.sockets import listener


@pytest.fixture(autouse=True)
def empty_machine(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    """No database is installed."""
    monkeypatch.setattr(patroni, "_DIRECTORY", tmp_path)
    monkeypatch.setattr(patroni, "_listeners", list)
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


@pytest.mark.parametrize(
    ("name", "check", "client"),
    [
        ("postgresql", POSTGRESQL, "psql"),
        ("postgresql-16", POSTGRESQL, "psql"),
        ("postgresql@15-main", POSTGRESQL, "psql --cluster 15/main"),
        ("patroni", PATRONI, "curl"),
        ("MariaDB", MARIADB, "mariadb"),
        ("mysql", MYSQL, "mysql"),
        ("redis", REDIS, "redis-cli"),
        ("redis_6379", REDIS, "redis-cli"),
        ("valkey-server", VALKEY, "valkey-cli"),
    ],
)
def test_the_vip_follows_the_database_that_accepts_writes(
    tmp_path: Path, name: str, check: DatabaseCheck, client: str
) -> None:
    config, _ = written(tmp_path, "--service", name)
    (script,), (instance,) = config.vrrp_scripts, config.vrrp_instances
    assert script.script.words == ("/bin/sh", "-c", check.shell_text(client, "192.0.2.10"))
    assert script.script.user == check.user
    assert recognize_check(script.script) == (check, client, None if check is PATRONI else "192.0.2.10", False)
    assert [(track.name, track.weight) for track in instance.track_script] == [(script.name, 0)]
    assert "\n    nopreempt " in (tmp_path / "a.conf").read_text()


def test_check_has_no_advice_for_the_file(tmp_path: Path) -> None:
    written(tmp_path, "--service", "redis", "--service", "mariadb", "--service", "patroni")
    assert [problem.message for problem in examine(str(tmp_path / "a.conf"), advice=True) if not problem.device] == []


def test_the_installed_client_is_used(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(init_service, "which", lambda program, **_: program if program == "mariadb" else None)
    config, _ = written(tmp_path, "--service", "mysql")
    assert recognize_check(config.vrrp_scripts[0].script) == (MYSQL, "mariadb", "192.0.2.10", False)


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
    monkeypatch.setitem(init_service.BY_DATABASE, "PostgreSQL", check)
    said = " ".join(init_service.parse_service("postgresql").warnings)
    assert ("This machine has no `psql`" in said) == (not has_client)
    assert ("write `user root` in each file" in said) == (not has_user)


@pytest.mark.parametrize(
    ("unit", "file", "settings", "port", "client"),
    [
        ("patroni@15-shop", "15-shop.yml", "  listen: 192.0.2.1:8009\n#  certfile: /etc/a.pem\n", 8009, "curl"),
        ("patroni", "config.yml", "  certfile: /etc/a.pem\n\n  listen: '[::]:8443'", 8443, PATRONI_WITH_TLS),
        ("patroni", "patroni.yml", "  listen: 0.0.0.0:8010  # the API\n", 8010, "curl"),
        ("patroni", "config.yml", "  connect_address: db1:8010\n", 8008, "curl"),
        ("patroni@15-shop", "15-blog.yml", "  listen: 192.0.2.1:8009\n", 8008, "curl"),
    ],
)
def test_the_check_has_the_port_and_the_protocol_of_patroni(
    tmp_path: Path, unit: str, file: str, settings: str, port: int, client: str
) -> None:
    (tmp_path / file).write_text(f"scope: shop\nrestapi:\n{settings}\npostgresql:\n  listen: 0.0.0.0:5433\n")
    config, said = written(tmp_path, "--service", unit)
    assert recognize_check(config.vrrp_scripts[0].script) == (replace(PATRONI, port=port), client, None, False)
    assert ("If the API has another port" in said) == (port == 8008)


@pytest.mark.parametrize("mode", ["required", "'required'  # of all", "optional"])
def test_it_names_the_client_certificate_that_patroni_demands(tmp_path: Path, mode: str) -> None:
    settings = f"restapi:\n  listen: 0.0.0.0:8008\n  certfile: /etc/a.pem\n  verify_client: {mode}\n"
    (tmp_path / "config.yml").write_text(settings)
    assert ("--cert FILE --key FILE" in written(tmp_path, "--service", "patroni")[1]) == (mode != "optional")


@pytest.mark.parametrize(
    ("name", "file", "port", "sockets", "unit"),
    [
        ("postgresql", "config.yml", 5432, ["? 8009", "postgres 5432"], "patroni"),
        ("postgresql", "config.yml", 5432, ["? 8009", "? 5432"], "patroni"),
        ("postgresql-16", "patroni.yml", 5432, [], "patroni"),
        ("postgresql", "15-shop.yml", 5433, ["? 8009", "postgres 5433", "haproxy 5432"], "patroni@15-shop"),
        ("postgresql@15-shop", "15-shop.yml", 5433, ["? 8009", "postgres 5432"], "patroni@15-shop"),
        ("postgresql", "config.yml", 5432, ["postgres 5432"], None),
        ("postgresql", "15-shop.yml", 5433, ["? 8009", "postgres 5433", "postgres 5432"], None),
        ("postgresql@15-main", "15-shop.yml", 5432, ["? 8009"], None),
    ],
)
def test_postgresql_gets_the_check_of_patroni_only_if_patroni_manages_that_server(
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
    name: str,
    file: str,
    port: int,
    sockets: list[str],
    unit: str | None,
) -> None:
    (tmp_path / file).write_text(f"restapi:\n  listen: 0.0.0.0:8009\npostgresql:\n  listen: 127.0.0.1,db1:{port}\n")
    monkeypatch.setattr(patroni, "_listeners", lambda: list(map(listener, sockets)))
    service = init_service.parse_service(name)
    assert service.name == (unit or name)
    assert service.database_check == (replace(PATRONI, port=8009) if unit else POSTGRESQL)


@pytest.mark.parametrize("is_readable", [True, False])
def test_a_running_patroni_names_its_file(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, is_readable: bool) -> None:
    path = tmp_path / "elsewhere" / "shop.json"
    if is_readable:
        path.parent.mkdir()
        path.write_text(json.dumps({"restapi": {"listen": "[::]:8009", "certfile": "/etc/a.pem"}}))
    process = Process(name="python3", pid=os.getpid(), command=f"/usr/bin/python3\0/usr/bin/patroni\0{path}\0")
    monkeypatch.setattr(patroni, "_listeners", lambda: [replace(listener("? 8009"), owners=(process,))])
    service = init_service.parse_service("postgresql")
    assert (service.name, service.database_check) == ("patroni", replace(PATRONI, port=8009))
    assert service.client == (PATRONI_WITH_TLS if is_readable else "curl")
    assert service.warnings[0].startswith("Patroni manages postgresql")


@pytest.mark.parametrize("name", ["samba", "smb", "smbd"])
@pytest.mark.parametrize(
    ("units", "expected"),
    [
        ({"samba": "samba-ad-dc", "smb": "smbd", "smbd": "smbd"}, "smbd"),
        ({"samba": "samba", "smb": "smb"}, "smb"),
        ({}, "smbd"),
    ],
    ids=["Debian", "RHEL", "no systemd"],
)
def test_samba_means_the_file_server(
    monkeypatch: pytest.MonkeyPatch, name: str, units: dict[str, str], expected: str
) -> None:
    monkeypatch.setattr(init_service, "_read_unit", lambda unit: {"Id": units[unit]} if unit in units else {})
    service = init_service.parse_service(name)
    assert (service.name, service.process) == (expected, "smbd")

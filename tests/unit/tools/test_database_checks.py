"""The checks of `pyvrrp init` in a real shell, with recorded answers. tests/topology uses the real databases."""

from __future__ import annotations

import subprocess
from pathlib import Path

import pytest

from pyvrrp.config.language.source import LINE_MAX
from pyvrrp.model.scripts import Command
from pyvrrp.tools.database_checks import (
    BY_DATABASE,
    MARIADB,
    MYSQL,
    PATRONI,
    POSTGRESQL,
    REDIS,
    DatabaseCheck,
    Result,
    recognize_check,
)
from tests.unit.tools.helpers.database_answers import DONOR, GALERA_NODE, VIP, run

HAS_VIP = f"2: eth0    inet {VIP}/24 scope global secondary eth0"
ONLY_ON_LO = f"1: lo    inet {VIP}/32 scope global lo"
FULL_BEFORE_TLS = (
    "ERROR 2002 (HY000): Received error packet before completion of TLS handshake."
    " The authenticity of the following error cannot be verified: 1040 - Too many connections"
)


@pytest.mark.parametrize("addresses", [HAS_VIP, ONLY_ON_LO, ""], ids=["master", "real server", "backup"])
@pytest.mark.parametrize(
    ("check", "output", "result"),
    [
        (MARIADB, "mysql: Deprecated program name\n*** 1. row ***\n@@read_only: 0", Result.WRITABLE),
        (MARIADB, "@@read_only: OFF", Result.WRITABLE),
        (MARIADB, "@@read_only: ON", Result.READ_ONLY),
        (MARIADB, "@@read_only: NO_LOCK_NO_ADMIN", Result.READ_ONLY),
        (MARIADB, "ERROR 1047 (08S01): WSREP has not yet prepared node for application use", Result.READ_ONLY),
        (MARIADB, "ERROR 1040 (HY000): Too many connections", Result.CANNOT_ASK),
        (MARIADB, FULL_BEFORE_TLS, Result.CANNOT_ASK),
        (MARIADB, "ERROR 1045 (28000): Access denied for user 'root'@'localhost'", Result.CANNOT_ASK),
        (MARIADB, "ERROR 2002 (HY000): Can't connect to local server through socket '/run/s' (2)", Result.DOWN),
        (MYSQL, "ERROR 2003 (HY000): Can't connect to MySQL server on '127.0.0.1:3306' (111)", Result.DOWN),
        (MYSQL, "ERROR 3032 (HY000): The server is currently in offline mode", Result.DOWN),
        (MARIADB, f"{GALERA_NODE}rsync", Result.WRITABLE),
        (MARIADB, f"{GALERA_NODE}rsync{DONOR}", Result.READ_ONLY),
        (MYSQL, f"{GALERA_NODE}mysqldump{DONOR}", Result.READ_ONLY),
        (MARIADB, f"{GALERA_NODE}mariabackup{DONOR}", Result.WRITABLE),
        (MYSQL, "@@read_only: 0\n@@offline_mode: 0\nERROR 1193 (HY000): Unknown system variable", Result.WRITABLE),
        (MYSQL, "@@read_only: 0\n@@offline_mode: 1\nERROR 1193 (HY000): Unknown system variable", Result.DOWN),
        (MYSQL, "@@read_only: 1\n@@offline_mode: 1", Result.DOWN),
        (POSTGRESQL, "perl: warning: Setting locale failed.\ntransaction_read_only|off", Result.WRITABLE),
        (POSTGRESQL, "psql: error: FATAL:  the database system is starting up", Result.DOWN),
        (POSTGRESQL, "psql: error: FATAL:  sorry, too many clients already", Result.CANNOT_ASK),
        (REDIS, "role:slave\r\nmaster_host:master", Result.READ_ONLY),
        (REDIS, "role:master\r\nmin_slaves_good_slaves:0", Result.READ_ONLY),
        (REDIS, "role:master\r\nmin_slaves_good_slaves:1", Result.WRITABLE),
        (REDIS, "NOAUTH Authentication required.", Result.CANNOT_ASK),
        (REDIS, "BUSY Redis is busy running a script. You can only call SCRIPT KILL or SHUTDOWN NOSAVE.", Result.DOWN),
        (REDIS, "Could not connect to Redis at 192.0.2.77:6379: No route to host", Result.DOWN),
        (REDIS, "", Result.CANNOT_ASK),
    ],
)
def test_only_a_check_that_cannot_ask_depends_on_the_vip(
    tmp_path: Path, check: DatabaseCheck, output: str, result: Result, addresses: str
) -> None:
    done = run(tmp_path, check, client=output, ip=addresses)
    assert done.returncode == (0 if (result, addresses) == (Result.CANNOT_ASK, HAS_VIP) else result)
    assert len(done.stderr.splitlines()) == (result != Result.WRITABLE)


@pytest.mark.parametrize(
    ("message", "status", "result"),
    [
        ("FATAL:  das Datenbanksystem ist im Wiederherstellungsmodus", 1, Result.DOWN),
        ("FATAL:  le système de bases de données s'arrête", 1, Result.DOWN),
        ("FATAL:  tut mir leid, schon zu viele Verbindungen", 0, Result.CANNOT_ASK),
        ("could not fork new process for connection", 2, Result.CANNOT_ASK),
        ("FATAL:  tut mir leid, schon zu viele Verbindungen", 127, Result.CANNOT_ASK),
        ("FATAL:  the database system is starting up", 127, Result.DOWN),
    ],
)
def test_the_code_of_postgresql_decides_and_not_its_language(
    tmp_path: Path, message: str, status: int, result: Result
) -> None:
    (tmp_path / "message").write_text(message)
    programs = {"psql": f"cat {tmp_path}/message >&2; exit 2", "pg_isready": f'echo "$*" > $0.arguments; exit {status}'}
    for program, script in programs.items():
        (tmp_path / program).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / program).chmod(0o755)
    command = ["/bin/sh", "-c", POSTGRESQL.shell_text("psql -p 5433")]
    assert subprocess.run(command, check=False, env={"PATH": f"{tmp_path}:/usr/bin:/bin"}).returncode == result
    assert (tmp_path / "pg_isready.arguments").read_text() == "-q -p 5433\n"


@pytest.mark.parametrize(
    ("output", "result"),
    [
        ('HTTP/1.0 200 OK\r\n\r\n{"state": "running", "role": "master"}', Result.WRITABLE),
        ('HTTP/1.0 503 Service Unavailable\r\n\r\n{"timeline": 200, "role": "master"}', Result.READ_ONLY),
        ("HTTP/1.1 200 OK\r\n\r\nAnother program has this port.", Result.CANNOT_ASK),
        ("curl: (28) Operation timed out after 3001 milliseconds with 0 bytes received", Result.CANNOT_ASK),
        ("curl: (7) Failed to connect to localhost port 8008", Result.DOWN),
    ],
)
def test_only_the_yes_of_patroni_keeps_the_vip(tmp_path: Path, output: str, result: Result) -> None:
    assert run(tmp_path, PATRONI, client=output, ip=HAS_VIP).returncode == result


@pytest.mark.parametrize(
    ("listens", "asked"),
    [
        ("192.0.2.1:8008", "192.0.2.1:8008"),
        ("[2001:db8::1]:8008", "[2001:db8::1]:8008"),
        ("0.0.0.0:8008", "0.0.0.0:8008"),
        ("*:8008", "localhost:8008"),
        ("", "localhost:8008"),
    ],
)
def test_patroni_is_asked_where_it_listens(tmp_path: Path, listens: str, asked: str) -> None:
    run(tmp_path, PATRONI, ss=listens and f"LISTEN 0 5 {listens} *:*")
    assert (tmp_path / "client.arguments").read_text().endswith(f" --noproxy * {asked}/primary\n")


@pytest.mark.parametrize("check", BY_DATABASE.values(), ids=BY_DATABASE)
def test_each_version_of_keepalived_reads_the_line_alike(check: DatabaseCheck) -> None:
    text = check.shell_text(check.clients[0], "2001:db8::10")
    assert set(text).isdisjoint("'\"\\#!{}")
    assert len(text) < LINE_MAX - 200  # the operator may add options


def test_a_similar_script_of_the_user_is_not_taken_for_the_check() -> None:
    text = "case $(redis-cli info) in *role:master*) exit 0;; *) exit 1;; esac"
    assert recognize_check(Command(("/bin/sh", "-c", text))) is None

"""`pyvrrp check` and `pyvrrp doctor` find the database checks that must be replaced, and their command does that."""

from __future__ import annotations

import subprocess
from dataclasses import replace
from ipaddress import ip_address
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.tools.database_checks import MARIADB, MYSQL, PATRONI, POSTGRESQL, REDIS, VALKEY, DatabaseCheck
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.services.unsafe_database_checks import unsafe_checks

VIP = "192.0.2.10"


def written_by(release: str) -> dict[DatabaseCheck, str]:
    lines = Path(__file__).with_name(f"checks_of_{release}.txt").read_text().splitlines()
    return dict(zip((POSTGRESQL, MARIADB, MYSQL, REDIS, VALKEY), lines, strict=True))


OF_0_14, OF_0_15 = written_by("0_14"), written_by("0_15")


def configuration(text: str, name: str = "writes", vip: str = VIP) -> str:
    return (
        f"# a comment of the operator\nvrrp_script {name} {{\n    script \"/bin/sh -c '{text}'\"  # stays\n}}\n"
        f"vrrp_instance main {{\ninterface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n{vip}\n}}\n"
        f"track_script {{\n{name}\n}}\n}}\n"
    )


@pytest.fixture
def file(tmp_path: Path) -> Path:
    return tmp_path / "my site.conf"


def found(file: Path, *listeners: Listener, before_start: bool = False) -> list[ConfigProblem]:
    source = expand_pattern(str(file), None)
    case = Case(str(file), load(source), Host(listeners=listeners), source, before_start=before_start)
    return list(unsafe_checks(case))


def paste(problem: ConfigProblem) -> None:
    assert problem.command.startswith("sed -i ")
    subprocess.run(["/bin/sh", "-c", problem.command], check=True)


def listener(port: int, program: str = "patroni") -> Listener:
    return Listener(protocol="tcp", address=ip_address("192.0.2.1"), port=port, owners=(Process(name=program, pid=7),))


@pytest.mark.parametrize("vip", [VIP, "2001:db8::10"])
@pytest.mark.parametrize("check", OF_0_14, ids=lambda check: check.database)
def test_the_command_replaces_only_the_check_of_0_14_and_keeps_its_options(
    file: Path, check: DatabaseCheck, vip: str
) -> None:
    client = f"{check.clients[0]} -h 127.0.0.1"
    file.write_text(configuration(OF_0_14[check].replace(f"{check.clients[0]} ", f"{client} "), vip=vip))
    (problem,) = found(file)
    assert (problem.severity, problem.minor) == (Severity.WARNING, False)
    assert "older database check" in problem.message
    paste(problem)
    paste(problem)
    assert file.read_text() == configuration(check.shell_text(client, vip), vip=vip)
    assert found(file) == []


@pytest.mark.parametrize("check", [POSTGRESQL, MARIADB, MYSQL], ids=lambda check: check.database)
def test_a_check_of_0_15_gets_a_notice_and_the_same_command(file: Path, check: DatabaseCheck) -> None:
    client = f"{check.clients[0]} -h 127.0.0.1"
    file.write_text(configuration(OF_0_15[check].replace(f"| {check.clients[0]} ", f"| {client} ")))
    (notice,) = found(file)
    assert (notice.severity, "older database check" in notice.message) == (Severity.NOTICE, True)
    paste(notice)
    paste(notice)
    assert file.read_text() == configuration(check.shell_text(client, VIP))
    assert found(file) == []


@pytest.mark.parametrize("check", [REDIS, VALKEY], ids=lambda check: check.database)
def test_a_check_of_0_15_that_is_still_current(file: Path, check: DatabaseCheck) -> None:
    file.write_text(configuration(OF_0_15[check]))
    assert found(file) == []


@pytest.mark.parametrize(
    ("old", "new"),
    [("/etc/keepalived", "/etc/secrets"), ("mariadb ", "docker exec -i db mariadb "), ("exit 3", "exit 4")],
)
def test_no_command_undoes_a_change_of_the_operator(file: Path, old: str, new: str) -> None:
    file.write_text(configuration(OF_0_15[MARIADB].replace(old, new)))
    (notice,) = found(file)
    assert notice.command.startswith("${EDITOR:-vi} +3 ")


@pytest.mark.parametrize(
    ("old", "new"), [("/etc/keepalived", "/etc/secrets"), ("mariadb ", "docker exec -i db mariadb ")]
)
def test_a_changed_check_of_today_is_not_taken_for_an_older_one(file: Path, old: str, new: str) -> None:
    file.write_text(configuration(MARIADB.shell_text("mariadb", VIP).replace(old, new)))
    assert found(file) == []


def test_check_warns_too(file: Path) -> None:
    file.write_text(configuration(OF_0_14[REDIS]))
    (problem,) = [problem for problem in examine(str(file), advice=True) if problem.check == "database-check"]
    assert (problem.severity, problem.span.line) == (Severity.WARNING, 3)


def test_the_check_of_0_14_stops_no_start(file: Path) -> None:
    file.write_text(configuration(OF_0_14[REDIS]))
    assert [problem.minor for problem in found(file, before_start=True)] == [True]


def test_the_command_changes_an_included_file_behind_its_link(file: Path) -> None:
    file.write_text(f"include {file.parent}/link.conf\n")
    file.with_name("real.conf").write_text(configuration(OF_0_14[REDIS]))
    file.with_name("link.conf").symlink_to("real.conf")
    paste(*found(file))
    assert file.with_name("link.conf").is_symlink()
    assert found(file) == []


def test_a_changed_check_of_0_14_is_left_to_the_operator(file: Path) -> None:
    file.write_text(configuration(OF_0_14[REDIS].replace("redis-cli", "docker exec cache redis-cli")))
    (problem,) = found(file)
    assert problem.minor
    assert problem.command.startswith("${EDITOR:-vi} +3 ")


def test_a_check_that_names_a_former_vip(file: Path) -> None:
    file.write_text(configuration(REDIS.shell_text("redis-cli", "192.0.2.99")))
    (problem,) = found(file)
    assert "looks for 192.0.2.99" in problem.message
    paste(problem)
    assert file.read_text() == configuration(REDIS.shell_text("redis-cli", VIP))


def test_patroni_beside_the_plain_check_is_a_notice(file: Path) -> None:
    file.write_text(configuration(POSTGRESQL.shell_text("psql", VIP)))
    assert found(file, listener(8008, "synapse")) == []
    (notice,) = found(file, listener(8009))
    assert notice.severity is Severity.NOTICE
    paste(notice)
    assert file.read_text() == configuration(replace(PATRONI, port=8009).shell_text("curl"))
    assert found(file, listener(8009)) == []


def test_doctor_does_not_choose_between_two_clusters_of_patroni(file: Path) -> None:
    file.write_text(configuration(POSTGRESQL.shell_text("psql", VIP)))
    (notice,) = found(file, listener(8008), listener(8009))
    assert notice.command.startswith("${EDITOR:-vi} ")


@pytest.mark.parametrize("step", [1, -1])
def test_the_file_that_0_14_wrote_for_patroni_asks_patroni_after_the_commands(file: Path, step: int) -> None:
    file.write_text(configuration(OF_0_14[POSTGRESQL], "patroni_accepts_writes"))
    for problem in found(file)[::step]:
        assert problem.severity is Severity.WARNING
        paste(problem)
    assert file.read_text() == configuration(PATRONI.shell_text("curl"), "patroni_accepts_writes")

"""What `pyvrrp doctor` makes of the results of the check that `pyvrrp init` writes for a database."""

from __future__ import annotations

import time
from dataclasses import replace
from ipaddress import ip_address
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.listeners import Listener, Process
from pyvrrp.model.scripts import Command
from pyvrrp.observe.verdicts import Sentence
from pyvrrp.tools.diagnosis import database_logins as module
from pyvrrp.tools.diagnosis import running
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.database_logins import Outcome, database_logins, run_as_daemon
from pyvrrp.tools.diagnosis.local_services import local_services
from pyvrrp.tools.write_checks import MARIADB, MYSQL, POSTGRESQL, REDIS, VALKEY, Result, WriteCheck
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

DOWN = Outcome(Result.DOWN, "Redis is down: Connection refused")
READ_ONLY = Outcome(Result.READ_ONLY, "Redis is read-only")
NO_PASSWORD = Outcome(Result.CANNOT_ASK, "cannot ask Redis: NOAUTH Authentication required.")


def redis_case(client: str = "redis-cli", *, before_start: bool = True, **facts: Any) -> Case:
    text = f"vrrp_script writes {{\nscript \"/bin/sh -c '{REDIS.shell_text(client)}'\"\n}}\n"
    text += web(more="track_script {\nwrites\n}")
    case = case_of(text, replace(HOST, **facts))
    case.before_start = before_start
    return case


def found(case: Case, outcome: Outcome) -> list[ConfigProblem]:
    return list(database_logins(case, lambda command, rules: outcome))


def without_running(case: Case) -> list[ConfigProblem]:
    return list(database_logins(case, lambda command, rules: pytest.fail("doctor has run the command")))


def listener(port: int, program: str) -> Listener:
    return Listener(protocol="tcp", address=ip_address("192.0.2.1"), port=port, owners=(Process(name=program, pid=7),))


def test_a_primary_has_no_finding() -> None:
    assert found(redis_case(), Outcome(Result.WRITABLE, "")) == []


@pytest.mark.parametrize("outcome", [READ_ONLY, DOWN])
def test_a_replica_and_a_stopped_database_do_not_block_the_start(outcome: Outcome) -> None:
    (notice,) = found(redis_case(), outcome)
    assert (notice.severity, notice.message) == (Severity.NOTICE, outcome.message)


def test_later_a_stopped_database_is_a_problem_but_a_replica_is_not() -> None:
    (problem,) = found(redis_case(before_start=False), DOWN)
    assert (problem.check, problem.severity) == ("service-down", Severity.WARNING)
    assert found(redis_case(before_start=False), READ_ONLY) == []


@pytest.mark.parametrize("check", [POSTGRESQL, MARIADB, MYSQL, REDIS, VALKEY], ids=lambda check: check.database)
def test_doctor_sees_that_the_checked_database_does_not_listen_on_the_vip(check: WriteCheck) -> None:
    text = f"vrrp_script writes {{\nscript \"/bin/sh -c '{check.shell_text(check.clients[0])}'\"\n}}\n"
    socket = replace(listener(check.port, "server"), address=ip_address("127.0.0.1"))
    case = case_of(text + web(more="track_script {\nwrites\n}"), replace(HOST, listeners=(socket,)))
    (problem,) = local_services(case)
    assert (problem.check, problem.severity) == ("service-address", Severity.WARNING)


@pytest.mark.parametrize("before_start", [True, False])
def test_a_password_goes_into_a_private_file(before_start: bool) -> None:
    (problem,) = found(redis_case(before_start=before_start), NO_PASSWORD)
    assert problem.severity is Severity.WARNING
    assert problem.message == "vrrp_script writes cannot ask Redis (NOAUTH Authentication required.)"
    assert f"chmod 600 {REDIS.password_file} && " in problem.command
    assert problem.command.endswith(f"${{EDITOR:-vi}} {REDIS.password_file}")


@pytest.mark.parametrize(("outcome", "is_right"), [(READ_ONLY, True), (DOWN, False), (NO_PASSWORD, False)])
def test_only_read_only_is_right_on_a_replica(
    monkeypatch: pytest.MonkeyPatch, outcome: Outcome, is_right: bool
) -> None:
    text = f"Its track_script writes fails ({outcome.message})."
    sentence = Sentence(text, "", "tracker", "pyvrrp show writes", backup_checks=("writes",))
    monkeypatch.setattr(running, "summarize", lambda status: [sentence])
    (notice,) = running.shown(replace(redis_case(), status=Mock()))
    assert ("this is right" in (notice.suggestion or "")) == is_right


def test_a_missing_client() -> None:
    (problem,) = found(redis_case(), Outcome(Result.CANNOT_ASK, "cannot ask Redis: /bin/sh: 1: redis-cli: not found"))
    assert problem.severity is Severity.WARNING
    assert "install the program redis-cli" in (problem.suggestion or "")


@pytest.mark.parametrize(
    ("port", "program", "severity"),
    [
        (6380, "redis-server", Severity.WARNING),
        (6379, "docker-proxy", Severity.WARNING),
        (26379, "redis-server", Severity.NOTICE),
        (80, "nginx", Severity.NOTICE),
    ],
)
def test_a_database_that_listens_elsewhere_is_not_down(port: int, program: str, severity: Severity) -> None:
    (problem,) = found(redis_case(listeners=(listener(port, program),)), DOWN)
    assert problem.severity is severity
    assert (f"listens on 192.0.2.1:{port}" in (problem.suggestion or "")) == (severity is Severity.WARNING)


def test_connection_options_may_differ() -> None:
    (problem,) = found(redis_case("redis-cli -h 192.0.2.1 -p 6380 --tls --user=check"), NO_PASSWORD)
    assert problem.severity is Severity.WARNING


@pytest.mark.parametrize("client", ["redis-cli flushall", "redis-cli -p 1; reboot", "redis-cli -h $(id)", "/tmp/cli"])
def test_other_commands_are_not_run(client: str) -> None:
    (notice,) = without_running(redis_case(client))
    assert notice.severity is Severity.NOTICE
    assert "was not tried" in notice.message


def test_only_root_can_try_the_check() -> None:
    (problem,) = without_running(redis_case(is_root=False))
    assert problem.severity is Severity.UNCHECKED


@pytest.mark.root
def test_the_check_has_its_user_and_not_the_variables_of_the_operator(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("REDISCLI_AUTH", "secret")
    command = Command(("/bin/sh", "-c", "echo $(id -un) $HOME $REDISCLI_AUTH >&2; exit 3"), "nobody")
    assert run_as_daemon(command, None) == Outcome(3, "nobody")


@pytest.mark.root
def test_a_database_that_hangs(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(module, "_TIMEOUT_SECONDS", 0.1)
    began = time.monotonic()
    assert run_as_daemon(Command(("/bin/sh", "-c", "sleep 60; true"), "root"), None).status == Result.CANNOT_ASK
    assert time.monotonic() - began < 30

"""What `pyvrrp doctor` makes of the results of the check that `pyvrrp init` writes for a database."""

from __future__ import annotations

import time
from dataclasses import replace
from ipaddress import ip_address
from typing import Any
from unittest.mock import Mock

import pytest

from pyvrrp.core.vrrp.snapshot import TrackerSnapshot
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.scripts import Command
from pyvrrp.observe.verdicts import Sentence
from pyvrrp.tools.database_checks import MARIADB, MYSQL, PATRONI, POSTGRESQL, REDIS, VALKEY, DatabaseCheck, Result
from pyvrrp.tools.diagnosis import running
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.findings.evidence import uncontradicted
from pyvrrp.tools.diagnosis.services import database_logins as module
from pyvrrp.tools.diagnosis.services.database_logins import Outcome, database_logins, run_as_daemon
from pyvrrp.tools.diagnosis.services.local_services import local_services
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

VIP = "192.0.2.10"
DOWN = Outcome(Result.DOWN, "Redis is down: Connection refused")
READ_ONLY = Outcome(Result.READ_ONLY, "Redis is read-only")
NO_PASSWORD = Outcome(Result.CANNOT_ASK, "cannot ask Redis: NOAUTH Authentication required.")


def redis_case(client: str = "redis-cli", *, before_start: bool = True, **facts: Any) -> Case:
    text = f"vrrp_script writes {{\nscript \"/bin/sh -c '{REDIS.shell_text(client, VIP)}'\"\n}}\n"
    text += web(more="track_script {\nwrites\n}")
    case = case_of(text, replace(HOST, **facts))
    case.before_start = before_start
    case.programs = Programs(find=lambda path: path)
    return case


def found(case: Case, outcome: Outcome) -> list[ConfigProblem]:
    return list(database_logins(case, lambda command, rules: outcome))


def without_running(case: Case) -> list[ConfigProblem]:
    return list(database_logins(case, lambda command, rules: pytest.fail("doctor has run the command")))


def with_daemon(case: Case, status: int | None, stderr: str) -> Case:
    """The daemon reports this last run of the check."""
    last_run = TrackerSnapshot(kind="track_script", name="writes", state="", stderr=stderr, exit_status=status)
    tracker = Mock(kind="track_script", is_up=status == 0)
    tracker.name = "writes"
    case.status = Mock(instances=[Mock(trackers=[tracker])], vrrp=Mock(trackers=[last_run]))
    return case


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


@pytest.mark.parametrize(
    "answer",
    [
        "BUSY Redis is busy running a script.",
        "ERROR 3032 (HY000): The server is currently in offline mode",
        "MySQL is down: it is in offline mode",
        "PostgreSQL is down: FATAL: das Datenbanksystem startet pg_isready exits with 1",
    ],
)
def test_a_database_that_listens_but_serves_nobody_needs_no_other_port(answer: str) -> None:
    case = redis_case(before_start=False, listeners=(listener(6379, "redis-server"),))
    (problem,) = found(case, Outcome(Result.DOWN, answer))
    assert (problem.check, problem.message) == ("service-down", answer)


@pytest.mark.parametrize("check", [POSTGRESQL, MARIADB, MYSQL, REDIS, VALKEY], ids=lambda check: check.database)
def test_doctor_sees_that_the_checked_database_does_not_listen_on_the_vip(check: DatabaseCheck) -> None:
    text = f"vrrp_script writes {{\nscript \"/bin/sh -c '{check.shell_text(check.clients[0])}'\"\n}}\n"
    socket = replace(listener(check.port, "server"), address=ip_address("127.0.0.1"))
    case = case_of(text + web(more="track_script {\nwrites\n}"), replace(HOST, listeners=(socket,)))
    (problem,) = local_services(case)
    assert (problem.check, problem.severity) == ("service-address", Severity.WARNING)


def patroni_case(client: str = "curl", **addresses: str) -> Case:
    """The keyword arguments say where patroni and postgres listen."""
    text = f"vrrp_script writes {{\nscript \"/bin/sh -c '{PATRONI.shell_text(client)}'\"\n}}\n"
    ports = {"patroni": 8009, "postgres": 5433}
    sockets = tuple(replace(listener(ports[name], name), address=ip_address(own)) for name, own in addresses.items())
    case = case_of(text + web(more="track_script {\nwrites\n}"), replace(HOST, listeners=sockets))
    case.programs = Programs(find=lambda path: path)
    return case


def test_with_patroni_only_postgresql_must_listen_on_the_vip() -> None:
    assert list(local_services(patroni_case(patroni="192.0.2.1", postgres="0.0.0.0"))) == []
    (problem,) = local_services(patroni_case(patroni="0.0.0.0", postgres="192.0.2.1"))
    assert problem.message.startswith("postgres listens on 192.0.2.1:5433 only")


def test_patroni_on_another_port() -> None:
    (problem,) = found(patroni_case(patroni="192.0.2.1"), Outcome(Result.DOWN, "Patroni is down: curl: (7)"))
    assert problem.severity is Severity.WARNING
    assert problem.suggestion == "Patroni listens on 192.0.2.1:8009. Write its port after `port=`"


@pytest.mark.parametrize(
    ("client", "words"),
    [
        ("curl", "If it uses TLS"),
        ("curl -k --proto-default https", "write `--cert FILE --key FILE`"),
        ("curl -k --proto-default https --cert /etc/a.pem --key /etc/a.key", "can read both files"),
    ],
)
def test_the_hint_for_patroni_names_the_next_thing_that_the_check_lacks(client: str, words: str) -> None:
    (problem,) = found(patroni_case(client, patroni="192.0.2.1"), Outcome(Result.CANNOT_ASK, "curl: (56)"))
    assert words in (problem.suggestion or "")


@pytest.mark.parametrize("before_start", [True, False])
def test_a_password_goes_into_a_private_file(before_start: bool) -> None:
    (problem,) = found(redis_case(before_start=before_start), NO_PASSWORD)
    assert problem.severity is Severity.WARNING
    assert problem.message == "vrrp_script writes cannot ask Redis (NOAUTH Authentication required.)"
    assert f"chmod 600 {REDIS.password_file} && " in problem.command
    assert problem.command.endswith(f"${{EDITOR:-vi}} {REDIS.password_file}")


@pytest.mark.parametrize("status", [Result.READ_ONLY, Result.DOWN, Result.CANNOT_ASK, -15, None])
def test_only_the_exit_status_says_that_a_replica_is_right(monkeypatch: pytest.MonkeyPatch, status: int | None) -> None:
    sentence = Sentence("Its track_script writes fails.", "", "tracker", "pyvrrp show", backup_checks=("writes",))
    monkeypatch.setattr(running, "summarize", lambda status: [sentence])
    (notice,) = running.shown(with_daemon(redis_case(), status, "other words"))
    assert ("this is right" in (notice.suggestion or "")) == (status == Result.READ_ONLY)


def test_doctor_tries_the_check_without_its_exception_for_the_master() -> None:
    run = Mock(return_value=READ_ONLY)
    list(database_logins(redis_case(), run))
    assert run.call_args.args[0].words[2] == REDIS.shell_text("redis-cli")


def test_a_master_that_cannot_ask_is_a_problem_although_its_check_succeeds() -> None:
    case = with_daemon(redis_case(before_start=False), 0, NO_PASSWORD.message)
    (problem,) = uncontradicted(case, found(case, NO_PASSWORD))
    assert (problem.check, problem.severity) == ("database-check", Severity.WARNING)
    assert "a master keeps the VIP" in problem.effect


def test_a_daemon_that_can_ask_counts_more_than_doctor() -> None:
    case = with_daemon(redis_case(before_start=False), 0, "")
    assert list(uncontradicted(case, found(case, NO_PASSWORD))) == []


@pytest.mark.parametrize("stderr", ["", NO_PASSWORD.message])
def test_the_daemon_tells_of_a_changed_check_that_cannot_ask(stderr: str) -> None:
    case = with_daemon(redis_case("/opt/redis-cli", before_start=False), 0, stderr)
    assert [notice.severity for notice in without_running(case)] == ([Severity.NOTICE] if stderr else [])


def test_a_full_database_needs_no_password() -> None:
    (problem,) = found(redis_case(), Outcome(Result.CANNOT_ASK, "ERR max number of clients reached"))
    assert "no free connection" in (problem.suggestion or "")


def test_a_machine_without_iproute2() -> None:
    case = redis_case()
    case.programs = Programs()
    (notice,) = found(case, Outcome(Result.WRITABLE, ""))
    assert notice.severity is Severity.NOTICE
    assert "needs the program ip" in notice.message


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
    assert run_as_daemon(Command(("/bin/sh", "-c", "sleep 60; true"), "root"), None).status is None
    assert time.monotonic() - began < 30

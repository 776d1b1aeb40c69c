"""`doctor --before-start` runs the web checks once, and `doctor` shows why those of the daemon fail."""

from __future__ import annotations

import asyncio
from collections.abc import Callable
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from typing import TypeAlias
from unittest.mock import Mock

import pytest

from pyvrrp.checkers.outcome import PASSED, CannotCheck, CheckFailed, Outcome, Unavailable, WrongAnswer
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.checkers import HttpCheck
from pyvrrp.tools.diagnosis import running
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Device, Heard, Sender
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools import web_checks
from tests.unit.observe.helpers.example_status import CHECK, DEAD, EXAMPLE_STATUS, SERVICE
from tests.unit.tools.diagnosis.helpers.examined import case_of

WRONG = WrongAnswer("HTTP status code 404 from url(/) (write virtualhost)")
STOPPED = CheckFailed("connection refused")
BROKEN = Unavailable("HTTP status code 502 from url(/)")
HTTP_GET = "HTTP_GET {\nurl {\npath /\n}\n}"
Answer: TypeAlias = Callable[..., list[HttpCheck]]


def instance(name: str = "web", vip: str = "192.0.2.10", number: int = 1) -> str:
    return f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {number}\nvirtual_ipaddress {{\n{vip}\n}}\n}}\n"


def pool(count: int = 2, more: str = "", check: str = HTTP_GET, name: str = "192.0.2.10 80", first: int = 1) -> str:
    addresses = (ip_address("10.0.0.0") + number for number in range(first, first + count))
    servers = "".join(f"real_server {address} 80 {{\n{check}\n}}\n" for address in addresses)
    return f"virtual_server {name} {{\nprotocol TCP\nlb_kind NAT\n{more}\n{servers}}}\n"


@pytest.fixture
def answer(monkeypatch: pytest.MonkeyPatch) -> Answer:
    """Sets the outcomes of the first servers, and returns the list of requests. The last outcome is for all others.

    None: the server hangs.
    """

    def set_outcomes(*outcomes: Outcome | None) -> list[HttpCheck]:
        requests: list[HttpCheck] = []

        async def run_check(request: HttpCheck, _spawn: object) -> Outcome:
            requests.append(request)
            number = int(request.connect.target.address) & 0xFFFF
            return outcomes[min(number, len(outcomes)) - 1] or await asyncio.Future()

        monkeypatch.setattr(web_checks, "run_check", run_check)
        monkeypatch.setattr(web_checks, "_read_table", dict)
        return requests

    return set_outcomes


def findings(case: Case) -> list[ConfigProblem]:
    return list(web_checks.failing_pools(case, web_checks.run(case)))


def severities(case: Case) -> list[Severity]:
    return [found.severity for found in findings(case)]


def with_master(case: Case, name: str) -> Case:
    case.host = replace(case.host, heard=Heard(senders={name: {ip_address("192.0.2.1"): Sender(bytes(6))}}))
    return case


def test_servers_that_all_answer_wrongly_are_a_problem(answer: Answer) -> None:
    answer(WRONG)
    (found,) = findings(case_of(instance() + pool()))
    assert found.severity is Severity.WARNING
    assert "all real servers of the virtual server [192.0.2.10]:tcp:80 answer" in found.message
    assert found.suggestion == f"10.0.0.1:80 and 10.0.0.2:80: {WRONG}"
    assert found.command == "pyvrrp probe k.conf"


@pytest.mark.parametrize(
    "outcomes", [(STOPPED,), (BROKEN,), (WRONG, PASSED), (WRONG, STOPPED), (WRONG, CannotCheck("no interface"))]
)
def test_other_failures_are_a_notice(answer: Answer, outcomes: tuple[Outcome, ...]) -> None:
    answer(*outcomes)
    assert severities(case_of(instance() + pool())) == [Severity.NOTICE]


def test_a_healthy_pool_has_no_finding(answer: Answer) -> None:
    answer(PASSED)
    assert findings(case_of(instance() + pool())) == []


@pytest.mark.parametrize("line", ["fail_open", "sorry_server 10.0.1.1 80", "announce dev lo"])
def test_a_pool_that_is_prepared_for_failed_checks_is_a_notice(answer: Answer, line: str) -> None:
    answer(WRONG)
    assert severities(case_of(pool(more=line))) == [Severity.NOTICE]


@pytest.mark.parametrize("name", ["192.0.2.10 80", "fwmark 1"])
def test_a_spare_can_join_a_broken_site(answer: Answer, name: str) -> None:
    answer(WRONG)
    (found,) = findings(with_master(case_of(instance() + pool(name=name)), "web"))
    assert found.severity is Severity.NOTICE
    assert found.effect.startswith("192.0.2.1 has the VIP now")


@pytest.mark.parametrize(
    ("has_vip", "weights", "severity"),
    [
        (True, [], Severity.NOTICE),
        (True, [0, 0], Severity.NOTICE),  # inhibit_on_failure
        (False, [], Severity.NOTICE),  # a single director
        (True, None, Severity.NOTICE),
        (True, [0, 1], Severity.WARNING),
        (False, None, Severity.WARNING),
    ],
)
def test_a_pool_that_is_already_out_of_service_stops_no_start(
    answer: Answer, monkeypatch: pytest.MonkeyPatch, has_vip: bool, weights: list[int] | None, severity: Severity
) -> None:
    """`weights`: those of its real servers in IPVS; None if IPVS lacks the virtual server."""
    answer(WRONG)
    case = case_of(instance() + pool())
    if has_vip:
        eth0 = Device(name="eth0", addresses=(ip_interface("192.0.2.10/24"),))
        case.host = replace(case.host, devices={"eth0": eth0})
    if weights is not None:
        (key,) = case.config.virtual_servers[0].services()
        servers = {number: Mock(weight=weight) for number, weight in enumerate(weights)}
        monkeypatch.setattr(web_checks, "_read_table", lambda: {key: (Mock(), servers)})
    assert severities(case) == [severity]


def test_the_master_of_another_vip_is_no_excuse(answer: Answer) -> None:
    answer(WRONG)
    case = case_of(instance() + instance("mail", "192.0.2.11", 2) + pool())
    assert severities(with_master(case, "mail")) == [Severity.WARNING]


def test_a_server_without_weight_does_not_count(answer: Answer) -> None:
    answer(PASSED, WRONG)
    text = pool().replace("10.0.0.1 80 {", "10.0.0.1 80 {\nweight 0")
    assert severities(case_of(text)) == [Severity.WARNING]


def test_only_web_checks_run_and_each_only_once(answer: Answer) -> None:
    requests = answer(PASSED)
    check = f"{HTTP_GET}\nTCP_CHECK {{\n}}\nMISC_CHECK {{\nmisc_path /bin/true\n}}"
    web_checks.run(case_of(pool(check=check) + pool(check=check, name="192.0.2.11 80")))
    assert [(type(request), str(request.connect.target)) for request in requests] == [
        (HttpCheck, "10.0.0.1:80"),
        (HttpCheck, "10.0.0.2:80"),
    ]


def test_a_large_pool_that_hangs_neither_delays_doctor_nor_hides_another_pool(
    answer: Answer, monkeypatch: pytest.MonkeyPatch
) -> None:
    requests = answer(WRONG, WRONG, None)
    monkeypatch.setattr(web_checks, "AT_A_TIME", 3)
    monkeypatch.setattr(web_checks, "CHECK_SECONDS", 0.01)
    monkeypatch.setattr(web_checks, "time", SimpleNamespace(monotonic=lambda: len(requests)))  # a second for each
    case = case_of(pool(50, first=3, name="192.0.2.11 80") + pool())
    checks = web_checks.run(case)
    assert len(requests) == 6
    (found,) = web_checks.failing_pools(case, checks)
    assert (found.severity, "[192.0.2.10]" in found.message) == (Severity.WARNING, True)
    too_slow, left_out = web_checks.untested(case, checks)
    assert "takes more than 0.01 s" in too_slow
    assert "43 more was not tested" in left_out


@pytest.mark.parametrize(("tested", "severity"), [(9, Severity.NOTICE), (10, Severity.WARNING)])
def test_a_few_servers_do_not_stand_for_a_large_pool(
    answer: Answer, monkeypatch: pytest.MonkeyPatch, tested: int, severity: Severity
) -> None:
    requests = answer(WRONG)
    monkeypatch.setattr(web_checks, "time", SimpleNamespace(monotonic=lambda: 60 * (len(requests) >= tested)))
    assert severities(case_of(pool(20))) == [severity]


@pytest.mark.parametrize("has_quorum", [False, True])
def test_doctor_shows_the_reason_of_the_daemon(has_quorum: bool) -> None:
    dead = replace(DEAD, checkers=(replace(CHECK, kind="HTTP_GET", up=False, last_error=str(WRONG)),))
    service = replace(SERVICE, real_servers=(dead,), quorum_up=has_quorum)
    assert EXAMPLE_STATUS.lvs is not None
    case = case_of(pool())
    case.status = replace(EXAMPLE_STATUS, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,)))
    other = finding("status", f"{dead.address} is only in the text", hint="this has the details")
    found = web_checks.with_reasons(case, [*running.shown(case), *running.unexplained(case.status), other])
    with_reason = [each for each in found if (each.suggestion or "").startswith(f"{dead.address}: {WRONG}; this ")]
    assert [each.check for each in with_reason] == (["status"] if has_quorum else ["quorum", "status"])

"""A master finds the servers with DR that still have it as their gateway."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from pyvrrp.core.lvs.snapshot import RealServerSnapshot
from pyvrrp.reachability import real_servers
from pyvrrp.reachability.answers import PortAnswer, Result
from pyvrrp.reachability.real_servers import Answers, Question
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import Route
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools import pool_servers
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import ETH0, ETH1, HOST, pool, web

SERVER, OWN_MAC, ROUTER_MAC = ip_address("10.0.0.5"), b"server", b"router"
ACCEPTS = {"net/ipv4/conf/eth1/accept_local": 1}


def director(*, is_master: bool = True, sysctls: Mapping[str, int] | None = None) -> Case:
    eth0 = replace(ETH0, addresses=(*ETH0.addresses, ip_interface("192.0.2.10/24"))) if is_master else ETH0
    routes = {SERVER: Route(device="eth1")}
    host = replace(HOST, devices={"eth0": eth0, "eth1": ETH1}, routes=routes, sysctls=sysctls or {})
    case = case_of(web("192.0.2.10/24\n10.0.0.254/24 dev eth1") + pool("DR"), host)
    state = RealServerSnapshot(
        address=f"{SERVER}:80", forwarding="DR", alive=True, since=0, in_pool=True, weight=1, checkers=()
    )
    pools = [SimpleNamespace(name="[192.0.2.10]:tcp:80", real_servers=[state])]
    case.status = Mock(instances=(), lvs=Mock(totals=None, suspended=(), virtual_servers=pools))
    return case


def survey(monkeypatch: pytest.MonkeyPatch, case: Case, last_hop: bytes) -> pool_servers.Survey:
    """`last_hop` delivers the server's answers to other networks."""

    def ask(questions: Sequence[Question], _limits: object) -> Answers:
        answers = Answers(macs={SERVER: [OWN_MAC]})
        for question in questions:
            mac = OWN_MAC if question.source == ETH1.addresses[0].ip else last_hop
            answers.ports[question] = PortAnswer(question.port, Result.ANSWERED, mac=mac)
        return answers

    monkeypatch.setattr(real_servers, "ask", ask)
    return pool_servers.ask(case)


@pytest.mark.parametrize(
    ("case", "last_hop", "is_found"),
    [
        (director(), OWN_MAC, True),
        (director(), ROUTER_MAC, False),
        (director(sysctls=ACCEPTS), OWN_MAC, False),
        (director(sysctls=ACCEPTS | {"net/ipv4/conf/all/rp_filter": 1}), OWN_MAC, True),
        (director(is_master=False), OWN_MAC, False),
    ],
)
def test_the_path_of_the_answers(monkeypatch: pytest.MonkeyPatch, case: Case, last_hop: bytes, is_found: bool) -> None:
    found = survey(monkeypatch, case, last_hop).findings
    assert [problem.check for problem in found] == ["answer-route"] * is_found


def test_the_cause_replaces_the_advice_about_the_device_lo(monkeypatch: pytest.MonkeyPatch) -> None:
    command = "pyvrrp doctor --real-server 192.0.2.10:80 --lb-kind DR"
    waiting = finding(pool_servers.CHECK, "clients get no answer", command=command)
    (found,) = pool_servers.add_findings([waiting], survey(monkeypatch, director(), OWN_MAC))
    assert found.message.startswith("this director is the gateway of the real server 10.0.0.5,")
    assert "not 10.0.0.254" in (found.suggestion or "")

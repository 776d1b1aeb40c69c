"""Which real servers doctor asks for the VIP, and what their answers mean."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from types import SimpleNamespace
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.core.lvs.snapshot import RealServerSnapshot
from pyvrrp.errors import Severity
from pyvrrp.model.arp_limits import NO_LIMITS
from pyvrrp.reachability import real_servers
from pyvrrp.reachability.answers import Port, PortAnswer, Result, Vip, VipAnswer
from pyvrrp.reachability.real_servers import Answers, Question
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.doctor import render
from pyvrrp.tools.diagnosis.facts import Heard, Route, Sender
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.neighbors.asking import Seen, failures
from pyvrrp.tools.diagnosis.pools import pool_servers
from pyvrrp.tools.diagnosis.pools.pool_servers import Survey
from tests.linear import Life, assert_linear
from tests.unit.tools.diagnosis.helpers.examined import case_of
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

FIRST, SECOND = SERVERS = ip_address("192.0.2.21"), ip_address("192.0.2.22")
VIP, ROUTER = ip_address("192.0.2.10"), ip_address("192.0.2.254")
ANSWERED, REFUSED, SILENT = Result.ANSWERED, Result.REFUSED, Result.SILENT
UP = RealServerSnapshot(address="", forwarding="DR", alive=True, since=0, in_pool=True, weight=1, checkers=())


def site(kind: str = "DR", *, is_far: bool = False, serving: Sequence[object] = (), **second: Any) -> Case:
    """A director with a running daemon. `second`: the state of the second server. `serving`: those with clients."""
    servers = "".join(f"real_server {server} 80 {{\n}}\n" for server in SERVERS)
    text = f"{web()}virtual_server {VIP} 80 {{\nprotocol TCP\nlb_kind {kind}\n{servers}}}\n"
    routes = dict.fromkeys(SERVERS, Route(device="eth0", gateway=ROUTER if is_far else None))
    clients = Mock(return_value=Mock(answering_servers=lambda: set(serving)))
    case = case_of(text, replace(HOST, routes=routes, ipvs_clients=clients))
    states = replace(UP, address=f"{FIRST}:80"), replace(UP, address=f"{SECOND}:80", **second)
    pool = SimpleNamespace(name=f"[{VIP}]:tcp:80", real_servers=states)
    case.status = Mock(instances=(), lvs=Mock(totals=None, suspended=(), virtual_servers=[pool]))
    return case


@pytest.fixture
def network(monkeypatch: pytest.MonkeyPatch) -> SimpleNamespace:
    """Has the result of each server, the server whose MAC address its answer has, and the questions."""
    made = SimpleNamespace(results=dict.fromkeys(SERVERS, ANSWERED), senders={}, questions=[])

    def ask(questions: Sequence[Question], _limits: object) -> Answers:
        made.questions += questions
        answers = Answers(macs={server: [server.packed] for server in SERVERS})
        for question in questions:
            sender = made.senders.get(question.server, question.server)
            answers.ports[question] = PortAnswer(question.port, made.results[question.server], mac=sender.packed)
        return answers

    monkeypatch.setattr(real_servers, "ask", ask)
    return made


def survey(network: SimpleNamespace, case: Case, *results: Result) -> Survey:
    network.results |= dict(zip(SERVERS, results, strict=False))
    return pool_servers.ask(case)


@pytest.mark.parametrize(("kind", "asked"), [("DR", SERVERS), ("TUN", SERVERS), ("NAT", ())])
def test_a_healthy_pool(network: SimpleNamespace, kind: str, asked: Sequence[object]) -> None:
    assert survey(network, site(kind)) == Survey()
    assert tuple(question.server for question in network.questions) == asked
    assert all((question.tunnel is None) is (kind == "DR") for question in network.questions)


@pytest.mark.parametrize(
    "state",
    [
        {"alive": False},
        {"drained": True},
        {"weight": 0},
        {"withheld_since": 1},
        {"checkers": (Mock(last_error="refused"),)},
    ],
)
def test_a_server_that_gets_no_clients_is_not_asked(network: SimpleNamespace, state: dict[str, Any]) -> None:
    assert survey(network, site(**state), ANSWERED, SILENT) == Survey()


def test_the_master_is_not_asked_as_a_real_server(network: SimpleNamespace) -> None:
    case = site()
    case.host = replace(case.host, heard=Heard(senders={"web": {SECOND: Sender(bytes(6))}}))
    assert survey(network, case, ANSWERED, SILENT) == Survey()


def test_only_named_ports_are_asked(network: SimpleNamespace) -> None:
    pool_servers.ask(site(), [Port(443)])
    assert network.questions == []


def test_the_servers_of_a_large_site_are_in_the_complete_status(
    network: SimpleNamespace, monkeypatch: pytest.MonkeyPatch
) -> None:
    case = site()
    monkeypatch.setattr(pool_servers, "find_daemon", Mock(return_value=Mock(status=case.status)))
    case.status = Mock(instances=(), lvs=Mock(totals=Mock(), suspended=(), virtual_servers=[]))
    assert len(survey(network, case, ANSWERED, SILENT).findings) == 1


@pytest.mark.parametrize(
    ("results", "severity", "message"),
    [
        ((ANSWERED, REFUSED), Severity.WARNING, f"server {SECOND} is up, but refuses requests to {VIP}:80"),
        ((SILENT, ANSWERED), Severity.WARNING, f"server {FIRST} is up, but does not answer on {VIP}:80"),
        ((REFUSED, REFUSED), Severity.WARNING, f"servers {FIRST} and {SECOND} are up, but refuse requests"),
        ((SILENT, SILENT), Severity.NOTICE, f"servers {FIRST} and {SECOND} are up, but do not answer"),
    ],
)
def test_broken_servers_are_named(
    network: SimpleNamespace, results: Sequence[Result], severity: Severity, message: str
) -> None:
    (found,) = survey(network, site(), *results).findings
    assert found.severity is severity
    assert message in found.message
    assert found.command == f"pyvrrp doctor --real-server {VIP}:80 --lb-kind DR"
    assert "is ready" not in render([found], str(VIP))


@pytest.mark.parametrize("result", [SILENT, REFUSED])
def test_servers_that_admit_only_their_clients_are_no_finding(network: SimpleNamespace, result: Result) -> None:
    assert survey(network, site(serving=SERVERS), result, result) == Survey()


@pytest.mark.parametrize("first", [SILENT, ANSWERED])
def test_silence_behind_a_router_proves_nothing(network: SimpleNamespace, first: Result) -> None:
    found = survey(network, site("TUN", is_far=True), first, SILENT)
    assert (found.findings, found.broken) == ([], set())
    assert f"{SECOND}: no answer came, but a router may drop answers" in found.not_tested[0]


def test_a_refusal_behind_a_router_is_a_problem(network: SimpleNamespace) -> None:
    (found,) = survey(network, site("TUN", is_far=True), ANSWERED, REFUSED).findings
    assert found.severity is Severity.WARNING


@pytest.mark.slow
def test_ten_times_the_vips_and_servers_of_a_master_cost_ten_times_as_much(network: SimpleNamespace) -> None:
    def life(count: int) -> Life:
        vips = [ip_address("10.1.0.1") + number for number in range(count)]
        servers = "".join(f"real_server {server} 80 {{\n}}\n" for server in SERVERS)
        pools = "".join(f"virtual_server {vip} 80 {{\nprotocol TCP\nlb_kind TUN\n{servers}}}\n" for vip in vips)
        addresses = f"virtual_ipaddress {{\n{VIP}\n}}\nvirtual_ipaddress_excluded {{\n" + "\n".join(map(str, vips))
        text = f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 1\n{addresses}\n}}\n}}\n"
        eth0 = HOST.devices["eth0"]
        eth0 = replace(eth0, addresses=(*eth0.addresses, *map(ip_interface, vips)))
        routes = dict.fromkeys(SERVERS, Route(device="eth0", gateway=None))
        case = case_of(text + pools, replace(HOST, routes=routes, devices={**HOST.devices, "eth0": eth0}))
        states = [replace(UP, address=f"{server}:80") for server in SERVERS]
        running = [SimpleNamespace(name=f"[{vip}]:tcp:80", real_servers=states) for vip in vips]
        case.status = Mock(instances=(), lvs=Mock(totals=None, suspended=(), virtual_servers=running))
        network.questions.clear()
        yield "ask", lambda: pool_servers.ask(case)
        assert len(network.questions) == 2 * count

    assert_linear(life)


@pytest.mark.parametrize(("sender", "count"), [(FIRST, 1), (ROUTER, 0)])
def test_the_answer_of_another_server_does_not_count(network: SimpleNamespace, sender: object, count: int) -> None:
    network.senders[SECOND] = sender
    assert len(survey(network, site()).findings) == count


def test_one_fault_is_one_finding(network: SimpleNamespace) -> None:
    case = site()
    found = survey(network, case, ANSWERED, REFUSED)
    vip = Vip(address=ip_interface(VIP), device="eth0", interface="eth0", is_here=False)
    ports = PortAnswer(Port(80), REFUSED), PortAnswer(Port(25), REFUSED)
    seen = Seen((VipAnswer(vip=vip, source=None, device="eth0", macs=("master",), ports=ports),))
    (other_port,) = failures(case, pool_servers.without_explained(seen, found))
    assert other_port.message.endswith(f"on 25/tcp of {VIP}")
    waiting_clients = finding("real-server-answers", "clients get no answer", command=found.findings[0].command)
    assert pool_servers.add_findings([waiting_clients], found) == found.findings


def test_no_question_begins_after_the_deadline(monkeypatch: pytest.MonkeyPatch) -> None:
    direct = Mock(owners=AsyncMock(return_value=[bytes(6)]))
    direct.ask_port = AsyncMock(return_value=PortAnswer(Port(80), SILENT))
    monkeypatch.setattr(real_servers, "Direct", Mock(return_value=direct))
    monkeypatch.setattr(real_servers, "time", SimpleNamespace(monotonic=lambda: 2 * direct.ask_port.call_count))
    questions = [Question(server=FIRST, vip=VIP, port=Port(port), device="eth0", source=ROUTER) for port in range(1, 6)]
    results = [answer.result for answer in real_servers.ask(questions, NO_LIMITS).ports.values()]
    assert results == [SILENT] * 3 + [Result.NOT_ASKED] * 2
    assert direct.owners.call_count == 1

"""What `pyvrrp doctor` says about the answers of the VIPs, and how it counts problems."""

from __future__ import annotations

import json
from dataclasses import replace
from ipaddress import ip_address, ip_interface

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.observe.others import Successor
from pyvrrp.reachability.answers import Port, PortAnswer, Result, Vip, VipAnswer
from pyvrrp.tools.diagnosis.doctor import render, to_json
from pyvrrp.tools.diagnosis.facts import Device, Heard, Host, Route, Sender
from pyvrrp.tools.diagnosis.findings.causes import with_causes, without_symptoms
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.firewalls.firewall import Chain, Firewall
from pyvrrp.tools.diagnosis.host.client_routes import neighbor_routes
from pyvrrp.tools.diagnosis.neighbors import asking
from pyvrrp.tools.diagnosis.neighbors.asking import Seen, failures
from tests.unit.tools.diagnosis.helpers.examined import case_of

OWN, MASTER = ip_address("192.0.2.2"), ip_address("192.0.2.1")
HOST = Host(
    devices={"eth0": Device(name="eth0", addresses=(ip_interface(f"{OWN}/24"),))},
    heard=Heard(senders={"web": {MASTER: Sender(b"")}}),
    listeners=(Listener(protocol="tcp", address=ip_address("0.0.0.0"), port=80),),
    firewall=Firewall(),
)
CONF = "vrrp_instance web {\ninterface eth0\nvirtual_router_id 1\n%s\nvirtual_ipaddress {\n%s\n}\n}\n"
HTTP, SUCCESSOR = Port(80), Successor("192.0.2.1", "192.0.2.1 would take over")


def answer(*ports: PortAnswer, is_here: bool = False, arp: bool = True, vip: str = "192.0.2.10/24") -> VipAnswer:
    asked = Vip(address=ip_interface(vip), device="eth0", interface="eth0", is_here=is_here)
    macs = None if is_here else ("02:00:00:00:00:01",) * arp
    return VipAnswer(vip=asked, source=OWN, device="eth0", macs=macs, ports=ports)


def judged(*answers: VipAnswer, more: str = "", host: Host = HOST) -> list[tuple[str, Severity, str]]:
    case = case_of(CONF % (more, "\n".join(str(answer.vip.address) for answer in answers)), host)
    return [(problem.check, problem.severity, problem.machine) for problem in failures(case, Seen(answers))]


def test_the_first_lines() -> None:
    ports = (
        PortAnswer(Port(53, "udp"), Result.OTHER_ADDRESS, sender=MASTER),
        *(PortAnswer(Port(number), Result.ANSWERED) for number in (80, 443)),
        PortAnswer(Port(1194, "udp"), Result.NOT_ASKED, "unknown protocol"),
        PortAnswer(Port(8404), Result.SILENT),
    )
    seen = Seen((answer(vip="192.0.2.11/24"), answer(vip="192.0.2.12/24"), answer(*ports)))
    assert render([], "192.0.2.10", SUCCESSOR, seen=seen).splitlines() == [
        "# No problem was found here, but a VIP did not answer: test it from a client.",
        (
            "# 192.0.2.10, tested from 192.0.2.2 on eth0: 53/udp answers from 192.0.2.1; 80/tcp and 443/tcp answer;"
            " 1194/udp cannot be tested (unknown protocol); 8404/tcp does not answer."
        ),
        "# 192.0.2.11 and 192.0.2.12, tested from 192.0.2.2 on eth0: ARP is answered.",
        "# No port of 192.0.2.11 and 192.0.2.12 was tested: no service is known. To name one, use --port.",
    ]
    asked = json.loads(to_json([], 0, seen))["asked"][2]
    assert asked == asked | {"address": "192.0.2.10", "source": "192.0.2.2", "interface": "eth0", "is_master": False}
    assert asked["ports"][0] == {
        "port": 53,
        "protocol": "udp",
        "result": "wrong address",
        "detail": None,
        "sender": "192.0.2.1",
    }
    nothing = Seen(why_not="no director is known to have a VIP")
    assert render([], seen=nothing).splitlines()[1] == "# No VIP was tested: no director is known to have a VIP."
    assert json.loads(to_json([], 0, nothing))["not_asked"] == nothing.why_not


def test_an_untranslated_answer_names_ops() -> None:
    server = ip_address("10.0.0.5")
    port = Port(53, "udp", is_virtual_server=True, ops_servers=frozenset({server}))
    wrong = answer(PortAnswer(port, Result.OTHER_ADDRESS, sender=server))
    (found,) = failures(case_of(CONF % ("", wrong.vip.address), HOST), Seen((wrong,)))
    assert "delete `ops`" in found.suggestion


def test_a_thousand_vips_fit_on_the_screen() -> None:
    vips = [f"10.0.{number // 250}.{number % 250 + 1}/16" for number in range(1000)]
    answers = [answer(PortAnswer(Port(number + 1), Result.REFUSED), vip=vip) for number, vip in enumerate(vips)]
    assert len(render([], seen=Seen(tuple(answers))).splitlines()) == 6
    assert len(judged(*answers)) == 1


@pytest.mark.parametrize(
    ("result", "is_here", "expected"),
    [
        (Result.ANSWERED, False, []),
        (Result.NOT_ASKED, False, []),
        (Result.REFUSED, False, [("port-refused", Severity.WARNING, "192.0.2.1")]),
        (Result.OTHER_ADDRESS, False, [("answer-source", Severity.WARNING, "192.0.2.1")]),
        (Result.SILENT, False, [("port-silent", Severity.NOTICE, "192.0.2.1")]),
        (Result.REFUSED, True, [("port-refused", Severity.WARNING, "")]),
        (Result.SILENT, True, [("port-silent", Severity.WARNING, "")]),
    ],
)
def test_what_is_a_problem(result: Result, expected: list[object], *, is_here: bool) -> None:
    assert judged(answer(PortAnswer(HTTP, result), is_here=is_here)) == expected


def test_a_firewall_may_keep_the_master_from_asking_itself() -> None:
    closed = Firewall((Chain(family="inet", table="f", name="in", tool="nft", hook="input", policy="drop"),))
    silent = answer(PortAnswer(HTTP, Result.SILENT), is_here=True)
    assert judged(silent, host=replace(HOST, firewall=closed)) == [("port-silent", Severity.NOTICE, "")]


@pytest.mark.parametrize(
    ("vip", "more", "severity"),
    [
        ("192.0.2.10/24", "unicast_peer {\n10.0.0.1\n}", Severity.WARNING),
        ("203.0.113.10/32", "", Severity.WARNING),
        ("203.0.113.10/32", "unicast_peer {\n192.0.2.1\n}", Severity.WARNING),
        ("203.0.113.10/32", "unicast_peer {\n10.0.0.1\n}", Severity.NOTICE),
        ("192.0.2.10/24", "cloud aws", Severity.NOTICE),
    ],
)
def test_arp_counts_only_between_neighbors(vip: str, more: str, severity: Severity) -> None:
    unreachable = answer(PortAnswer(HTTP, Result.SILENT), arp=False, vip=vip)
    assert judged(unreachable, more=more) == [("vip-unreachable", severity, "192.0.2.1")]


def test_a_vip_that_nobody_has_is_no_fault_of_the_network() -> None:
    host = replace(HOST, heard=Heard(has_listened=True))
    assert judged(answer(arp=False), host=host) == [("no-master", Severity.WARNING, "")]


def test_only_the_vips_that_the_master_advertises_are_tested(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(asking, "ask", lambda vips, virtual: [answer(vip=str(vip.address)) for vip in vips])

    def tested(*advertised: str) -> list[str]:
        sender = Sender(b"", addresses=tuple(map(ip_address, advertised)))
        host = replace(HOST, heard=Heard(senders={"web": {MASTER: sender}}))
        case = case_of(CONF % ("virtual_ipaddress_excluded {\n192.0.2.12\n}", "192.0.2.10\n192.0.2.11"), host)
        return [str(found.vip.address.ip) for found in asking.ask_vips(case).answers]

    assert tested("192.0.2.10") == ["192.0.2.10", "192.0.2.12"], "no master advertises an excluded address"
    assert tested("192.0.2.10", "192.0.2.11") == tested() == ["192.0.2.10", "192.0.2.11", "192.0.2.12"]


@pytest.mark.parametrize(
    ("more", "is_master", "severity"),
    [
        ("", False, Severity.WARNING),
        ("virtual_rules {\nto 192.0.2.0/24 table 7\n}", False, Severity.NOTICE),
        ("virtual_routes {\n192.0.2.0/24 dev eth0 table 52\n}", False, Severity.NOTICE),
        ("virtual_rules {\nto 192.0.2.0/24 table 7\n}", True, Severity.WARNING),
    ],
)
def test_a_takeover_may_correct_the_route_to_neighbors(more: str, severity: Severity, *, is_master: bool) -> None:
    eth0 = HOST.devices["eth0"]
    if is_master:
        eth0 = replace(eth0, addresses=(*eth0.addresses, ip_interface("192.0.2.10/24")))
    host = replace(HOST, devices={"eth0": eth0}, route_from=lambda source, client: Route(device="wg0", table=52))
    assert [problem.severity for problem in neighbor_routes(case_of(CONF % (more, "192.0.2.10/24"), host))] == [
        severity
    ]


def test_no_accept_explains_silence() -> None:
    case = case_of(CONF % ("version 3\nno_accept", "192.0.2.10/24"), HOST)
    (problem,) = failures(case, Seen((answer(PortAnswer(HTTP, Result.SILENT)),)))
    assert problem.effect == "web drops packets to its VIPs"


def test_a_takeover_is_no_comfort_beside_a_problem() -> None:
    problem = [finding("firewall", "the firewall drops TCP port 80")]
    assert render(problem, "192.0.2.10", SUCCESSOR).startswith("# One problem must be corrected.\n")
    nobody = Successor(None, "Nobody would take over")
    assert render(problem, "192.0.2.10", nobody).startswith("# One problem must be corrected. Nobody would take over.")


def test_a_symptom_is_no_second_problem() -> None:
    fault, other = finding("tracker", "This machine cannot have it"), finding("tracker", "x", machine="192.0.2.1")
    dead = finding("service-down", "haproxy does not run", "no clients")
    assert with_causes([fault, other], [dead]) == [replace(dead, effect="this machine cannot have it"), other]
    assert with_causes([fault], []) == [fault]
    assert list(without_symptoms([finding("no-master", "x"), finding("ports", "x")], [dead])) == []
    refused = finding("port-refused", "refused", machine="192.0.2.1")
    assert list(without_symptoms([refused], [other])) == []
    assert list(without_symptoms([refused], [fault, dead, replace(other, severity=Severity.NOTICE)])) == [refused]

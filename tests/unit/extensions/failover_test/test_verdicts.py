"""The verdicts of `pyvrrp failover --test`: of a packet, of a port, of the whole test, and about the way back."""

from __future__ import annotations

from collections.abc import Container
from dataclasses import replace
from ipaddress import ip_address, ip_interface
from typing import Any
from unittest.mock import AsyncMock, Mock

import pytest

from pyvrrp.config import load
from pyvrrp.core.lvs.ipvs_table import Destination, Service, Table
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.extensions.failover.way_back import new_problem
from pyvrrp.extensions.failover_test.testing import FailoverTest
from pyvrrp.extensions.failover_test.verdicts import CheckOutcome, add_untested_data, conclude
from pyvrrp.extensions.local_services import port_survey as failover_ports
from pyvrrp.extensions.local_services.port_survey import Observed
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.failover_report import Ending, PortRow, Report, Verdict
from pyvrrp.reachability.answers import Port, PortAnswer, Reaction, Result, Vip
from pyvrrp.reachability.direct import _Probe
from pyvrrp.reachability.sockets import Datagrams
from pyvrrp.site.vips import VipMaker
from pyvrrp.wire import probes
from pyvrrp.wire.probes import ACK, RST, SYN, Segment, Unreachable
from tests.unit.config.helpers.files import source

HERE, OTHER, VIP = (ip_address(f"192.0.2.{number}") for number in (1, 2, 100))
WEB, DNS, NTP, SIP = Port(80), Port(53, "udp"), Port(123, "udp"), Port(5060, "udp")
BALANCED = Port(80, is_virtual_server=True)
PATH = probes.Path(b"\2" * 6, b"\4" * 6, HERE, VIP)
OURS = 61000


def make_probe(port: Port = WEB) -> _Probe:
    probe = _Probe(PATH, port)
    probe.sequence = 7
    return probe


def segment(flags: int, **changes: Any) -> Segment:
    reply = Segment(protocol=probes.TCP, source=VIP, target=HERE, source_port=80, target_port=OURS, acknowledged=8)
    return replace(reply, flags=flags, **changes)


OUR_SYN = segment(SYN, source=HERE, target=VIP, sequence=7)


@pytest.mark.parametrize(
    ("port", "packet", "text"),
    [
        (WEB, segment(SYN | ACK), "answers"),
        (WEB, segment(RST | ACK), "refused"),
        (WEB, segment(SYN | ACK, source=OTHER), "answers from 192.0.2.2"),
        (WEB, segment(SYN | ACK, acknowledged=9), "no answer"),
        (WEB, segment(SYN | ACK, target=OTHER), "no answer"),
        (WEB, segment(SYN | ACK, protocol=probes.UDP), "no answer"),
        (WEB, segment(RST), "no answer"),
        (WEB, Unreachable(VIP, is_port=True, original=OUR_SYN), "refused"),
        (WEB, Unreachable(OTHER, is_port=False, original=OUR_SYN), "no answer: rejected by 192.0.2.2"),
        (WEB, Unreachable(VIP, is_port=True, original=replace(OUR_SYN, target=OTHER)), "no answer"),
        (WEB, OUR_SYN, "no answer"),
        (BALANCED, OUR_SYN, "answers: forwarded to this machine"),
    ],
)
def test_a_packet(port: Port, packet: Segment | Unreachable, text: str) -> None:
    probe = make_probe(port)
    probe.received(packet)
    assert probe.answer.text == text


@pytest.mark.parametrize(("is_balanced", "flags"), [(False, [RST]), (True, [RST, ACK, RST, RST])])
def test_the_end_of_a_probe(is_balanced: bool, flags: list[int]) -> None:
    probe = make_probe()
    probe.received(segment(SYN | ACK, sequence=0xFFFFFFFE))
    sent: list[Any] = [probes.decode(frame) for frame in probe.last_frames(OURS, is_balanced=is_balanced)]
    assert [(packet.flags, packet.sequence) for packet in sent] == [(bits, 8) for bits in flags]
    assert {packet.acknowledged for packet in sent if packet.flags == ACK} <= {0xFFFFFFFF}


def test_datagrams() -> None:
    datagrams = Datagrams(DNS, VIP)
    first, second = (query[:2] + b"\x81\x85" + query[4:] for query in datagrams)
    assert datagrams.judge(first, VIP) == PortAnswer(DNS, Result.ANSWERED, rcode=5)
    assert datagrams.judge(second, VIP) == PortAnswer(DNS, Result.ANSWERED)
    assert datagrams.judge(first, OTHER) == PortAnswer(DNS, Result.OTHER_ADDRESS, sender=OTHER)
    assert datagrams.judge(b"noise", VIP) is None
    assert Datagrams(NTP, VIP).judge(b"", VIP) == PortAnswer(NTP, Result.ANSWERED)
    assert Datagrams(NTP, VIP).judge(b"", OTHER) is None


def test_any_response_of_a_sip_server_counts_and_silence_does_not() -> None:
    datagrams = Datagrams(SIP, VIP)
    (request,) = datagrams
    first_line, _, headers = request.partition(b"\r\n")
    assert first_line == b"OPTIONS sip:192.0.2.100 SIP/2.0"
    assert b"\r\nMax-Forwards: 0\r\n" in headers
    response = b"SIP/2.0 483 Too Many Hops\r\n" + headers
    assert datagrams.judge(response, VIP) == PortAnswer(SIP, Result.ANSWERED)
    assert datagrams.judge(response, OTHER) == PortAnswer(SIP, Result.OTHER_ADDRESS, sender=OTHER)
    assert datagrams.judge(request, VIP) is None
    assert Datagrams(SIP, VIP).judge(response, VIP) is None
    assert Observed(after=datagrams.silence).judge()[0] is Verdict.OPEN
    assert next(iter(Datagrams(SIP, ip_address("2001:db8::10")))).startswith(b"OPTIONS sip:[2001:db8::10] ")


YES, REFUSED, SILENT = (PortAnswer(WEB, result) for result in (Result.ANSWERED, Result.REFUSED, Result.SILENT))
NORMAL, CLOSES, HANGS = (replace(YES, reaction=kind) for kind in (Reaction.NORMAL, Reaction.CLOSES, Reaction.NONE))
NO_SERVER = replace(REFUSED, port=BALANCED)
RESOLVES, DENIES = (PortAnswer(DNS, Result.ANSWERED, rcode=code) for code in (0, 5))
WRONG_SOURCE = PortAnswer(DNS, Result.OTHER_ADDRESS, sender=OTHER)


@pytest.mark.parametrize(
    ("observed", "verdict"),
    [
        (Observed(before=YES, after=YES), Verdict.GOOD),
        (Observed(before=YES, after=REFUSED), Verdict.DEAD),
        (Observed(before=YES, after=SILENT), Verdict.HIDDEN),
        (Observed(before=RESOLVES, after=WRONG_SOURCE), Verdict.DEAD),
        (Observed(after=PortAnswer(NTP, Result.NOT_ASKED)), Verdict.OPEN),
        (Observed(after=PortAnswer(WEB, Result.NOT_ASKED)), Verdict.UNKNOWN),
        (Observed(from_backup=replace(WRONG_SOURCE, port=SIP), after=replace(WRONG_SOURCE, port=SIP)), Verdict.DEAD),
        # A tracked program has the port on the director's own address.
        (Observed(before=REFUSED, after=REFUSED, is_elsewhere=True), Verdict.IGNORED),
        (Observed(before=REFUSED, after=YES, is_elsewhere=True), Verdict.GOOD),
        (Observed(before=REFUSED, from_backup=YES, after=REFUSED, is_elsewhere=True), Verdict.DEAD),
        # A connected backup has tested the port before the handover.
        (Observed(before=YES, from_backup=YES, after=SILENT), Verdict.DEAD),
        (Observed(before=YES, from_backup=YES, after=REFUSED), Verdict.DEAD),
        (Observed(before=YES, from_backup=SILENT, after=SILENT), Verdict.IGNORED),
        (Observed(before=YES, from_backup=REFUSED, after=REFUSED), Verdict.IGNORED),
        (Observed(before=YES, from_backup=SILENT, after=REFUSED), Verdict.DEAD),
        (Observed(before=YES, from_backup=SILENT, after=SILENT, is_named=True), Verdict.HIDDEN),
        (Observed(before=YES, from_backup=SILENT, after=SILENT, on_new_master=REFUSED), Verdict.DEAD),
        (Observed(before=YES, from_backup=SILENT, after=SILENT, on_new_master=YES), Verdict.IGNORED),
        (Observed(before=YES, from_backup=NO_SERVER, after=NO_SERVER), Verdict.DEAD),
        # The port answers, but the program behaves differently.
        (Observed(before=NORMAL, after=NORMAL), Verdict.GOOD),
        (Observed(before=NORMAL, after=HANGS), Verdict.DEAD),
        (Observed(before=NORMAL, after=CLOSES), Verdict.HIDDEN),
        (Observed(before=NORMAL, from_backup=NORMAL, after=CLOSES), Verdict.DEAD),
        (Observed(before=NORMAL, from_backup=CLOSES, after=CLOSES), Verdict.GOOD),
        (Observed(before=HANGS, after=HANGS), Verdict.GOOD),
        (Observed(before=RESOLVES, after=DENIES), Verdict.DEAD),
        (Observed(before=RESOLVES, from_backup=DENIES, after=DENIES), Verdict.GOOD),
    ],
)
def test_a_port(observed: Observed, verdict: Verdict) -> None:
    assert observed.judge()[0] is verdict


@pytest.mark.parametrize(
    ("observed", "verdict"),
    [
        (Observed(before=REFUSED, after=REFUSED, is_named=True), Verdict.IGNORED),
        (Observed(before=REFUSED, after=REFUSED, is_named=True, is_pinned=True), Verdict.DEAD),
        (Observed(before=YES, after=SILENT, is_on_all_addresses=True), Verdict.IGNORED),
        (Observed(before=YES, after=REFUSED, is_on_all_addresses=True), Verdict.IGNORED),
        (Observed(before=YES, from_backup=YES, after=SILENT, is_on_all_addresses=True), Verdict.DEAD),
        (Observed(before=RESOLVES, after=WRONG_SOURCE, is_on_all_addresses=True), Verdict.DEAD),
        (Observed(before=WRONG_SOURCE, after=WRONG_SOURCE, is_on_all_addresses=True), Verdict.DEAD),
        (Observed(before=YES, after=SILENT), Verdict.HIDDEN),
    ],
)
def test_a_port_that_answers_in_another_network(observed: Observed, verdict: Verdict) -> None:
    assert observed.judge(answers_elsewhere=True, answers_on_other_device=True)[0] is verdict


@pytest.mark.parametrize(
    ("before", "is_kept"), [(RESOLVES, True), (WRONG_SOURCE, True), (PortAnswer(DNS, Result.SILENT), False)]
)
async def test_a_guessed_port_is_tested_if_any_address_answers(
    before: PortAnswer, is_kept: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    survey = guessed_dns()
    answer = Mock(vip=survey.vips[0], ports=[before])
    monkeypatch.setattr(failover_ports, "ask_in_child", AsyncMock(return_value=[answer]))
    await survey.ask_before()
    assert ((VIP, DNS) in survey.observed) == is_kept


@pytest.mark.parametrize(("from_backup", "found"), [(WRONG_SOURCE, [(VIP, DNS)]), (RESOLVES, []), (None, [])])
def test_only_a_backup_sees_the_wrong_source_of_this_director(from_backup: PortAnswer | None, found: list) -> None:
    survey = guessed_dns()
    survey.observed[VIP, DNS] = Observed(before=WRONG_SOURCE, from_backup=from_backup, after=RESOLVES)
    assert survey.wrong_sources == found


def guessed_dns() -> failover_ports.Survey:
    vip = Vip(address=ip_interface(VIP), device="eth0", interface="eth0", is_here=True, ports=(DNS,))
    return failover_ports.Survey(Config(), failover_ports._Found([vip], is_guessed=True), is_test=True)


def row(port: str, verdict: Verdict) -> PortRow:
    return PortRow(address=str(VIP), port=port, before="", after="", verdict=verdict)


ARP, GOOD, UNTESTED = row("", Verdict.GOOD), row("80/tcp", Verdict.GOOD), row("123/udp", Verdict.OPEN)
SUCCEEDS = CheckOutcome("")


@pytest.mark.parametrize(
    ("rows", "check", "ending", "words"),
    [
        ([ARP], None, Ending.PASSED, "no port was tested"),
        ([ARP, GOOD], None, Ending.PASSED, "answered on 192.0.2.100 80/tcp"),
        ([ARP, GOOD, UNTESTED], None, Ending.PASSED, "1 more port was not tested"),
        ([row("", Verdict.DEAD)], None, Ending.FAILED, "does not serve 192.0.2.100"),
        ([ARP, GOOD, row("443/tcp", Verdict.DEAD)], None, Ending.FAILED, "443/tcp"),
        ([ARP, GOOD, row("443/tcp", Verdict.HIDDEN)], None, Ending.FAILED, "443/tcp"),
        ([ARP, UNTESTED], None, Ending.INCONCLUSIVE, "none of the ports"),
        ([ARP, row("80/tcp", Verdict.UNKNOWN)], None, Ending.INCONCLUSIVE, "none of the ports"),
        ([ARP, row("80/tcp", Verdict.IGNORED)], None, Ending.INCONCLUSIVE, "none of the ports"),
        ([ARP, GOOD], SUCCEEDS, Ending.PASSED, "the check succeeded"),
        ([ARP, UNTESTED], SUCCEEDS, Ending.PASSED, "the check succeeded"),
        ([ARP, row("443/tcp", Verdict.DEAD)], SUCCEEDS, Ending.FAILED, "443/tcp"),
        ([ARP, GOOD], CheckOutcome("exit status 22"), Ending.FAILED, "the check failed (exit status 22)"),
        ([ARP, GOOD], CheckOutcome("", "it stayed here"), Ending.INCONCLUSIVE, "does not count: it stayed here"),
    ],
)
def test_the_whole_test(rows: list[PortRow], check: CheckOutcome | None, ending: Ending, words: str) -> None:
    report = conclude(Report(ending=Ending.INTERRUPTED, reason="", master=str(OTHER), rows=tuple(rows)), check)
    assert (report.ending, words in report.reason) == (ending, True), report.reason
    assert report.only_connected == (ending is Ending.PASSED and check is None and GOOD in rows)


@pytest.mark.parametrize("ending", Ending)
def test_only_a_passed_test_names_the_data_that_it_has_not_tested(ending: Ending) -> None:
    report = Report(ending=ending, reason="it took over")
    assert add_untested_data(report, []) == report
    addition = "; the data of shop and blog was not tested" if ending is Ending.PASSED else ""
    assert add_untested_data(report, ["shop", "blog"]).reason == f"it took over{addition}"


def test_a_firewall_mark_needs_a_port_or_a_check() -> None:
    report = Report(ending=Ending.INTERRUPTED, reason="", rows=(ARP,))
    assert conclude(report, None, has_unknown_ports=True).ending is Ending.INCONCLUSIVE
    assert conclude(report, SUCCEEDS, has_unknown_ports=True).ending is Ending.PASSED


def test_the_result_names_only_the_ports_that_were_partly_tested() -> None:
    rows = (ARP, GOOD, row("53/udp", Verdict.GOOD))
    report = Report(ending=Ending.INTERRUPTED, reason="", rows=rows)
    reason = conclude(report, None, partly_tested=[(VIP, DNS), (OTHER, WEB)]).reason
    assert reason.endswith("may not have reached every real server of 192.0.2.100 53/udp")


def state(*failures: str, weight: int = 0, **changes: Any) -> InstanceSnapshot:
    (empty,) = from_json(tuple[InstanceSnapshot, ...], [{"name": "web", "state": "BACKUP"}], lenient=True)
    trackers = tuple(InstanceTracker(kind="track_file", name="health", failure=failure) for failure in failures)
    return replace(empty, trackers=trackers, priority_sum=(("priority", 150), ("track_file", weight)), **changes)


@pytest.mark.parametrize(
    ("before", "now", "problem"),
    [
        (state(), state(), ""),
        (state(), state(name="renamed"), ""),
        (state(), state("is 1"), "track_file health is 1 here"),
        (state("is 1"), state("is 1"), ""),
        (state("is 1"), state("is 2"), "track_file health is 2 here"),
        (state("is 1", weight=-60), state(), ""),
        (state(), state(state="FAULT", faults=("interface down: eth0",)), "this director has a fault (eth0 is down)"),
        (state(), state(gives_way="the DHCP client failed"), "the DHCP client failed here"),
        (state(weight=50), state(weight=20), "a tracker has lowered the priority of this director"),
        (state(weight=50), state(gives_way="pyvrrp failover"), ""),
        (state(weight=50), state(effective_priority=255), ""),
    ],
)
def test_the_way_back(before: InstanceSnapshot, now: InstanceSnapshot, problem: str) -> None:
    assert new_problem([before], [now]) == problem


def test_a_port_fails_if_some_connections_get_no_answer() -> None:
    answer = PortAnswer(BALANCED, Result.ANSWERED, "2 of 4 connections got no answer", unanswered=2)
    verdict, note = Observed(after=answer).judge()
    assert verdict is Verdict.DEAD
    assert note.startswith("2 of 4 connections got no answer: a real server")


def test_a_later_round_does_not_hide_connections_without_an_answer() -> None:
    observed = Observed(after=PortAnswer(BALANCED, Result.ANSWERED), unanswered=3)
    assert observed.judge() == (Verdict.GOOD, "earlier in the test, 3 of the connections got no answer")


@pytest.mark.parametrize("is_nat", [True, False])
@pytest.mark.parametrize(("result", "unanswered"), [(Result.OTHER_ADDRESS, 0), (Result.ANSWERED, 2)])
def test_the_gateway_of_a_nat_server_is_named(result: Result, unanswered: int, is_nat: bool) -> None:
    port = replace(BALANCED, nat_servers=frozenset([OTHER] * is_nat))
    _, note = Observed(after=PortAnswer(port, result, sender=OTHER, unanswered=unanswered)).judge()
    assert ("default gateway" in note) == is_nat


@pytest.mark.parametrize("service", [f"{VIP} 80", "fwmark 7"])
@pytest.mark.parametrize(
    ("weights", "connections"), [([1], 0), ([1, 0], 0), ([1, 1], 4), ([100, 100, 100], 6), ([9, 1], 10), ([99, 1], 32)]
)
def test_each_real_server_gets_a_connection(service: str, weights: list[int], connections: int) -> None:
    assert probed_port({service: [f"weight {weight}" for weight in weights]}).connections == connections


@pytest.mark.parametrize("service", [f"{VIP} 80", "fwmark 7"])
@pytest.mark.parametrize(
    ("second", "connections"),
    [("uthreshold 10", 0), ("uthreshold 100", 5), ("uthreshold 9000", 32), ("uthreshold 10\nweight 0", 32)],
)
def test_the_lowest_uthreshold_limits_the_connections(service: str, second: str, connections: int) -> None:
    for more in ("lb_algo sh", "persistence_timeout 60"):
        port = probed_port({service: ["weight 99", second, "uthreshold 5000"]}, more)
        assert port.connections == connections
        assert ("uthreshold" if connections < 32 else "at most 32") in port.why_partial


@pytest.mark.parametrize("service", [f"{VIP} 80", "fwmark 7"])
@pytest.mark.parametrize(("limits", "connections"), [((15, 0, 0), 6), ((60, 60, 60), 6), ((15, 15, 0), 1)])
def test_other_servers_make_room_for_the_connections(service: str, limits: tuple[int, ...], connections: int) -> None:
    port = probed_port({service: [f"uthreshold {limit}" for limit in limits]})
    assert port.connections == connections
    assert bool(port.why_partial) == (connections < 6)


@pytest.mark.slow
@pytest.mark.parametrize(("down", "differing", "connections"), [((), (), 6), ((1, 2), (), 0), ((), (Mock(),), 0)])
async def test_only_servers_that_work_on_all_directors_make_room(
    monkeypatch: pytest.MonkeyPatch, down: tuple[int, ...], differing: tuple[Mock, ...], connections: int
) -> None:
    daemon, ask = Mock(), AsyncMock(side_effect=OSError("the first probe ends this test"))
    config = daemon.running.config = pools_config({f"{VIP} 80": ["uthreshold 15", "", ""]})
    daemon.services.link.other_directors = [Mock(servers=differing)]
    monkeypatch.setattr(failover_ports, "LinuxIpvs", lambda: Mock(table=lambda: ipvs_table(config, down)))
    monkeypatch.setattr(failover_ports, "ask_in_child", ask)
    instances = list(config.vrrp_instances)
    await FailoverTest(daemon, "web", instances, named=[(VIP, WEB)], timeout=None, check=None, drains=None).task
    (vip,) = ask.call_args.args[0]
    assert vip.ports[0].connections == connections


SERVER = ip_address("10.0.0.1")
WITH_OPS = replace(DNS, nat_servers=frozenset([SERVER]), ops_servers=frozenset([SERVER]))
UNTRANSLATED = PortAnswer(WITH_OPS, Result.OTHER_ADDRESS, sender=SERVER)
DROPPED = PortAnswer(WITH_OPS, Result.SILENT)
UNTESTED_HERE = PortAnswer(WITH_OPS, Result.NOT_ASKED)


@pytest.mark.parametrize(
    ("after", "from_backup", "words"),
    [
        (UNTRANSLATED, None, "clients drop it. Cause"),
        (UNTRANSLATED, UNTRANSLATED, "clients drop it. Cause"),
        (replace(UNTRANSLATED, result=Result.ANSWERED, unanswered=2), RESOLVES, "Cause"),
        (replace(UNTRANSLATED, sender=OTHER), None, "Possible cause"),  # masquerade
        (DROPPED, None, "possible cause"),
        (DROPPED, DROPPED, "either. Possible cause"),
        (replace(DROPPED, result=Result.ANSWERED, unanswered=2), None, "Possible cause"),
    ],
)
def test_ops_with_nat_is_named(after: PortAnswer, from_backup: PortAnswer | None, words: str) -> None:
    _, note = Observed(before=UNTESTED_HERE, from_backup=from_backup, after=after).judge()
    assert f"{words}: with `ops` and NAT" in note


@pytest.mark.parametrize(
    "observed",
    [
        Observed(after=PortAnswer(WITH_OPS, Result.ANSWERED)),  # source NAT of the answers
        Observed(after=UNTRANSLATED, from_backup=RESOLVES),
        Observed(after=PortAnswer(WITH_OPS, Result.REFUSED)),
        Observed(after=PortAnswer(replace(WITH_OPS, number=514), Result.NOT_ASKED)),
        Observed(after=replace(UNTRANSLATED, port=replace(WITH_OPS, protocol="tcp"))),  # a mark
    ],
)
def test_ops_is_not_blamed_for_other_results(observed: Observed) -> None:
    assert "`ops`" not in observed.judge()[1]


@pytest.mark.parametrize("service", [f"{VIP} 53", "fwmark 7"])
@pytest.mark.parametrize(
    ("settings", "servers"),
    [("ops", {SERVER}), ("", set()), ("ops\npersistence_timeout 9\npersistence_engine sip", set())],
)
def test_ops_affects_only_servers_with_nat(service: str, settings: str, servers: set[object]) -> None:
    config = pools_config({service: ["lvs_method NAT", "lvs_method DR"]}, settings, "UDP")
    (vip,) = VipMaker(config).vips(config.vrrp_instances[0], [(VIP, DNS)], is_here=False)
    assert vip.ports[0].ops_servers == servers


def test_an_untranslated_answer_counts_on_any_udp_port() -> None:
    datagrams = Datagrams(replace(WITH_OPS, number=123), VIP)
    assert datagrams.judge(b"", SERVER) == PortAnswer(NTP, Result.OTHER_ADDRESS, sender=SERVER)
    assert datagrams.judge(b"", OTHER) is None


def test_a_port_can_lead_to_the_mark_with_the_lowest_uthreshold() -> None:
    port = probed_port({"fwmark 7": ["uthreshold 10"], "fwmark 8": ["weight 9", "weight 1"]})
    assert port.connections == 0
    assert port.may_be_marked
    assert "uthreshold" in port.why_partial


def pools_config(pools: dict[str, list[str]], settings: str = "", protocol: str = "TCP") -> Config:
    """`pools`: the keywords of each real server, by virtual server."""
    text = f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 1\nvirtual_ipaddress {{\n{VIP}\n}}\n}}\n"
    for service, keywords in pools.items():
        servers = "".join(f"real_server 10.0.0.{n} 80 {{\n{more}\n}}\n" for n, more in enumerate(keywords, 1))
        text += f"virtual_server {service} {{\nprotocol {protocol}\nlb_kind DR\n{settings}\n{servers}}}\n"
    return load(source(text)).config


def ipvs_table(config: Config, down: Container[int] = ()) -> Table:
    """`down`: the positions of the real servers that have weight 0."""
    table = {}
    for pool in config.virtual_servers:
        servers = {
            place: Destination(
                endpoint=place,
                forwarding=0,
                weight=0 if n in down else real.weight,
                upper_threshold=real.upper_threshold,
            )
            for n, (place, real) in enumerate(pool.real_servers.places())
        }
        for key in pool.services():
            table[key] = Service(key=key, scheduler=pool.scheduler), servers
    return table


def probed_port(pools: dict[str, list[str]], settings: str = "") -> Port:
    config = pools_config(pools, settings)
    (vip,) = VipMaker(config, ipvs_table(config)).vips(config.vrrp_instances[0], [(VIP, WEB)], is_here=False)
    return vip.ports[0]

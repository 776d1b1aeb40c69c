"""Clients of a virtual server that get no answer."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from pyvrrp.core.lvs.ipvs_table import Destination, DestinationState, Service, ServiceState
from pyvrrp.core.lvs.snapshot import Traffic
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding
from pyvrrp.observe.summary_lvs import Clients, half_open
from pyvrrp.observe.verdicts import Verdict
from pyvrrp.time_units import MINUTE, SECOND
from pyvrrp.workers.checkers.server_probes import Probed
from pyvrrp.workers.checkers.unanswered_clients import UnansweredClients
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS

KEY = ServiceKey.of(Endpoint.parse("192.0.2.10:80"), Protocol.TCP)


@pytest.mark.parametrize(
    ("readings", "is_missing"),
    [
        ([(0, 100, 50), (10, 104, 50)], True),
        ([(0, 100, 50), (10, 103, 50)], False),  # the last packets of a connection
        ([(0, 100, 50), (2, 104, 50)], False),
        ([(0, 100, 50), (10, 104, 51)], False),
        ([(0, 100, 50), (10, 104, 50), (20, 110, 52)], False),
        ([(0, 100, 50), (10, 104, 50), (60, 104, 50)], True),
        ([(0, 100, 50), (10, 104, 50), (200, 104, 50)], False),  # no client has asked for a long time
        ([(0, 100, 50), (10, 5, 0)], False),  # the service is new
    ],
)
def test_packets_that_only_come_in(readings: list[tuple[int, int, int]], is_missing: bool) -> None:
    answers = UnansweredClients(lambda key: True)
    for second, received, sent in readings:
        state = ServiceState(
            service=Service(key=KEY, scheduler="rr"), traffic=Traffic(in_packets=received, out_packets=sent)
        )
        *_, found = answers.for_status()({KEY: (state, {})}, second * SECOND)
    assert (found[KEY][0].unanswered is not None) == is_missing
    assert (KEY in answers.missing) == is_missing


@pytest.mark.parametrize(
    ("states", "is_missing"),
    [
        (3 * ["SYN_RECV"], True),
        (2 * ["SYN_RECV"], False),
        ([*3 * ["SYN_RECV"], "CLOSE"], False),  # the latest client was answered
        ([*3 * ["SYN_RECV"], "TIME_WAIT"], True),  # an earlier one was
        (9 * ["ESTABLISHED"], False),
    ],
)
def test_connections_that_nobody_answers_with_direct_routing(
    states: list[str], is_missing: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    flow = ["TCP", "C6336464", "9C40", "C000020A", "0050", "0A000001", "0050"]
    fake_connections(monkeypatch, [[*flow, state, "9"] for state in states])
    service = ServiceState(service=Service(key=KEY, scheduler="rr"), traffic=Traffic(in_packets=9))
    server = Destination(endpoint=Endpoint.parse("10.0.0.1:80"), forwarding=Forwarding.DR, weight=1)
    active = sum(state in ("SYN_RECV", "ESTABLISHED") for state in states)
    destinations = {server.endpoint: DestinationState(server, active, len(states) - active)}
    *_, found = UnansweredClients(lambda key: False).for_status()({KEY: (service, destinations)}, SECOND)
    assert (found[KEY][0].unanswered is not None) == is_missing


@pytest.mark.parametrize("key", [KEY, ServiceKey(KEY.family, None, None, 7)], ids=["address", "mark"])
@pytest.mark.parametrize(
    ("clients", "probed", "is_alarm"),
    [
        pytest.param(1, Probed(answering=2), False, id="port scan"),
        pytest.param(9, Probed(answering=2), False, id="several scanners"),
        pytest.param(1, Probed(is_running=True), False, id="no result yet"),
        pytest.param(1, Probed(answering=1, failing=1), True, id="a server lacks the VIP"),
        pytest.param(1, Probed(failing=2, is_running=True), True, id="the last result counts"),
        pytest.param(1, Probed(), True, id="no server can be asked"),
        pytest.param(10, Probed(answering=2), True, id="no route back"),
    ],
)
def test_a_probe_confirms_unfinished_handshakes(
    key: ServiceKey, clients: int, probed: Probed, is_alarm: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    flow = ["9C40", "C000020A", "0050", "0A000002", "0050", "SYN_RECV", "9"]
    fake_connections(monkeypatch, [["TCP", f"C63364{number % clients:02X}", *flow] for number in range(30)])
    other, suspect = (
        Destination(endpoint=Endpoint.parse(f"10.0.0.{number}:80"), forwarding=Forwarding.DR, weight=1)
        for number in (1, 2)
    )
    destinations = {server.endpoint: DestinationState(server, 15) for server in (other, suspect)}
    service, probe = ServiceState(service=Service(key=key, scheduler="rr"), traffic=Traffic()), Mock()
    probe.return_value = probed
    *_, found = UnansweredClients(lambda _: False, probe).for_status()({key: (service, destinations)}, SECOND)
    state = found[key][0]
    assert (state.unanswered, state.half_open_since) == ((SECOND, None) if is_alarm else (None, SECOND))
    if clients < 10:
        probe.assert_called_once_with(Protocol.TCP, KEY.endpoint, [suspect, other], SECOND)
        assert state.is_probing == probed.is_running


@pytest.mark.parametrize(("minutes", "verdict"), [(1, Verdict.OK), (6, Verdict.WARNING)])
def test_unfinished_handshakes_cause_a_warning_if_they_last(minutes: int, verdict: Verdict) -> None:
    service = replace(EXAMPLE_STATUS.virtual_servers[0], half_open_since=EXAMPLE_STATUS.taken - minutes * MINUTE)
    status = replace(EXAMPLE_STATUS, vrrp=None, lvs=replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,)))
    assert [sentence.verdict for sentence in half_open(status, Clients(status))] == [verdict]


@pytest.mark.parametrize("is_nat", [True, False])
@pytest.mark.parametrize(
    ("real", "state", "is_missing"),
    [("", "", False), ("0A000001", "SYN_RECV", True), ("0A000001", "FIN_WAIT", False), ("0A000002", "SYN_RECV", False)],
    ids=["only UDP", "TCP waits", "TCP is served", "another pool waits"],
)
def test_a_mark_counts_only_tcp_clients(
    real: str, state: str, is_missing: bool, is_nat: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    row = ["TCP", "C6336464", "9C40", "C000020A", "0050", real, "0050", state, "50"]
    fake_connections(monkeypatch, [row] * 3 if real else [])
    answers, key = UnansweredClients(lambda key: is_nat), ServiceKey(KEY.family, None, None, 7)
    server = Destination(endpoint=Endpoint.parse("10.0.0.1:80"), forwarding=Forwarding.NAT, weight=1)
    for second in (0, 10):
        service = ServiceState(service=Service(key=key, scheduler="rr"), traffic=Traffic(in_packets=second))
        *_, found = answers.for_status()(
            {key: (service, {server.endpoint: DestinationState(server, 3)})}, second * SECOND
        )
    assert (found[key][0].unanswered is not None) == is_missing


def test_other_services_have_no_answers_to_count() -> None:
    direct, udp = UnansweredClients(lambda key: False), UnansweredClients(lambda key: True)
    for second in (0, 10):
        direct.observe(KEY, 100 * second, 0, second * SECOND)
        udp.observe(ServiceKey.of(Endpoint.parse("192.0.2.10:53"), Protocol.UDP), 100 * second, 0, second * SECOND)
    assert not direct.missing
    assert not udp.missing

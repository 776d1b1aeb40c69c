"""A real server that gets connections and sends nothing back."""

from __future__ import annotations

import pytest

from pyvrrp.core.lvs.ipvs_table import Destination, DestinationState
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol, ServiceKey
from pyvrrp.model.real_server import Forwarding
from pyvrrp.time_units import SECOND
from pyvrrp.workers.checkers.silent_servers import SilentServers

SERVER = Endpoint.parse("[fd00::21]:80")
FALLS_SILENT = [(0, 10, 50), (10, 13, 50), (20, 13, 50)]
"""Each reading has the second, the number of connections, and the number of packets to clients."""


def is_silent(readings, protocol=Protocol.TCP, forwarding=Forwarding.NAT, weight=1, packets_each=5) -> bool:
    servers = SilentServers()
    key = ServiceKey.of(Endpoint.parse("[fd00::10]:80"), protocol)
    destination = Destination(endpoint=SERVER, forwarding=forwarding, weight=weight)
    for second, count, sent in readings:
        state = DestinationState(destination, connections=count, in_packets=count * packets_each, out_packets=sent)
        found = servers.find(key, {SERVER: state}, second * SECOND)
    return found == (SERVER,)


@pytest.mark.parametrize(
    ("readings", "expected"),
    [
        pytest.param(FALLS_SILENT, True, id="falls silent"),
        pytest.param([*FALLS_SILENT, (9000, 13, 50)], True, id="no further client"),
        pytest.param([(0, 3, 0), (10, 3, 0)], True, id="has never answered"),
        pytest.param([*FALLS_SILENT, (30, 14, 51)], False, id="answers again"),
        pytest.param([*FALLS_SILENT, (30, 1, 0)], False, id="new counters"),
        pytest.param([(0, 10, 50), (10, 12, 50), (20, 12, 50)], False, id="few clients"),
        pytest.param([(0, 10, 50), (60, 99, 50), (61, 99, 50)], False, id="the answers are on their way"),
    ],
)
def test_counters(readings, expected: bool) -> None:
    assert is_silent(readings) == expected


@pytest.mark.parametrize(
    "setting", [{"protocol": Protocol.UDP}, {"forwarding": Forwarding.DR}, {"weight": 0}, {"packets_each": 0}], ids=str
)
def test_a_server_that_need_not_answer(setting) -> None:
    assert not is_silent(FALLS_SILENT, **setting)

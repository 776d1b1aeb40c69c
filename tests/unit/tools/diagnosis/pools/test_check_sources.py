"""`pyvrrp check` finds an IPv6 VIP from which the master would check real servers that have it too."""

from __future__ import annotations

import pytest

from pyvrrp.errors import Severity
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web


def notices(vip: str = "fd00::10/64", method: str = "DR", server: str = "fd00::21", check: str = "") -> list[Severity]:
    real = f"real_server {server} 80 {{\nTCP_CHECK {{\n{check}\n}}\n}}"
    pool = f"virtual_server fd00::10 80 {{\nlb_algo rr\nlb_kind {method}\nprotocol TCP\n{real}\n}}\n"
    found = examine(pool + web(more=f"virtual_ipaddress_excluded {{\n{vip}\n}}"), HOST, EXAMINATIONS)
    return [problem.severity for problem in found if "health checks from the VIP" in problem.message]


@pytest.mark.parametrize("method", ["DR", "TUN"])
def test_a_vip_in_the_network_of_its_servers_gets_a_notice(method: str) -> None:
    assert notices(method=method) == [Severity.NOTICE]


@pytest.mark.parametrize(
    "change",
    [
        {"vip": "fd00::10/64 preferred_lft 0"},
        {"vip": "fd00::10/128"},
        {"vip": "fd00::11/64"},
        {"method": "NAT"},
        {"server": "fd01::21"},
        {"check": "bindto fd00::1"},
    ],
)
def test_other_sites_get_none(change: dict[str, str]) -> None:
    assert notices(**change) == []

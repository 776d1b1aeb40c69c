"""A client in the network of the NAT servers gets no answer, while others are served."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.kernel.lvs.ipvs_clients import spell
from pyvrrp.tools.diagnosis.pools.pool_nat import clients_beside_servers
from tests.unit.kernel.helpers.connection_table import fake_connections
from tests.unit.tools.diagnosis.helpers.pool_directors import DR, NAT, director, in_version, names

RULE = "POSTROUTING -s 10.0.0.0/24 -m ipvs --vaddr 192.0.2.10 -j SNAT --to-source 10.0.0.254"


def let_wait(monkeypatch: pytest.MonkeyPatch, client: str, version: int = 4, expires: int = 50) -> None:
    addresses = client, "192.0.2.99", "192.0.2.10", "10.0.0.5"
    waiting, served, vip, real = (spell(ip_address(in_version(address, version))) for address in addresses)
    rows = [
        ["TCP", waiting, "9C40", vip, "0050", real, "0050", "SYN_RECV", str(expires)],
        ["TCP", served, "9C40", vip, "0050", real, "0050", "TIME_WAIT", "119"],
    ]
    fake_connections(monkeypatch, rows)


@pytest.mark.parametrize("version", [4, 6])
def test_it_is_named_with_the_cure(version: int, monkeypatch: pytest.MonkeyPatch) -> None:
    let_wait(monkeypatch, "10.0.0.99", version)
    (found,) = clients_beside_servers(director(NAT, "", version=version, is_master=True))
    assert in_version("10.0.0.99", version) in found.message
    assert in_version(RULE.partition(" -m ")[2], version) in found.command
    assert "net.ipv4.vs.conntrack=1" in found.command
    assert names([found]) == "(nat-neighbor)"


@pytest.mark.parametrize(
    ("client", "expires", "conf", "rules", "is_master"),
    [
        pytest.param("192.0.2.98", 50, NAT, "", True, id="another network"),
        pytest.param("10.0.0.99", 59, NAT, "", True, id="the answer is on its way"),
        pytest.param("10.0.0.99", 50, DR, "", True, id="DR"),
        pytest.param("10.0.0.99", 50, NAT, f"nat {RULE}", True, id="cured"),
        pytest.param("10.0.0.99", 50, NAT, "", False, id="backup"),
    ],
)
def test_other_half_open_connections_do_not_count(
    client: str, expires: int, conf: str, rules: str, is_master: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    let_wait(monkeypatch, client, expires=expires)
    assert names(clients_beside_servers(director(conf, rules, 1, is_master=is_master))) == ""

"""Which ports of a VIP a drain forwards."""

from __future__ import annotations

from ipaddress import ip_address, ip_interface, ip_network
from pathlib import Path

import pytest

from pyvrrp.api import read_config
from pyvrrp.core.drain.messages import Service
from pyvrrp.core.drain.ports import balanced_ports, local_ports, required_ports
from pyvrrp.core.drain.routes import MasterRouting, RouteEntry
from pyvrrp.extensions.director_drain import clients, survey
from pyvrrp.extensions.director_drain.survey import check_instances, drained_addresses
from pyvrrp.kernel.netfilter.conntrack import Conntrack
from pyvrrp.kernel.sockets.listeners import Listener, Sockets
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError
from tests.unit.kernel.helpers.connection_table import fake_connections


def config(tmp_path: Path, text: str) -> Config:
    (tmp_path / "keepalived.conf").write_text(text)
    return read_config(tmp_path / "keepalived.conf")


def instance(more: str = "", vips: str = "192.0.2.10") -> str:
    return f"vrrp_instance web {{\ninterface eth0\nvirtual_router_id 1\n{more}\nvirtual_ipaddress {{\n{vips}\n}}\n}}\n"


@pytest.mark.parametrize(
    ("facts", "ports"),
    [
        ({"listening": [443, 80, 80]}, (80, 443)),
        ({"connected": [80]}, (80,)),  # a soft stop has closed the listening socket
        ({"listening": [80, 8080], "translated": [8080]}, (80,)),  # NAT to another machine
        ({"listening": [80], "translated": [80], "connected": [80]}, (80,)),  # NAT for some clients only
        ({"listening": [22, 80], "balanced": [80]}, (22,)),
        ({"listening": [22, 80], "balanced": [0]}, ()),
        ({"translated": [25]}, ()),
    ],
)
def test_only_ports_of_local_programs(facts: dict[str, list[int]], ports: tuple[int, ...]) -> None:
    assert local_ports(**{"listening": [], "connected": [], "translated": [], "balanced": [], **facts}) == ports


def test_only_listening_ports_with_open_connections_are_required() -> None:
    assert required_ports(on_wildcard=[22, 80, 80, 40000], in_use={80, 443, 40000}, ephemeral=32768) == (80,)


@pytest.mark.parametrize(
    ("address", "text", "closed"),
    [
        ("0.0.0.0", instance(), ""),
        ("::", instance(), ""),
        ("192.0.2.10", instance(), ""),
        ("127.0.0.1", instance(), "TCP port 80 of 192.0.2.10"),
        ("127.0.0.1", instance('notify_master "/usr/bin/logger master"'), "TCP port 80 of 192.0.2.10"),
        ("127.0.0.1", instance('notify_master "/bin/systemctl start haproxy"'), ""),
        ("127.0.0.1", instance("run_unit haproxy.service"), ""),
        ("127.0.0.1", instance() + "virtual_server 192.0.2.10 80 {\nprotocol TCP\nreal_server 10.0.0.1 {\n}\n}", ""),
    ],
)
def test_closed_ports(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, address: str, text: str, closed: str) -> None:
    listener = Listener(protocol="tcp", address=ip_address(address), port=80)
    monkeypatch.setattr(survey, "read_sockets", lambda: Sockets({1: listener}, ()))
    service = Service(address="192.0.2.10", mac="02:00:00:00:00:01", ports=(22, 80), required=(80,))
    assert survey.find_closed_port(config(tmp_path, text), [service]) == closed


def test_balanced_ports_are_those_of_tcp(tmp_path: Path) -> None:
    servers = (("80", "TCP"), ("53", "UDP"))
    text = "".join(
        f"virtual_server 192.0.2.10 {port} {{\nprotocol {kind}\nreal_server 10.0.0.1 {port} {{\n}}\n}}\n"
        for port, kind in servers
    )
    assert balanced_ports(config(tmp_path, text)) == {ip_address("192.0.2.10"): {80}}


@pytest.mark.parametrize(
    ("table", "destination", "metric", "gateway", "is_lost"),
    [
        (254, "0.0.0.0/0", 0, "203.0.113.1", True),
        (254, "0.0.0.0/0", 100, "192.0.2.9", False),
        (254, "0.0.0.0/0", 100, "203.0.113.3", True),
        (7, "10.0.0.0/8", 50, "192.0.2.9", True),
        (7, "10.0.0.0/8", 0, "192.0.2.9", False),
        (254, "10.0.0.0/8", 50, "192.0.2.9", False),
        (254, "::/0", 1024, "fe80::1", True),
        (254, "::/0", 2000, "fe80::2", False),
        (254, "203.0.113.0/29", 0, None, True),
        (254, "192.0.2.0/24", 0, None, False),
    ],
)
def test_routes_that_only_the_master_has(
    tmp_path: Path, *, table: int, destination: str, metric: int, gateway: str | None, is_lost: bool
) -> None:
    routes = "default via 203.0.113.1\n10.0.0.0/8 via 192.0.2.9 metric 50 table 7\n::/0 via fe80::1 dev eth0"
    text = instance(f"virtual_routes {{\n{routes}\n}}", "192.0.2.10/24\n203.0.113.2/29")
    routing = MasterRouting.of(config(tmp_path, text).vrrp_instances, [ip_interface("192.0.2.1/24")])
    route = RouteEntry(table, ip_network(destination), metric, gateway and ip_address(gateway))
    assert routing.has_route(route) is is_lost


def test_the_scripts_of_a_handover_are_named_without_their_arguments(tmp_path: Path) -> None:
    text = instance('notify_master /bin/true\nnotify_backup "/bin/false secret"\nrun_unit haproxy.service')
    found = config(tmp_path, text)
    assert survey.backup_actions(found, found.vrrp_instances) == (
        ("run_unit", "haproxy.service"),
        ("notify_backup", "/bin/false"),
    )


def test_connections_of_ipvs_stay_with_the_new_master(monkeypatch: pytest.MonkeyPatch) -> None:
    six = "2001:0db8:0000:0000:0000:0000:0000:00"
    lines = [
        "TCP C0000232 D431 C000020A 0050 0A000001 0050 ESTABLISHED 899",
        "UDP C0000232 D431 C000020A 0035 0A000001 0035 UDP 299",
        "TCP C0000232 D431 C000020B 0050 0A000001 0050 ESTABLISHED 899",
        f"TCP {six}32 D431 {six}0a 01BB {six}01 01BB ESTABLISHED 899",
    ]
    fake_connections(monkeypatch, map(str.split, lines))
    monkeypatch.setattr(Conntrack, "read_translated", lambda *_, **__: [])
    monkeypatch.setattr(clients, "read_tcp_sockets", lambda _: [])
    flows = clients.read_flows({ip_address("192.0.2.10"): [53, 80], ip_address("2001:db8::a"): [443]})
    assert [" ".join(map(str, flow)) for flow in flows] == [
        "192.0.2.50 54321 192.0.2.10 80",
        "2001:db8::32 54321 2001:db8::a 443",
    ]


def test_link_local_vips_are_not_drained(tmp_path: Path) -> None:
    instances = config(tmp_path, instance("version 3", "fe80::a\n2001:db8::a")).vrrp_instances
    assert drained_addresses(instances) == {"2001:db8::a"}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (instance("cloud aws\nunicast_peer {\n192.0.2.2\n}"), "are in a cloud"),
        (instance("keep_connections\ndhcp_address eth1 52:54:00:12:34:56"), "has dhcp_address"),
        (instance("priority 255"), "has priority 255"),
        (instance("no_accept"), "has no_accept"),
        (instance("version 3", "fe80::a"), "only link-local ones"),
    ],
)
def test_refused_configurations(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(BadRequestError, match=cause):
        check_instances(config(tmp_path, text).vrrp_instances)

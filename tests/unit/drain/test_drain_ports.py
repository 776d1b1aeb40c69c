"""Which ports of a VIP a drain forwards."""

from __future__ import annotations

from ipaddress import ip_address
from pathlib import Path

import pytest

from pyvrrp.api import read_config
from pyvrrp.core.drain.ports import balanced_ports, local_ports
from pyvrrp.daemon.drain.survey import check_instances, drained_addresses
from pyvrrp.model.config import Config
from pyvrrp.observe.control import BadRequestError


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
        ({"listening": [80, 8080], "translated": [8080]}, (80,)),  # the published port of a container
        ({"listening": [80], "translated": [80], "connected": [80]}, (80,)),  # NAT for some clients only
        ({"listening": [22, 80], "balanced": [80]}, (22,)),
        ({"listening": [22, 80], "balanced": [0]}, ()),
        ({"translated": [25]}, ()),
    ],
)
def test_only_ports_of_local_programs(facts: dict[str, list[int]], ports: tuple[int, ...]) -> None:
    assert local_ports(**{"listening": [], "connected": [], "translated": [], "balanced": [], **facts}) == ports


def test_balanced_ports_are_those_of_tcp(tmp_path: Path) -> None:
    servers = (("80", "TCP"), ("53", "UDP"))
    text = "".join(
        f"virtual_server 192.0.2.10 {port} {{\nprotocol {kind}\nreal_server 10.0.0.1 {port} {{\n}}\n}}\n"
        for port, kind in servers
    )
    assert balanced_ports(config(tmp_path, text)) == {ip_address("192.0.2.10"): {80}}


def test_link_local_vips_are_not_drained(tmp_path: Path) -> None:
    instances = config(tmp_path, instance("version 3", "fe80::a\n2001:db8::a")).vrrp_instances
    assert drained_addresses(instances) == {"2001:db8::a"}


@pytest.mark.parametrize(
    ("text", "cause"),
    [
        (instance("cloud aws\nunicast_peer {\n192.0.2.2\n}"), "are in a cloud"),
        (instance("priority 255"), "has priority 255"),
        (instance("no_accept"), "has no_accept"),
        (instance("version 3", "fe80::a"), "only link-local ones"),
    ],
)
def test_refused_configurations(tmp_path: Path, text: str, cause: str) -> None:
    with pytest.raises(BadRequestError, match=cause):
        check_instances(config(tmp_path, text).vrrp_instances)

"""`pyvrrp init` for a web site: its name, and a virtual server for each service."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.model.checkers import BY_CLASS
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.tools.init.options import parse_site_name
from pyvrrp.tools.init.port_groups import group_ports
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.config.helpers.files import source

NAME = "www.example.com"
NAMED = f"--virtualhost {NAME}"


def servers(*ports: int | str, network: str = "192.0.2") -> str:
    return " ".join(f"--server {network}.{machine}:{port}" for machine in (21, 22) for port in ports)


def groups(machines: str, vip_ports: list[int]) -> dict[int, tuple[int, ...]]:
    """`machines`: the last number of each address, and its port."""
    endpoints = [Endpoint.parse(f"192.0.2.{text}") for text in machines.split()]
    return {group.vip_port: group.server_ports for group in group_ports(endpoints, vip_ports)}


def read_pools(path: Path) -> dict[int, VirtualServer]:
    loaded = load(source(path.read_text()))
    assert loaded.problems == ()
    return {virtual.key.endpoint.port: virtual for virtual in loaded.config.virtual_servers}


def write(folder: Path, arguments: str) -> tuple[dict[int, VirtualServer], str]:
    """Return the virtual servers by their ports, and the output in one line."""
    done = init(folder / "a", folder / "b", *VIP, *arguments.split())
    assert done.exit_code == 0, done.stderr
    return read_pools(folder / "a"), " ".join(done.stdout.split())


def check_keyword(virtual: VirtualServer) -> str:
    (keyword,) = {BY_CLASS[type(check)].keyword for real in virtual.real_servers for check in real.checkers}
    return keyword


def requested_names(virtual: VirtualServer) -> set[tuple[str | None, str | None]]:
    """The Host header and the SNI of the checks."""
    return {(url.host, url.server_name) for real in virtual.real_servers for url in real.checkers[0].urls}


@pytest.mark.parametrize(
    ("server_ports", "vip_ports", "expected"),
    [
        ([80, 443, 80, 443], [], {80: (80,), 443: (443,)}),
        ([25, 993], [], {25: (25,), 993: (993,)}),
        ([25, 465, 587], [], {25: (25,), 465: (465,), 587: (587,)}),
        ([1812, 1813], [], {1812: (1812,), 1813: (1813,)}),
        ([9000, 9001], [], {9000: (9000,), 9001: (9001,)}),
        ([6447, 6446], [], {6447: (6447,), 6446: (6446,)}),
        ([9000, 9001], [9000, 9001], {9000: (9000,), 9001: (9001,)}),
        ([9000, 9001], [9001, 9000], {9000: (9000,), 9001: (9001,)}),
        ([6446, 6447], [3306, 3307], {3306: (6446,), 3307: (6447,)}),
        ([8080, 8081], [8080], {8080: (8080, 8081)}),
        ([8081, 8080], [80], {80: (8081, 8080)}),
        ([80, 8080], [], {80: (80,), 8080: (8080,)}),
        ([443, 2222], [], {443: (443,), 2222: (2222,)}),
        ([6443, 9345], [], {6443: (6443,), 9345: (9345,)}),
        ([9000, 80], [80, 9000], {9000: (9000,), 80: (80,)}),
        ([7000, 7100], [], {7000: (7000,), 7100: (7100,)}),
        ([8443, 2222], [443, 2222], {443: (8443,), 2222: (2222,)}),
        ([8000, 8008, 8016, 8024], [80], {80: (8000, 8008, 8016, 8024)}),
        ([80, 443], [80, 80], {80: (80, 443)}),
        ([53, 5353], [], {53: (53,), 5353: (5353,)}),
        ([80, 443, 7000], [], {80: (80,), 443: (443,), 7000: (7000,)}),
        ([8080, 8081, 8443, 8444], [80, 80, 443, 443], {80: (8080, 8081), 443: (8443, 8444)}),
        ([7000, 443, 8080], [7, 443, 80], {7: (7000,), 443: (443,), 80: (8080,)}),
        ([80, 443], [8443, 80], {80: (80,), 8443: (443,)}),
        ([8001, 8002], [80, 80], {80: (8001, 8002)}),
        ([80], [443], {443: (80,)}),
        ([80, 9443], [], {80: (80,), 9443: (9443,)}),
        ([30080, 30443], [80, 443], {80: (30080,), 443: (30443,)}),
        ([8080, 9443, 9444], [80, 443, 443], {80: (8080,), 443: (9443, 9444)}),
        ([5060, 5080], [5060], {5060: (5060, 5080)}),
    ],
)
def test_machines_that_have_all_ports(
    server_ports: list[int], vip_ports: list[int], expected: dict[int, tuple[int, ...]]
) -> None:
    machines = " ".join(f"{machine}:{port}" for machine in (21, 22) for port in server_ports)
    assert groups(machines, vip_ports) == expected


@pytest.mark.parametrize(
    ("machines", "vip_ports", "expected"),
    [
        ("21:3128 22:8080", [3128], {3128: (3128, 8080)}),
        ("21:30080 22:31443", [80], {80: (30080, 31443)}),
        ("21:5000 22:5060", [7000], {7000: (5000, 5060)}),
        ("21:8080 21:8081 22:9200", [80], {80: (8080, 8081, 9200)}),
        ("21:80 22:8080", [80], {80: (80, 8080)}),
        ("21:53 22:5353", [53], {53: (53, 5353)}),
        ("21:7000 22:7100", [], {7000: (7000,), 7100: (7100,)}),
        ("21:80 22:25", [], {80: (80,), 25: (25,)}),
        ("21:30080 22:30443", [80, 443], {80: (30080,), 443: (30443,)}),
        ("21:80 21:443 22:8080 22:8443", [80, 443, 80, 443], {80: (80, 8080), 443: (443, 8443)}),
        ("21:80 21:443 22:80 22:2222", [], {80: (80,), 443: (443,), 2222: (2222,)}),
    ],
)
def test_machines_with_different_ports(
    machines: str, vip_ports: list[int], expected: dict[int, tuple[int, ...]]
) -> None:
    assert groups(machines, vip_ports) == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("method", "arguments"),
    [
        ("DR", servers(80, 443)),
        ("TUN", f"{servers(80, 443, network='10.0.0')} --method TUN"),
        ("NAT", f"{servers(80, 443, network='10.0.0')} --gateway 10.0.0.1/24"),
    ],
    ids=["DR", "TUN", "NAT"],
)
def test_a_named_site_on_both_ports(tmp_path: Path, method: str, arguments: str) -> None:
    pools, said = write(tmp_path, f"{arguments} {NAMED}")
    assert {port: check_keyword(pool) for port, pool in pools.items()} == {80: "HTTP_GET", 443: "SSL_GET"}
    for port, pool in pools.items():
        assert [(real.endpoint.port, real.forwarding.name) for real in pool.real_servers] == [(port, method)] * 2
        assert (f"--real-server 192.0.2.10:{port} " in said) == (method != "NAT")
    assert requested_names(pools[80]) == {(NAME, None)}
    assert requested_names(pools[443]) == {(NAME, NAME)}
    assert (tmp_path / "b").read_text().count("http_protocol 1.1") == 4
    assert said.count("On each real server") == 1
    assert "default site" not in said
    assert "redirect" not in said


@pytest.mark.slow
def test_all_pools_have_one_method(tmp_path: Path) -> None:
    pools, _ = write(tmp_path, "--server 192.0.2.21:80 --server 10.0.0.21:443")
    assert [pool.real_servers[0].forwarding.name for pool in pools.values()] == ["NAT", "NAT"]


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        (f"{servers(443, 25, 993)} {NAMED}", {443: "SSL_GET", 25: "SMTP_CHECK", 993: "TCP_CHECK"}),
        (f"{servers(80, 443, 7000)} {NAMED}", {80: "HTTP_GET", 443: "SSL_GET", 7000: "TCP_CHECK"}),
        (f"{servers(7000)} {NAMED}", {7000: "HTTP_GET"}),
        (f"{servers(9443)} {NAMED}", {9443: "SSL_GET"}),
        (f"{servers(80, 9443)} {NAMED}", {80: "HTTP_GET", 9443: "SSL_GET"}),
        (servers(80, 53), {80: "HTTP_GET", 53: "DNS_CHECK"}),
        (f"{servers(8080, 8443, network='10.0.0')} --port 80 --port 443", {80: "HTTP_GET", 443: "SSL_GET"}),
    ],
)
def test_each_pool_has_the_check_of_its_protocol(tmp_path: Path, arguments: str, expected: dict[int, str]) -> None:
    pools, _ = write(tmp_path, arguments)
    assert {port: check_keyword(pool) for port, pool in pools.items()} == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "note", "count"),
    [
        (servers(80, 443), "default site", 1),
        (servers(25), "default site", 0),
        (f"{servers(80)} {NAMED}", "a redirect to HTTPS passes", 1),
        ("--server 10.0.0.21:80 --port 443", "Directors do not end TLS", 1),
        ("--server 10.0.0.21:8443 --port 443", "TLS", 0),
        ("--server 10.0.0.21:443 --port 80", "Directors do not add TLS", 1),
        (servers(8080, 8081), "give them the same --port", 1),
        (f"{servers(8080, 8081, network='10.0.0')} --port 80", "ports 8080 and 8081 of the servers form one pool", 1),
        (servers(21, 80), "expire_nodest_conn", 0),
    ],
)
def test_notes(tmp_path: Path, arguments: str, note: str, count: int) -> None:
    _, said = write(tmp_path, arguments)
    assert said.count(note) == count


@pytest.mark.slow
@pytest.mark.parametrize(
    ("port", "last_answers", "name"),
    [(443, f"https://{NAME}/\n{NAME}\n", NAME), (443, "\n", None), (443, "", None), (25, "", None)],
)
def test_it_asks_for_the_name_last(tmp_path: Path, port: int, last_answers: str, name: str | None) -> None:
    """So a script that answers only the other questions keeps working."""
    answers = f"192.0.2.10/24\neth0\n\n\n\n{last_answers}"
    done = init(tmp_path / "a", *servers(port).split(), answers=answers)
    assert done.exit_code == 0, done.stderr
    assert ("Name of the web site" in done.stdout) == (port == 443)
    assert read_pools(tmp_path / "a")[port].virtualhost == name


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "message"),
    [
        (NAMED, "only the checks of web servers"),
        (f"{servers(993)} {NAMED}", "only the checks of web servers"),
        (f"{servers('7000/udp')} {NAMED}", "only the checks of web servers"),
        (f"{servers(80)} --port 443", "Directors do not end TLS"),
        (f"{servers(8080, 8081)} --port 8080", "the ports 8080 and 8081 would form one pool"),
        (f"{servers(80, 443)} --port 443", "the ports 80 and 443 are different services"),
        (f"{servers(80)} --port 80 --port 443", "unclear which servers belong to which port"),
        (f"{servers(8080, 8081, 8443)} --port 80 --port 443", "in this order: 8080, 8081 and 8443"),
        (f"{servers(8080, 8443)} --port 443 --port 80", "port 443 would lead to port 8080"),
        (f"{servers(30443, 30080)} --port 80 --port 443", "port 80 would lead to port 30443"),
    ],
)
def test_refusals(tmp_path: Path, arguments: str, message: str) -> None:
    refused = init(tmp_path / "a", *VIP, *arguments.split())
    assert refused.exit_code == 2
    assert message in " ".join(refused.stderr.split())
    assert list(tmp_path.iterdir()) == []


@pytest.mark.parametrize(
    "text", ["", "a b", "a\n}", "a#b", "$a", "*.example.com", "a..b", "a:443", "https://a", "bücher.example", "a" * 64]
)
def test_only_a_host_name_reaches_the_file(text: str) -> None:
    with pytest.raises(ValueError, match="write"):
        parse_site_name(text)


def test_a_name_is_written_as_a_browser_sends_it() -> None:
    assert parse_site_name("WWW.Example.com.") == NAME

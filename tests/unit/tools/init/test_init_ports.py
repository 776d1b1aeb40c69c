"""`pyvrrp init --server`: what it writes and says for each kind of service."""

from __future__ import annotations

from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.model.checkers import BY_CLASS
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.redispatch import why_not_withholding
from pyvrrp.time_units import SECOND
from pyvrrp.tools.diagnosis.pools.virtual_servers import useless_checks
from tests.unit.cli.helpers.commands import VIP, init
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST

DNS_UDP = "UDP DNS_CHECK fail_open"
DNS_TCP = "TCP DNS_CHECK inhibit fail_open"
OTHER_UDP = "UDP UDP_CHECK PING_CHECK"
OTHER_TCP = "TCP TCP_CHECK inhibit"
HTTPS = "TCP SSL_GET inhibit"
HTTP3 = "UDP UDP_CHECK SSL_GET"


def write(folder: Path, arguments: str) -> tuple[str, str]:
    """Return the file, and the output in one line. `arguments` follow `--server`."""
    vip = ("--interface", "eth0", "--vip", "fd00::10/64") if "[" in arguments else VIP
    done = init(folder / "a", folder / "b", *vip, "--server", *arguments.split())
    assert done.exit_code == 0, done.stderr
    return (folder / "a").read_text(), " ".join(done.stdout.split())


def pools(text: str) -> tuple[VirtualServer, ...]:
    loaded = load(source(text))
    assert loaded.problems == ()
    return loaded.config.virtual_servers


def summary(pool: VirtualServer) -> str:
    real = pool.real_servers[-1]
    words = [pool.key.protocol.name]
    words += [BY_CLASS[type(check)].keyword for check in real.checkers]
    if real.inhibit_on_failure:
        words.append("inhibit")
    if pool.fail_open:
        words.append("fail_open")
    if pool.persistence_timeout:
        words.append("persistent")
    return " ".join(words)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("192.0.2.21:53 --server 192.0.2.22:53", [DNS_UDP, DNS_TCP]),
        ("[fd00::21]:53", [DNS_UDP, DNS_TCP]),
        ("10.0.0.21:5353 --port 53", [DNS_UDP, DNS_TCP]),
        ("10.0.0.21:53 --port 5353", [DNS_UDP, DNS_TCP]),
        ("192.0.2.21:53/udp", [DNS_UDP]),
        ("192.0.2.21:53/tcp", [DNS_TCP]),
        ("192.0.2.21:514", [OTHER_TCP]),
        ("192.0.2.21:514/udp", [OTHER_UDP]),
        ("[fd00::21]:5140/UDP", [OTHER_UDP]),
        ("192.0.2.21:443/udp", [OTHER_UDP]),
        ("192.0.2.21:443 --server 192.0.2.21:443/udp", [HTTPS, HTTP3]),
        ("[fd00::21]:8443/udp --server [fd00::21]:8443/tcp", [HTTPS, HTTP3]),
        ("192.0.2.21:9443 --server 192.0.2.21:9443/udp --virtualhost shop.example", [HTTPS, HTTP3]),
        ("192.0.2.21:443 --server 192.0.2.22:443 --server 192.0.2.22:443/udp", [HTTPS, HTTP3]),
        ("192.0.2.21:443 --server 192.0.2.21:443/udp --server 192.0.2.23:443/udp", [HTTPS, OTHER_UDP]),
        ("192.0.2.21:443 --server 192.0.2.23:443/udp", [HTTPS, OTHER_UDP]),
        ("10.0.0.21:443 --server 10.0.0.21:1194/udp --port 443 --port 443", [HTTPS, OTHER_UDP]),
        ("192.0.2.21:443 --server 192.0.2.21:8443/udp", [HTTPS, OTHER_UDP]),
        ("192.0.2.21:514/tcp --server 192.0.2.21:514/udp", [OTHER_TCP, OTHER_UDP]),
        ("192.0.2.21:53/tcp --server 192.0.2.21:53/udp", [DNS_TCP, DNS_UDP]),
        ("192.0.2.21:21/udp", [OTHER_UDP]),
        ("192.0.2.21:80 --server 192.0.2.22:80/tcp", ["TCP HTTP_GET inhibit"]),
        ("10.0.0.21:5000 --port 5432", [OTHER_TCP]),
        ("10.0.0.21:4500 --port 80", ["TCP HTTP_GET inhibit"]),
        ("10.0.0.21:8125 --port 443", ["TCP SSL_GET inhibit"]),
        ("10.0.0.21:5060 --port 53", [DNS_UDP, DNS_TCP]),
        ("192.0.2.21:21", ["TCP TCP_CHECK persistent"]),
        ("10.0.0.21:21/tcp --method TUN", ["TCP TCP_CHECK persistent"]),
        ("10.0.0.21:21", [OTHER_TCP]),
    ],
)
def test_virtual_servers(tmp_path: Path, arguments: str, expected: list[str]) -> None:
    text, _ = write(tmp_path, arguments)
    assert [summary(pool) for pool in pools(text)] == expected


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "hint", "is_printed"),
    [
        ("192.0.2.21:53", "ADDRESS:53/udp", True),
        ("192.0.2.21:53/udp", "ADDRESS:53/udp", False),
        ("192.0.2.21:53/udp", "without recursion", True),
        ("192.0.2.21:123", "ADDRESS:123/udp", True),
        ("192.0.2.21:1812", "ADDRESS:1812/udp", True),
        ("10.0.0.21:5140 --port 514", "ADDRESS:5140/udp", True),
        ("192.0.2.21:514/tcp", "UDP", False),
        ("192.0.2.21:514/udp", "must allow ping", True),
        ("192.0.2.21:514/udp", "sends a datagram", True),
        ("192.0.2.21:443 --server 192.0.2.21:443/udp", "taken for HTTP/3 on 192.0.2.21,", True),
        ("192.0.2.21:443 --server 192.0.2.21:443/udp", "must allow ping", False),
        ("192.0.2.21:443 --server 192.0.2.21:443/udp", "The ports", False),
        ("192.0.2.21:443 --server 192.0.2.23:443/udp", "HTTP/3", False),
        ("192.0.2.21:3306", "max_connect_errors", True),
        ("10.0.0.21:3306 --port 3307", "max_connect_errors", True),
        ("192.0.2.21:21", "ports from 1024", True),
        ("10.0.0.21:21", "ip_vs_ftp", True),
        ("10.0.0.21:21 --port 2121", "option `ports`", True),
        ("192.0.2.21:69", "69/udp", False),  # IPVS does not forward the transfers of TFTP
    ],
)
def test_hints(tmp_path: Path, arguments: str, hint: str, is_printed: bool) -> None:
    _, said = write(tmp_path, arguments)
    assert (hint in said) is is_printed


@pytest.mark.parametrize("site", ["", "--virtualhost shop.example"])
@pytest.mark.parametrize("udp_port", [30443, 31443])
def test_http3_has_the_check_of_its_site(tmp_path: Path, site: str, udp_port: int) -> None:
    text, _ = write(tmp_path, f"10.0.0.21:30443 --server 10.0.0.21:{udp_port}/udp --port 443 {site}")
    tcp, udp = pools(text)
    assert udp.real_servers[0].endpoint.port == udp_port
    assert udp.real_servers[0].checkers[1:] == tcp.real_servers[0].checkers
    assert not examine(text, HOST, [useless_checks])


def test_both_blocks_for_dns_show_the_same_query(tmp_path: Path) -> None:
    text, _ = write(tmp_path, "192.0.2.21:53")
    udp, tcp = pools(text)
    assert udp.real_servers[0].checkers == tcp.real_servers[0].checkers
    assert " ".join(text.split()).count("type SOA name . #") == 2


@pytest.mark.parametrize(("port", "timeout"), [(25, 10), (587, 2)])
def test_a_mail_exchanger_may_delay_its_greeting(tmp_path: Path, port: int, timeout: int) -> None:
    text, _ = write(tmp_path, f"192.0.2.21:{port}")
    (check,) = pools(text)[0].real_servers[0].checkers
    assert check.connect.connect_timeout == timeout * SECOND


def test_a_udp_check_is_enough_beside_a_ping_of_the_same_machine(tmp_path: Path) -> None:
    text, _ = write(tmp_path, "192.0.2.21:514/udp")
    assert not examine(text, HOST, [useless_checks])
    pings_a_router = text.replace("PING_CHECK {", "PING_CHECK {\nconnect_ip 192.0.2.254")
    (notice,) = examine(pings_a_router, HOST, [useless_checks])
    assert notice.effect == "a server that is switched off counts as up"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("arguments", "expected"),
    [
        ("192.0.2.21:80 --server 192.0.2.22:80", [True]),
        ("[fd00::21]:5432 --server [fd00::22]:5432 --method TUN", [True]),
        ("192.0.2.21:53 --server 192.0.2.22:53", [False, True]),
        ("192.0.2.21:80", [False]),
        ("192.0.2.21:514/udp --server 192.0.2.22:514/udp", [False]),
        ("192.0.2.21:21 --server 192.0.2.22:21", [False]),
        ("10.0.0.21:21 --server 10.0.0.22:21 --port 80", [False]),
        ("10.0.0.21:2121 --server 10.0.0.22:2121 --port 21", [False]),
    ],
)
def test_redispatch_is_written_wherever_it_works(tmp_path: Path, arguments: str, expected: list[bool]) -> None:
    found = pools(write(tmp_path, arguments)[0])
    assert [pool.redispatch for pool in found] == expected
    assert [why_not_withholding(pool) is None for pool in found] == expected


@pytest.mark.slow
@pytest.mark.parametrize("method", ["DR", "TUN"])
def test_an_ipv6_vip_is_not_the_source_of_health_checks(tmp_path: Path, method: str) -> None:
    text, _ = write(tmp_path, f"[fd00::21]:80 --method {method}")
    (instance,) = load(source(text)).config.vrrp_instances
    assert [vip.preferred_lft for vip in instance.addresses] == [0]

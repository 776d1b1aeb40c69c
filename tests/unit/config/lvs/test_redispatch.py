"""`redispatch` in virtual servers, and the pools that can withhold a real server."""

from __future__ import annotations

import pytest

from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.redispatch import (
    PROBES_PER_SECOND,
    SCHEDULERS,
    connects_like_clients,
    count_probed_servers,
    probe_interval,
    why_not_withholding,
)
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded

GROUPS = """
virtual_server_group one_port {\n192.0.2.1-4 80\n}
virtual_server_group two_ports {\n192.0.2.1 80\n192.0.2.1 443\n}
virtual_server_group ftp {\n192.0.2.1 80\n192.0.2.1 21\n}
virtual_server_group marked {\n192.0.2.1 80\nfwmark 7\n}
"""


def pool(
    lines: str = "", head: str = "192.0.2.1 80", port: str = "80", check: str = "", servers: int = 2
) -> VirtualServer:
    blocks = "".join(f"real_server 10.0.0.{number + 1} {port} {{\n{check}\n}}\n" for number in range(servers))
    text = f"{GROUPS}virtual_server {head} {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{lines}\n{blocks}}}\n"
    (virtual,) = loaded(text).config.virtual_servers
    return virtual


@pytest.mark.parametrize("scheduler", SCHEDULERS)
@pytest.mark.parametrize("head", ["192.0.2.1 80", "group one_port"])
def test_a_plain_tcp_pool_can_withhold_a_server(scheduler: str, head: str) -> None:
    assert why_not_withholding(pool(f"lb_algo {scheduler}", head)) is None


@pytest.mark.parametrize(
    ("options", "reason"),
    [
        ({"lines": "protocol UDP"}, "not TCP"),
        ({"lines": "protocol SCTP"}, "not TCP"),
        ({"lines": "persistence_timeout 5"}, "persistence"),
        ({"head": "192.0.2.1 0"}, "persistence"),
        *[({"lines": f"lb_algo {name}"}, f"lb_algo {name} ") for name in ("sh", "mh", "dh", "fo", "ovf", "lblc")],
        ({"head": "192.0.2.1 21"}, "FTP"),
        ({"port": "21"}, "FTP"),
        ({"head": "group ftp"}, "FTP"),
        ({"head": "fwmark 7"}, "firewall mark"),
        ({"head": "group marked"}, "firewall mark"),
        ({"servers": 1}, "only one"),
    ],
)
def test_other_pools_say_why_they_cannot(options: dict, reason: str) -> None:
    assert reason in (why_not_withholding(pool(**options)) or "")


@pytest.mark.parametrize(
    ("options", "expected"),
    [
        ({"check": "TCP_CHECK {\n}"}, True),
        ({"check": "TCP_CHECK {\n}", "port": "8080"}, True),
        ({"check": "TCP_CHECK {\nconnect_port 80\n}"}, True),
        ({"check": "SMTP_CHECK {\n}"}, True),
        ({"check": "SSL_GET {\nurl {\npath /\n}\n}"}, True),
        ({"check": "TCP_CHECK {\nconnect_port 81\n}"}, False),
        ({"check": "TCP_CHECK {\nconnect_ip 10.9.9.9\n}"}, False),
        ({"check": "TCP_CHECK {\n}", "port": "8080", "lines": "lb_kind DR"}, False),
        ({"check": "DNS_CHECK {\n}"}, False),
        ({"check": "UDP_CHECK {\n}"}, False),
        ({"check": "PING_CHECK {\n}"}, False),
        ({"check": "MISC_CHECK {\nmisc_path /bin/true\n}"}, False),
        ({"check": "TCP_CHECK {\n}", "head": "group two_ports"}, True),
        ({"check": "TCP_CHECK {\n}", "head": "group two_ports", "lines": "lb_kind DR"}, False),
        ({"check": "TCP_CHECK {\nconnect_port 80\n}", "head": "group one_port", "port": ""}, True),
    ],
)
def test_a_check_counts_only_if_it_connects_where_the_clients_arrive(options: dict, expected: bool) -> None:
    virtual = pool(**options)
    for server in virtual.real_servers:
        (checker,) = server.checkers
        assert connects_like_clients(virtual, server, checker) is expected


def test_only_pools_in_which_the_keyword_works_are_probed() -> None:
    pools = [pool("redispatch", servers=3), pool(), pool("redispatch off"), pool("redispatch\nlb_algo sh")]
    assert count_probed_servers(pools) == 3


@pytest.mark.parametrize("servers", [1, 3, 100, 101, 10_000])
def test_all_probes_together_keep_the_limit(servers: int) -> None:
    rate = servers * SECOND / probe_interval(servers)
    assert rate == min(5 * servers, PROBES_PER_SECOND)

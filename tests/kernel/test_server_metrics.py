"""Metrics of virtual and real servers, in a kernel that has IPVS."""

from __future__ import annotations

import socket
from contextlib import suppress
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import OURS, Daemon
from tests.topology.helpers.metrics import ADDRESS, request, value
from tests.topology.helpers.net import Net, inside
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]

SERVER = (
    "    real_server 127.0.0.1 %d {\n        TCP_CHECK {\n            retry 0\n            warmup 0\n        }\n    }\n"
)
CONF = f"""global_defs {{
    metrics_address {ADDRESS}
}}
virtual_server 192.0.2.10 80 {{
    lb_algo rr
    lb_kind NAT
    protocol TCP
    delay_loop 1
{SERVER % 8081}{SERVER % 8082}}}
"""
LABELS = 'virtual_server="192.0.2.10:80",protocol="TCP"'


def test_servers_that_are_up_and_down(tmp_path: Path) -> None:
    net = Net()
    try:
        host = net.add_host("d1")
        with inside(host.namespace):
            listener = socket.create_server(("127.0.0.1", 8081))
        with listener, Daemon(OURS, host, tmp_path, CONF) as daemon:

            def metrics() -> str:
                with suppress(OSError):
                    return request(host)[1]
                return ""

            down = f'pyvrrp_real_server_up{{{LABELS},real_server="127.0.0.1:8082"}} 0\n'
            until(lambda: down in metrics(), "the failed check is in the metrics", within=90, describe=daemon.describe)
            text = metrics()
            assert value(text, f'pyvrrp_real_server_up{{{LABELS},real_server="127.0.0.1:8081"}}') == 1
            assert value(text, "pyvrrp_ipvs_ready") == 1
            assert value(text, f"pyvrrp_virtual_server_quorum_up{{{LABELS}}}") == 1
            assert value(text, f"pyvrrp_virtual_server_differences{{{LABELS}}}") == 0
            assert value(text, 'pyvrrp_check_duration_seconds_count{check="TCP_CHECK"}') >= 2
            assert value(text, 'pyvrrp_timer_lateness_seconds_count{worker="checkers"}') > 0
    finally:
        net.close()

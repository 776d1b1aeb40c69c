"""Without `track_virtual_servers`, `show` says that the backup can serve what the master has lost."""

from __future__ import annotations

import re
import socket

import pytest

from tests.topology.helpers.daemons import OURS, pyvrrp, show
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

GROUP = "vrrp_sync_group web {\ngroup {\nmain\n}\n}\n"
POOLS = "".join(
    f"virtual_server {VIP} {port} {{\nprotocol TCP\nlb_algo rr\nlb_kind NAT\ndelay_loop 1\n"
    f"real_server 127.0.0.1 {port} {{\nTCP_CHECK {{\n}}\n}}\n}}\n"
    for port in (80, 81)
)


def test_both_directors_print_a_command_that_moves_the_vip(lab: Lab) -> None:
    def listen(name: str, port: int) -> socket.socket:
        with inside(lab.hosts[name].namespace):
            return socket.create_server(("127.0.0.1", port), backlog=1000)

    def control(name: str) -> tuple[str, str]:
        return "--socket", lab.daemons[name].socket

    def shown(name: str) -> str:
        return " ".join(show(*control(name)).stdout.split())

    with listen("d2", 80), listen("d2", 81):
        with listen("d1", 81):
            lab.start("d1", OURS, GROUP, instance("main", priority=150, more="keep_connections"), POOLS)
            lab.until_master("d1")
            lab.start("d2", OURS, instance("www", more="keep_connections"), POOLS)
            text = f"This machine cannot serve {VIP}:80, but {lab.address('d2')} can. Run: pyvrrp failover web."
            lab.until(lambda: text in shown("d1"), within=60, what=text)
            assert "track_virtual_servers" not in shown("d1")
        lab.until(lambda: "With track_virtual_servers" in shown("d2"), within=60, what="d1 has lost all")
        (command,) = re.findall(r"but this machine can\. Run there: pyvrrp (.*?)\.", shown("d2"))
        assert pyvrrp(*command.split(), *control("d1")).returncode == 0
        lab.until_master("d2")
        lab.until(lambda: "cannot serve" not in shown("d1") + shown("d2"), what="the advice is gone")

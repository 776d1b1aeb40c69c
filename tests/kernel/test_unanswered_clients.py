"""The status reports clients that get no answer, with the counters of a real IPVS."""

from __future__ import annotations

import socket
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.observe.control import read_status
from tests.kernel.helpers.traffic_bed import CLIENT, CLIENT6, FAMILIES, PORT, VIP, VIP6, TrafficBed, pool, virtual
from tests.topology.helpers.daemons import pyvrrp
from tests.topology.helpers.net import inside

pytestmark = [pytest.mark.uml, pytest.mark.root]

NOBODY = "02:00:00:00:00:99"


def test_unfinished_handshakes_count_only_if_the_servers_lack_the_vip(tmp_path: Path) -> None:
    with closing(TrafficBed(tmp_path)) as bed, ExitStack() as clients:
        bed.hold_vip()
        bed.answer_through("DR")
        for host in bed.servers.values():  # the client gets no answer, so it sends neither an ACK nor a reset
            host.run_ip(*(f"neighbor replace {client} lladdr {NOBODY} dev eth0" for client in (CLIENT, CLIENT6)))
        daemon = bed.start("".join(virtual(pool(method="DR", family=f), method="DR", family=f) for f in FAMILIES))
        bed.until(lambda: len(bed.table()) == 8, what="both pools have their servers")

        def reported() -> list[bool]:
            services = read_status(daemon.socket).virtual_servers
            return [service.unanswered is not None for service in services]

        bed.until(lambda: reported() == [False, False], what="no client waits")
        with inside(bed.client.namespace):
            for family, address in 3 * [(socket.AF_INET, VIP), (socket.AF_INET6, VIP6)]:
                client = clients.enter_context(socket.socket(family, socket.SOCK_STREAM | socket.SOCK_NONBLOCK))
                client.connect_ex((address, PORT))

        def is_cleared() -> bool:
            services = read_status(daemon.socket).virtual_servers
            return all(service.half_open_since is not None and not service.is_probing for service in services)

        bed.until(is_cleared, what="the servers have answered the probe")
        result = pyvrrp("status", "--plugin", "--socket", daemon.socket)
        assert (result.returncode, "as in a port scan" in result.stdout) == (0, True), result

        for host in bed.servers.values():
            host.run_ip(f"address del {VIP}/32 dev lo", f"address del {VIP6}/128 dev lo")
        bed.until(lambda: reported() == [True, True], within=30, what="the status reports both pools")

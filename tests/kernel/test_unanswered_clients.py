"""The status reports clients that get no answer, with the counters of a real IPVS."""

from __future__ import annotations

import socket
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from pyvrrp.observe.control import read_status
from tests.kernel.helpers.traffic_bed import FAMILIES, PORT, VIP, VIP6, TrafficBed, pool, virtual
from tests.topology.helpers.net import inside

pytestmark = [pytest.mark.uml, pytest.mark.root]


def test_the_servers_of_a_dr_pool_lack_the_vip(tmp_path: Path) -> None:
    with closing(TrafficBed(tmp_path)) as bed, ExitStack() as clients:
        bed.hold_vip()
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
        bed.until(lambda: reported() == [True, True], within=30, what="the status reports both pools")

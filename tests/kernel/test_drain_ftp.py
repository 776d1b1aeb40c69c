"""A drain and the transfers of an open FTP session, through NAT and the kernel's module for FTP."""

from __future__ import annotations

import socket
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.kernel.helpers.lasting_bed import LastingBed
from tests.kernel.helpers.traffic_bed import VIP
from tests.topology.helpers.net import inside

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15


@pytest.fixture
def ftp_module() -> Iterator[None]:
    """It applies to all network namespaces."""
    subprocess.run(["modprobe", "ip_vs_ftp"], check=True)
    yield
    subprocess.run(["modprobe", "--remove", "ip_vs_ftp"], check=False, capture_output=True)


@pytest.mark.usefixtures("ftp_module")
def test_only_a_forced_drain_breaks_transfers(tmp_path: Path) -> None:
    with closing(LastingBed(tmp_path)) as bed, ExitStack() as sockets:
        address = bed.address("rs1")
        pool = f"virtual_server {VIP} 21 {{\nprotocol TCP\nlb_kind NAT\nreal_server {address} 21 {{\n}}\n}}\n"
        bed.start_pools(pool, lines="")
        with inside(bed.servers["rs1"].namespace):
            listener, data = (sockets.enter_context(socket.create_server(("", port))) for port in (21, 0))
        with inside(bed.client.namespace):
            client = sockets.enter_context(socket.create_connection((VIP, 21), timeout=30))
        session = sockets.enter_context(listener.accept()[0])

        def can_transfer() -> bool:
            port = data.getsockname()[1]
            client.sendall(b"PASV\r\n")
            session.recv(100)
            session.sendall(
                f"227 Entering Passive Mode ({address.replace('.', ',')},{port >> 8},{port & 255})\r\n".encode()
            )
            assert VIP.replace(".", ",").encode() in client.recv(100)
            with inside(bed.client.namespace), socket.socket() as transfer:
                transfer.settimeout(30)
                return transfer.connect_ex((VIP, port)) == 0

        status, said = bed.command("d1", "drain", address)
        assert (status, "expire_nodest_conn=0" in said) == (1, True)
        assert can_transfer()
        status, said = bed.command("d1", "drain", address, "--force")
        assert (status, "refuses the transfers" in said) == (0, True)
        bed.until(lambda: bed.weights() == [0], what="the server is drained")
        assert not can_transfer()
        assert bed.command("d1", "undrain", address)[0] == 0
        bed.directors["d1"].set_sysctls("net.ipv4.vs.expire_nodest_conn=0")
        status, said = bed.command("d1", "drain", address)
        assert (status, "FTP" in said) == (0, False)
        bed.until(lambda: bed.weights() == [0], what="the server is drained")
        assert can_transfer()

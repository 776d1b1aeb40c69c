"""Runs doctor's commands for passive FTP through NAT behind ufw, and prints what a client gets after each.

It needs a guest of its own, because the module for FTP applies to all network namespaces.
"""

from __future__ import annotations

import re
import socket
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from typer import echo

from tests.chaos.pools import guest
from tests.chaos.pools.setups import MASTER, SERVER, Setup
from tests.chaos.pools.site import PoolNetwork
from tests.topology.helpers.findings import conf, doctor
from tests.topology.helpers.net import Net, inside


def transfer(site: PoolNetwork) -> str:
    """Plays both ends of a passive transfer, and returns how far the client gets."""
    result = "no login"
    with ExitStack() as stack:
        with inside(site.hosts[SERVER].namespace):
            control, data = (stack.enter_context(socket.create_server(("", port))) for port in (21, 0))
        stack.enter_context(inside(site.hosts["client"].namespace))
        try:
            client = stack.enter_context(socket.create_connection((site.setup.vips[0], 21), 5))
            server = stack.enter_context(control.accept()[0])
            result = "no transfer"
            client.send(b"PASV\r\n")
            server.recv(100)
            place = (*site.setup.servers[SERVER].split("."), *map(str, divmod(data.getsockname()[1], 256)))
            server.send(f"227 Entering Passive Mode ({','.join(place)})\r\n".encode())
            _, *address, high, low = re.findall(r"\d+", client.recv(100).decode())
            stack.enter_context(socket.create_connection((".".join(address), int(high) * 256 + int(low)), 5))
        except OSError:
            return result
    return "served"


def main() -> None:
    guest.prepare()
    setup = Setup(scheduler="fo")
    vip, server = setup.vips[0], setup.servers[SERVER]
    pool = f"virtual_server {vip} 21 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\nreal_server {server} 21 {{\n}}\n}}\n"
    steps = (
        f"ip address add {vip} dev eth0 && ip address add {setup.gateway_vip} dev eth1",
        f"ipvsadm -A -t {vip}:21 -s rr && ipvsadm -a -t {vip}:21 -r {server} -m",
        "sed -i s/^IPV6=yes/IPV6=no/ /etc/default/ufw && ufw --force enable",
    )
    with TemporaryDirectory() as directory, closing(Net()) as net:
        site, path = PoolNetwork(setup, net, Path(directory)), conf(Path(directory), pool)
        site.shell(MASTER, " && ".join(steps)).check_returncode()

        def problems() -> list[dict[str, str]]:
            return [found for found in doctor(site.hosts[MASTER], path) if found["severity"] == "problem"]

        for found in problems():
            site.shell(MASTER, found["command"]).check_returncode()
            echo(f"{found['check']}: {transfer(site)}")
        echo(f"problems: {[found['message'] for found in problems()]}")


if __name__ == "__main__":
    main()

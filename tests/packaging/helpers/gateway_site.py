"""The pair of gateways of docs/gateways.md under the real systemd, between a client and the Internet."""

from __future__ import annotations

import re
import secrets
import socket
from contextlib import ExitStack, closing
from pathlib import Path

from tests.packaging.helpers.booted_pair import boot_pair
from tests.packaging.helpers.director import BootedDirector
from tests.releases import ROOT
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

PAGE = (ROOT / "docs/gateways.md").read_text()
START, FAILOVER_TEST = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
CLIENT, GATEWAY, OUTSIDE = "10.9.0.100", "10.9.0.1", "203.0.113.1"
SERVERS = {4: "198.51.100.7", 6: "2001:db8:ffff::7"}
"""Addresses in the Internet, which the directors reach by their default routes only."""
KEY = "/etc/keepalived/vrrp.key"
INTERFACES = "/etc/network/interfaces"


def printed_files(text: str) -> dict[str, str]:
    """The code blocks that begin with the name of a file, by that name."""
    return {path: block for block, path in re.findall(r"```\w*\n(# (/\S+)\n.*?)```", text, re.DOTALL)}


def for_second_director(text: str) -> str:
    return re.sub(r"(?m)^( +address \S+)2/", r"\g<1>3/", text).replace("priority 150", "priority 100")


def ifup_commands(interfaces: str) -> str:
    """What ifupdown does at boot. The tests do not install it, because it would manage the network of this machine."""
    commands, device = [], ""
    for keyword, value, *_ in map(str.split, interfaces.splitlines()):
        if keyword == "iface":
            device = value
        elif keyword == "address":
            commands.append(f"ip address replace {value} dev {device} {'nodad' if ':' in value else ''}")
        elif keyword == "gateway":
            commands.append(f"ip route replace default via {value} dev {device}")
    return "\n".join(commands)


def is_answered(source: Host, target: Host, address: str) -> bool:
    """Whether a datagram of a new connection reaches this address of the target, and the answer returns."""
    family = socket.AF_INET6 if ":" in address else socket.AF_INET
    with ExitStack() as stack:
        with inside(source.namespace):
            client = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
        with inside(target.namespace):
            server = stack.enter_context(socket.socket(family, socket.SOCK_DGRAM))
        client.settimeout(0.5)
        server.settimeout(0.5)
        server.bind((address, 0))
        try:
            client.sendto(b"hello", server.getsockname())
            server.sendto(*server.recvfrom(99))
            return client.recv(99) == b"hello"
        except OSError:
            return False


class GatewaySite:
    """The directors have the files of the page, and their addresses. `start` runs the commands of the page."""

    def __init__(self, stack: ExitStack, directory: Path) -> None:
        self.net = net = stack.enter_context(closing(Net()))
        net.add_bridge("br0")
        net.add_bridge("br1")
        self.client, self.internet = net.add_host("client"), net.add_host("internet")
        net.connect(self.client, "eth0", "br0", f"{CLIENT}/24")
        self.client.run_ip(f"route add default via {GATEWAY}")
        net.switch.add_address("br0", "10.9.0.254/24")
        net.connect(self.internet, "eth0", "br1", "203.0.113.254/24", "2001:db8::254/64 nodad")
        self.internet.add_address("lo", *SERVERS.values())
        self.internet.run_ip("route add 2001:db8:9::/64 via 2001:db8::1")
        self.directors = self.first, self.second = boot_pair(stack, net, directory)
        key = secrets.token_hex(32)
        for number, director in enumerate(self.directors, 1):
            director("ip -4 address flush dev eth0; ip link add eth1 up type veth peer name peer")
            director.move_cable(net.switch.namespace, f"d{number}-eth1")
            net.switch.run_ip(f"link set d{number}-eth1 master br1 up")
            for path, text in printed_files(PAGE).items():
                director.write(path, text if director is self.first else for_second_director(text))
            director(ifup_commands(director(f"cat {INTERFACES}")))
            director(f"umask 077; echo {key} >{KEY}")
            director("systemctl start dbus.socket dbus")

    def start(self) -> None:
        for director in self.directors:
            director(re.sub("(pyvrrp doctor.*)", r"\1 || exit", START))
            self.until_master(self.first)
        self.until_ready()

    def until_master(self, director: BootedDirector) -> None:
        director.until(f"ip address | grep -qF {GATEWAY}/")

    def until_ready(self) -> None:
        """Wait until the first director serves the client, and knows that the second one would take over."""
        self.until_served()
        self.until_master_shows("10.9.0.3 would take over.")

    def until_master_shows(self, text: str) -> None:
        def shown() -> str:
            return self.first("pyvrrp show", None)

        until(lambda: text in shown(), f"the master shows: {text}", within=60, describe=shown)

    def is_served(self, version: int) -> bool:
        return is_answered(self.client, self.internet, SERVERS[version])

    def until_served(self) -> None:
        until(lambda: all(map(self.is_served, SERVERS)), "the client reaches the Internet", within=60)

    def set_cables(self, director: BootedDirector, *, up: bool) -> None:
        """Without its cables, a director sends no last packet, as after a power loss."""
        number = self.directors.index(director) + 1
        for port in (f"d{number}", f"d{number}-eth1"):
            self.net.switch.set_link(port, up=up)

"""An Internet provider on the second segment: a router with a DHCP server that has one address for one customer."""

from __future__ import annotations

import errno
import json
import os
import re
import signal
import socket
import subprocess
from pathlib import Path

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside
from tests.waiting import until

SERVERS = ("dnsmasq", "kea", "isc")
MAC = "52:54:00:12:34:56"
ROUTER, ADDRESS, OTHER = "203.0.113.1", "203.0.113.57", "203.0.113.58"
SITE = "198.18.0.1"
"""An address in the Internet."""
GATEWAY, CLIENT = "192.0.2.254", "192.0.2.100"
PAGE = Path(__file__).resolve().parents[3] / "docs/internet-connection.md"


class Provider:
    """The provider, a client behind the directors, and the settings of both directors."""

    def __init__(self, lab: Lab) -> None:
        self.lab = lab
        self._directory = lab.directory
        self._server: subprocess.Popen[bytes] | None = None
        self.host, self.client = lab.net.add_host("provider"), lab.net.add_host("client")
        for host, bridge, address in ((self.host, "br1", ROUTER), (self.client, "br0", CLIENT)):
            lab.net.plug(host, "eth0", bridge)
            host.set_link("eth0", up=True)
            host.run_ip(f"address add {address}/24 dev eth0")
        self.host.run_ip("link set lo up", f"address add {SITE}/32 dev lo")
        self.client.run_ip(f"route add default via {GATEWAY}")
        for name, host in lab.hosts.items():
            host.run_ip("address flush dev eth1", "link set eth1 down")  # as on a machine that has not used it yet
            host.set_sysctls("net.ipv4.ip_forward=1")
            self.load_firewall(name, "eth1")

    def load_firewall(self, name: str, device: str) -> None:
        """Use the firewall of the manual, with this device for the address from the provider."""
        (text,) = re.findall(r"```nft\n(.*?)```", PAGE.read_text(), re.DOTALL)
        rules = self._directory / f"{name}.nft"
        rules.write_text(text.replace('"eth1"', f'"{device}"'))
        self.lab.hosts[name].run("nft", "-f", str(rules))

    def start(self, name: str, *more: str) -> None:
        """Start a director with these lines in its instance."""
        tracked = "track_interface {\n        eth1\n    }"
        lines = "\n    ".join((f"dhcp_address eth1 {MAC}", "keep_connections", "preempt_delay 1000", tracked, *more))
        priority = 200 - 10 * int(name.removeprefix("d"))
        self.lab.start(name, OURS, instance(priority=priority, vips=(f"{GATEWAY}/24",), more=lines))

    def serve(
        self,
        program: str,
        address: str = ADDRESS,
        *,
        seconds: int = 3600,
        router: str = ROUTER,
        options: str = "",
    ) -> None:
        """Start a DHCP server that has only this address. `options`: more lines for ISC's."""
        files = self._directory / program
        files.mkdir(exist_ok=True)
        if program == "isc":
            command = self._isc(files, address, seconds, router, options)
        else:
            command = {"dnsmasq": self._dnsmasq, "kea": self._kea}[program](files, address, seconds, router)
        with open(files / "log", "ab") as log:
            variables = {"KEA_LOCKFILE_DIR": str(files), "KEA_PIDFILE_DIR": str(files)}
            self._server = subprocess.Popen(
                self.host.command(*command), stdout=log, stderr=log, env=os.environ | variables
            )
        until(lambda: ":67 " in self.host.run("ss", "-Hlnu"), f"{program} listens")

    def silence(self) -> None:
        """Stop the DHCP server. It forgets its leases."""
        if self._server is not None:
            self._server.send_signal(signal.SIGKILL)
            self._server.wait()
            self._server = None

    def holder(self) -> list[str]:
        """The directors that have an address from the provider."""
        return [name for name, host in self.lab.hosts.items() if host.holds(ADDRESS) or host.holds(OTHER)]

    def until_online(self, name: str, address: str = ADDRESS) -> None:
        """Wait until only this director has the address, and a client can use it."""
        host = self.lab.hosts[name]
        self.lab.until(lambda: host.holds(address) and self.holder() == [name], what=f"{name} has {address}")
        self.lab.until(lambda: reaches(self.client), what=f"the client reaches the Internet through {name}")

    def state(self, name: str) -> dict[str, object]:
        """What `pyvrrp show --json` says about the address."""
        return self.lab.daemons[name].show()["internet"] or {}

    def senders(self) -> dict[str, set[str]]:
        """The MAC addresses that the switch to the provider has seen, by director."""
        found: dict[str, set[str]] = {name: set() for name in self.lab.hosts}
        for entry in json.loads(self.lab.net.switch.run("bridge", "-json", "fdb", "show", "br", "br1")):
            name = entry["ifname"].partition("-")[0]
            if name in found and entry.get("state") != "permanent":
                found[name].add(entry["mac"])
        return found

    def close(self) -> None:
        self.silence()

    def _dnsmasq(self, files: Path, address: str, seconds: int, router: str) -> list[str]:
        words = (
            f"dnsmasq --keep-in-foreground --conf-file=/dev/null --port=0 --interface=eth0 --user=root "
            f"--log-facility=- --dhcp-authoritative --no-ping --dhcp-leasefile={files}/leases --pid-file={files}/pid "
            f"--dhcp-range={address},{address},255.255.255.0,{seconds} --dhcp-option=3,{router} "
            # It gives no lease of less than 120 s, but the client may have to renew it earlier.
            f"--dhcp-option-force=58,{seconds // 2} --dhcp-option-force=59,{seconds * 7 // 8}"
        )
        return words.split()

    def _kea(self, files: Path, address: str, seconds: int, router: str) -> list[str]:
        data = [{"name": "routers", "data": router}]
        subnet = {"subnet": "203.0.113.0/24", "pools": [{"pool": f"{address}-{address}"}], "option-data": data, "id": 1}
        conf = {
            "interfaces-config": {"interfaces": ["eth0"]},
            "lease-database": {"type": "memfile", "persist": False},
            "valid-lifetime": seconds,
            "authoritative": True,
            "subnet4": [subnet],
        }
        (files / "conf").write_text(json.dumps({"Dhcp4": conf}))
        return ["kea-dhcp4", "-c", str(files / "conf")]

    def _isc(self, files: Path, address: str, seconds: int, router: str, options: str) -> list[str]:
        (files / "leases").write_text("")
        (files / "conf").write_text(
            "option classless-routes code 121 = string; authoritative; ping-check off;"
            f"default-lease-time {seconds}; max-lease-time {seconds};"
            f"subnet 203.0.113.0 netmask 255.255.255.0 {{ range {address}; option routers {router}; {options} }}"
        )
        return ["dhcpd", "-4", "-f", "-cf", f"{files}/conf", "-lf", f"{files}/leases", "-pf", f"{files}/pid", "eth0"]


def reaches(host: Host, site: str = SITE) -> bool:
    """Whether a machine reaches the Internet: the site refuses the connection."""
    with inside(host.namespace), socket.socket() as one:
        one.settimeout(1)
        return one.connect_ex((site, 9)) == errno.ECONNREFUSED

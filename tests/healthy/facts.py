"""What the kernel and the daemon of a director report. As a program, this prints it as JSON."""

from __future__ import annotations

import json
import os
import re
import socket
import subprocess
import sys
from dataclasses import asdict
from ipaddress import ip_interface
from pathlib import Path
from typing import TYPE_CHECKING, Any

from pyvrrp.kernel.sockets.listeners import Listener, read_listeners, read_programs
from pyvrrp.observe.control import HEALTH, POOL_HEALTH, VERSION, sockets
from pyvrrp.tools.diagnosis.facts import Device
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.firewalls.nft_rules import read_nft
from pyvrrp.tools.diagnosis.host.own_network import read_network

if TYPE_CHECKING:
    from tests.healthy.neighbors import Neighbor
    from tests.healthy.sites import HealthySite

Facts = dict[str, Any]

_SYSCTLS = (
    r"net/ipv[46]/(ip_forward|ip_nonlocal_bind|conf/[^/]+/(forwarding|rp_filter|arp_announce|disable_ipv6)"
    r"|vs/(conntrack|expire_\w+))"
)
_FROM_THE_OTHER_DIRECTOR = ("other_directors", "closed_ports", "missing_forwarding")
"""The parts of the status that a replay works out again."""
_CHANGING_PORTS = 30000
"""From here on, the kernel or a media relay chooses the numbers."""


def read_facts() -> Facts:
    devices = read_network().devices
    names = (str(path.relative_to("/proc/sys")) for path in Path("/proc/sys/net").rglob("*"))
    used = (name for name in sorted(names) if re.fullmatch(_SYSCTLS, name))
    routes = json.loads(_output("ip", "-json", "route"))
    status = _ask_daemon("")
    status["daemon"] |= {"python": "", "commit": None, "router_id": "director"}
    return {
        "conf": re.sub(r"hex:\w+", f"hex:{'ab' * 32}", Path("/etc/keepalived/keepalived.conf").read_text()),
        "devices": [_describe_device(device) for device in devices.values()],
        "routes": [[route["dst"], route["dev"], route.get("gateway")] for route in routes],
        "sysctls": {name: Path("/proc/sys", name).read_text().strip() for name in used},
        "sockets": sorted(map(_describe_socket, read_listeners(read_programs()))),
        "iptables": _output("iptables-save"),
        "nftables": _read_own_nftables(),
        "status": {key: value for key, value in status.items() if key not in _FROM_THE_OTHER_DIRECTOR},
        "checkers": {part: _ask_daemon(part)["lvs"] for part in (HEALTH, POOL_HEALTH) if status["lvs"]},
    }


def _output(*command: str) -> str:
    """A guest kernel has no firewall."""
    return subprocess.run(command, capture_output=True, text=True, check=not os.environ.get("UML")).stdout


def _read_own_nftables() -> list[Any]:
    """Leave out the tables of the daemon, and the chains of iptables, whose names have capital letters."""
    found = []
    for table in _output("nft", "list", "tables").splitlines():
        if table.split()[-1].startswith(("pyvrrp", "keepalived")):
            continue
        items = json.loads(_output("nft", "--json", "list", *table.split()))["nftables"]
        found += (item for item in items if "metainfo" not in item and not _chain_of(item).isupper())
    return found


def _chain_of(item: Any) -> str:
    return item["chain"]["name"] if "chain" in item else item.get("rule", {}).get("chain", "")


def _ask_daemon(part: str) -> Any:
    (path,) = sockets()
    request = {"version": VERSION, "request": "picture", "members": "all"} | ({"part": part} if part else {})
    with socket.socket(socket.AF_UNIX) as connection:
        connection.connect(path)
        connection.sendall(f"{json.dumps(request)}\n".encode())
        with connection.makefile() as answer:
            return json.loads(answer.readline())["picture"]


def _describe_device(device: Device) -> dict[str, Any]:
    """Only what differs from the defaults, and not the addresses that change at each run."""
    defaults = asdict(Device(name="", mac=device.mac))
    addresses = [str(address) for address in device.addresses if "ff:fe" not in str(address)]
    described = asdict(device) | {"addresses": addresses}
    return {key: value for key, value in described.items() if value != defaults[key]}


def _describe_socket(listener: Listener) -> list[Any]:
    names = (
        "pyvrrpd" if re.search(r"pyvrrp\.(workers|exporters|extensions)", owner.command) else owner.name
        for owner in listener.owners
    )
    program = next(names, "")
    return [program, listener.protocol, str(listener.address), listener.port, listener.ipv6_only, listener.free_bind]


def add_neighbor(facts: Facts, neighbor: Neighbor, site: HealthySite) -> None:
    for name, kind, address in neighbor.devices:
        device = {"name": name, "carrier": False, "kind": kind, "addresses": [address]}
        facts["devices"].append(device | ({"arp": False} if kind == "tun" else {}))
        facts["routes"].append([str(ip_interface(address).network), name, None])
        facts["sysctls"] |= {path: "1" for path in facts["sysctls"] if re.match("net/ipv4/.*forward", path)}
    facts["neighbor_sockets"] = [[*listener, False, False] for listener in neighbor.sockets]
    facts["iptables"] = neighbor.rules(site)


def firewall_of(facts: Facts) -> Firewall:
    nftables = json.dumps({"nftables": facts["nftables"]})
    return Firewall((*read_iptables(facts["iptables"], "ip"), *read_nft(nftables)))


def lasting_part(facts: Facts) -> Facts:
    """What must be equal in each run of a row."""
    common = re.compile(r"net/ipv[46]/(ip_\w+|vs/\w+|conf/(all|eth0|eth1)/forwarding)")
    status, listeners = facts["status"], (*facts["sockets"], *facts.get("neighbor_sockets", ()))
    pools = status["lvs"]["virtual_servers"] if status["lvs"] else []
    return {
        "conf": re.sub(r"(?m)#.*|\w\w(:\w\w){5}", "", facts["conf"]).split(),
        "devices": {
            each["name"]: (each.get("kind"), each["addresses"]) for each in facts["devices"] if each["addresses"]
        },
        "routes": sorted(map(str, facts["routes"])),
        "sysctls": {path: value for path, value in facts["sysctls"].items() if common.fullmatch(path)},
        "sockets": {(*each[:3], min(each[3], _CHANGING_PORTS)) for each in listeners if each[0] != "rpcbind"},
        "firewall": {
            (chain.table, chain.name): (chain.policy, len(chain.rules)) for chain in firewall_of(facts).chains
        },
        "instances": [(each["state"], each["faults"], each["warnings"]) for each in status["vrrp"]["instances"]],
        "pools": [(pool["address"], pool["quorum_up"]) for pool in pools],
        "units": status["units"],
    }


if __name__ == "__main__":
    json.dump(read_facts(), sys.stdout)

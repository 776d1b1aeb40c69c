"""A row with real daemons, services and clients, each machine in its own namespaces."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from contextlib import ExitStack
from pathlib import Path

from pyvrrp.observe.codec import from_json
from pyvrrp.observe.status import Status
from tests.healthy.facts import Facts
from tests.healthy.neighbors import Neighbor
from tests.healthy.rows import ADDRESSES, MASTER, Row
from tests.healthy.sites import VIP, nginx
from tests.releases import ROOT
from tests.topology.helpers.machines import Machines

_MACHINES = {
    **{name: [address, address.replace("192.0.2.", "10.0.0.")] for name, address in ADDRESSES.items()},
    "client": ["192.0.2.254"],
    "server": ["192.0.2.21"],
    "inner": ["10.0.0.21"],
}
_GLOBALS = "global_defs {\n    vrrp_rt_priority 50\n    vrrp_rlimit_rttime 60000000\n}\n"
"""A busy test machine must not cause a takeover."""
_BUS = """<busconfig><type>system</type><listen>unix:path=/run/dbus/system_bus_socket</listen>
<policy context="default"><allow user="*"/><allow own="*"/><allow send_destination="*"/><allow receive_sender="*"/>
</policy></busconfig>"""
_SYSTEMD = f"""mkdir dbus; touch units; dbus-daemon --config-file=/etc/keepalived/bus.conf --fork --nopidfile --nosyslog
{sys.executable} {ROOT}/tests/topology/helpers/systemd_units.py /run/units >/dev/null &
until busctl status org.freedesktop.systemd1 >/dev/null 2>&1; do sleep 0.1; done
"""
"""That program only keeps the states of units."""
_LISTEN = """import signal, socket, sys
protocol, address, port = sys.argv[1:]
listener = socket.socket(type=socket.SOCK_STREAM if protocol == "tcp" else socket.SOCK_DGRAM)
listener.bind((address, int(port)))
if protocol == "tcp":
    listener.listen()
signal.pause()
"""
_STRAY_PACKETS = f"""ip route add 198.51.100.0/24 via {ADDRESSES[MASTER]}
bash -c 'while sleep 0.2; do echo >/dev/udp/198.51.100.1/9; done' >/dev/null 2>&1 &
"""
"""A machine with a wrong route sends them through the master. Its router, the client, drops them."""


class RunningRow:
    def __init__(self, row: Row, folder: Path, stack: ExitStack) -> None:
        self._row, self._site, self._folder = row, row.site, folder
        self._machines = Machines(folder, _MACHINES, stack)

    def run(self, name: str, script: str) -> str:
        return self._machines.run(name, f"set -e; export OWN={_MACHINES[name][0]}\n{script}")

    def attempt(self, name: str, script: str) -> subprocess.CompletedProcess[str]:
        return subprocess.run(self._machines.command(name, script), capture_output=True, text=True, check=False)

    def prepare(self) -> None:
        """Do everything but start the daemons."""
        for name, network in (("server", "192.0.2"), ("inner", "10.0.0")):
            self.run(name, f"ip addr add {network}.22/24 dev eth0; {nginx('80')}")
        self.run("inner", "ip route add default via 10.0.0.1")
        self.run("server", _STRAY_PACKETS)
        for name, script in self._site.others.items():
            self.run(name, script)
        for name in ADDRESSES:
            for file, text in {**self._site.files, "bus.conf": _BUS, "listen.py": _LISTEN}.items():
                (self._folder / name / file).write_text(text)
            self.run(name, "ip route add default via 192.0.2.254")
            self.run(name, self._site.directors)
            self._start_systemd(name)
        self._write_configurations()
        if self._row.neighbor is not None:
            self._add_neighbor(self._row.director, self._row.neighbor)

    def _start_systemd(self, name: str) -> None:
        if self._site.units:
            self.run(name, _SYSTEMD)
        for unit, command in self._site.units.items():
            self.run(name, f"printf '[Service]\\nExecStart=%s\\n' '{command}' >/etc/systemd/system/{unit}")
            self.run(name, f"(until grep -qx '{unit} active' units; do sleep 0.2; done; {command}) >/dev/null &")

    def _write_configurations(self) -> None:
        files = [self._folder / name / "keepalived.conf" for name in ADDRESSES]
        if self._site.conf:
            for file, priority in zip(files, ("150", "100"), strict=True):
                file.write_text(self._site.conf.replace("PRIORITY", priority))
        else:
            self.run(MASTER, f"pyvrrp init {files[0]} {files[1]} --interface eth0 --vip {VIP}/24 {self._site.init}")
        for file in files:
            lines = (line for line in file.read_text().splitlines(keepends=True) if not line.lstrip().startswith("#"))
            file.write_text(_GLOBALS + "".join(lines))

    def _add_neighbor(self, name: str, neighbor: Neighbor) -> None:
        for device, kind, address in neighbor.devices:
            create = f"ip tuntap add {device} mode tun" if kind == "tun" else f"ip link add {device} type {kind}"
            self.run(name, f"{create}; ip addr add {address} dev {device}; ip link set {device} up")
            self.run(name, "sysctl -w net.ipv4.ip_forward=1")
        self.run(name, f"iptables-restore --noflush <<'END'\n{neighbor.rules(self._site)}END")
        for program, protocol, address, port in neighbor.sockets:
            listen = f"./{program} -S /etc/keepalived/listen.py {protocol} {address} {port}"
            self.run(name, f"ln -sf {Path(sys.executable).resolve()} {program}; {listen} >/dev/null &")

    def start_daemon(self, name: str) -> None:
        self.run(name, "STATE_DIRECTORY=/var/lib/pyvrrp systemctl start pyvrrp")

    def is_served(self) -> bool:
        return self.attempt("client", self._site.request).returncode == 0

    def has_vip(self, name: str) -> bool:
        """Each site has its first VIP in the network of the client."""
        return self.run(name, "ip -oneline address").count(" inet 192.0.2.") > 1

    def plugin(self, name: str) -> str:
        time.sleep(1)  # a caller polls, and each run needs CPU time
        return self.attempt(name, "pyvrrp status --plugin --timeout 60").stdout

    def status(self, name: str) -> Status:
        return from_json(Status, json.loads(self.run(name, "pyvrrp show --json")), lenient=True)

    def facts(self, name: str) -> Facts:
        is_guest = "UML=1" if self._site.has_pool else ""
        return json.loads(self.run(name, f"{is_guest} PYTHONPATH={ROOT} {sys.executable} -m tests.healthy.facts"))

    def describe(self) -> str:
        return "\n".join(f"--- {name}\n{self.attempt(name, 'pyvrrp show; pyvrrp doctor').stdout}" for name in ADDRESSES)

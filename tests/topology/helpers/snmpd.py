"""net-snmp's snmpd and snmptrapd on a host, with files and ports of their own."""

from __future__ import annotations

import subprocess
from pathlib import Path
from typing import Self

from tests.topology.helpers.net import Host
from tests.waiting import until

REQUESTS = "127.0.0.1:1161"
TRAPS = "127.0.0.1:1162"
KEEPALIVED_MIB = "1.3.6.1.4.1.9586.100.5"
VRRP_MIB = "1.3.6.1.2.1.68"
VRRPV3_MIB = "1.3.6.1.2.1.207"


class Snmpd:
    """An SNMP master agent, and a receiver of traps."""

    def __init__(self, host: Host, directory: Path) -> None:
        self.host = host
        self.socket = f"unix:{directory}/{host.name}.agentx"
        self._conf = directory / f"{host.name}.snmpd.conf"
        self._conf.write_text(
            f"rwcommunity private\nmaster agentx\nagentXSocket {self.socket}\ntrap2sink {TRAPS} public\n"
        )
        self._traps = directory / f"{host.name}.traps"
        self._traps.touch()
        self._environment = ["env", f"SNMP_PERSISTENT_DIR={directory}/{host.name}.snmp"]
        """Otherwise all programs of Net-SNMP write into /var/lib/snmp of this machine."""
        self._processes: list[subprocess.Popen[bytes]] = []
        host.set_link("lo", up=True)

    def __enter__(self) -> Self:
        self.start()
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def start(self) -> None:
        receiver = ["snmptrapd", "-f", "-C", "--disableAuthorization=yes", "-On", "-Lf", str(self._traps)]
        self._start(*receiver, f"udp:{TRAPS}")
        self._start("snmpd", "-f", "-C", "-c", str(self._conf), "-Ln", "-I", "-smux", f"udp:{REQUESTS}")
        until(lambda: self.walk("1.3.6.1.2.1.1.3"), "snmpd answers")
        until(lambda: TRAPS in self.host.run("ss", "-Hlun"), "snmptrapd listens")

    def _start(self, *command: str) -> None:
        environment = {"PATH": "/usr/sbin:/usr/bin:/sbin:/bin", "MIBS": ""}
        self._processes.append(
            subprocess.Popen(
                self.host.command(*self._environment, *command),
                env=environment,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
            )
        )

    def stop(self) -> None:
        for process in self._processes:
            process.terminate()
            process.wait(60)
        self._processes.clear()

    def walk(self, root: str) -> dict[str, str]:
        """Types and values below an identifier, by name."""
        options = ["-v2c", "-c", "private", "-On", "-m", "", "-t", "5", "-r", "0"]
        lines = self.host.run(*self._environment, "snmpwalk", *options, REQUESTS, root, check=False).splitlines()
        named = (line.partition(" = ") for line in lines if line.startswith(f".{root}."))
        return {name: value for name, _, value in named if not value.startswith("No ")}

    def set(self, name: str, value: int) -> bool:
        """Write an INTEGER. Returns whether that is allowed."""
        options = ["-v2c", "-c", "private", "-On", "-m", "", "-t", "5", "-r", "0"]
        command = [*self._environment, "snmpset", *options, REQUESTS, name, "i", str(value)]
        return " = INTEGER: " in self.host.run(*command, check=False)

    def traps(self) -> str:
        """The received traps."""
        return self._traps.read_text()

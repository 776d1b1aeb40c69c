"""A pair of directors with real servers, and a real client that waits for each of them."""

from __future__ import annotations

import time
from contextlib import ExitStack
from pathlib import Path

from tests.topology.helpers.databases import PostgreSQL
from tests.topology.helpers.lab import instance
from tests.topology.helpers.machines import Machines
from tests.topology.helpers.waiting_clients import KEYWORD, LINK
from tests.waiting import until

VIP = "192.0.2.10"
EVENTS = ("planned failover", "power loss")
_UPGRADE = ("Connection: Upgrade", "Upgrade: websocket", "Sec-WebSocket-Version: 13", "Sec-WebSocket-Protocol: mqtt")
_HEADERS = " ".join(f"-H '{line}'" for line in (*_UPGRADE, "Sec-WebSocket-Key: d2FpdGluZyBjbGllbnRzIQ=="))
_QUERY = "select pg_advisory_lock(1), pg_sleep(9999)"
_CHECK = "client_connection_check_interval=1s"
"""Without this setting, PostgreSQL notices a closed socket only after the query."""
CLIENTS = {
    5432: ("psql in a query", f"PGOPTIONS='-c {_CHECK}' psql -h {VIP} -U postgres -c '{_QUERY}'"),
    1883: ("MQTT subscriber", f"mosquitto_sub -h {VIP} -t door"),
    445: ("SMB client that watches a folder", f"smbclient -s /dev/null -N //{VIP}/files -c 'notify /'"),
    80: ("WebSocket through HAProxy", f"curl -sSN --noproxy '*' -D /run/upgrade {_HEADERS} http://{VIP}/"),
}
"""By port: the name and the command."""
_SAMBA_FOLDERS = ("lock directory", "state directory", "cache directory", "private dir", "pid directory", "ncalrpc dir")
_FILES = {
    "mosquitto.conf": "allow_anonymous true\nlistener 1883\nlistener 9001\nprotocol websockets\n",
    "haproxy.cfg": (
        "global\nmaxconn 100\ndefaults\nmode http\ntimeout connect 5s\ntimeout client 1m\ntimeout server 1m\n"
        "timeout tunnel 1h\nlisten web\nbind :80\nserver broker 127.0.0.1:9001\n"
    ),
    "smb.conf": (
        "[global]\nlog file = /run/samba/log\nmap to guest = bad user\nload printers = no\n"
        + "".join(f"{folder} = /run/samba\n" for folder in _SAMBA_FOLDERS)
        + "[files]\npath = /run/files\nguest ok = yes\n"
    ),
}
_START_SERVERS = """set -e
mkdir /run/samba /run/files
mosquitto -d -c /etc/keepalived/mosquitto.conf
haproxy -D -f /etc/keepalived/haproxy.cfg
smbd -D -l /run/samba -s /etc/keepalived/smb.conf
"""


class RealWaiters:
    """Both directors have the default timers. a is master."""

    def __init__(self, directory: Path, stack: ExitStack, *, with_keepalived: bool) -> None:
        addresses = {"a": ["192.0.2.1"], "b": ["192.0.2.2"], "client": ["192.0.2.50"]}
        self.machines = machines = Machines(directory, addresses, stack)
        self._with_keepalived = with_keepalived
        for name, text in _FILES.items():
            (directory / "a" / name).write_text(text)
        machines.run("a", f"exec >/dev/null; {_START_SERVERS}")
        self.database = PostgreSQL(machines, "a")
        self.database.create()
        for name, priority in (("a", 150), ("b", 100)):
            text = instance(
                priority=priority, interval=1, vips=(f"{VIP}/24",), more="" if with_keepalived else LINK + KEYWORD
            )
            (directory / name / "keepalived.conf").write_text(text)
            machines.run(name, "keepalived" if with_keepalived else "systemctl start pyvrrp")
            until(lambda: self.has_vip("a"), "a is master", within=60)
        self._start_clients()

    def _start_clients(self) -> None:
        run = self.machines.run
        until(lambda: run("a", "ss -Hltn sport = :445"), "Samba listens", within=60)
        for _, command in CLIENTS.values():
            run("client", f"{command} >/dev/null 2>&1 &")
        until(lambda: " 101 " in run("client", "cat /run/upgrade 2>&1 || true"), "the WebSocket is open", within=60)
        until(self.has_lock, "the query runs", within=60)
        until(lambda: len(self._flows()) == len(CLIENTS), "all clients wait", within=60, lasting=2)
        if not self._with_keepalived:
            shown = f"{len(CLIENTS)} listed for the next master\n"
            until(lambda: shown in run("a", "pyvrrp show VI_1 || true"), "b has the list", within=60)

    def has_vip(self, name: str) -> bool:
        return f"{VIP}/" in self.machines.run(name, "ip address")

    def has_lock(self) -> bool:
        return "advisory" in self.database.sql("select locktype from pg_locks")

    def _flows(self) -> set[tuple[str, int]]:
        """The address and port of each connected client, and the port of its server."""
        lines = self.machines.run("client", f"ss -Htn state established dst {VIP}").splitlines()
        return {(line.split()[2], int(line.rpartition(":")[2])) for line in lines}

    def play(self, event: str, seconds: float) -> dict[str, float]:
        """Return the seconds from the loss of the VIP until each client notices it. One that waits is left out."""
        waiting, noticed = self._flows(), {}
        if event == "power loss":
            self.machines.switch_off("a")
        elif self._with_keepalived:
            self.machines.run("a", "kill $(cat /run/keepalived.pid)")
        else:
            self.machines.run("a", "pyvrrp failover >/dev/null 2>&1 &")
        until(lambda: event == "power loss" or not self.has_vip("a"), "a has released the VIP", within=60)
        began = time.monotonic()
        while waiting and time.monotonic() < began + seconds:
            ended = waiting - self._flows()
            noticed |= {CLIENTS[port][0]: time.monotonic() - began for _, port in ended}
            waiting -= ended
            time.sleep(0.05)
        return noticed

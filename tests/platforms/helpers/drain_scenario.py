"""`failover --drain` beside IPVS, on a VLAN of a bond. User-mode Linux cannot reset sockets, so this needs a guest.

Port 7000 is a program on the directors. Port 80 is a virtual server with NAT. Later, the directors are also the real
servers of port 8000, with direct routing: first by address, and then with a firewall mark.
"""

from __future__ import annotations

import platform
import socket
import subprocess
import threading
import traceback
from contextlib import suppress
from pathlib import Path

import network
from network import inside, ip
from scenario import MAIN, PATIENCE, SERVER, WORK, say, step

CONFIG = f"""
vrrp_instance web {{
    interface vlan10
    virtual_router_id 51
    priority PRIORITY
    advert_int 3
    keep_connections
    virtual_ipaddress {{
        {MAIN}/24
        {network.GATEWAYS["server"]}/24 dev back
    }}
}}
virtual_server {MAIN} 80 {{
    lb_algo rr
    lb_kind NAT
    protocol TCP
    real_server {SERVER} 80 {{
    }}
}}
"""
MUTUAL = """
virtual_server %s {
    protocol TCP
    lb_algo rr
    lb_kind DR
    real_server 192.0.2.1 8000 {
    }
    real_server 192.0.2.2 8000 {
    }
}
"""
MARK = """table ip marks { chain marks { type filter hook prerouting priority -150;
ip daddr %s tcp dport 8000 ether saddr != 02:00:00:00:00:0%d meta mark set 1; }; }"""
"""What the other director has balanced must not be balanced again."""


def build() -> None:
    subprocess.run(["modprobe", "-a", "bonding", "8021q", "tcp_diag"], check=True)
    network.build()
    for host, number in (("d1", 1), ("d2", 2), ("client", 50)):
        with inside(host):
            ip(
                "address flush dev front",
                f"link add bond0 address 02:00:00:00:00:{number:02} type bond mode active-backup",
                "link set front down",
                "link set front master bond0",
                "link set bond0 up",
                "link add vlan10 link bond0 up type vlan id 10",
                f"address add 192.0.2.{number}/24 dev vlan10",
            )
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")


def serve(host: str, port: int) -> None:
    """Answer each request with the name of the host."""

    def answer(connection: socket.socket) -> None:
        with connection, suppress(OSError):
            while connection.recv(100):
                connection.sendall(host.encode())

    def accept() -> None:
        while True:
            threading.Thread(target=answer, args=(listener.accept()[0],), daemon=True).start()

    with inside(host):
        listener = socket.create_server(("", port))
    threading.Thread(target=accept, daemon=True).start()


def ask(connection: socket.socket) -> str:
    try:
        connection.sendall(b"?")
        return connection.recv(100).decode()
    except OSError as error:
        return repr(error)


def connect(*ports: int) -> dict[socket.socket, str]:
    """Return two connections to each port, and who serves them."""
    with inside("client"):
        return {(made := socket.create_connection((MAIN, port), 30)): ask(made) for port in ports * 2}


def check(connections: dict[socket.socket, str]) -> None:
    answers = list(map(ask, connections))
    assert answers == list(connections.values()), (answers, list(connections.values()))


def run(host: str, log: str, *command: str) -> subprocess.Popen[bytes]:
    with inside(host), (WORK / f"{log}.log").open("w") as file:
        return subprocess.Popen(command, stdout=file, stderr=file)


def until_logged(log: str, text: str) -> None:
    step(f"{log}: {text}", lambda: text in (WORK / f"{log}.log").read_text())


def drain(command: str, new_master: str, *ports: int) -> None:
    old = connect(7000, *ports)
    step(
        "the backup has the connections",
        lambda: network.table(new_master, "ip_vs_conn").count("ESTABLISHED") >= 2 * len(ports),
    )
    process = run("d1", command, "pyvrrp", command, "--drain", "1m")
    until_logged(command, "Draining")
    new = connect(7000, *ports)
    assert next(iter(new.values())) == new_master, new
    check(old | new)
    for connection in old:
        connection.close()
    status = process.wait(PATIENCE)
    say((WORK / f"{command}.log").read_text())
    check(new)
    assert status == 0
    for connection in new:
        connection.close()


def round_trip(config: str, *ports: int) -> None:
    daemons = []
    for host, priority, state in (("d1", "150", "MASTER"), ("d2", "100", "BACKUP")):
        file = WORK / f"{host}.conf"
        file.write_text(f"instance {host}\n" + config.replace("PRIORITY", priority))
        daemons.append(run(host, host, "pyvrrpd", "-nl", "-f", str(file)))
        until_logged(host, f"Entering {state}")
        until_logged(host, "Startup complete")
    drain("failover", "d2", *ports)
    drain("resume", "d1", *ports)
    for daemon in reversed(daemons):
        daemon.terminate()
        assert daemon.wait(PATIENCE) == 0


def main() -> None:
    say(f"Linux {platform.release()}")
    WORK.mkdir()
    build()
    serve("server", 80)
    for host in ("d1", "d2"):
        serve(host, 7000)
    round_trip(CONFIG, 80)
    for host in ("d1", "d2"):
        serve(host, 8000)
        with inside(host):
            Path("/proc/sys/net/ipv4/conf/all/arp_ignore").write_text("1")
            Path("/proc/sys/net/ipv4/conf/all/arp_announce").write_text("2")
            ip(f"address add {MAIN}/32 dev lo")
    round_trip(CONFIG + MUTUAL % f"{MAIN} 8000", 80, 8000)
    for host, other in (("d1", 2), ("d2", 1)):
        with inside(host):
            subprocess.run(["nft", MARK % (MAIN, other)], check=True)
    round_trip(CONFIG + MUTUAL % "fwmark 1", 80, 8000)
    assert network.holders(MAIN) == ["d1", "d2"], "the operator's VIP stays on lo"
    say("the scenario has passed")


if __name__ == "__main__":
    try:
        main()
    except Exception:
        for path in sorted(WORK.glob("*.log")):
            say(f"---- {path.name}\n{path.read_text()}")
        say(traceback.format_exc())

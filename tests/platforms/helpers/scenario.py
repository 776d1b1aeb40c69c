"""A pair of directors with the features that depend on the kernel, the CPU or a library.

test_platforms.py runs this file as root in a system of its own. It uses the standard library only. It prints a line for
each step, and after a failure the logs. Emulated machines are slow, so the configuration has long intervals, and the
steps start few programs.
"""

from __future__ import annotations

import json
import os
import platform
import re
import shutil
import signal
import socket
import subprocess
import sys
import time
import traceback
from collections.abc import Callable
from pathlib import Path

import network
from network import holders, inside

PATIENCE = 300
"""Seconds for a step."""
BEGAN = time.monotonic()
WORK = Path("/run/scenario")
MAIN, GUARDED, GUARDED6, UNICAST, ADDED = "192.0.2.100", "192.0.2.101", "2001:db8::101", "192.0.2.102", "192.0.2.103"
PLAIN6 = "2001:db8::100"
MULTICAST = (MAIN, GUARDED, PLAIN6, GUARDED6)
SERVER = "198.51.100.11"
BAD_LINES = r"Traceback|was killed|worker.* exited with|nftables|group reports|cannot (add|remove|run|lock|read)|IPVS:"

VRRP = """
global_defs {{
    router_id d{n}
    enable_script_security
    script_user root
    vrrp_version 3
    vrrp_rt_priority 10
    vrrp_rlimit_rttime 100000000
    max_auto_priority 11
    bfd_no_swap
    vrrp_netlink_cmd_rcv_bufs 2048
    lvs_netlink_cmd_rcv_bufs 2048
    nftables_ipvs
}}
vrrp_script health {{
    script "{work}/health d{n}"
    user nobody nogroup
    interval 4
    timeout 200
}}
vrrp_track_process service {{
    process service{n}
}}
bfd_instance other {{
    neighbor_ip 192.0.2.{other}
    min_rx 1000
    min_tx 1000
    multiplier 10
}}
vrrp_instance main {{
    interface front
    virtual_router_id 1
    priority {priority}
    keep_connections
    virtual_ipaddress {{
        192.0.2.100/24
        198.51.100.100/24 dev back
    }}
    virtual_routes {{
        203.0.113.0/24 via 192.0.2.50 table 300 mtu 1400
    }}
    virtual_rules {{
        from 203.0.113.0/24 table 300 priority 1234
    }}
}}
vrrp_instance guarded {{
    interface front
    virtual_router_id 2
    priority {priority}
    use_vmac
    no_accept
    virtual_ipaddress {{
        192.0.2.101/24
    }}
    track_script {{
        health
    }}
}}
vrrp_instance plain6 {{
    interface front
    virtual_router_id 3
    priority {priority}
    virtual_ipaddress {{
        fe80::100/64
        2001:db8::100/64
    }}
}}
vrrp_instance guarded6 {{
    interface front
    virtual_router_id 4
    priority {priority}
    use_vmac
    no_accept
    virtual_ipaddress {{
        fe80::101/64
        2001:db8::101/64
    }}
}}
vrrp_instance unicast {{
    version 2
    interface front
    virtual_router_id 5
    priority {priority}
    down_timer_adverts {adverts}
    unicast_src_ip 192.0.2.{n}
    unicast_peer {{
        192.0.2.{other}
    }}
    authentication {{
        auth_type PASS
        auth_pass platform
    }}
    virtual_ipaddress {{
        192.0.2.102/24
        {added}
    }}
    track_process {{
        service
    }}
    notify_master "/bin/touch {work}/notified-d{n}"
}}
"""
LVS = """
virtual_server_group web {{
    192.0.2.100 80
}}
virtual_server group web {{
    lb_algo wrr
    lb_kind NAT
    protocol TCP
    delay_loop 5
    connect_timeout 100
    retry 0
    real_server 198.51.100.11 80 {{
        weight 300
        TCP_CHECK {{
        }}
    }}
    real_server 198.51.100.12 80 {{
        HTTP_GET {{
            url {{
                path /
                regex "is w.ll"
            }}
        }}
    }}
    real_server 198.51.100.13 80 {{
        MISC_CHECK {{
            misc_path "{work}/health server"
            misc_timeout 200
        }}
    }}
}}
"""
HEALTH = f"""#!/bin/sh
[ -s {WORK}/users/$1 ] || id > {WORK}/users/$1
[ ! -e {WORK}/$1.fails ]
"""
FIREWALL = """
table ip strict {
    chain forward {
        type filter hook forward priority 0; policy drop;
        ct state established accept
        tcp flags syn accept
        ip saddr 198.51.100.0/24 accept
    }
}
"""
"""Packets of the client pass a new master only if it has a copy of their connection."""


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


def done(name: str) -> None:
    say(f"{time.monotonic() - BEGAN:6.1f} s  ok  {name}")


def step(name: str, condition: Callable[[], object], *, within: float = PATIENCE) -> None:
    began = time.monotonic()
    while not condition():
        assert time.monotonic() - began < within, f"not within {within} s: {name}"
        assert not any("Traceback" in log.read_text() for log in WORK.glob("*.log")), f"a traceback before: {name}"
        time.sleep(0.5)
    done(name)


def are_on(host: str, *addresses: str) -> bool:
    return all(holders(address) == [host] for address in addresses)


def echoes(connection: socket.socket) -> bool:
    connection.sendall(b"x")
    return connection.recv(1) == b"x"


class GuestDirector:
    def __init__(self, number: int, *, has_ipvs: bool) -> None:
        self.number, self.name, self.has_ipvs = number, f"d{number}", has_ipvs
        self.conf = WORK / f"{self.name}.conf"
        self.configure()
        shutil.copy("/bin/sleep", WORK / f"service{number}")
        self.start_service()
        with inside(self.name):
            subprocess.run(["nft", "-f", WORK / "firewall"], check=True)
            Path("/proc/sys/net/ipv4/ip_forward").write_text("1")
            Path("/proc/sys/net/netfilter/nf_conntrack_tcp_loose").write_text("0")

    def configure(self, added: str = "") -> None:
        first = self.number == 1
        # In the instance `unicast`, d2 takes over only if d1 gives up: not because a busy machine delays d1.
        values = {"priority": 150 if first else 100, "adverts": 3 if first else 100, "other": 3 - self.number}
        text = VRRP + (LVS if self.has_ipvs else "")
        self.conf.write_text(text.format(n=self.number, work=WORK, added=added, **values))

    def start_service(self) -> None:
        self.service = subprocess.Popen([WORK / f"service{self.number}", "100000"])

    def start(self) -> None:
        files = [f"--{name}={WORK}/{self.name}.{name}" for name in ("pid", "vrrp_pid", "checkers_pid", "bfd_pid")]
        command = ["pyvrrpd", "-nlDG", "-f", self.conf, *files]
        if self.number == 1:
            command.append("--metrics=127.0.0.1:9650")
        with inside(self.name), open(WORK / f"{self.name}.log", "w") as log:
            self.process = subprocess.Popen(command, stdout=log, stderr=log)

    def log(self) -> str:
        return (WORK / f"{self.name}.log").read_text()

    def pid(self, role: str) -> int:
        return int((WORK / f"{self.name}.{role}_pid").read_text())

    def command(self, *words: str | Path, statuses: tuple[int, ...] = (0,)) -> str:
        with inside(self.name):
            ran = subprocess.run(["pyvrrp", *words], capture_output=True, text=True, timeout=PATIENCE, check=False)
        assert ran.returncode in statuses, ran
        assert "Traceback" not in ran.stderr, ran
        done(f"pyvrrp {words[0]}")
        return ran.stdout

    def ip(self, *commands: str) -> str:
        with inside(self.name):
            return network.ip(*commands)

    def weights(self) -> list[int]:
        """Of the real servers in the kernel."""
        rows = (line.split() for line in network.table(self.name, "ip_vs").splitlines())
        return sorted(int(row[3]) for row in rows if "Masq" in row)

    def metrics(self) -> str:
        with network.new_socket(self.name, "127.0.0.1") as client:
            if client.connect_ex(("127.0.0.1", 9650)):
                return ""
            client.sendall(b"GET /metrics HTTP/1.0\r\nHost: 127.0.0.1\r\n\r\n")
            return client.makefile().read()


def start(d1: GuestDirector, d2: GuestDirector) -> None:
    d1.start()
    step("d1 becomes master", lambda: are_on("d1", *MULTICAST, UNICAST))
    d2.start()
    step("d2 becomes backup", lambda: d2.log().count("Entering BACKUP") >= 5 and are_on("d1", *MULTICAST))
    step("VIPs answer", lambda: network.is_answered(MAIN) and network.is_answered(PLAIN6))
    step("no_accept drops packets", lambda: not (network.is_answered(GUARDED) or network.is_answered(GUARDED6)))
    with inside("client"):
        macs = "00:00:5e:00:01:02", "00:00:5e:00:02:04"
        step("VMACs answer", lambda: all(mac in network.ip("neighbor") for mac in macs))
    step("route and rule", lambda: "mtu 1400" in (found := d1.ip("route show table 300", "rule")) and "1234:" in found)
    user = WORK / "users/d1"
    step("a script runs as nobody", lambda: user.exists() and "65534(nobody) gid=65534(nogroup)" in user.read_text())
    step("a notify script runs", (WORK / "notified-d1").exists)
    status = Path(f"/proc/{d1.pid('bfd')}/status")
    step("memory is locked", lambda: int(status.read_text().partition("VmLck:")[2].split()[0]))
    step("BFD is up", lambda: all("Entering Up state" in director.log() for director in (d1, d2)))
    step("metrics", lambda: "vrrp_state" in d1.metrics())
    assert "MASTER" in d1.command("show")
    findings = json.loads(d1.command("doctor", "--json", "--listen", "0", statuses=(0, 1)))["findings"]
    assert not [finding for finding in findings if finding["check"] == "nftables"], findings


def fail_checks(d1: GuestDirector, d2: GuestDirector, server: network.Server) -> None:
    if d1.has_ipvs:
        step("IPVS has the servers", lambda: d1.weights() == d2.weights() == [1, 1, 300])
    server.page = b"all is lost"
    for name in ("d1", "server"):
        (WORK / f"{name}.fails").touch()
    d1.service.kill()
    d1.service.wait()
    step("d2 takes over after a script fails", lambda: are_on("d2", GUARDED))
    step("d2 takes over after a process ends", lambda: are_on("d2", UNICAST))
    if d1.has_ipvs:
        step("failed servers leave IPVS", lambda: d1.weights() == [300])
    for name in ("d1", "server"):
        (WORK / f"{name}.fails").unlink()
    d1.start_service()
    step("d1 recovers", lambda: are_on("d1", GUARDED, UNICAST))


def delay_worker(d1: GuestDirector) -> None:
    worker, before = d1.pid("vrrp"), len(d1.log())
    os.kill(worker, signal.SIGSTOP)
    time.sleep(2.2)  # a timer becomes due within a second, and is late after another one
    os.kill(worker, signal.SIGCONT)
    step("a late timer is logged", lambda: "timer expired" in d1.log()[before:])
    stat = Path(f"/proc/{worker}/stat")
    step("its worker gets a higher priority", lambda: stat.read_text().rpartition(") ")[2].split()[37] == "11")


def reload_and_restart(d1: GuestDirector, d2: GuestDirector) -> None:
    for director in (d1, d2):
        director.configure(f"{ADDED}/24")
    d2.process.send_signal(signal.SIGHUP)
    d1.command("reload")
    step("a reload adds a VIP", lambda: are_on("d1", ADDED))
    worker, before = d1.pid("vrrp"), len(d2.log())
    d1.command("restart")
    step("a new worker has the VIPs", lambda: d1.pid("vrrp") != worker and are_on("d1", *MULTICAST, UNICAST, ADDED))
    assert "(unicast) Entering MASTER" not in d2.log()[before:]


def cut_cables(d1: GuestDirector, d2: GuestDirector) -> None:
    connections = []
    for address in (SERVER, MAIN) if d1.has_ipvs else (SERVER,):
        connections.append(client := network.new_socket("client", address))
        client.settimeout(PATIENCE)
        client.connect((address, 80))
    assert all(map(echoes, connections))
    ports = [connection.getsockname()[1] for connection in connections]
    if not network.has_table("nf_conntrack"):
        say("this kernel has no /proc/net/nf_conntrack: connections are not followed")
        connections.clear()
    else:
        step("d2 has a copy of a connection", lambda: f"sport={ports[0]} " in network.table("d2", "nf_conntrack"))
    if d1.has_ipvs:
        step("and of one in IPVS", lambda: f" {ports[1]:04X} " in network.table("d2", "ip_vs_conn"))
    network.set_cables("d1", connected=False)
    step("d2 takes over after d1 is cut off", lambda: all("d2" in holders(address) for address in MULTICAST))
    step("the connections survive", lambda: all(map(echoes, connections)), within=0)
    network.set_cables("d1", connected=True)
    step("the split brain ends", lambda: are_on("d1", *MULTICAST))
    assert "MASTER" in d2.command("events")


def stop(*directors: GuestDirector) -> None:
    for director in directors:
        director.process.terminate()
        assert director.process.wait(PATIENCE) == 0
        assert "vrrp." not in (found := director.ip("link", "rule")), found
        assert "1234:" not in found, found
        assert not (director.has_ipvs and director.weights())
        assert not (bad := re.search(BAD_LINES, director.log())), bad
    step("the daemons leave nothing behind", lambda: not any(map(holders, (*MULTICAST, UNICAST, ADDED))), within=0)


def main() -> int:
    bits = f"{sys.maxsize.bit_length() + 1} bits, {sys.byteorder} endian"
    say(f"Linux {platform.release()} on {platform.machine()}, {bits}, Python {platform.python_version()}")
    (WORK / "users").mkdir(parents=True)
    (WORK / "users").chmod(0o1777)
    (WORK / "firewall").write_text(FIREWALL)
    (WORK / "health").write_text(HEALTH)
    (WORK / "health").chmod(0o755)
    try:
        network.build()
        server = network.Server()
        has_ipvs = network.has_table("ip_vs")
        if not has_ipvs:
            say("this kernel has no IPVS: no virtual servers")
        d1, d2 = (GuestDirector(number, has_ipvs=has_ipvs) for number in (1, 2))
        start(d1, d2)
        fail_checks(d1, d2, server)
        delay_worker(d1)
        reload_and_restart(d1, d2)
        cut_cables(d1, d2)
        stop(d2, d1)
    except Exception:
        for log in sorted(WORK.glob("*.log")):
            lines = (line for line in log.read_text().splitlines() if ": Sending " not in line)
            say("\n".join([f"---- {log.name}", *lines]))
        say(traceback.format_exc())
        return 1
    say("the scenario has passed")
    return 0


if __name__ == "__main__":
    sys.exit(main())

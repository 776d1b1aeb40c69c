"""Measure when real clients learn that their real server has failed: pyvrrp, keepalived and HAProxy side by side.

    sudo .venv/bin/python -m tests.faults.open_connections [power] [reboot] [slow] [stop]

Each event takes up to three minutes, in a user-mode-linux kernel if this one has no IPVS. It needs the Debian packages
haproxy, keepalived, mosquitto, mosquitto-clients, postgresql, python3-grpcio and python3-websockets.

Each balancer has its own director, VIP and clients. All share two servers, and all clients use the first one. The
services of a server are behind a local HAProxy, whose soft stop closes the ports and keeps the connections.
"""

from __future__ import annotations

import argparse
import re
import shutil
import signal
import subprocess
import time
from contextlib import ExitStack, closing
from pathlib import Path
from tempfile import TemporaryDirectory

from tests.bench.results import need_ipvs
from tests.faults.sites import OUR_KEYWORDS
from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

EVENTS = {"power": "loses power", "reboot": "reboots in 12 s", "slow": "is slow for 30 s", "stop": "stops gracefully"}
BALANCERS = ("pyvrrp", "keepalived", "HAProxy")
WATCH_SECONDS = {"power": 100, "reboot": 100, "slow": 45, "stop": 30}
REBOOT_SECONDS, SLOW_SECONDS = 12, 30
FIRST, SECOND, FIRST_MAC = "10.71.12.11", "10.71.12.12", "02:00:00:00:00:11"
PYTHON = "/usr/bin/python3"
GRPC_CLIENT = """import grpc, sys
channel = grpc.insecure_channel(sys.argv[1] + ":50051", [("grpc.enable_http_proxy", 0)])
list(channel.unary_stream("/news/watch")(b""))
"""
WEBSOCKET_CLIENT = """import asyncio, sys, websockets
async def main():
    async with websockets.connect(f"ws://{sys.argv[1]}:9001", open_timeout=60) as connection:
        await connection.recv()
asyncio.run(main())
"""
PYTHON_SERVERS = """import asyncio, grpc, time, websockets
from concurrent.futures import ThreadPoolExecutor
def watch(request, context):
    yield b"news"
    time.sleep(9999)
methods = {"watch": grpc.unary_stream_rpc_method_handler(watch)}
server = grpc.server(ThreadPoolExecutor(20), [grpc.method_handlers_generic_handler("news", methods)])
server.add_insecure_port("127.0.0.1:50051")
server.start()
async def main():
    async with websockets.serve(lambda connection: connection.wait_closed(), "127.0.0.1", 9001):
        await asyncio.Future()
asyncio.run(main())
"""
CLIENTS = {
    50051: ("gRPC stream", (PYTHON, "-c", GRPC_CLIENT)),
    5432: ("psql in a query", ("psql", "-U", "postgres", "-c", "select pg_sleep(9999)", "-h")),
    1883: ("MQTT subscriber", ("mosquitto_sub", "-t", "news", "-h")),
    9001: ("WebSocket", (PYTHON, "-c", WEBSOCKET_CLIENT)),
}
"""By port: the name, and the command without the VIP."""
HAPROXY = "global\nmaxconn 200\ndefaults\nmode tcp\ntimeout connect 2s\ntimeout client 1h\ntimeout server 1h\n"
CHECK = "check inter 2s fastinter 1s fall 2 rise 1 on-marked-down shutdown-sessions"
_ESTABLISHED = "01"


class ThreeBalancers:
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        self._directory, self._stack = directory, stack
        self.net = stack.enter_context(closing(Net()))
        for bridge in ("public", "private"):
            self.net.add_bridge(bridge)
        self.clients: dict[str, Host] = {}
        self.directors: dict[str, Host] = {}

    def start(self, host: Host, *command: str) -> subprocess.Popen[bytes]:
        output = subprocess.DEVNULL
        process = self._stack.enter_context(
            subprocess.Popen(host.command(*command), stdout=output, stderr=output, cwd="/")
        )
        self._stack.callback(host.kill_all)
        return process

    def start_haproxy(self, host: Host, sections: str) -> subprocess.Popen[bytes]:
        file = self._directory / f"{host.name}.cfg"
        file.write_text(HAPROXY + sections)
        return self.start(host, "haproxy", "-db", "-f", str(file))

    def add_server(self, name: str, address: str, mac: str | None = None) -> Host:
        """Its cable is not connected yet."""
        host = self.net.add_host(name)
        self.net.plug(host, "eth0", "private", mac=mac)
        self.set_cable(host, up=False)
        host.run_ip("link set lo up", "link set eth0 up", f"address add {address}/24 dev eth0")
        host.run_ip(*(f"route add 10.77.0.{100 + lane} via 10.71.12.{2 + lane}" for lane in range(len(BALANCERS))))
        return host

    def set_cable(self, server: Host, *, up: bool) -> None:
        self.net.switch.run_ip(f"link set {self.net.port(server, 'eth0')} {'master private' if up else 'nomaster'}")

    def serve(self, host: Host, address: str, *, with_services: bool = False) -> subprocess.Popen[bytes]:
        """Return the local HAProxy. Only the server with the clients needs the services behind it."""
        if with_services:
            data, programs = self._directory / "data", max(Path("/usr/lib/postgresql").glob("*/bin"))
            self._directory.chmod(0o755)
            data.mkdir()
            shutil.chown(data, "postgres")
            postgres = "setpriv", "--reuid", "postgres", "--regid", "postgres", "--clear-groups"
            host.run("env", "--chdir=/", *postgres, str(programs / "initdb"), "--no-sync", "-D", str(data))
            self.start(host, *postgres, str(programs / "postgres"), "-D", str(data), "-h", "127.0.0.1", "-k", "")
            self.start(host, "mosquitto")
            self.start(host, PYTHON, "-c", PYTHON_SERVERS)
            until(lambda: all(f":{port} " in host.run("ss", "-ltn") for port in CLIENTS), "services", within=120)
        sections = (f"listen p{port}\nbind {address}:{port}\nserver local 127.0.0.1:{port}\n" for port in CLIENTS)
        return self.start_haproxy(host, "".join(sections))

    def add_balancer(self, lane: int, name: str) -> None:
        director = self.directors[name] = self.net.add_host(f"d{lane}")
        client = self.clients[name] = self.net.add_host(f"c{lane}")
        self.net.connect(client, "eth0", "public", f"10.77.0.{100 + lane}/24")
        self.net.connect(director, "eth0", "public", f"10.77.0.{2 + lane}/24")
        self.net.connect(director, "eth1", "private", f"10.71.12.{2 + lane}/24")
        director.set_sysctls("net.ipv4.ip_forward=1", "net.ipv4.vs.expire_nodest_conn=1")
        if name == "HAProxy":
            director.add_address("eth0", f"{vip(lane)}/24")
            servers = f"server first {FIRST}:{{0}} {CHECK}\nserver second {SECOND}:{{0}} {CHECK}\n"
            self.start_haproxy(
                director, "".join(f"listen p{port}\nbind :{port}\n{servers.format(port)}" for port in CLIENTS)
            )
            return
        files = [self._directory / f"init-{name}-{number}.conf" for number in (1, 2)]
        options = ["--interface", "eth0", "--vip", f"{vip(lane)}/24", "--gateway", f"10.71.12.{200 + lane}/24"]
        options += [f"--server={server}:{port}" for port in CLIENTS for server in (FIRST, SECOND)]
        director.run(str(BIN / "pyvrrp"), "init", *map(str, files), *options)
        text = re.sub(r"virtual_router_id \d+", f"virtual_router_id {1 + lane}", files[0].read_text())
        if name == "keepalived":
            text = re.sub(r" *auth_hmac \{.*?\}\n", "", OUR_KEYWORDS.sub("", text), flags=re.DOTALL)
        self._stack.callback(Daemon(OURS if name == "pyvrrp" else KEEPALIVED, director, self._directory, text).kill)

    def until_in_use(self, servers: int) -> None:
        def is_ready(lane: int, name: str) -> bool:
            weighted = re.findall(r"Masq +[1-9]", self.directors[name].read_net("ip_vs"))
            return self.directors[name].holds(vip(lane)) and len(weighted) == servers * len(CLIENTS)

        until(lambda: all(is_ready(*each) for each in enumerate(BALANCERS[:2])), "pools", within=120, lasting=5)

    def connections(self) -> set[tuple[str, int, str]]:
        """Return the balancer, the port of the service, and the client's end of each open connection."""
        found = set()
        for name, client in self.clients.items():
            for line in (client.read_net("tcp") + client.read_net("tcp6")).splitlines():
                _, local, remote, state, *_ = line.split()
                if state == _ESTABLISHED:
                    found.add((name, int(remote.rpartition(":")[2], 16), local))
        return found


def vip(lane: int) -> str:
    return f"10.77.0.{200 + lane}"


def measure(event: str, site: ThreeBalancers) -> dict[tuple[str, int], float]:
    """Return the seconds until each client's connection has ended."""
    first, second = site.add_server("first", FIRST, FIRST_MAC), site.add_server("second", SECOND)
    rebooted = site.add_server("rebooted", FIRST, FIRST_MAC)
    proxy = site.serve(first, FIRST, with_services=True)
    site.serve(second, SECOND)
    site.serve(rebooted, FIRST)
    site.set_cable(first, up=True)
    for lane, name in enumerate(BALANCERS):
        site.add_balancer(lane, name)
    site.until_in_use(1)
    for lane, name in enumerate(BALANCERS):
        for _, command in CLIENTS.values():
            site.start(site.clients[name], *command, vip(lane))
    until(lambda: len(site.connections()) == len(BALANCERS) * len(CLIENTS), "clients", within=120, lasting=3)
    site.set_cable(second, up=True)
    site.until_in_use(2)
    waiting, ended, began = site.connections(), {}, time.monotonic()
    assert len(waiting) == len(BALANCERS) * len(CLIENTS), waiting

    def watch(seconds: float) -> None:
        while waiting and time.monotonic() < began + seconds:
            for connection in waiting - site.connections():
                ended[connection[:2]] = time.monotonic() - began
                waiting.remove(connection)
            time.sleep(0.2)

    if event == "stop":
        proxy.send_signal(signal.SIGUSR1)
    elif event == "slow":  # as with a full queue of new connections
        first.run(*["tc", "qdisc", "add", "dev", "eth0", "ingress"])
        is_syn = "match ip protocol 6 0xff match u8 0x02 0x12 at 33"
        first.run(*f"tc filter add dev eth0 ingress protocol ip u32 {is_syn} action drop".split())
        watch(SLOW_SECONDS)
        first.run(*["tc", "qdisc", "del", "dev", "eth0", "ingress"])
    else:
        site.set_cable(first, up=False)
        watch(REBOOT_SECONDS)
        site.set_cable(rebooted, up=event == "reboot")
    watch(WATCH_SECONDS[event])
    if event in ("slow", "stop"):
        on_server = first.run("ss", "-Htn", "state", "established", "src", FIRST, "dst", "10.77.0.0/24").splitlines()
        assert len(on_server) == sum(name != "HAProxy" for name, *_ in waiting), on_server
    return ended


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("events", nargs="*", metavar="EVENT", help=f"{', '.join(EVENTS)}; by default all")
    events = parser.parse_args().events or list(EVENTS)
    if unknown := set(events) - EVENTS.keys():
        parser.error(f"unknown event: {unknown.pop()}")
    need_ipvs(seconds=1500)
    print(f"| the server | balancer | {' | '.join(name for name, _ in CLIENTS.values())} |")
    for event in events:
        with TemporaryDirectory() as directory, ExitStack() as stack:
            ended = measure(event, ThreeBalancers(Path(directory), stack))
        otherwise = "continues" if event in ("slow", "stop") else f"over {WATCH_SECONDS[event]} s"
        for name in BALANCERS:
            cells = (f"{ended[name, port]:.0f} s" if (name, port) in ended else otherwise for port in CLIENTS)
            print(f"| {EVENTS[event]} | {name} | {' | '.join(cells)} |", flush=True)


if __name__ == "__main__":
    main()

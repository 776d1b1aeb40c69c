"""The site of docs/add-a-service.md: the pair of "Two networks", a router, nginx on the servers, and busy clients."""

from __future__ import annotations

import json
import os
import re
import shlex
import subprocess
import sys
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from pathlib import Path
from textwrap import dedent

from tests.kernel.helpers import web_service_page, web_traffic
from tests.kernel.helpers.guide_bed import GuideBed
from tests.kernel.helpers.web_traffic import Visit
from tests.topology.helpers.machines import commands

ROOT = Path(__file__).parents[3]
PAGE = (ROOT / "docs/add-a-service.md").read_text()
VIP, VIP6 = "192.0.2.10", "2001:db8::10"
SERVERS = ("web1", "web2")
WORKSTATION = "workstation"
ON = {
    "each director": ["director1", "director2"],
    "each server": SERVERS,
    "the master": ["director1"],
    "your workstation": [WORKSTATION],
}
ADDRESSES = web_service_page.ADDRESSES["Two networks"] | {"router": ["192.0.2.254", "10.0.0.254"]}
IPV6_ADDRESSES = {
    "director1": ["2001:db8::1", "2001:db8:1::2"],
    "director2": ["2001:db8::2", "2001:db8:1::3"],
    "web1": ["2001:db8:1::21"],
    "web2": ["2001:db8:1::22"],
    "client": ["2001:db8::99"],
    "router": ["2001:db8::fe", "2001:db8:1::fe"],
}
SERVING, NOT_SERVING = r"\0\0\0\0\2\10\1", r"\0\0\0\0\2\10\2"
"""The answers of gRPC's health service, for printf."""
NGINX = """
daemon off; master_process off; pid /run/nginx.pid; error_log stderr;
events {}
http {
    access_log off; keepalive_requests 1000000; client_body_temp_path /run;
    ssl_certificate CERTIFICATE; ssl_certificate_key CERTIFICATE;
    server { listen [::]:80 ipv6only=off; listen [::]:443 ssl ipv6only=off; return 200 NAME; }
    server { listen 9000; return 403 NAME; }
    server { listen 9001; root /run/web; }
    server { listen 50051 http2; location / { proxy_method GET; proxy_pass http://127.0.0.1:9001; } }
}
"""
"""As a proxy, nginx reads the request before it answers, as a gRPC server does. Otherwise curl may fail."""
EVAL = 'eval "$0"'
HEALTH = "/run/web/grpc.health.v1.Health/Check"
URGENT = "nice -n -3"
"""All machines share one CPU, and a command must not delay the traffic."""


def steps(section: str) -> Iterator[tuple[Sequence[str], str]]:
    """The machines and the commands of each code block of a section."""
    text = re.split(r"\n##+ ", PAGE.partition(f"# {section}\n")[2])[0]
    for where, block in commands(text, ON):
        yield where, dedent(block)


class GrowingSite(GuideBed):
    def __init__(self, directory: Path, stack: ExitStack) -> None:
        super().__init__(directory, ADDRESSES, stack)
        self._desk = directory / WORKSTATION
        self._desk.mkdir()
        self._prepare_workstation()
        for name, addresses in IPV6_ADDRESSES.items():
            adds = (f"ip addr add {address}/64 dev eth{number} nodad" for number, address in enumerate(addresses))
            self.machines.run(name, " && ".join(adds))
        rp_filters = " ".join(f"net.ipv4.conf.{device}.rp_filter=0" for device in ("all", "eth1"))
        self.machines.run("router", f"sysctl net.ipv4.ip_forward=1 net.ipv6.conf.all.forwarding=1 {rp_filters}")
        for name in self.directors:
            self.machines.run(name, "ip route add default via 192.0.2.254 && ip route add default via 2001:db8::fe")
        for name in SERVERS:
            self._start_server(name)

    def _prepare_workstation(self) -> None:
        for name in ("inventory", "update-pools"):
            (text,) = re.findall(rf" as `{name}`\..*\n\n```\w+\n([^`]*)```", PAGE)
            (self._desk / name).write_text(text)
        logins = "".join(
            f'root@{self.address(name)}) shift; exec {shlex.join(self.machines.command(name, EVAL))} "$*" ;;\n'
            for name in self.directors
        )
        (self._desk / "ssh").write_text(f"#!/bin/sh\ncase $1 in\n{logins}esac\nexit 255\n")
        (self._desk / "ssh").chmod(0o755)

    def _start_server(self, name: str) -> None:
        conf = self._directory / f"{name}.nginx"
        certificate = ROOT / "tests/unit/checkers/other.example.pem"
        conf.write_text(NGINX.replace("NAME", name).replace("CERTIFICATE", str(certificate)))
        self.machines.run(name, f"mkdir -p {os.path.dirname(HEALTH)} && touch /run/web/healthz")
        self.set_grpc_health(name, SERVING)
        self.machines.run(name, "mount -t tmpfs tmpfs /var/log && mkdir /var/lib/nginx /var/log/nginx")
        self._spawn(name, name, f"exec {URGENT} nginx -c {conf}")

    def set_grpc_health(self, server: str, answer: str) -> None:
        self.machines.run(server, f"printf '{answer}' >/run/new && mv /run/new {HEALTH}")

    def _spawn(self, name: str, machine: str, script: str) -> None:
        with (self._directory / f"{name}.out").open("ab") as file:
            command = self.machines.command(machine, script)
            process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=file, stderr=file)
        self._programs[name] = self._stack.enter_context(process)
        self._stack.callback(process.kill)

    def start_pair(self) -> None:
        """Follow "Two networks". director1 becomes master."""
        for where, block in web_service_page.played("Two networks"):
            for name in where:
                if name != "client":
                    self.machines.play([name], block)
                if "systemctl" in block:
                    self.until(lambda: VIP in self.machines.run("director1", "ip address"), "director1 is master")
        self.until_in_use(*SERVERS)

    def play(self, where: Sequence[str], block: str) -> str:
        """Run a block of the page, and return its output."""
        if where != [WORKSTATION]:
            return "".join(self.machines.run(name, f"set -e\n{block}") for name in where)
        environment = os.environ | {"PATH": f"{self._desk}:{os.environ['PATH']}"}
        done = subprocess.run(
            ["sh", "-ec", block], cwd=self._desk, env=environment, capture_output=True, text=True, check=False
        )
        assert done.returncode == 0, done.stdout + done.stderr
        return done.stdout

    def follow(self, section: str) -> str:
        found = list(steps(section))
        assert found, section
        return "".join(self.play(where, block) for where, block in found)

    def start_clients(self, vip: str) -> None:
        """One connection to each server stays open and busy, and new ones come all the time."""
        self.hold_connections(vip)
        self._start_client(f"visit {vip}")
        self.until_more_visits(vip)

    def _start_client(self, arguments: str) -> None:
        self._spawn(arguments, "client", f"exec {URGENT} {sys.executable} -IS {web_traffic.__file__} {arguments}")

    def hold_connections(self, vip: str) -> None:
        for name in SERVERS:
            self._start_client(f"hold {vip} {name}")

        def are_held() -> bool:
            table = self.machines.run("director1", "ipvsadm -Lnc")
            return all(re.search(rf"ESTABLISHED .* \[?{vip}]?:80 .*[.:]2{number}]?:80", table) for number in (1, 2))

        self.until(are_held, "each server has a connection")

    def visits(self, client: str) -> list[Visit]:
        lines = (self._directory / f"{client}.out").read_text().splitlines()
        return [Visit(*json.loads(line)) for line in lines]

    def until_more_visits(self, vip: str) -> None:
        wanted = len(self.visits(f"visit {vip}")) + 6
        self.until(lambda: len(self.visits(f"visit {vip}")) >= wanted, f"more clients of {vip} have been there")

    def stop_clients(self) -> list[Visit]:
        """Return all connections."""
        clients = [name for name in self._programs if name not in SERVERS]
        for name in clients:
            self._programs.pop(name).communicate()
        return [visit for name in clients for visit in self.visits(name)]

    def describe(self) -> str:
        if not (self._directory / "daemons.log").exists():
            return self.machines.run("director1", "ipvsadm -Lnc; ip neighbor")
        return super().describe()

    def ask(self, url: str) -> set[str]:
        """The servers that answer two requests."""
        curl = f"curl --silent --show-error --insecure --max-time 20 {url}"
        return set(self.machines.run("client", f"{curl} && echo && {curl}").split())

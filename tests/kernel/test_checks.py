"""All kinds of checks with servers that stop, hang or give wrong answers.

pyvrrpd and keepalived must get the same results in the same order. keepalived checks servers only if IPVS is available.
"""

from __future__ import annotations

import hashlib
import os
import re
from collections import defaultdict
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, inside
from tests.topology.helpers.servers import BODY, Server, Servers
from tests.waiting import until

pytestmark = pytest.mark.uml
COST = 35

WITHIN = 100.0
"""Seconds until all servers have the right state. A check takes one or two seconds, and HTTP needs two successes. On a
busy machine it takes much longer."""
TIMING = "delay_loop 1\nretry 1\ndelay_before_retry 1\nwarmup 0\nconnect_timeout 3\n"
MOVED = re.compile(r"(Adding|Removing) service \[127\.0\.0\.1\]:none:\d+ (?:to|from) VS FWM (\d+)")


@dataclass(frozen=True, slots=True)
class Case:
    """A virtual server with one real server, identified by its firewall mark."""

    check: str
    server: str
    """Attribute of `Servers`."""
    dead: bool = True
    """Whether it goes down when the server dies."""
    frozen: bool = True
    """Whether it goes down when the server does not answer any more."""
    lies: bool = False
    """The check always fails."""


def url(path: str, *lines: str) -> str:
    return "url {\npath " + "\n".join((path, *lines)) + "\n}\n"


CONNECT = "3<>/dev/tcp/127.0.0.1/{port}"
QUESTION = "abcd01000001000000000000" + "04676f6f64076578616d706c650000010001"
CASES = {
    "TCP": Case("TCP_CHECK {\n}\n", "web", frozen=False),
    "HTTP": Case("HTTP_GET {\n" + url("/") + "}\n", "web"),
    "HTTP 1.1": Case("HTTP_GET {\nhttp_protocol 1.1\n" + url("/", "status_code 200") + "}\n", "web"),
    "HTTP of two urls": Case("HTTP_GET {\n" + url("/") + url("/moved", "status_code 302") + "}\n", "web"),
    "HTTP status": Case("HTTP_GET {\n" + url("/broken") + "}\n", "web", lies=True),
    "HTTP ranges": Case("HTTP_GET {\n" + url("/broken", "status_code 100-199 500-599") + "}\n", "web"),
    "HTTP digest": Case("HTTP_GET {\n" + url("/", "digest {digest}") + "}\n", "web"),
    "HTTP wrong digest": Case("HTTP_GET {\n" + url("/", f"digest {'0' * 32}") + "}\n", "web", lies=True),
    "HTTP regex": Case("HTTP_GET {\n" + url("/", 'regex "all is w[a-z]+"') + "}\n", "web"),
    "HTTP regex with escapes": Case("HTTP_GET {\n" + url("/", r'regex "all\\s+is\x20w\\w+"') + "}\n", "web"),
    "HTTP regex that lost its backslash": Case("HTTP_GET {\n" + url("/", r'regex "all\sis"') + "}\n", "web", lies=True),
    "HTTP regex with classes": Case(
        "HTTP_GET {\n" + url("/", 'regex "all[.[:space:]]+is [^[:space:]]+"') + "}\n", "web"
    ),
    "HTTP regex with options": Case(
        "HTTP_GET {\n" + url("/", 'regex "A LL.+WELL"', "regex_options caseless extended ungreedy") + "}\n", "web"
    ),
    "HTTP regex_no_match": Case(
        "HTTP_GET {\n" + url("/", 'regex "all is"', "regex_no_match") + "}\n", "web", lies=True
    ),
    "HTTP virtualhost": Case("HTTP_GET {\n" + url("/", "virtualhost a.example", 'regex "host a"') + "}\n", "web"),
    "SSL": Case("SSL_GET {\nconnect_port {https}\n" + url("/") + "}\n", "web"),
    "SSL with SNI": Case(
        "SSL_GET {\nconnect_port {https}\nenable_sni\n"
        + url("/", "virtualhost b.example", 'regex "b.example b.ex"')
        + "}\n",
        "web",
    ),
    "SMTP": Case("SMTP_CHECK {\n}\n", "mail"),
    "SMTP refused": Case("SMTP_CHECK {\n}\n", "grumpy", lies=True),
    "DNS": Case("DNS_CHECK {\ntype A\nname good\n}\n", "names"),
    "DNS of an unknown name": Case("DNS_CHECK {\ntype A\nname bad\n}\n", "names", lies=True),
    "UDP": Case("UDP_CHECK {\n}\n", "names", frozen=False),
    "UDP with a reply": Case(
        f"UDP_CHECK {{\npayload {QUESTION}\nrequire_reply abcd8580\nmin_reply_length 20\n}}\n", "names"
    ),
    "MISC": Case(
        "MISC_CHECK {\nmisc_timeout 20\nmisc_path \"/bin/bash -c 'exec 3<>/dev/tcp/127.0.0.1/{port}'\"\n}\n",
        "web",
        frozen=False,
    ),
    "MISC too slow": Case(
        "MISC_CHECK {\nmisc_timeout 3\nmisc_path \"/bin/bash -c 'exec 3<>/dev/tcp/127.0.0.1/{port}; read <&3'\"\n}\n",
        "mail",
    ),
    "PING": Case("PING_CHECK {\n}\n", "web", dead=False, frozen=False),
}


class Run:
    """A daemon with all cases, and its IPVS table."""

    def __init__(self, program: str, servers: Servers, directory: Path, digest: str) -> None:
        self.host = Host("director", f"checks-{os.getpid()}-{program}")
        blocks = ["global_defs {\nscript_user root\nchecker_log_all_failures\n}\n"]
        for mark, case in enumerate(CASES.values(), 1):
            server: Server = getattr(servers, case.server)
            check = case.check.replace("{digest}", digest).replace("{https}", str(servers.https))
            blocks.append(
                f"virtual_server fwmark {mark} {{\nlb_algo rr\nlb_kind NAT\n{TIMING}"
                f"real_server 127.0.0.1 {server.port} {{\n{check.replace('{port}', str(server.port))}}}\n}}\n"
            )
        self.daemon = Daemon(program, self.host, directory, "".join(blocks))

    def close(self) -> None:
        self.daemon.kill()
        self.host.close()

    def up(self) -> set[str]:
        """The cases whose real server is in the IPVS table."""
        marks = set()
        mark = 0
        for line in self.host.run("ipvsadm", "-Ln").splitlines():
            words = line.split()
            if words[:1] == ["FWM"]:
                mark = int(words[1])
            elif words[:1] == ["->"] and mark:
                marks.add(mark)
        return {name for number, name in enumerate(CASES, 1) if number in marks}

    def until(self, wanted: set[str]) -> None:
        def describe() -> str:
            found = self.up()
            return f"up, and should not be: {found - wanted}; not up: {wanted - found}\n{self.daemon.log()}"

        until(lambda: self.up() == wanted, "the right servers are up", within=WITHIN, describe=describe)

    def results(self) -> dict[str, list[str]]:
        """The results for each server, from the log."""
        names = list(CASES)
        moves: defaultdict[str, list[str]] = defaultdict(list)
        for move, mark in MOVED.findall(self.daemon.log()):
            moves[names[int(mark) - 1]].append(move)
        return dict(moves)


@pytest.fixture(scope="module")
def servers(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Servers]:
    made = Servers(tmp_path_factory.mktemp("servers"))
    yield made
    made.close()


def cases_where(truth: Callable[[Case], bool]) -> set[str]:
    return {name for name, case in CASES.items() if not case.lies and truth(case)}


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_both_daemons_get_the_same_results(program: str, servers: Servers, tmp_path: Path) -> None:
    actors = (servers.web, servers.names, servers.mail)
    run = Run(program, servers, tmp_path, hashlib.md5(BODY).hexdigest())
    try:
        with inside(run.host.namespace):
            for server in (*actors, servers.grumpy):
                server.kill()
                server.start()
        well = cases_where(lambda case: True)
        run.until(well)
        with inside(run.host.namespace):
            for actor in actors:
                actor.kill()
        run.until(cases_where(lambda case: not case.dead))
        with inside(run.host.namespace):
            for actor in actors:
                actor.start()
        run.until(well)
        for actor in actors:
            actor.freeze()
        run.until(cases_where(lambda case: not case.frozen))
        for actor in actors:
            actor.thaw()
        run.until(well)
        # The log lines follow the change of the table.
        until(
            lambda: all(moves[-1] == "Adding" for name, moves in run.results().items() if name in well),
            "the return of the servers is logged",
            describe=run.daemon.log,
        )
        results = run.results()
    finally:
        run.close()
    for name, case in CASES.items():
        moves = [] if case.lies else ["Removing", "Adding"] * (case.dead + case.frozen)
        assert results.get(name, [])[-len(moves) or None :] == (moves or results.get(name, [])), (
            name,
            results.get(name),
        )

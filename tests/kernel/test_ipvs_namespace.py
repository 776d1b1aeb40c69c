"""net_namespace_ipvs: the daemon runs in one namespace, its IPVS table is in another. With pyvrrpd and keepalived."""

from __future__ import annotations

import contextlib
import json
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import BIN, KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 15

RULES = ["-A -t 10.77.0.1:80 -s rr", "-a -t 10.77.0.1:80 -r 10.71.12.11:80 -m -w 3"]


def conf(place: str) -> str:
    return (
        f"net_namespace_ipvs {place}\nvirtual_server 10.77.0.1 80 {{\n lvs_sched rr\n lvs_method NAT\n protocol TCP\n"
        " real_server 10.71.12.11 80 {\n  weight 3\n }\n}\n"
    )


def rules(host: Host) -> list[str]:
    return [" ".join(line.split()) for line in host.run("ipvsadm", "-Sn").splitlines()]


@pytest.fixture
def net() -> Iterator[Net]:
    with contextlib.closing(Net()) as made:
        yield made


@pytest.fixture
def table(net: Net) -> Host:
    return net.add_host("table")


class Nested(Host):
    """A host on which process 1 is in the network namespace `first`."""

    def __init__(self, name: str, first: Host) -> None:
        self.first = first
        super().__init__(name, f"{first.namespace}-{name}")

    def command(self, *argv: str) -> list[str]:
        inner = ["sh", "-c", '"$@"; exit $?', "sh", *super().command(*argv)]
        return self.first.command("unshare", "--pid", "--fork", "--mount-proc", "--kill-child", *inner)


def test_keepalived_uses_only_the_named_namespace(net: Net, table: Host, tmp_path: Path) -> None:
    """For comparison with the last test."""
    director = net.add_host("director")
    daemon = Daemon(KEEPALIVED, director, tmp_path, conf(table.namespace))
    until(lambda: rules(table) == RULES, "the table is filled")
    assert rules(director) == []
    assert daemon.stop() == 0
    assert rules(table) == []


@pytest.mark.parametrize("program", [OURS, KEEPALIVED])
def test_the_default_is_the_namespace_of_process_1(net: Net, table: Host, tmp_path: Path, program: str) -> None:
    director = Nested("director", table)
    net.hosts.append(director)
    daemon = Daemon(program, director, tmp_path, conf(""))
    try:
        until(lambda: rules(table) == RULES, "the table is filled")
        assert rules(director) == []
    finally:
        daemon.kill()


def test_only_the_named_namespace_gets_the_table_and_changes_there_are_undone(
    net: Net, table: Host, tmp_path: Path
) -> None:
    director = net.add_host("director")
    daemon = Daemon(OURS, director, tmp_path, conf(table.namespace))
    until(lambda: rules(table) == RULES, "the table is filled")
    assert rules(director) == []

    def drift() -> list[dict[str, object]]:
        ran = subprocess.run(
            [BIN / "pyvrrp", "lvs", "diff", "--json", "--socket", daemon.socket],
            capture_output=True,
            text=True,
            check=False,
        )
        found: list[dict[str, object]] = json.loads(ran.stdout)
        return found

    def seen() -> bool:
        table.run("ipvsadm", "-e", "-t", "10.77.0.1:80", "-r", "10.71.12.11:80", "-m", "-w", "9")
        return [(difference["wanted"], difference["present"]) for difference in drift()] == [
            ("NAT weight 3", "NAT weight 9")
        ]

    until(lambda: "Startup complete" in daemon.log(), "the daemon answers commands", describe=daemon.log)
    assert drift() == []
    until(seen, "the difference is logged")
    until(lambda: rules(table) == RULES, "it is undone")
    (service,) = daemon.part("lvs")["virtual_servers"]
    assert service["drift"] == []
    # A reload uses the same namespace. A reload that changes it is refused.
    daemon.reload(conf(table.namespace).replace("weight 3", "weight 4"))
    until(lambda: rules(table)[1].endswith("-w 4"), "the reload counts")
    daemon.reload(conf(director.namespace))
    until(lambda: "net_namespace_ipvs" in daemon.log(), "the reload is refused")
    assert (rules(table)[1][-4:], rules(director)) == ("-w 4", [])
    assert daemon.stop() == 0
    assert rules(table) == []

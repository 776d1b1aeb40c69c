"""The check in "A service that hangs" of docs/haproxy.md, with a real HAProxy.

A full HAProxy must keep the VIP. Otherwise the closes of its clients cannot arrive, and it stays full.
"""

from __future__ import annotations

import re
import subprocess
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.releases import ROOT
from tests.topology.helpers.machines import Machines
from tests.waiting import until

pytestmark = pytest.mark.root

SECTION = (ROOT / "docs/haproxy.md").read_text().partition("## A service that hangs")[2]
MAXCONN = 5
SETTINGS = """
global
    maxconn {maxconn}
    {added}
listen web
    mode http
    timeout client 1h
    timeout server 1h
    timeout connect 1h
    bind 192.0.2.1:80
    monitor-uri /
"""


@pytest.fixture
def director(tmp_path: Path) -> Iterator[Machines]:
    (added,) = re.findall(r"`(stats socket .*?)`", SECTION)
    (tmp_path / "haproxy.cfg").write_text(SETTINGS.format(maxconn=MAXCONN, added=added))
    with ExitStack() as stack:
        machines = Machines(tmp_path, {"director": ["192.0.2.1"]}, stack)
        machines.run("director", f"haproxy -D -p /run/haproxy.pid -f {tmp_path}/haproxy.cfg")
        yield machines


def succeeds(director: Machines, command: str) -> bool:
    line = director.command("director", f"timeout 2 {command}")
    return subprocess.run(line, capture_output=True, check=False).returncode == 0


def passes_check(director: Machines) -> bool:
    (command,) = re.findall(r'script "(.*)"', SECTION)
    return succeeds(director, command)


def test_a_full_haproxy_passes_but_not_one_that_hangs_or_has_stopped(director: Machines) -> None:
    request = "curl -f --noproxy '*' http://192.0.2.1/"
    until(lambda: succeeds(director, request), "HAProxy serves a client")
    for _ in range(MAXCONN):
        director.run("director", "bash -c 'exec 3<>/dev/tcp/192.0.2.1/80; sleep infinity > /dev/null &'")
    assert not succeeds(director, request)
    until(lambda: passes_check(director), "the full HAProxy passes")

    director.run("director", "kill -STOP $(cat /run/haproxy.pid)")
    assert not passes_check(director)
    director.run("director", "kill -KILL $(cat /run/haproxy.pid)")
    assert not passes_check(director)

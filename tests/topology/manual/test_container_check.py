"""The check `web` in "A service in a container" of docs/containers.md, with a real nginx.

As with Docker, NAT publishes the port on the VIP, and a proxy publishes it on 127.0.0.1. That proxy accepts each
connection, so it hides the difference between a full nginx and one that has died in a running container.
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

(CHECK,) = re.findall(r'vrrp_script web \{\n +script "(.*)"', (ROOT / "docs/containers.md").read_text())
VIP, CONTAINER = "192.0.2.10", "172.17.0.2"
CONNECTIONS = 8
NGINX = f"""
master_process off;
pid /run/nginx.pid;
events {{ worker_connections {CONNECTIONS}; }}
http {{
    access_log off;
    server {{ listen 80; location / {{ return 200; }} }}
}}
"""
PROXY = f"""
listen published
    timeout client 1h
    timeout server 1h
    timeout connect 1h
    retries 0
    bind 127.0.0.1:8080
    server web {CONTAINER}:80
"""
NAT = f"""
table ip published {{
    chain output {{
        type nat hook output priority -100
        ip daddr {VIP} tcp dport 80 dnat to {CONTAINER}
    }}
}}
"""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    for name, text in {"nginx.conf": NGINX, "haproxy.cfg": PROXY, "nat.nft": NAT}.items():
        (tmp_path / name).write_text(text)
    with ExitStack() as stack:
        made = Machines(tmp_path, {"director": ["172.17.0.1"], "container": [CONTAINER]}, stack)
        made.run("container", "ip route add default via 172.17.0.1; mkdir /var/lib/nginx")
        made.run("container", f"nginx -e /run/nginx.log -c {tmp_path}/nginx.conf")
        made.run("director", f"haproxy -D -f {tmp_path}/haproxy.cfg && nft -f {tmp_path}/nat.nft")
        yield made


def succeeds(machines: Machines, command: str) -> bool:
    line = machines.command("director", f"no_proxy=127.0.0.1 timeout 2 {command}")
    return subprocess.run(line, capture_output=True, check=False).returncode == 0


def test_a_full_nginx_keeps_the_vip_but_not_one_that_hangs_or_has_died(machines: Machines) -> None:
    until(lambda: succeeds(machines, CHECK), "a backup passes")
    unfinished_request = f"exec 3<>/dev/tcp/{CONTAINER}/80; echo GET / HTTP/1.1 >&3; sleep infinity > /dev/null &"

    def is_full() -> bool:
        machines.run("director", f"bash -c '{unfinished_request}' || true")
        return not succeeds(machines, CHECK)

    until(is_full, "a full backup fails", lasting=0.5)
    machines.run("director", f"ip address add {VIP}/32 dev eth0")
    until(lambda: succeeds(machines, CHECK), "a full master passes")
    assert not succeeds(machines, "curl -f http://127.0.0.1:8080/")

    machines.run("container", "kill -STOP $(cat /run/nginx.pid)")
    assert not succeeds(machines, CHECK)
    machines.run("container", "kill -KILL $(cat /run/nginx.pid)")
    until(lambda: not succeeds(machines, CHECK), "a dead nginx fails", lasting=0.5)

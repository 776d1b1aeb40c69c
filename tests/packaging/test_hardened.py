"""Everything that `conf/pyvrrp.service.d/hardened.conf` promises works under its restrictions."""

from __future__ import annotations

import os
import re
import sys
import urllib.request
from contextlib import suppress
from pathlib import Path

import pytest

from tests.packaging.helpers.checkout import CONF, ROOT
from tests.topology.helpers import daemons
from tests.topology.helpers.commands import restart
from tests.topology.helpers.daemons import BIN, OURS
from tests.topology.helpers.lab import VIP, Lab, instance
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root

REFUSALS = ("not permitted", "ermission denied", "ead-only", "not implemented", "does not need")


def read_metrics() -> bytes:
    try:
        with urllib.request.urlopen("http://127.0.0.1:9650/metrics", timeout=10) as page:
            text: bytes = page.read()
            return text
    except OSError:
        return b""


@pytest.fixture
def hardened(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """The daemon starts under the restrictions of the unit."""
    program = tmp_path / "pyvrrpd"
    unit = f"{CONF}/pyvrrp.service {CONF}/pyvrrp.service.d/hardened.conf"
    sandbox = f"PYTHONPATH={ROOT} exec {sys.executable} -m tests.packaging.helpers.sandbox {unit}"
    # After a restart, the process has the restrictions already.
    program.write_text(
        f'#!/bin/sh\n[ -z "$HARDENED" ] || exec {BIN / OURS} "$@"\n'
        f'export HARDENED=1\ncd {ROOT}\n{sandbox} -- "$0" "$@"\n'
    )
    program.chmod(0o755)
    monkeypatch.setitem(daemons.PROGRAMS, OURS, str(program))


@pytest.mark.usefixtures("hardened")
def test_what_the_hardened_unit_can_do(lab: Lab, tmp_path: Path) -> None:
    script = tmp_path / "notify"
    script.write_text(f"#!/bin/sh\nip address add 192.0.2.77/32 dev lo\ntouch {tmp_path}/written /etc/not-written\n")
    script.chmod(0o755)
    definitions = f"""global_defs {{
    script_user root
    metrics_address 127.0.0.1:9650
    notify_fifo {tmp_path}/fifo
}}
vrrp_script check {{
    script "/usr/bin/ip address show dev eth0"
    interval 1
}}
virtual_server 192.0.2.50 80 {{
    delay_loop 1
    protocol TCP
    real_server 127.0.0.1 9650 {{
        HTTP_GET {{
            url {{
                path /
                status_code 200
                regex "(.*)*NOT ON THE PAGE"
            }}
        }}
        MISC_CHECK {{
            misc_path "/bin/true"
        }}
        PING_CHECK {{
        }}
    }}
}}
"""
    more = f'use_vmac\n notify_master "{script}"\n track_script {{\n check\n }}\n virtual_routes {{\n'
    more += " 198.51.100.0/24 dev eth0\n }\n no_accept\n keep_connections"
    lab.hosts["d1"].set_link("lo", up=True)
    lab.start("d1", OURS, definitions, instance(priority=150, more=more))
    lab.until_master("d1")
    daemon = lab.daemons["d1"]
    assert "Seccomp:\t2" in Path(f"/proc/{daemon.pid}/status").read_text()
    lab.until((tmp_path / "written").exists, what="the notify script ran")
    assert lab.hosts["d1"].holds("192.0.2.77")
    assert not os.path.exists("/etc/not-written")
    with inside(lab.hosts["d1"].namespace):
        lab.until(lambda: b"keepalived" in read_metrics(), what="metrics are served")

    def users() -> dict[str, int]:
        """Of the processes that talk to other machines."""
        found = {}
        for name in ("exporters.web", "extensions.keep_connections"):
            for pid in lab.hosts["d1"].processes(name):
                with suppress(OSError):  # a child process has ended
                    found[name] = int(re.findall(r"Uid:\t(\d+)", Path(f"/proc/{pid}/status").read_text())[0])
        return found

    lab.until(lambda: list(users().values()) == [65534, 65534], what="they have become nobody")

    def checks() -> dict[str, object]:
        ((server,),) = (service["real_servers"] for service in daemon.part("lvs")["virtual_servers"])
        return {checker["kind"]: checker["up"] for checker in server["checkers"]}

    lab.until(lambda: "HTTP_GET" in str(checks()) and not all(checks().values()), what="the regex differs")
    assert "No such process" not in daemon.log()
    lab.reload("d1", definitions, instance(priority=150, vips=(f"{VIP}/24", "192.0.2.101/24"), more=more))
    lab.until(lambda: lab.holders("192.0.2.101") == ["d1"], what="the reload has an effect")
    assert "No state has changed" in restart(lab)
    lab.stop("d1")
    assert [line for line in daemon.log().splitlines() if any(text in line for text in REFUSALS)] == []

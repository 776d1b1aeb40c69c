"""The examples of docs/api.md, with two real daemons."""

from __future__ import annotations

import re
import shlex
import sys
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.topology.helpers.machines import Machines
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.normal_priority]
PAGE = (Path(__file__).parents[3] / "docs/api.md").read_text()
CONFIGURATION = """\
vrrp_instance VI_1 {
    interface eth0
    virtual_router_id 7
    priority %d
    version 3
    advert_int 0.2
    colour blue
    virtual_ipaddress {
        192.0.2.10/24
    }
}
"""
VIRTUAL_SERVER = """\
virtual_server 192.0.2.10 80 {
    protocol TCP
    real_server 192.0.2.21 80 {
    }
}
"""
COMMANDS = """
import pathlib, pytest
from pyvrrp import api

VIP, OLD, NEW = "192.0.2.10:80", "192.0.2.21:80", "192.0.2.22:80"
def servers():
    return {real.address: real for real in api.status().virtual_servers[0].real_servers}

report = api.failover_test("VI_1", ports=[], timeout=2_000_000, check="echo served")
assert (report.ending, report.master, report.is_back) == (api.Ending.PASSED, "192.0.2.2", True), report
assert [(run.stage, run.output) for run in report.checks] == [(stage, ("served",)) for stage in api.Stage], report

drained = api.drain(OLD, virtual_server=VIP)
assert (drained.server, drained.alone, drained.others, servers()[OLD].drained) == (OLD, (VIP,), True, True)
assert [api.undrain(OLD), api.undrain(OLD), api.undrain_director(), api.resume("VI_1")] == [True, False, False, False]
with pytest.raises(api.RefusedError, match="no virtual server has the keyword announce"):
    api.drain_director()
assert api.add_server(NEW, virtual_server=VIP, weight=3).virtual_servers == drained.virtual_servers
assert api.set_weight(NEW, 7).file is None
assert api.remove_server(OLD).alone == ()
assert {address: real.weight for address, real in servers().items()} == {NEW: 7}
assert api.reload(plan=True).changes == ()
assert api.reload().applied and list(servers()) == [NEW]
assert api.add_server(OLD, virtual_server=VIP).weights == (1,)
api.drain(OLD)
for take in (lambda **more: api.remove_server(NEW, **more), lambda **more: api.set_weight(NEW, 0, **more)):
    with pytest.raises(api.RefusedError, match="it is the last server"):
        take()
assert take(force=True).alone == (VIP,)
assert api.remove_server(NEW, force=True).weights == ()
api.add_server(NEW, virtual_server=VIP)
with pytest.raises(api.RefusedError, match="it is the last server"):
    api.drain(NEW)
assert api.drain(NEW, force=True).alone == (VIP,)

before = api.status(socket=next(pathlib.Path("/run/pyvrrp").glob("*.sock"))).daemon
api.restart(plan=True)
assert api.status().daemon.started == before.started
api.restart()
assert api.status().daemon.started > before.started
print("done")
"""


@pytest.fixture
def machines(tmp_path: Path) -> Iterator[Machines]:
    with ExitStack() as stack:
        made = Machines(tmp_path, {"first": ["192.0.2.1"], "second": ["192.0.2.2"]}, stack)
        (tmp_path / "first/keepalived.conf").write_text(CONFIGURATION % 150 + VIRTUAL_SERVER)
        (tmp_path / "second/keepalived.conf").write_text(CONFIGURATION % 100)
        yield made


def python(machines: Machines, code: str) -> list[str]:
    return machines.run("first", shlex.join(["timeout", "120", sys.executable, "-c", code])).splitlines()


@pytest.mark.release
def test_the_examples_of_the_manual(machines: Machines) -> None:
    read, hand_over, _, replay = re.findall(r"^```python\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
    for name, state in (("first", "This machine has"), ("second", "this machine can take over")):
        machines.run(name, "systemctl start pyvrrp")
        until(lambda name=name, state=state: state in machines.run(name, "pyvrrp show"), f"{name}: {state}")

    lines = python(machines, read)
    assert (lines[0], lines[-1]) == ("VI_1 150", "VI_1 MASTER")
    assert "7 error `colour` is not a keyword of vrrp_instance" in lines

    machines.run("first", "pyvrrp record start vrrp.recording")
    assert python(machines, hand_over) == ["192.0.2.2"]
    until(lambda: "This machine has" in machines.run("first", "pyvrrp show"), "the first director is master again")
    machines.run("first", "pyvrrp record stop")

    decisions = python(machines, replay)
    assert any("from MASTER to BACKUP" in line for line in decisions)
    assert all(line.endswith(" None") for line in decisions)

    refused = "from pyvrrp import api\ntry: api.command('resume', name='x')\nexcept api.RefusedError as e: print(e)"
    assert "VI_1" in python(machines, refused)[0]
    assert python(machines, "from pyvrrp import api; print(type(api.command('reload', plan=True)).__name__)") == [
        "dict"
    ]
    assert python(machines, COMMANDS) == ["done"]


def test_the_example_of_a_drain(machines: Machines, tmp_path: Path) -> None:
    (example,) = re.findall(r"^```python\n(from datetime.*?)^```", PAGE, re.DOTALL | re.MULTILINE)
    for name, priority, state in (("first", 150, "This machine has"), ("second", 100, "this machine would take over")):
        (tmp_path / name / "keepalived.conf").write_text(
            CONFIGURATION.replace("colour blue", "keep_connections") % priority
        )
        machines.run(name, "systemctl start pyvrrp")
        until(lambda name=name, state=state: state in machines.run(name, "pyvrrp show"), f"{name}: {state}")
    until(lambda: "192.0.2.2 would take over" in machines.run("first", "pyvrrp show"), "the directors are connected")
    assert python(machines, example) == ["finished"]

"""What `pyvrrp doctor` says about containers. tests/packaging/test_docker.py has the real engines."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.errors import Severity
from pyvrrp.kernel.sockets.listeners import Process
from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall
from pyvrrp.tools.diagnosis.firewalls.iptables_rules import read_iptables
from pyvrrp.tools.diagnosis.pools.load_balancing import connection_sync
from pyvrrp.tools.diagnosis.services.local_services import stopped_services
from pyvrrp.tools.diagnosis.services.tracked_containers import RECIPE, tracked_containers
from tests.unit.tools.diagnosis.helpers.examined import examine
from tests.unit.tools.diagnosis.helpers.hosts import HOST, web

NATIVE = Process(name="nginx", pid=7, command="nginx\0")
CONTAINED = replace(NATIVE, pid=8)


def tracking(**trackers: str) -> str:
    """A file with a tracker of each given kind: `process`, `unit` or `script`."""
    definitions, tracked = "", ""
    for kind, value in trackers.items():
        block = "vrrp_script" if kind == "script" else f"vrrp_track_{kind}"
        definitions += f'{block} proxy {{\n{kind} "{value}"\n}}\n'
        tracked += f"track_{kind} {{\nproxy\n}}\n"
    return definitions + web(more=tracked)


@pytest.mark.parametrize(
    ("trackers", "programs", "is_reported"),
    [
        ({"process": "nginx"}, (CONTAINED,), True),
        ({"process": "nginx"}, (NATIVE, CONTAINED), True),
        ({"script": "/usr/bin/pgrep nginx"}, (CONTAINED,), True),
        ({"script": "/usr/bin/killall -0 nginx"}, (CONTAINED,), True),
        ({"process": "nginx"}, (NATIVE,), False),
        ({"process": "haproxy"}, (CONTAINED,), False),
        ({"unit": "nginx"}, (NATIVE, CONTAINED), False),
        ({"script": "/usr/bin/systemctl is-active nginx"}, (NATIVE, CONTAINED), False),
        ({"script": "/bin/sh -c 'docker ps | grep nginx'"}, (CONTAINED,), False),
        ({"process": "nginx", "script": "/usr/bin/curl -f http://127.0.0.1/"}, (CONTAINED,), False),
    ],
)
def test_a_tracked_process_in_a_container(
    trackers: dict[str, str], programs: tuple[Process, ...], *, is_reported: bool
) -> None:
    host = replace(HOST, programs=programs, is_in_other_container=lambda pid: pid == CONTAINED.pid)
    found = examine(tracking(**trackers), host, [tracked_containers])
    expected = [(Severity.NOTICE, "the tracked process nginx runs in a container (pid 8)")] if is_reported else []
    assert [(finding.severity, finding.message) for finding in found] == expected


@pytest.mark.parametrize(
    ("trackers", "severity"),
    [({"process": "nginx"}, Severity.WARNING), ({"script": "/usr/bin/pidof nginx"}, Severity.NOTICE)],
)
def test_a_process_that_our_container_cannot_see(trackers: dict[str, str], severity: Severity) -> None:
    host = replace(HOST, sees_only_own_container=True)
    (found,) = examine(tracking(**trackers), host, [tracked_containers, stopped_services])
    assert found.severity is severity
    assert RECIPE in found.suggestion
    assert "--pid host" in found.suggestion
    assert examine(tracking(**trackers), replace(host, programs=(NATIVE,)), [tracked_containers]) == ()


@pytest.mark.parametrize(("marked", "is_reported"), [("10.88.0.0/16", False), ("192.0.2.0/24", True)])
def test_a_masquerade_by_mark_counts_only_if_clients_get_a_mark(marked: str, *, is_reported: bool) -> None:
    rules = f"""*nat
:PREROUTING ACCEPT [0:0]
:POSTROUTING ACCEPT [0:0]
:SETMARK - [0:0]
-A PREROUTING -s {marked} -p tcp -m tcp --dport 80 -j SETMARK
-A SETMARK -j MARK --set-xmark 0x2000/0x2000
-A POSTROUTING -m mark --mark 0x2000/0x2000 -j MASQUERADE
COMMIT
"""
    host = replace(HOST, firewall=Firewall(tuple(read_iptables(rules, "ip", "iptables")), sets_marks=True))
    found = examine(web(more="keep_connections"), host, [connection_sync])
    assert any("masquerades" in finding.message for finding in found) is is_reported

"""Checks that do not do what they seem to do."""

from __future__ import annotations

from time import process_time

import pytest

from pyvrrp.tools.diagnosis.configuration.master_only import master_only
from pyvrrp.tools.diagnosis.configuration.scripts import other_names, useless_scripts
from tests.unit.tools.diagnosis.helpers.examined import examine

INSTANCE = """\
vrrp_instance V {
interface eth0
virtual_router_id 5
%s
track_script {
chk
}
virtual_ipaddress {
192.0.2.90/24
}
virtual_ipaddress_excluded {
2001:db8::90/64
}
}
"""


def on_backups(script: str, inside: str = "", files: dict[str, str] | None = None) -> list[tuple[int, str, str]]:
    text = f'vrrp_script chk {{\nscript "{script}"\n}}\n' + INSTANCE % inside
    found = examine(text, None, [master_only], (files or {}).get)
    return [(problem.span.line, problem.message, problem.effect) for problem in found]


@pytest.mark.parametrize(
    "script",
    [
        "/bin/sh -c 'ip addr | grep 192.0.2.90'",
        "/bin/sh -c 'ip -6 addr | grep -q 2001:db8::90/64'",
        "/usr/bin/curl http://192.0.2.90/",
        "/bin/ping -c 1 192.0.2.90",
        "/bin/sh -c 'ss -ltn | grep 192.0.2.90:80'",
        "/check",
        "/with_variable",
    ],
)
def test_a_check_that_needs_the_virtual_address(script: str) -> None:
    text = "#!/bin/sh\n# is it here?\nip addr show eth0 | grep -q 192.0.2.90\nexit $?\n"
    variable = "#!/bin/sh\nVIP=192.0.2.90\ncurl -s http://${VIP}/\n"
    ((line, message, effect),) = on_backups(script, files={"/check": text, "/with_variable": variable})
    assert line == 2
    assert message.endswith("which only the MASTER of V has")
    assert "nobody can become MASTER" in effect


def test_a_check_that_needs_the_other_director() -> None:
    peer = "unicast_peer {\n192.0.2.7\n}\n"
    ((_, message, effect),) = on_backups("/bin/ping -c 1 192.0.2.7", peer)
    assert message == "vrrp_script chk needs 192.0.2.7, another director"
    assert "no director has the addresses" in effect
    assert on_backups("/bin/ping -c 1 192.0.2.1", peer) == []
    assert on_backups("/bin/sh -c 'ping -c 1 192.0.2.7 || ping -c 1 192.0.2.1'", peer) == []


@pytest.mark.parametrize(
    "script",
    [
        "/bin/sh -c 'ip addr | grep 192.0.2.9'",
        "/bin/sh -c '! ip addr | grep 192.0.2.90 || pidof web'",
        "/usr/bin/curl http://127.0.0.1/",
        "/check",
    ],
)
def test_a_check_that_can_also_succeed_without_the_address(script: str) -> None:
    text = "#!/bin/sh\nif ip addr | grep -q 192.0.2.90; then\npidof web\nfi\n"
    assert on_backups(script, files={"/check": text}) == []


@pytest.mark.parametrize(
    ("script", "notify"),
    [
        ("/usr/local/bin/nfs_ok.sh a", "/usr/local/bin/nfs.sh stop a"),
        ("/usr/bin/killall -0 haproxy", "/usr/bin/systemctl stop haproxy"),
        ("/usr/bin/pidof haproxy", "/usr/sbin/service haproxy stop"),
        ("/usr/bin/pidof haproxy", "/etc/keepalived/backup.sh"),
    ],
)
def test_a_check_of_a_service_that_a_backup_stops(script: str, notify: str) -> None:
    files = {"/etc/keepalived/backup.sh": "#!/bin/sh\n# systemctl stop web\nsystemctl stop haproxy.service\n"}
    ((_, message, _),) = on_backups(script, f'notify_backup "{notify}"', files)
    assert "which notify_backup of V stops" in message
    assert on_backups("/usr/bin/pidof web", f'notify_backup "{notify}"', files) == []


def test_a_service_that_only_a_fault_stops() -> None:
    stop = 'notify_fault "/usr/bin/systemctl stop haproxy"'
    ((_, _, effect),) = on_backups("/usr/bin/pidof haproxy", stop)
    assert effect == "after a fault, this director stays in FAULT until somebody starts `haproxy`"


@pytest.mark.parametrize(
    ("commands", "reported"),
    [
        ("/etc/init.d/haproxy stop && sleep 2 && /etc/init.d/haproxy start", False),
        ("systemctl stop haproxy\nsystemctl start haproxy", False),
        ("case $1 in backup) systemctl stop haproxy;; master) systemctl start haproxy;; esac", True),
        ("if [ $1 = b ]; then service haproxy stop; else service haproxy start; fi", True),
        ("systemctl stop haproxy; systemctl start web", True),
    ],
)
def test_a_backup_that_starts_the_service_again(commands: str, reported: bool) -> None:
    files = {"/backup": f"#!/bin/sh\n{commands}\n"}
    assert bool(on_backups("/usr/bin/pidof haproxy", 'notify_backup "/backup"', files)) == reported


def test_a_tracked_process_that_a_backup_stops() -> None:
    text = "vrrp_track_process p {\nprocess haproxy\nweight -20\n}\n" + (
        INSTANCE % 'notify_backup "/usr/bin/systemctl stop haproxy"'
    ).replace("track_script {\nchk", "track_process {\np")
    (problem,) = examine(text, None, [master_only])
    assert (problem.span.line, problem.effect) == (
        1,
        "each backup has a priority that is lower by 20, and may not take over",
    )


@pytest.mark.parametrize(
    ("text", "can_fail"),
    [
        ("#!/bin/sh\nps ax | grep [w]eb | wc -l\n", False),
        ("#!/bin/bash\ncurl http://127.0.0.1/\nexit 0\n# end\n", False),
        ("#!/bin/sh\npidof web || exit 1\nexit 0\n", True),
        ("#!/bin/sh\npidof web\n", True),
        ("#!/bin/sh\n[ -f /x ] && . /x\nexit 0\n", True),
        ("#!/usr/bin/python3\nprint(0)\nexit 0\n", True),
    ],
)
def test_a_script_file_that_cannot_fail(text: str, can_fail: bool) -> None:
    script = "vrrp_script chk {\nscript /check\n}\n" + INSTANCE % ""
    assert (examine(script, None, [useless_scripts], {"/check": text}.get) == ()) == can_fail


@pytest.mark.slow
@pytest.mark.parametrize("words", ["ip ", "ps xf ", "pgrep -f -f ", "systemctl -x ", "grep "])
def test_a_very_long_command_takes_no_time(words: str) -> None:
    """Each search would begin again at each of its words."""
    begin = process_time()
    text = f"/bin/sh -c '{words * 5000}'"
    assert on_backups(text, f'notify_backup "{text}"') == []
    assert examine(f'vrrp_script chk {{\nscript "{text}"\n}}\n', None, [useless_scripts, other_names]) == ()
    assert process_time() - begin < 2

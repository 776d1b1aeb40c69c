"""Dump files have the same format with pyvrrpd and with keepalived, for programs that read them."""

from __future__ import annotations

import ctypes
import json
import os
import re
import select
import signal
import stat
import sys
from collections.abc import Callable, Iterator
from functools import partial
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.lab import Lab

pytestmark = [pytest.mark.root, pytest.mark.keepalived]

CONF = """
global_defs {
    router_id LB
    script_user root
    smtp_server 127.0.0.1
    notification_email {
        a@example.com
    }
}
track_file tf {
    file /dev/null
    weight 1
}
vrrp_track_process idle {
    process no-such-program one two
    weight 3
    terminate_delay 0.5
}
vrrp_script good {
    script "/usr/bin/test -e /"
    interval 60
    weight 5
    rise 2
    fall 3
    user daemon
}
vrrp_sync_group G {
    group {
        V1
    }
    sync_group_tracking_weight
}
vrrp_instance V1 {
    state BACKUP
    interface eth0
    virtual_router_id 5
    priority 150
    advert_int 1
    garp_master_refresh 60
    authentication {
        auth_type PASS
        auth_pass secret
    }
    virtual_ipaddress {
        10.9.9.1/24 dev eth0 label eth0:1
        10.9.9.2
        10.9.7.3/24 brd 10.9.7.255 scope link
    }
    virtual_ipaddress_excluded {
        2001:db8::5/64
        2001:db8::6
    }
    virtual_routes {
        10.77.0.0/16 via 10.9.9.254 dev eth0 metric 7
        10.78.0.0/16 dev eth0 src 10.9.9.1
        10.79.0.0/16 dev eth0 scope link table 100 mtu lock 1400 tos 0x10
        default via 10.9.9.254 dev eth0 onlink table 100
        unreachable 10.80.0.0/16 no_track
    }
    virtual_rules {
        from 10.77.0.0/16 lookup 100 preference 777
        to 10.78.0.0/16 iif eth0 table 101 preference 778
        not from 10.79.0.0/16 fwmark 5/0xff ipproto tcp dport 22-23 blackhole preference 779
    }
    track_script {
        good
    }
    track_process {
        idle
    }
    notify_master "/usr/bin/true master 'two words'"
    notify_master_rx_lower_pri "/usr/bin/true lower" daemon
    notify "/usr/bin/true all"
}
vrrp_instance V2 {
    version 3
    interface eth0
    virtual_router_id 6
    priority 90
    advert_int 0.5
    nopreempt
    smtp_alert
    unicast_peer {
        192.0.2.77
    }
    virtual_ipaddress {
        10.9.8.1
    }
    track_file {
        tf
    }
}
"""
SERVER = """
virtual_server 10.9.9.1 80 {
    real_server 192.0.2.1 80 {
    }
}
"""
IN_CLOSE_WRITE = 8
DEFAULTS = (
    "VRRP IPv. mcast group|Gratuitous ARP (delay|repeat|refresh|lower|for each)|Num adverts before down|"
    "Send advert after|VRRP (default|check|skip|strict)|Checkers log all failures|umask"
)
"""Lines of the global definitions about defaults for instances. Ours shows them in each instance."""
ELSEWISE = re.compile(
    rf"^ ({DEFAULTS})|nftables|libnftnl|^ +fd_in |Read timeout|Last transition|Password|delay timer not running"
)
"""Lines of keepalived's that ours lacks, or whose value differs at each run."""
INTERNAL = {"Gratuitous ARP delays", "GARP delay group 0", "VRRP Sockpool", "Interfaces"}
"""Sections of keepalived's that ours lacks."""


def sections(text: str) -> dict[str, list[str]]:
    """The lines below each heading."""
    parts = re.split(r"^-+< (.*) >-+\n", text, flags=re.MULTILINE)[1:]
    return {title: body.splitlines() for title, body in zip(parts[::2], parts[1::2], strict=True)}


def is_json(text: str) -> bool:
    try:
        json.loads(text)
    except ValueError:
        return False
    return True


def files_of(lab: Lab, name: str, program: str, monkeypatch: pytest.MonkeyPatch) -> Path:
    """Start the daemon, wait until it is MASTER, and have it write all files."""
    directory = lab.directory / f"{name}-dumps"
    directory.mkdir()
    monkeypatch.setenv("TMPDIR", str(directory))
    lab.start(name, program, CONF)
    for vip in ("10.9.9.1", "10.9.8.1"):
        lab.until(lambda vip=vip: lab.hosts[name].holds(vip), what=f"{name} has {vip}")
    daemon = lab.daemons[name]
    for number, file in ((signal.SIGUSR1, "data"), (signal.SIGUSR2, "stats"), (signal.SIGRTMIN + 2, "json")):
        daemon.process.send_signal(number)
        path = directory / f"keepalived.{file}"
        lab.until(lambda path=path: path.exists() and path.stat().st_size, what=f"{name} writes {path}")
    # keepalived writes in place, in pieces, and one file after the other.
    lab.until(lambda: is_json((directory / "keepalived.json").read_text()), what="the last file is complete")
    return directory


def test_the_same_files(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    lab.set_isolated(True)
    ours, theirs = (files_of(lab, name, program, monkeypatch) for name, program in (("d1", OURS), ("d2", KEEPALIVED)))

    mine, other = (json.loads((directory / "keepalived.json").read_text()) for directory in (ours, theirs))
    assert mine[0]["data"].pop("track_process") == ["idle"]  # keepalived 2.4 has it
    assert [list(entry["data"]) for entry in mine] == [list(entry["data"]) for entry in other]
    for entry in (*mine, *other):
        assert entry["data"].pop("last_transition") > 1e9
        entry["data"].pop("auth_data", None)  # ours never shows a password
    for one, two in zip(mine, other, strict=True):
        assert {key: (value, two["data"][key]) for key, value in one["data"].items() if value != two["data"][key]} == {}
    for one, two in zip(mine, other, strict=True):
        assert set(two["stats"]) <= set(one["stats"])
        assert one["stats"]["become_master"] == two["stats"]["become_master"] == 1

    texts = [(directory / "keepalived.data").read_text() for directory in (ours, theirs)]
    assert "secret" not in texts[0]
    found, wanted = (
        sections(re.sub(r"src_ip = 192\.0\.2\.\d$", "src_ip = own", text, flags=re.MULTILINE)) for text in texts
    )
    assert wanted.keys() - found.keys() <= INTERNAL
    for title, lines in found.items():
        missing = [line for line in wanted[title] if line not in lines and not ELSEWISE.search(line)]
        assert missing == [], title

    headings = [re.sub(r"\d+", "N", (directory / "keepalived.stats").read_text()) for directory in (ours, theirs)]
    assert [line for line in headings[1].splitlines() if line not in headings[0].splitlines()] == []
    assert {stat.S_IMODE(path.stat().st_mode) for path in ours.iterdir()} == {0o600}


def closed_files(directory: Path, action: Callable[[], None]) -> Iterator[str]:
    """Yield the names of files that are closed after writing, from this action on, until none is for a minute."""
    libc = ctypes.CDLL(None, use_errno=True)
    watch = libc.inotify_init()
    try:
        assert libc.inotify_add_watch(watch, os.fsencode(directory), IN_CLOSE_WRITE) > 0
        action()
        while select.select([watch], [], [], 60)[0]:
            events = os.read(watch, 65536)
            while events:
                length = int.from_bytes(events[12:16], sys.byteorder)
                yield os.fsdecode(events[16 : 16 + length].rstrip(b"\0"))
                events = events[16 + length :]
    finally:
        os.close(watch)


@pytest.mark.parametrize(("program", "files"), [(KEEPALIVED, "pid vrrp.pid"), (OURS, "pid vrrp.pid checkers.pid")])
def test_a_signal_to_each_process(lab: Lab, monkeypatch: pytest.MonkeyPatch, program: str, files: str) -> None:
    """Programs signal the process of any pid file, and wait until the file with its final name is closed."""
    monkeypatch.setenv("TMPDIR", str(lab.directory))
    lab.start("d1", program, CONF, SERVER if "checkers" in files else "")
    lab.until(lambda: lab.hosts["d1"].holds("10.9.9.1"), what="d1 is MASTER")
    for pid_file in files.split():
        pid = int((lab.directory / f"d1.{pid_file}").read_text())
        for number, name in ((signal.SIGUSR1, "data"), (signal.SIGUSR2, "stats"), (signal.SIGRTMIN + 2, "json")):
            closed = closed_files(lab.directory, partial(os.kill, pid, number))
            assert f"keepalived.{name}" in closed, pid_file


def test_counters_are_cleared_and_symbolic_links_are_replaced(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TMPDIR", str(lab.directory))
    precious = lab.directory / "precious"
    precious.write_text("untouched")
    stats = lab.directory / "keepalived.stats"
    os.symlink(precious, stats)
    lab.start("d1", OURS, CONF)
    lab.until(lambda: len(lab.adverts("d1", vrid=5)) > 3, what="d1 advertises")

    assert sent(lab, lab.daemons["d1"], stats, signal.SIGRTMAX - 1) > 2
    assert not stats.is_symlink()
    assert precious.read_text() == "untouched"
    shown = lab.daemons["d1"].instance("V1")["stats"]["advert_sent"]
    assert sent(lab, lab.daemons["d1"], stats, signal.SIGUSR2) < shown


def sent(lab: Lab, daemon: Daemon, stats: Path, number: int) -> int:
    """Write the counters, and return how many advertisements V1 has sent."""
    before = stats.lstat().st_ino
    daemon.process.send_signal(number)
    lab.until(lambda: stats.lstat().st_ino != before, what="a new file")
    found = re.search(r"Sent: (\d+)", stats.read_text())
    assert found is not None
    return int(found[1])

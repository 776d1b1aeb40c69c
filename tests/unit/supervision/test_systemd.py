from __future__ import annotations

import os
import re
import socket
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.observe.codec import to_json_text
from pyvrrp.supervision.systemd import notify, reloading, status_line, take_socket, watchdog_interval
from tests.unit.observe.helpers.example_status import ACTIVE_SORRY, EXAMPLE_STATUS, SERVICE, WORST


@pytest.mark.parametrize("abstract", [False, True])
def test_systemd_gets_one_datagram(tmp_path: Path, abstract: bool) -> None:
    name = str(tmp_path / "notify")
    with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as systemd:
        systemd.bind("\0" + name if abstract else name)
        systemd.setblocking(False)
        notify("@" + name if abstract else name, "READY=1", "MAINPID=7")
        assert systemd.recv(100) == b"READY=1\nMAINPID=7"


def test_nothing_happens_without_systemd(tmp_path: Path) -> None:
    notify(None, "READY=1")
    notify(str(tmp_path / "nobody"), "READY=1")


def test_workers_do_not_inherit_the_socket(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("NOTIFY_SOCKET", "/x")
    assert take_socket() == "/x"
    assert take_socket() is None


def test_a_reload_is_reported_with_its_time() -> None:
    first, second = reloading()
    assert first == "RELOADING=1"
    assert re.fullmatch(r"MONOTONIC_USEC=\d{6,}", second)


def test_the_status_line_counts_instances_and_servers() -> None:
    assert EXAMPLE_STATUS.lvs is not None
    service = replace(SERVICE, real_servers=(*SERVICE.real_servers, ACTIVE_SORRY))
    lvs = replace(EXAMPLE_STATUS.lvs, virtual_servers=(service,), ipvs_problem='a text with "alive":true in it')
    text = to_json_text(lvs).encode()
    assert status_line(WORST.vrrp, text) == "1 MASTER, 1 FAULT, 1 BACKUP, 1/2 servers up, but no load balancing"
    assert status_line(None, text) == "1/2 servers up, but no load balancing"
    balanced = to_json_text(replace(lvs, ipvs_problem=None)).encode()
    assert status_line(None, balanced) == "1/2 servers up"
    assert status_line(None, None).startswith("nothing to do")


@pytest.mark.parametrize(
    ("environment", "interval"),
    [
        ({}, None),
        ({"WATCHDOG_USEC": "60000000"}, 60_000_000),
        ({"WATCHDOG_USEC": "60000000", "WATCHDOG_PID": str(os.getpid())}, 60_000_000),
        ({"WATCHDOG_USEC": "60000000", "WATCHDOG_PID": str(os.getpid() + 1)}, None),
        ({"WATCHDOG_USEC": "0"}, None),
        ({"WATCHDOG_USEC": "x"}, None),
    ],
)
def test_when_the_watchdog_expects_signs(environment: dict[str, str], interval: int | None) -> None:
    assert watchdog_interval(environment) == interval

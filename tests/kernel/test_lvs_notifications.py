"""Log lines, notify scripts, FIFO lines and mails about real and virtual servers: the same as with keepalived."""

from __future__ import annotations

import contextlib
import os
import socket
from collections import Counter
from dataclasses import dataclass
from functools import partial
from pathlib import Path

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon
from tests.topology.helpers.net import Host, Net, inside
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root]
COST = 25

CONF = """global_defs {{
    script_user root
    lvs_notify_fifo {0}/fifo
}}
virtual_server 192.0.2.10 80 {{
    lb_algo rr
    lb_kind NAT
    protocol TCP
    delay_loop 1
    quorum 2
    quorum_up "{0}/note.sh quorum up"
    quorum_down "{0}/note.sh quorum down"
{1}}}
"""
SERVER = """    real_server 127.0.0.1 {1} {{
        notify_up "{0}/note.sh {1} up"
        notify_down "{0}/note.sh {1} down"
        TCP_CHECK {{
            connect_timeout 10
            retry 0
            warmup 0
        }}
    }}
"""
PORTS = ONE, TWO, THREE = 8081, 8082, 8083
VS = "[192.0.2.10]:tcp:80"


@dataclass
class Told:
    lines: list[str]
    notes: list[str]


def listen(host: Host, port: int) -> socket.socket:
    with inside(host.namespace):
        listener = socket.socket()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind(("127.0.0.1", port))
    listener.listen(100)
    return listener


def conf(directory: Path, *ports: int) -> str:
    return CONF.format(directory, "".join(SERVER.format(directory, port) for port in ports))


def run_daemon(directory: Path, program: str) -> Told:
    """Start, failure of two servers, their return, a reload without the third server, one without any, stop."""
    directory.mkdir()
    notes = directory / "notes"
    script = directory / "note.sh"
    script.write_text(f'#!/bin/sh\necho "$@" >> {notes}\n')
    script.chmod(0o755)
    os.mkfifo(directory / "fifo")
    fifo = os.open(directory / "fifo", os.O_RDWR | os.O_NONBLOCK)
    read = b""

    def lines() -> list[str]:
        nonlocal read
        with contextlib.suppress(BlockingIOError):
            read += os.read(fifo, 65536)
        return read.decode().splitlines()

    def describe() -> str:
        return f"{program}; reported so far: {lines()}\n{daemon.log()}"

    wait = partial(until, describe=describe)

    net = Net()
    try:
        host = net.add_host("d1")
        listeners = {port: listen(host, port) for port in PORTS}
        daemon = Daemon(program, host, directory, conf(directory, *PORTS))
        wait(lambda: f"VS {VS} UP" in lines(), "the quorum is gained")
        for port in (ONE, TWO):
            listeners.pop(port).close()
            wait(lambda port=port: f"RS [127.0.0.1]:tcp:{port} {VS} DOWN" in lines(), "the server is down")  # type: ignore[misc]
        wait(lambda: f"VS {VS} DOWN" in lines(), "the quorum is lost")
        for port in (ONE, TWO):
            listeners[port] = listen(host, port)
            wait(lambda port=port: f"RS [127.0.0.1]:tcp:{port} {VS} UP" in lines(), "the server is up")  # type: ignore[misc]
        wait(lambda: lines().count(f"VS {VS} UP") == 2, "the quorum is back")
        daemon.reload(conf(directory, ONE, TWO))
        wait(lambda: f"RS [127.0.0.1]:tcp:{THREE} {VS} DOWN" in lines(), "the server is removed")
        daemon.reload(CONF.partition("virtual_server")[0].format(directory))
        wait(lambda: lines().count(f"VS {VS} DOWN") == 2, "the virtual server is removed")
        wait(lambda: len(notes.read_text().splitlines()) == len(lines()), "all scripts have run")
        daemon.stop()
        for listener in listeners.values():
            listener.close()
        return Told(lines(), sorted(notes.read_text().splitlines()))
    finally:
        net.close()
        os.close(fifo)


def test_notifications_are_the_same(tmp_path: Path) -> None:
    theirs, ours = (run_daemon(tmp_path / program, program) for program in (KEEPALIVED, OURS))
    assert ours.lines == theirs.lines, (ours, theirs)
    assert ours.notes == theirs.notes


ALPHA = {
    "TCP_CHECK": "connect_timeout 2",
    "UDP_CHECK": "connect_timeout 2",
    "DNS_CHECK": "connect_timeout 2",
    "SMTP_CHECK": "connect_timeout 2",
    "MISC_CHECK": "misc_path /bin/false",
    "HTTP_GET": "connect_timeout 2\nurl {\npath /\n}",
    "SSL_GET": "connect_timeout 2\nurl {\npath /\n}",
}
WEB = ("HTTP_GET", "SSL_GET")


def run_alpha(directory: Path, program: str) -> Told:
    """The first check of each server fails, except that of the last one."""
    directory.mkdir()
    notes, script = directory / "notes", directory / "note.sh"
    script.write_text(f'#!/bin/sh\necho "$@" >> {notes}\n')
    script.chmod(0o755)
    blocks = [f"global_defs {{\nscript_user root\nlvs_notify_fifo {directory}/fifo\n}}\n"]
    lines = []
    for mark, (kind, check) in enumerate([*ALPHA.items(), ("TCP_CHECK", f"connect_port {ONE}")], 1):
        timing = "alpha\nretry 1\ndelay_before_retry 1\nwarmup 0"
        scripts = f'notify_up "{script} {mark} up"\nnotify_down "{script} {mark} down"'
        server = f"real_server 127.0.0.1 {9000 + mark} {{\n{scripts}\n{kind} {{\n{check}\n{timing}\n}}\n}}"
        blocks.append(f"virtual_server fwmark {mark} {{\nlb_algo rr\nlb_kind NAT\ndelay_loop 1\n{server}\n}}\n")
        if kind not in WEB:
            lines.append(f"RS [127.0.0.1]:none:{9000 + mark} FWM {mark} {'UP' if mark > len(ALPHA) else 'DOWN'}")
    os.mkfifo(directory / "fifo")
    fifo = os.open(directory / "fifo", os.O_RDWR | os.O_NONBLOCK)
    net = Net()
    try:
        host = net.add_host("d1")
        # These servers close the connection. A second connection shows that the first check has failed.
        web = {9000 + mark: listen(host, 9000 + mark) for mark, kind in enumerate(ALPHA, 1) if kind in WEB}
        asked: Counter[int] = Counter()
        with listen(host, ONE), Daemon(program, host, directory, "".join(blocks)) as daemon:
            read = b""

            def is_complete() -> bool:
                nonlocal read
                for port, listener in web.items():
                    listener.setblocking(False)
                    with contextlib.suppress(BlockingIOError):
                        listener.accept()[0].close()
                        asked[port] += 1
                with contextlib.suppress(BlockingIOError):
                    read += os.read(fifo, 65536)
                return (
                    set(lines) <= set(read.decode().splitlines())
                    and min(asked[port] for port in web) > 1
                    and notes.exists()
                    and len(notes.read_text().splitlines()) >= len(lines)
                )

            until(
                is_complete,
                "all changes are reported",
                within=100,
                describe=lambda: f"{program}: {asked} {read.decode()}\n{daemon.log()}",
            )
        for listener in web.values():
            listener.close()
        return Told(sorted(read.decode().splitlines()), sorted(notes.read_text().splitlines()))
    finally:
        net.close()
        os.close(fifo)


def test_alpha_servers_log_the_failure_of_their_first_check(tmp_path: Path) -> None:
    """For all checkers except HTTP_GET and SSL_GET."""
    theirs, ours = (run_alpha(tmp_path / program, program) for program in (KEEPALIVED, OURS))
    assert ours == theirs
    assert "1 down" in ours.notes

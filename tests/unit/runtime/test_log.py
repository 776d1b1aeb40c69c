from __future__ import annotations

import errno
import os
import re
import socket
import time
from pathlib import Path

import pytest

from pyvrrp.core.notes import Level
from pyvrrp.runtime import log as module
from pyvrrp.runtime.log import Console, Log, LogFile, Syslog, open_log, report_bug
from pyvrrp.runtime.options import Options
from pyvrrp.url_passwords import hide_url_passwords
from tests.waiting import until


class Basin:
    """A log destination that can be full."""

    trouble = "it was full"

    def __init__(self) -> None:
        self.lines: list[str] = []
        self.full = False

    def write(self, level: Level, text: str) -> bool:
        if not self.full:
            self.lines.append(f"{level.name} {text}")
        return not self.full

    def close(self) -> None:
        pass


@pytest.fixture
def dev_log(tmp_path: Path) -> str:
    return str(tmp_path / "log")


def listen(path: str) -> socket.socket:
    server = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
    server.bind(path)
    server.setblocking(False)
    return server


def test_syslog_lines_have_the_format_of_glibc(dev_log: str) -> None:
    with listen(dev_log) as server:
        syslog = Syslog("pyvrrpd_vrrp", "local3", dev_log)
        assert syslog.write(Level.NOTICE, "(A) Entering MASTER STATE")
        line = server.recv(1000).decode()
        syslog.close()
    pid = os.getpid()
    assert re.fullmatch(
        rf"<157>[A-Z][a-z][a-z] [ \d]\d \d\d:\d\d:\d\d pyvrrpd_vrrp\[{pid}\]: \(A\) Entering MASTER STATE", line
    )


def test_a_syslog_that_was_restarted_is_found_again(dev_log: str) -> None:
    syslog = Syslog("x", "daemon", dev_log)
    log = Log([syslog], Level.INFO)
    log(Level.INFO, "nobody listens")
    with listen(dev_log) as server:
        log(Level.INFO, "one")
        assert server.recv(1000).endswith(b"1 log lines dropped: no system log was running")
        assert server.recv(1000).endswith(b"one")
    os.unlink(dev_log)
    with listen(dev_log) as server:
        assert syslog.write(Level.INFO, "two")
        assert server.recv(1000).endswith(b"two")
    syslog.close()


def test_a_syslog_that_listens_on_a_stream_socket(dev_log: str) -> None:
    with socket.socket(socket.AF_UNIX) as server:
        server.bind(dev_log)
        server.listen()
        server.settimeout(10)
        syslog = Syslog("x", "daemon", dev_log)
        assert syslog.write(Level.INFO, "first")
        connection, _ = server.accept()
        sent = ["first"]
        with connection:
            for _ in range(3):  # full, read, and full again: no message is cut
                while syslog.write(Level.INFO, f"{len(sent)} {'x' * 1000}"):
                    sent.append(f"{len(sent)} {'x' * 1000}")
                received = read_messages(connection, sent[-1])
                assert [message.partition(": ")[2] for message in received] == sent
                sent = []
        assert syslog.write(Level.INFO, "to nobody") or syslog.write(Level.INFO, "again")
        syslog.close()


def test_a_syslog_that_changes_its_kind_of_socket(dev_log: str) -> None:
    syslog = Syslog("x", "daemon", dev_log)
    for kind in (socket.SOCK_STREAM, socket.SOCK_DGRAM, socket.SOCK_STREAM):
        with socket.socket(socket.AF_UNIX, kind) as server:
            server.bind(dev_log)
            if kind == socket.SOCK_STREAM:
                server.listen()
            assert syslog.write(Level.INFO, "a line")
        os.unlink(dev_log)
    syslog.close()


def read_messages(connection: socket.socket, last: str) -> list[str]:
    data = b""
    while not data.endswith(last.encode() + b"\0"):
        data += connection.recv(1 << 16)
    return data.decode().split("\0")[:-1]


def test_a_slow_syslog_does_not_block(dev_log: str) -> None:
    with listen(dev_log) as server:
        syslog = Syslog("x", "daemon", dev_log)
        log = Log([syslog], Level.INFO)
        sent = 0
        while syslog.write(Level.INFO, "x" * 100):
            sent += 1
            assert sent < 100_000
        log(Level.INFO, "lost")
        log(Level.INFO, "lost too")
        while True:
            try:
                server.recv(1000)
            except BlockingIOError:
                break
        log(Level.INFO, "through")
        assert b"2 log lines dropped" in server.recv(1000)
        assert server.recv(1000).endswith(b"through")
        log.close()


def test_dropped_lines_are_counted_for_each_sink() -> None:
    basin, other = Basin(), Basin()
    log = Log([basin, other], Level.INFO)
    basin.full = True
    for text in "abc":
        log(Level.INFO, text)
    basin.full = False
    log(Level.INFO, "d")
    assert basin.lines == [
        "WARNING 3 log lines dropped: it was full",
        "INFO d",
    ]
    assert other.lines == ["INFO a", "INFO b", "INFO c", "INFO d"]


def test_details_are_logged_only_on_request() -> None:
    basin = Basin()
    Log([basin], Level.INFO)(Level.DEBUG, "detail")
    assert basin.lines == []
    Log([basin], Level.DEBUG)(Level.DEBUG, "detail")
    assert basin.lines == ["DEBUG detail"]


def test_line_breaks_make_several_log_lines() -> None:
    basin = Basin()
    Log([basin], Level.INFO)(Level.INFO, "a\nb")
    assert basin.lines == ["INFO a", "INFO b"]


DATED = r"[A-Z][a-z]{2} [A-Z][a-z]{2} [ \d]\d \d\d:\d\d:\d\d \d{4}: Stopping\n"


def test_the_console_has_the_dates_of_keepalived(tmp_path: Path) -> None:
    with open(tmp_path / "err", "w") as file:
        console = Console(file.fileno())
        assert console.write(Level.INFO, "Stopping")
        console.close()
    assert re.fullmatch(DATED, (tmp_path / "err").read_text())


def test_a_full_pipe_does_not_block() -> None:
    reading, writing = os.pipe()
    console = Console(writing)
    count = 0
    while console.write(Level.INFO, "x" * 1000):
        count += 1
        assert count < 100_000
    assert os.get_blocking(writing)  # ours alone is not
    console.close()
    os.close(reading)
    os.close(writing)


def test_lines_of_shell_and_daemon_are_in_order(tmp_path: Path) -> None:
    """Both write to one file, which the shell has opened."""
    with open(tmp_path / "err", "wb", buffering=0) as file:
        file.write(b"shell\n")
        console = Console(file.fileno())
        assert console.write(Level.INFO, "one")
        file.write(b"shell\n")
        assert console.write(Level.INFO, "two")
        file.write(b"shell\n")
        console.close()
    words = [line.split()[-1] for line in (tmp_path / "err").read_text().splitlines()]
    assert words == ["shell", "one", "shell", "two", "shell"]


def test_a_socket_as_console(tmp_path: Path) -> None:
    ours, theirs = socket.socketpair()
    with ours, theirs:
        console = Console(theirs.fileno())
        assert console.write(Level.INFO, "Stopping")
        assert re.fullmatch(DATED, ours.recv(1000).decode())
        console.close()


@pytest.mark.parametrize(("log_console", "foreground"), [(True, True), (True, False), (False, True)])
def test_the_console_gets_the_log_only_with_both_options(
    log_console: bool, foreground: bool, capfd: pytest.CaptureFixture[str]
) -> None:
    log = open_log(Options(no_syslog=True, log_console=log_console, foreground=foreground), "vrrp", None, None)
    log(Level.ERROR, "a line")
    log.close()
    assert ("a line" in capfd.readouterr().err) == (log_console and foreground)


def test_a_bug_is_logged_with_its_traceback() -> None:
    basin = Basin()
    try:
        raise KeyError("x")
    except KeyError as error:
        report_bug(Log([basin], Level.INFO), error)
    assert basin.lines[0].startswith("ERROR This is a bug")
    assert basin.lines[-1] == "ERROR KeyError: 'x'"


def test_a_shortage_is_no_bug() -> None:
    basin = Basin()
    report_bug(Log([basin], Level.INFO), OSError(errno.EMFILE, "Too many open files"))
    assert basin.lines == ["ERROR the daemon is out of memory or file descriptors: OSError(24, 'Too many open files')"]


@pytest.mark.parametrize(
    ("process", "ident"),
    [("daemon", "Keepalived"), ("vrrp", "Keepalived_vrrp"), ("checkers", "Keepalived_healthcheckers")],
)
def test_idents_of_a_daemon_called_keepalived(process: str, ident: str) -> None:
    log = open_log(Options(command_line=("/usr/sbin/keepalived",)), process, "ns", None)
    (syslog,) = log._sinks
    assert isinstance(syslog, Syslog)
    assert syslog._tag == f"{ident}_ns[{os.getpid()}]"


@pytest.mark.parametrize(
    ("text", "hidden"),
    [
        ("curl http://user:p@ss@host/x http://host:80/a@b", "curl http://user:***@host/x http://host:80/a@b"),
        (r'"http:\/\/user:word@192.0.2.1\/"', r'"http:\/\/user:***@192.0.2.1\/"'),
        (r'"ftp://:a\"b@host"', '"ftp://:***@host"'),
        ("http://[::1]:80/ a@b", "http://[::1]:80/ a@b"),
    ],
)
def test_passwords_in_urls_are_hidden(text: str, hidden: str) -> None:
    assert hide_url_passwords(text) == hidden


@pytest.mark.slow
def test_a_log_file_whose_disk_does_not_answer_delays_nobody(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    path, gate, write = tmp_path / "log", tmp_path / "gate", module._write_lines

    def wait(path: str, line: socket.socket) -> None:
        while not gate.exists():
            time.sleep(0.01)
        write(path, line)

    monkeypatch.setattr(module, "_write_lines", wait)
    monkeypatch.setattr("pyvrrp.runtime.log.CHILD_TIMEOUT_SECONDS", 0.05)
    file = LogFile(str(path))
    taken = sum(file.write(Level.INFO, f"line {number}") for number in range(20_000))
    assert 100 < taken < 20_000
    assert not path.exists()
    gate.touch()
    monkeypatch.setattr("pyvrrp.runtime.log.CHILD_TIMEOUT_SECONDS", 30)
    file.close()
    assert [line.rpartition(" ")[2] for line in path.read_text().splitlines()] == [str(n) for n in range(taken)]


def test_a_log_file_that_logrotate_has_renamed(tmp_path: Path) -> None:
    """With and without a new file of the same name."""
    path = tmp_path / "keepalived.log"
    file = LogFile(str(path))
    for number in range(3):
        assert file.write(Level.INFO, f"line {number}")
        until(lambda: path.exists() and path.read_text().endswith("\n"))
        path.rename(tmp_path / str(number))
        if number == 1:
            path.touch()
    file.close()
    assert [(tmp_path / str(number)).read_text().rpartition(": ")[2] for number in range(3)] == [
        "line 0\n",
        "line 1\n",
        "line 2\n",
    ]


def test_a_log_file_that_cannot_be_opened_is_refused(tmp_path: Path) -> None:
    with pytest.raises(FileNotFoundError):
        LogFile(str(tmp_path / "missing" / "log"))

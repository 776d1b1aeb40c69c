"""The server of the control socket: permissions and answers."""

from __future__ import annotations

import asyncio
import grp
import os
import pwd
import socket
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import pytest

from pyvrrp.daemon import control
from pyvrrp.daemon.control import Control
from pyvrrp.observe.control import (
    REQUEST,
    CommandRequest,
    RecordRequest,
    RootOnlyError,
    read_status,
    socket_path,
    status_line,
)
from pyvrrp.supervision.status import SharedReadings
from tests.unit.observe.helpers.example_status import EXAMPLE_STATUS
from tests.waiting import eventually

pytestmark = pytest.mark.root

ASK = """
import os, sys
import pyvrrp.observe.status
from pyvrrp.observe.control import ControlError, RecordRequest, read_status, request_recording, run_command
path, user, group = sys.argv[1], int(sys.argv[2]), int(sys.argv[3])
os.setgroups([])
os.setgid(group)
os.setuid(user)
for request in (
    lambda: type(read_status(path)).__name__,
    lambda: request_recording(path, RecordRequest(role="vrrp", wish=None)),
    lambda: run_command(path, "resume"),
):
    try:
        print(request())
    except ControlError as error:
        print(type(error).__name__, error)
"""
"""Requests the status, a recording and a command, and prints the results. Not `pyvrrp` itself: the interpreter may be
where only root can read."""


async def answers(group: str, user: str = "nobody") -> list[str]:
    """Answers to a user who is only in their own group. `group` is the group that can use the socket."""

    async def picture() -> bytes:
        return status_line(EXAMPLE_STATUS)

    async def record(request: RecordRequest) -> str:
        return "recorded"

    async def command(request: CommandRequest, *, root: bool) -> str:
        if not root:
            raise RootOnlyError("permission denied")
        return "done"

    with tempfile.TemporaryDirectory() as directory:
        os.chmod(directory, 0o755)
        control = Control(directory, picture, record, group, command=command)
        await control.open()
        try:
            who = pwd.getpwnam(user)
            words = [sys.executable, "-c", ASK, socket_path(os.getpid(), directory), str(who.pw_uid), str(who.pw_gid)]
            done = await asyncio.to_thread(subprocess.run, words, capture_output=True, text=True, timeout=60)
        finally:
            control.close()
    assert done.stderr == ""
    return done.stdout.splitlines()


async def test_members_of_the_group_can_only_read() -> None:
    status, recording, command = await answers(grp.getgrgid(pwd.getpwnam("nobody").pw_gid).gr_name)
    assert status == "Status"
    assert recording.startswith("RefusedError")
    assert "only root may start a recording" in recording
    assert command == "NotAllowedError permission denied"


@pytest.mark.parametrize("group", ["no-such-group", "daemon"])
async def test_others_may_do_nothing(group: str) -> None:
    for answer in await answers(group):
        assert answer.startswith("NotAllowedError")


async def test_root_may_do_all() -> None:
    assert await answers("daemon", user="root") == ["Status", "recorded", "done"]


async def test_a_group_database_that_does_not_answer(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Root can use the socket at once, and the group when the database answers again."""

    async def picture() -> bytes:
        return status_line(EXAMPLE_STATUS)

    async def record(request: object) -> str:
        raise AssertionError(request)

    def wait(name: str) -> int:
        time.sleep(600)
        return 0

    server = control.Control(str(tmp_path), picture, record, "daemon")
    path = socket_path(os.getpid(), str(tmp_path))
    with monkeypatch.context() as patch:
        patch.setattr(control, "_group_id", wait)
        patch.setattr(control, "_GROUP_TIMEOUT_SECONDS", 0.1)
        await server.open()
        assert await asyncio.to_thread(read_status, path, 5) == EXAMPLE_STATUS
        assert not server.is_open
    await server.open()
    assert server.is_open
    assert os.stat(path).st_gid == grp.getgrnam("daemon").gr_gid
    server.close()


async def test_waiting_clients_receive_spaces(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(control, "_KEEPALIVE_SECONDS", 0.01)
    enough = asyncio.Event()

    async def picture() -> bytes:
        await enough.wait()
        return status_line(EXAMPLE_STATUS)

    async def record(request: object) -> str:
        raise AssertionError(request)

    server = control.Control(str(tmp_path), picture, record)
    await server.open()
    path = socket_path(os.getpid(), str(tmp_path))
    asked = asyncio.ensure_future(asyncio.to_thread(read_status, path, 5))
    reader, writer = await asyncio.open_unix_connection(path)
    writer.write(REQUEST)
    assert await reader.readexactly(3) == b"   "
    enough.set()
    assert await asked == EXAMPLE_STATUS
    assert (await reader.readline()).lstrip() == status_line(EXAMPLE_STATUS)
    writer.close()
    await writer.wait_closed()
    server.close()


async def test_a_client_that_stops_reading_is_disconnected(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def picture() -> bytes:
        return bytes(1 << 24)

    async def record(request: RecordRequest) -> str:
        raise AssertionError

    monkeypatch.setattr(control, "_TIMEOUT_SECONDS", 0.1)
    monkeypatch.setattr(control, "_MIN_BYTES_PER_SECOND", 1e9)
    server = Control(str(tmp_path), picture, record)
    await server.open()
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as client:
        client.connect(socket_path(os.getpid(), str(tmp_path)))
        client.sendall(REQUEST)
        await eventually(lambda: server.is_answering)
        await eventually(lambda: not server.is_answering)
        received = await asyncio.to_thread(lambda: sum(map(len, iter(lambda: client.recv(1 << 20), b""))))
    server.close()
    assert received < 1 << 24


async def test_a_stall_of_the_daemon_does_not_count_against_the_client(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    """The client shares the event loop with the daemon, so it is never slower than the daemon."""
    answer = bytes(1 << 20) + b"\n"

    async def picture() -> bytes:
        return answer

    async def record(request: RecordRequest) -> str:
        raise AssertionError

    def stall() -> None:
        time.sleep(0.6)

    monkeypatch.setattr(control, "_TIMEOUT_SECONDS", 0.5)
    monkeypatch.setattr("pyvrrp.runtime.waiting._STEP_SECONDS", 0.005)
    monkeypatch.setattr(control, "_MIN_BYTES_PER_SECOND", 1e9)
    server = Control(str(tmp_path), picture, record)
    await server.open()
    reader, writer = await asyncio.open_unix_connection(socket_path(os.getpid(), str(tmp_path)))
    await asyncio.sleep(0.01)
    stall()  # before the request
    await asyncio.sleep(0.01)
    writer.write(REQUEST)
    beginning = await reader.readexactly(1000)
    stall()  # in the middle of the answer
    rest = await reader.read()
    writer.close()
    server.close()
    assert (beginning + rest).lstrip(b" ") == answer


async def test_clients_that_wait_together_get_one_reading(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(control, "_KEEPALIVE_SECONDS", 0.01)
    begun, go_on, readings = [0], asyncio.Event(), SharedReadings()

    async def read(part: str = "") -> bytes:
        async def one() -> bytes:
            begun[0] += 1
            text = b"%d %s\n" % (begun[0], part.encode())
            await go_on.wait()
            return text

        return await readings.get(part, one)

    async def record(request: RecordRequest) -> str:
        raise AssertionError

    async def ask(part: str) -> tuple[asyncio.StreamReader, asyncio.StreamWriter]:
        reader, writer = await asyncio.open_unix_connection(socket_path(os.getpid(), str(tmp_path)))
        writer.write(b'{"version": 1, "request": "picture", "part": "%s"}\n' % part.encode())
        assert await reader.readexactly(1) == b" "  # it waits for the answer
        return reader, writer

    server = Control(str(tmp_path), read, record)
    await server.open()
    async with asyncio.timeout(20):
        clients = [await ask(part) for part in "aaaaaab"]
        clients.pop(1)[1].close()  # it does not wait any longer
        go_on.set()
        answers = [(await reader.readline()).lstrip() for reader, _ in clients]
    for _, writer in clients:
        writer.close()
    server.close()
    # The second one began after the first request, so that what a client has changed before is in its answer.
    assert answers == [b"1 a\n", *[b"3 a\n"] * 4, b"2 b\n"]


async def test_a_client_that_has_gone_is_not_mentioned(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, caplog: pytest.LogCaptureFixture
) -> None:
    monkeypatch.setattr(control, "_KEEPALIVE_SECONDS", 0.001)

    async def picture() -> bytes:
        await asyncio.sleep(60)
        raise AssertionError

    async def record(request: RecordRequest) -> str:
        raise AssertionError

    server = Control(str(tmp_path), picture, record)
    await server.open()
    with socket.socket(socket.AF_UNIX, socket.SOCK_STREAM) as client:
        client.connect(socket_path(os.getpid(), str(tmp_path)))
        client.sendall(REQUEST)
        await eventually(lambda: server.is_answering)
    await eventually(lambda: not server.is_answering)
    server.close()
    assert caplog.text == ""


async def test_root_always_finds_a_place(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Members of the group hold as many silent connections as they can. Each member has a limit of its own too."""

    async def picture() -> bytes:
        return status_line(EXAMPLE_STATUS)

    async def record(request: object) -> str:
        raise AssertionError(request)

    server = control.Control(str(tmp_path), picture, record)
    await server.open()
    path = socket_path(os.getpid(), str(tmp_path))
    writers, answers = [], []
    for user, refused in {1001: 5, 1002: 5, 1003: 15, 1004: 25}.items():
        monkeypatch.setattr(control, "_user", lambda connection, user=user: user)
        last = []
        for _ in range(25):
            reader, writer = await asyncio.open_unix_connection(path)
            writers.append(writer)
            last.append(asyncio.create_task(reader.readline()))
        await eventually(lambda last=last, refused=refused: sum(map(asyncio.Task.done, last)) == refused)
        assert all(b"which is the limit" in answer.result() for answer in last if answer.done())
        answers += last
    monkeypatch.undo()
    assert await asyncio.to_thread(read_status, path, 5) == EXAMPLE_STATUS
    for answer in answers:
        answer.cancel()
    for writer in writers:
        writer.close()
    server.close()


def test_only_sockets_without_a_daemon_are_removed(tmp_path: Path) -> None:
    """A daemon in another PID namespace has a pid that does not exist here."""
    unused = 1 << 22
    left, served, own = (tmp_path / f"{pid}.sock" for pid in (unused, unused + 1, os.getpid()))
    with socket.socket(socket.AF_UNIX) as dead, socket.socket(socket.AF_UNIX) as alive:
        dead.bind(str(left))
        alive.bind(str(served))
        alive.listen()
        own.touch()
        control.remove_stale(str(tmp_path))
    assert sorted(tmp_path.iterdir()) == sorted((served, own))


def test_the_socket_of_a_restarting_daemon_stays(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Nobody listens while it replaces its program, and it runs in another PID namespace."""
    path = tmp_path / f"{1 << 22}.sock"
    path.touch()
    path.chmod(0o1600)
    control.remove_stale(str(tmp_path))
    assert path.exists()
    monkeypatch.setattr("pyvrrp.observe.control._RESTART_TIMEOUT_SECONDS", 0)
    control.remove_stale(str(tmp_path))
    assert not path.exists()

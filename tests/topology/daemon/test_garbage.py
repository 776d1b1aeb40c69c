"""Garbage in each process of a daemon that runs all workers and helpers."""

from __future__ import annotations

import re
from contextlib import ExitStack, closing
from pathlib import Path

import pytest

from tests.faults.lasting_errors import STEADY
from tests.faults.soak import SampledDaemon
from tests.topology.helpers.net import Net
from tests.waiting import until

pytestmark = pytest.mark.root

WORKERS = {"vrrp", "checkers", "bfd"}
HELPERS = {"connections", "web", "units", "cloud", "snmp"}

HOOK = """
import asyncio, gc, os, sys, weakref

create_loop = asyncio.BaseEventLoop.__init__


def create_watched_loop(loop):
    from pyvrrp.kernel.process import garbage, throttle

    create_loop(loop)
    garbage._THROTTLE = throttle.Throttle(factor=1, minimum=0.5, maximum=0.5)
    # A helper cannot open the file after it has dropped its privileges.
    board = os.open(os.path.join(os.path.dirname(__file__), "board"), os.O_RDWR | os.O_APPEND)

    def write(word):
        os.write(board, f"{word} {os.getpid()}\\n".encode())

    def when(order, function):
        if f"{order} {os.getpid()}\\n".encode() in os.pread(board, 10000, 0):
            function()
        else:
            loop.call_later(0.2, when, order, function)

    def litter():
        gc.disable()  # only the collector can free it, as if it were old
        future = loop.create_future()
        future.set_exception(RuntimeError("planted in garbage"))
        future.cycle = [future, *(object() for _ in range(sys.getallocatedblocks() // 5))]
        weakref.finalize(future, loop.call_soon, write, "survived")

    async def fail():
        raise RuntimeError("planted in a task")

    loop.call_soon(when, "litter", litter)
    when("fail", lambda: loop.create_task(fail()))


asyncio.BaseEventLoop.__init__ = create_watched_loop
"""


def order(board: Path, word: str, pid: int) -> None:
    with board.open("a") as file:
        file.write(f"{word} {pid}\n")


@pytest.mark.timeout(600)
@pytest.mark.traceback("RuntimeError: planted")
def test_each_process_collects_garbage_and_survives_an_unread_exception_in_it(
    tmp_path_factory: pytest.TempPathFactory, monkeypatch: pytest.MonkeyPatch
) -> None:
    directory = tmp_path_factory.mktemp("gc")  # a short path, for the names of sockets
    (directory / "sitecustomize.py").write_text(HOOK)
    (board := directory / "board").touch()
    monkeypatch.setenv("PYTHONPATH", str(directory), prepend=":")
    with closing(Net()) as net, ExitStack() as stack:
        net.add_bridge("br0")
        daemon = SampledDaemon(STEADY, net, directory / STEADY, stack).daemon

        def processes() -> dict[str, int]:
            started = re.findall(r"Starting (\w+) worker, pid=(\d+)", daemon.log())
            return {"supervisor": daemon.pid} | {name: int(pid) for name, pid in started}

        def has_started() -> bool:
            return "Startup complete" in daemon.log() and processes().keys() >= WORKERS | HELPERS

        def litter(name: str) -> None:
            count, survived = daemon.log().count("planted in garbage"), f"survived {first[name]}\n"
            order(board, "litter", first[name])
            until(lambda: survived in board.read_text(), f"{name} collects", within=60, describe=daemon.log)
            until(lambda: daemon.log().count("planted in garbage") > count, f"{name} logs it", describe=daemon.log)

        def fail(name: str) -> None:
            order(board, "fail", first[name])
            until(lambda: processes()[name] != first[name], f"the task ends {name}", within=60, describe=daemon.log)

        until(has_started, "all processes start", within=120, describe=daemon.log)
        first = processes()
        for name in first:  # one at a time, because the lines of simultaneous tracebacks mix in the shared log
            litter(name)
        assert daemon.log().count("planted in garbage") == len(first)
        assert processes() == first
        for name in WORKERS:
            fail(name)

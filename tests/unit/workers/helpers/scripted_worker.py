"""A real worker process whose role is a script: ``python scripted_worker.py SCRIPT ROLE VERSION``.

Every call that the role gets is a line on standard output. SCRIPT holds words: start-denied, start-absent,
reload-refused, load-broken, load-without-memory, bug-in-callback, bug-in-task, bug-in-stop, chatty,
slow-stop, late-signal, no-process.
"""

from __future__ import annotations

import asyncio
import errno
import os
import signal
import sys
from collections.abc import Callable, Iterator
from typing import Any

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import GroupSnapshot, VrrpSnapshot
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json_chunks
from pyvrrp.runtime import late_imports
from pyvrrp.runtime.role import Role
from pyvrrp.time_units import SECOND
from pyvrrp.workers import worker

SCRIPT = set(sys.argv.pop(1).split(","))


def say(text: str) -> None:
    sys.stdout.write(f"{text}\n")
    sys.stdout.flush()


class ScriptedRole(Role[VrrpSnapshot]):
    snapshot_class = VrrpSnapshot
    machine = None

    def __init__(self, worker) -> None:
        self.worker = worker
        self.snapshots = 0
        self.tasks: list[asyncio.Task[None]] = []

    def start(self, config: Config, previous: VrrpSnapshot | None, *, handed_over: bool = False) -> None:
        say(f"start {config.global_defs.router_id} {previous and previous.sync_groups[0].name}")
        for word, fault in (("start-denied", KernelFault.DENIED), ("start-absent", KernelFault.ABSENT)):
            if word in SCRIPT:
                raise KernelError(1, "open a socket", fault, "no: do this")
        loop = asyncio.get_running_loop()
        if "bug-in-callback" in SCRIPT:
            loop.call_soon(self.bug)
        if "bug-in-task" in SCRIPT:
            self.tasks.append(loop.create_task(self.broken()))
            loop.call_later(0.01, self.tasks.clear)
        self.worker.log(Level.INFO, "started")

    def bug(self) -> None:
        raise ZeroDivisionError("a bug")

    async def broken(self) -> None:
        self.bug()

    def freeze(self) -> None:
        say("freeze")

    def unfreeze(self) -> None:
        say("unfreeze")

    def reload(self, config: Config) -> None:
        say(f"reload {config.global_defs.router_id}")
        if "chatty" in SCRIPT:
            for _ in range(1000):
                self.worker.state_changed()
        if "reload-refused" in SCRIPT:
            raise KernelError(17, "add an address", KernelFault.PRESENT, "it is there")

    def announce_stop(self) -> None:
        say("announce the stop")

    async def stop(self) -> None:
        await asyncio.sleep(0)
        if "slow-stop" in SCRIPT:
            await self.worker.delay_stop(600 * SECOND)
        say("stop")
        if "late-signal" in SCRIPT:
            loop: Any = asyncio.get_running_loop()
            close = loop._close_self_pipe
            loop._close_self_pipe = lambda: (close(), os.kill(os.getpid(), signal.SIGTERM))
        if "bug-in-stop" in SCRIPT:
            self.bug()

    def snapshot_pieces(self, *, full: bool) -> Iterator[str]:
        self.snapshots += 1
        group = GroupSnapshot(name=str(self.snapshots), state="INIT", since=0, members=())
        return to_json_chunks(VrrpSnapshot(sync_groups=(group,)))


def refuse_process() -> int:
    raise OSError(errno.EAGAIN, os.strerror(errno.EAGAIN))


def load(name: str) -> Callable[[worker.Worker], Any]:
    if "load-broken" in SCRIPT:
        raise ImportError(f"no role {name}")
    if "load-without-memory" in SCRIPT:
        raise MemoryError
    return ScriptedRole


worker.load = load
late_imports.DISK_TIMEOUT_SECONDS = 60  # on a busy machine, imports take as long as with a disk that hangs
if "no-process" in SCRIPT:
    os.fork = refuse_process
worker.main()

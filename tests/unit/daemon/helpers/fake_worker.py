"""A fake worker that is controlled by files: ``python fake_worker.py DIRECTORY ROLE VERSION``.

It uses the real protocol. Each received order is a line in DIRECTORY/ROLE.received. DIRECTORY/ROLE.does holds words:
fail=TEXT exit=STATUS at start; deaf: does not end; silent: does not answer SendSnapshot;
hangs: does nothing after Ready; slow, hold: says that it is ready,
has reloaded, only when DIRECTORY/ROLE.release exists; refused=TEXT: what comes of a reload.
"""

from __future__ import annotations

import asyncio
import json
import os
import signal
import socket
import sys
import time
from pathlib import Path

from pyvrrp.core.bfd.snapshot import BfdSnapshot
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.core.vrrp.snapshot import GroupSnapshot, VrrpSnapshot
from pyvrrp.observe.codec import to_json_chunks
from pyvrrp.runtime.channel import Channel
from pyvrrp.runtime.messages import (
    Alive,
    Failed,
    Ping,
    Ready,
    Reload,
    Reloaded,
    SendSnapshot,
    SnapshotReport,
    Start,
    Stop,
    read_order,
    report_frame,
)
from pyvrrp.runtime.signals import DUMPS
from pyvrrp.runtime.spawn import WORKER_FD


def written(snapshot: VrrpSnapshot | LvsSnapshot | BfdSnapshot) -> bytes:
    return "".join(to_json_chunks(snapshot)).encode()


class FakeWorker:
    def __init__(self, directory: Path, role: str) -> None:
        self.role = role
        self.directory = directory
        does = directory / f"{role}.does"
        self.does = dict(word.partition("=")[::2] for word in (does.read_text() if does.exists() else "").split())
        self.channel = Channel(socket.socket(fileno=WORKER_FD))
        self.stopped = asyncio.Event()
        self.is_ready = False

    def receive(self, what: str) -> None:
        with open(self.directory / f"{self.role}.received", "a") as file:
            file.write(f"{what}\n")

    def snapshot(self, reader: str = "") -> VrrpSnapshot | LvsSnapshot | BfdSnapshot:
        if self.role == "checkers":
            return LvsSnapshot(ipvs_ready=False, ipvs_problem=f"reported by {os.getpid()}{reader}")
        if self.role == "bfd":
            return BfdSnapshot(problem=f"reported by {os.getpid()}")
        return VrrpSnapshot(sync_groups=(GroupSnapshot(name=str(os.getpid()), state="INIT", since=0, members=()),))

    async def run(self) -> int:
        loop = asyncio.get_running_loop()
        loop.add_signal_handler(signal.SIGTERM, self.stopped.set)
        for request in DUMPS:
            loop.add_signal_handler(request.value, self.receive, request.name)
        signal.pthread_sigmask(signal.SIG_UNBLOCK, {request.value for request in DUMPS})
        self.channel.attach(loop, self.received, self.stopped.set)
        await self.stopped.wait()
        while "deaf" in self.does:
            await asyncio.sleep(1)
        return int(self.does.get("exit", 0))

    def received(self, frame: bytes) -> None:
        match read_order(frame):
            case Start(_, _, config, previous):
                state = json.loads(previous or "{}")
                before = state["sync_groups"][0]["name"] if "sync_groups" in state else state.get("ipvs_problem")
                self.receive(f"start {config.global_defs.router_id} {before}")
                if "fail" in self.does:
                    self.channel.send(report_frame(Failed(self.does["fail"])))
                    self.stopped.set()
                elif "exit" in self.does:
                    self.stopped.set()
                else:
                    self.channel.send(report_frame(SnapshotReport(None), written(self.snapshot())))
                    self.when_released("slow", Ready())
            case Reload() if not self.is_ready:
                asyncio.get_running_loop().call_later(0.01, self.received, frame)
            case Reload(config, _):
                self.receive(f"reload {config.global_defs.router_id}")
                self.when_released("hold", Reloaded(self.does.get("refused")))
            case SendSnapshot(number):
                end = time.monotonic() + 1.5
                while "busy" in self.does and time.monotonic() < end:
                    pass
                if "silent" not in self.does:
                    self.channel.send(report_frame(SnapshotReport(number), written(self.snapshot(" for a client"))))
            case Ping():
                if "hangs" in self.does:
                    time.sleep(1000)
                self.channel.send(report_frame(Alive()))
            case Stop():
                self.receive("stop")
                self.stopped.set()

    def when_released(self, word: str, answer: Ready | Reloaded) -> None:
        if word in self.does and not (self.directory / f"{self.role}.release").exists():
            asyncio.get_running_loop().call_later(0.01, self.when_released, word, answer)
        else:
            self.is_ready = True
            self.channel.send(report_frame(answer))


if __name__ == "__main__":
    signal.signal(signal.SIGINT, signal.SIG_IGN)
    signal.pthread_sigmask(signal.SIG_UNBLOCK, {signal.SIGINT})
    sys.exit(asyncio.run(FakeWorker(Path(sys.argv[1]), sys.argv[2]).run()))

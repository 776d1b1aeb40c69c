"""How soon a dead BFD neighbor is noticed, by pyvrrpd, keepalived and FRR's bfdd. Not a test: no result makes it fail.

    sudo .venv/bin/python -m tests.bench.bfd [--runs 20] [--interval 50] [--real-time]

The neighbor is a thread that sends BFD packets and then stops. The times count from the end of the detection time:
"logged" until the log says that the session is down, "priority 0" until the VRRP instance that tracks the session sends
this advertisement. With --real-time all processes have a real-time priority, so that other programs do not count.
"""

from __future__ import annotations

import argparse
import contextlib
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from collections import defaultdict
from collections.abc import Iterator
from pathlib import Path

from pyvrrp.kernel.libc import set_scheduler
from pyvrrp.wire.bfd import ControlPacket, SessionState, decode, encode
from tests.interop.helpers.bfd_neighbors import FRR, Frr, session
from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import Host, inside

BFDD = "bfdd"
MULTIPLIER = 3
NOTICED = re.compile(r"Entering Down state|up -> down")
UP = re.compile(r"Entering Up state|-> up")
PRIORITY = 5
"""Real-time priority with --real-time."""


class Neighbor(threading.Thread):
    """A BFD neighbor on a host. It sends nothing while `silent` is set."""

    def __init__(self, host: Host, address: str, watcher: str, interval: float) -> None:
        super().__init__(daemon=True)
        self._interval, self._watcher = interval, watcher
        with inside(host.namespace):
            self._in = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._in.bind((address, 3784))
            self._out = socket.socket(socket.AF_INET, socket.SOCK_DGRAM)
            self._out.bind((address, 49152))
        self._out.setsockopt(socket.IPPROTO_IP, socket.IP_TTL, 255)
        self.silent = threading.Event()
        self.last = 0.0
        """The time of the last packet, in seconds since 1970."""
        self._open = True
        self.start()

    def run(self) -> None:
        state, yours, mine = SessionState.DOWN, 0, 1
        due = time.monotonic()
        while self._open:
            self._in.settimeout(max(0.001, due - time.monotonic()))
            answer = False
            with contextlib.suppress(TimeoutError):
                packet = decode(self._in.recv(512))
                before, yours = state, packet.my_discriminator
                if packet.state is SessionState.DOWN:
                    state = SessionState.INIT
                elif packet.state in (SessionState.INIT, SessionState.UP):
                    state = SessionState.UP
                answer = packet.poll or state is not before
                if answer:
                    self._send(state, mine, yours, final=packet.poll)
            if self.silent.is_set():
                state, yours, mine = SessionState.DOWN, 0, mine + 1
                while self.silent.is_set() and self._open:
                    time.sleep(0.01)
                self._in.setblocking(False)
                with contextlib.suppress(BlockingIOError):
                    while True:
                        self._in.recv(512)
            elif time.monotonic() >= due:
                self._send(state, mine, yours)
                due = time.monotonic() + 0.9 * self._interval

    def _send(self, state: SessionState, mine: int, yours: int, *, final: bool = False) -> None:
        micros = int(self._interval * 1_000_000)
        packet = ControlPacket(
            state=state,
            final=final,
            multiplier=MULTIPLIER,
            my_discriminator=mine,
            your_discriminator=yours,
            desired_min_tx=micros,
            required_min_rx=micros,
        )
        self.last = time.time()
        self._out.sendto(encode(packet), (self._watcher, 3784))

    def close(self) -> None:
        self._open = False
        self.join()
        self._in.close()
        self._out.close()


class Watcher:
    """A running program. Its log lines get the time of their arrival."""

    def __init__(self, command: list[str], host: Host, *, real_time: bool) -> None:
        self.lines: list[tuple[float, str]] = []
        argv = (["chrt", "-r", str(PRIORITY)] if real_time else []) + host.command(*command)
        self._process = subprocess.Popen(argv, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True)
        self._thread = threading.Thread(target=self._read, daemon=True)
        self._thread.start()

    def _read(self) -> None:
        assert self._process.stdout is not None
        for line in self._process.stdout:
            self.lines.append((time.time(), line))

    def said(self, pattern: re.Pattern[str], since: float) -> float | None:
        """The time of the first line with this pattern."""
        return next((at for at, line in list(self.lines) if at >= since and pattern.search(line)), None)

    def close(self) -> None:
        self._process.terminate()
        self._process.wait()
        self._thread.join()


@contextlib.contextmanager
def watching(program: str, lab: Lab, directory: Path, interval: int, *, real_time: bool) -> Iterator[Watcher]:
    host, neighbor = lab.hosts["d1"], lab.address("d2")
    if program == BFDD:
        with tempfile.TemporaryDirectory(prefix="pyvrrp-bench-") as place:
            frr = Frr(host, Path(place), lab.address("d1"), neighbor, interval)
            frr.prepare()
            with contextlib.closing(Watcher(frr.command(), host, real_time=real_time)) as watcher:
                yield watcher
            frr.kill()
        return
    conf = directory / "watcher.conf"
    conf.write_text(session(neighbor, interval, MULTIPLIER) + instance(more="track_bfd {\n        S\n    }"))
    files = [word for flag in "prcb" for word in (f"-{flag}", f"{directory}/{flag}.pid")]
    command = [PROGRAMS[program], "-n", "-l", "-D", "-G", "-f", str(conf), *files]
    with contextlib.closing(Watcher(command, host, real_time=real_time)) as watcher:
        yield watcher


def priority_zero(lab: Lab, since: float) -> float:
    """The time at which d1 sent an advertisement of priority 0; 0 if it has not."""
    return next((advert.at for advert in lab.adverts("d1", since=since) if advert.priority == 0), 0)


def measure(program: str, runs: int, interval: int, *, real_time: bool) -> dict[str, list[float]]:
    """Milliseconds beyond the detection time."""
    rows: dict[str, list[float]] = defaultdict(list)
    detection = MULTIPLIER * interval / 1000
    with (
        tempfile.TemporaryDirectory() as directory,
        contextlib.closing(Lab(Path(directory))) as lab,
        contextlib.closing(Neighbor(lab.hosts["d2"], lab.address("d2"), lab.address("d1"), interval / 1000)) as peer,
        watching(program, lab, Path(directory), interval, real_time=real_time) as watcher,
    ):
        since = 0.0
        for _ in range(runs):
            lab.until(lambda: watcher.said(UP, since), what=f"{program} is up")  # noqa: B023
            ready = time.time()
            if program != BFDD:
                lab.until(lambda: lab.adverts("d1", since=ready), what="it is MASTER")  # noqa: B023
            time.sleep(1)  # until the intervals are settled
            since = time.time()
            peer.silent.set()
            lab.until(lambda: watcher.said(NOTICED, since), what=f"{program} notices it")  # noqa: B023
            noticed = watcher.said(NOTICED, since)
            assert noticed is not None
            rows["logged"].append(1000 * (noticed - peer.last - detection))
            if program != BFDD:
                lab.until(lambda: priority_zero(lab, since), what="priority 0")  # noqa: B023
                rows["priority 0"].append(1000 * (priority_zero(lab, since) - peer.last - detection))
            peer.silent.clear()
    return rows


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--runs", type=int, default=20)
    parser.add_argument("--interval", type=int, default=50, help="milliseconds")
    parser.add_argument("--real-time", action="store_true")
    options = parser.parse_args()
    if os.geteuid() != 0:
        sys.exit("needs root, for network namespaces")
    if options.real_time:
        set_scheduler(os.SCHED_RR, PRIORITY)
    programs = [OURS, KEEPALIVED, *([BFDD] if (FRR / "bfdd").exists() else [])]
    print(f"ms beyond {MULTIPLIER} x {options.interval} ms: median (range); load {os.getloadavg()[0]:.1f}")
    for program in programs:
        for name, values in measure(program, options.runs, options.interval, real_time=options.real_time).items():
            text = f"{statistics.median(values):.2f} ({min(values):.2f} to {max(values):.2f})"
            print(f"{program:<12}{name:<14}{text:>30}")


if __name__ == "__main__":
    main()

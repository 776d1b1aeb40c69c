"""A daemon under the name keepalived, and what the program that has started it can see without a packet."""

from __future__ import annotations

import contextlib
import os
import shutil
import signal
import stat
from collections.abc import Collection, Iterator
from pathlib import Path
from unittest.mock import patch

from tests.topology.helpers.daemons import KEEPALIVED, OURS, PROGRAMS, Daemon, pyvrrp
from tests.topology.helpers.net import Host, Net
from tests.waiting import lives, until

PID_FILES = {"main": "pid", "vrrp": "vrrp.pid", "checkers": "checkers.pid", "bfd": "bfd.pid"}
FIFOS = ("notify_fifo", "vrrp_notify_fifo", "lvs_notify_fifo")
_READER = """#!/bin/sh
exec 3<"$1"
echo $$ >>"$1.readers"
exec cat <&3 >>"$1.lines"
"""
_STABLE_SECONDS = 0.3


class EmbeddedDaemon:
    """It has all three FIFOs. Each has a script that copies its lines to a file."""

    def __init__(self, program: str, host: Host, directory: Path) -> None:
        self.program = program
        self.host = host
        self.directory = directory
        self._known: set[int] = set()
        """The workers and readers from before the last step."""
        directory.mkdir()
        (directory / KEEPALIVED).symlink_to(shutil.which(PROGRAMS[program]) or PROGRAMS[program])
        (directory / "reader").write_text(_READER)
        (directory / "reader").chmod(0o755)
        for fifo in FIFOS:
            (directory / f"{fifo}.readers").touch()
        host.run_ip("link add eth0 up type bridge", "address add 192.0.2.1/24 dev eth0")

    def _file(self, blocks: str) -> str:
        lines = [f"{fifo} {self.directory / fifo}\n{fifo}_script {self.directory}/reader\n" for fifo in FIFOS]
        return f"global_defs {{\nscript_user root\n{''.join(lines)}}}\n{blocks}"

    # Steps

    def _remember(self) -> None:
        self._known = {self.pid(role) for role in PID_FILES if self._pid_file(role).exists()}
        for fifo in FIFOS:
            self._known.update(self.readers(fifo))

    def start(self, blocks: str) -> None:
        with patch.dict(PROGRAMS, {self.program: str(self.directory / KEEPALIVED)}):
            self.daemon = Daemon(self.program, self.host, self.directory, self._file(blocks))
        until(lambda: "Startup complete" in self.daemon.log(), "the start", describe=self.daemon.log)

    def reload(self, blocks: str) -> None:
        self._remember()
        self.daemon.reload(self._file(blocks))

    def crash(self, role: str) -> None:
        self._remember()
        os.kill(self.pid(role), signal.SIGKILL)

    def command(self, *words: str) -> None:
        """Run a command of pyvrrp."""
        self._remember()
        done = pyvrrp(*words, "--socket", f"/run/pyvrrp/{self.daemon.pid}.sock")
        assert done.returncode == 0, done.stdout + done.stderr

    # What can be seen

    def _pid_file(self, role: str) -> Path:
        return self.directory / f"{self.host.name}.{PID_FILES[role]}"

    def pid(self, role: str) -> int:
        return int(self._pid_file(role).read_text())

    def readers(self, fifo: str) -> list[int]:
        """The scripts that have the FIFO open."""
        started = map(int, (self.directory / f"{fifo}.readers").read_text().split())
        return [pid for pid in started if lives(pid)]

    def _age(self, pid: int) -> str:
        return "old" if pid in self._known else "new"

    def ages(self) -> dict[str, str]:
        """Whether each pid file and each FIFO has the process from before the last step. Missing ones are left out."""
        found = {}
        for role in PID_FILES:
            with contextlib.suppress(FileNotFoundError, ValueError):  # the file is empty for a moment
                pid = self.pid(role)
                found[role] = self._age(pid) if lives(pid) else "dead"
        for fifo in FIFOS:
            if readers := self.readers(fifo):
                found[fifo] = " and ".join(map(self._age, readers))
        return found

    def files(self) -> dict[str, str]:
        """The type and the mode of each pid file and each FIFO that exists."""
        paths = {role: self._pid_file(role) for role in PID_FILES} | {fifo: self.directory / fifo for fifo in FIFOS}
        found = {}
        for name, path in paths.items():
            with contextlib.suppress(FileNotFoundError):
                found[name] = stat.filemode(path.stat().st_mode)
        return found

    def processes(self) -> dict[str, dict[str, object]]:
        """The name, the parent and the command line of the process in each pid file."""
        parents = {os.getpid(): "the caller", self.daemon.pid: "main"}
        found: dict[str, dict[str, object]] = {}
        for role in PID_FILES:
            with contextlib.suppress(OSError, ValueError):
                process = Path(f"/proc/{self.pid(role)}")
                parent = int((process / "stat").read_text().rpartition(") ")[2].split()[1])
                # docs/reference/differences.md has a row for the null bytes at the end.
                words = (process / "cmdline").read_text().rstrip("\0")
                found[role] = {
                    "name": (process / "comm").read_text(),
                    "parent": parents.get(parent, "another process"),
                    "command line": words.replace(str(self.directory), "").replace(self.host.name, "").split("\0"),
                }
        return found


@contextlib.contextmanager
def both_programs(directory: Path) -> Iterator[tuple[EmbeddedDaemon, EmbeddedDaemon]]:
    """keepalived and pyvrrpd, each in a namespace of its own. They are not started yet."""
    with contextlib.closing(Net()) as net:
        daemons = (
            EmbeddedDaemon(KEEPALIVED, net.add_host("theirs"), directory / "1"),
            EmbeddedDaemon(OURS, net.add_host("ours"), directory / "2"),
        )
        try:
            yield daemons
        finally:
            for each in daemons:
                if hasattr(each, "daemon"):
                    each.daemon.kill()


def until_ages(daemon: EmbeddedDaemon, step: str, *, new: str, old: str = "", ignored: Collection[str] = ()) -> None:
    """Wait until only these pid files and FIFOs have a process, and each has exactly one."""
    expected = dict.fromkeys(new.split(), "new") | dict.fromkeys(old.split(), "old")

    def is_reached() -> bool:
        ages = daemon.ages()
        return all(ages.get(name) == expected.get(name) for name in {*ages, *expected}.difference(ignored))

    what = f"{daemon.program} after {step} has {expected}"
    until(is_reached, what, lasting=_STABLE_SECONDS, describe=lambda: f"{daemon.ages()}\n{daemon.daemon.log()}")


def until_alike(theirs: EmbeddedDaemon, ours: EmbeddedDaemon, step: str) -> None:
    """Wait until the files and the processes of both programs look the same."""

    def views() -> list[object]:
        return [(daemon.files(), daemon.processes()) for daemon in (theirs, ours)]

    def is_alike() -> bool:
        first, second = views()
        return first == second

    until(is_alike, f"both look the same after {step}", describe=lambda: "\n".join(map(str, views())))

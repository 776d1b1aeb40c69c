"""The daemons under test: pyvrrpd and keepalived, started with the same options.

keepalived is that of Debian. PYVRRP_KEEPALIVED selects another one; tests skip what its version does not have.
"""

from __future__ import annotations

import contextlib
import ctypes
import functools
import json
import os
import re
import signal
import subprocess
import sys
from pathlib import Path
from typing import IO, Any, Self

from pyvrrp.cli.show import add_routes
from pyvrrp.kernel.process.child import is_runnable
from pyvrrp.observe.control import NoDaemonError, read_status
from pyvrrp.observe.json_times import status_with_times
from pyvrrp.observe.status import Status
from tests.logs import watch
from tests.topology.helpers.net import Host
from tests.waiting import WITHIN, stretched, until

OURS = "pyvrrpd"
KEEPALIVED = "keepalived"

PIDFD_OPEN = 434
BIN = Path(sys.executable).parent
PROGRAMS = {OURS: str(BIN / OURS), KEEPALIVED: os.environ.get("PYVRRP_KEEPALIVED", KEEPALIVED)}
"""The program of each name."""


@functools.cache
def keepalived_version() -> tuple[int, ...]:
    """For example (2, 2, 7). Empty if keepalived is not installed."""
    try:
        said = subprocess.run([PROGRAMS[KEEPALIVED], "--version"], capture_output=True, text=True, check=False).stderr
    except FileNotFoundError:
        return ()
    found = re.search(r"v(\d+)\.(\d+)\.(\d+)", said)
    return tuple(map(int, found.groups())) if found else ()


def pyvrrp(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run a `pyvrrp` command."""
    return subprocess.run([str(BIN / "pyvrrp"), *arguments], capture_output=True, text=True, check=False, timeout=60)


def show(*arguments: str) -> subprocess.CompletedProcess[str]:
    """Run `pyvrrp show` with these arguments."""
    return pyvrrp("show", *arguments)


class Daemon:
    """A daemon on a host. Its files are in `directory`."""

    def __init__(
        self,
        program: str,
        host: Host,
        directory: Path,
        conf: str,
        flags: tuple[str, ...] = (),
        *,
        open_files: int | None = None,
    ) -> None:
        """Start it, with a limit of `open_files` if given. It logs to a file, so that a slow reader cannot delay it."""
        self.program = program
        self.host = host
        self.conf = directory / f"{host.name}.conf"
        self._log = directory / f"{host.name}.log"
        self._before = self._log.stat().st_size if self._log.exists() else 0
        self._pid_file = directory / f"{host.name}.pid"
        self._protected: set[int] = set()
        self.conf.write_text(conf)
        pid_files = {"-p": "pid", "-r": "vrrp.pid", "-c": "checkers.pid", "-b": "bfd.pid"}
        arguments = ["-n", "-l", "-D", "-G", "-f", str(self.conf), *flags]
        for flag, suffix in pid_files.items():
            path = directory / f"{host.name}.{suffix}"
            if program == KEEPALIVED:  # it does not start if a new process has the number of a killed keepalived
                path.unlink(missing_ok=True)
            arguments += [flag, str(path)]
        limit = [] if open_files is None else ["prlimit", f"--nofile={open_files}:{open_files}"]
        with self._log.open("a") as log:
            self.process = self._start(host.command(*limit, PROGRAMS[program], *arguments), log)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        """End all processes, also after a failed test."""
        if self.process.poll() is None:
            self.kill()

    @staticmethod
    def _start(command: list[str], log: IO[str]) -> subprocess.Popen[bytes]:
        process = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=log, stderr=log, start_new_session=True)
        watch(Path(log.name), process)
        return process

    @property
    def pid(self) -> int:
        """The process id of the supervisor (`ip netns exec` replaces itself by it)."""
        return self.process.pid

    @property
    def socket(self) -> str:
        """The path of its control socket."""
        return f"/run/pyvrrp/{self.pid}.sock"

    def vrrp_worker(self) -> int:
        """The process id in the PID file of the VRRP worker. Unlike `worker_pids`, this does not ask the daemon."""
        return int(self._pid_file.with_suffix(".vrrp.pid").read_text())

    def count_connected(self) -> int:
        """The number of other directors that are connected, and have sent their names and instances."""
        others = read_status(self.socket, stretched(60)).other_directors or ()
        return sum(1 for other in others if other.is_there and other.name and other.instances)

    def protect_workers(self) -> None:
        """Give new VRRP and BFD workers real-time priority, so that a busy machine does not delay their packets.

        Unlike `vrrp_rt_priority`, this changes neither the configuration nor the privileges under test. A worker that
        is still starting waits for a later call, because it would keep the workers of other tests from the CPU.
        """
        for role in ("vrrp", "bfd"):
            with contextlib.suppress(OSError, ValueError):  # there is no such worker, or the machine refuses real time
                pid = int(self._pid_file.with_suffix(f".{role}.pid").read_text())
                if pid not in self._protected and _parent(pid) == self.pid and not is_runnable(pid):
                    self._protected.add(pid)
                    if os.sched_getscheduler(pid) == os.SCHED_OTHER:  # the configuration has not set a policy
                        policy = os.SCHED_RR | os.SCHED_RESET_ON_FORK
                        os.sched_setscheduler(pid, policy, os.sched_param(50))  # noqa: TID251

    def log(self) -> str:
        """What this daemon has logged."""
        return self._log.read_bytes()[self._before :].decode(errors="replace")

    def whole_log(self) -> str:
        """The log of earlier daemons on the host and of this one."""
        return self._log.read_text(errors="replace")

    def states(self) -> dict[str, str]:
        """The newest state of each instance that the log names."""
        return dict(re.findall(r"\((.+?)\) Entering (\w+) STATE", self.log()))

    def reload(self, conf: str | None = None) -> None:
        if conf is not None:
            self.conf.write_text(conf)
        self.process.send_signal(signal.SIGHUP)

    def stop(self, within: float = 60) -> int:
        """Send SIGTERM. Returns the exit status."""
        self.process.terminate()
        return self.process.wait(within)

    def kill(self) -> None:
        """Send SIGKILL to all processes at once, so that no last advertisement is sent."""
        self.host.kill_all()
        self.process.wait()

    def show(self) -> dict[str, Any]:
        """What `pyvrrp show --json` prints, as soon as the daemon answers. For pyvrrpd only.

        It is read without the command, because tests do this often.
        """
        answers: list[Status] = []

        def is_shown() -> bool:
            try:
                answers.append(read_status(self.socket, stretched(WITHIN)))
            except NoDaemonError:
                assert self.process.poll() is None, self.log()
            return bool(answers)

        until(is_shown, "the daemon listens")
        status: dict[str, Any] = json.loads(json.dumps(status_with_times(add_routes(answers[0]))))
        return status

    def part(self, name: str) -> dict[str, Any]:
        """The status of one worker or helper. It waits, because one that has just started has none yet."""
        found = []

        def is_known() -> bool:
            found.append(self.show()[name])
            return found[-1] is not None

        until(is_known, f"the status of {name}")
        part: dict[str, Any] = found[-1]
        return part

    def worker_pids(self) -> dict[str, int]:
        """The process IDs of the workers, by their roles."""
        return {worker["role"]: worker["pid"] for worker in self.show()["daemon"]["workers"]}

    def instance(self, name: str) -> dict[str, Any]:
        """The status of a VRRP instance."""
        instances: list[dict[str, Any]] = self.part("vrrp")["instances"]
        return next(instance for instance in instances if instance["name"] == name)

    def session(self, name: str) -> dict[str, Any]:
        """The status of a BFD session."""
        sessions: list[dict[str, Any]] = self.part("bfd")["sessions"]
        return next(session for session in sessions if session["name"] == name)

    def describe(self) -> str:
        """Log and status, for the report of a failed test."""
        text = f"--- {self.host.name}: {self.program}, its log ---\n{self.whole_log()}"
        if self.program == OURS and self.process.poll() is None:
            said = show("--socket", self.socket)
            text += f"--- {self.host.name}: pyvrrp show ---\n{said.stdout}{said.stderr}"
        return text


def _parent(pid: int) -> int:
    return int(Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2].split()[1])


def prioritize(supervisor: int) -> None:
    """Let a daemon get the CPU before those of other tests, because it must start a process within a time limit.

    The kernel divides the CPU among sessions (autogroups) first, and then by the nice value, which children inherit.
    """
    with contextlib.suppress(OSError):  # a kernel without autogroups, or a container without CAP_SYS_NICE
        os.setpriority(os.PRIO_PROCESS, supervisor, -15)
        Path(f"/proc/{supervisor}/autogroup").write_text("-15")


def pidfd_open(pid: int) -> int:
    """The Python of conda-forge has no `os.pidfd_open`."""
    descriptor = ctypes.CDLL(None, use_errno=True).syscall(PIDFD_OPEN, pid, 0)
    assert descriptor >= 0, os.strerror(ctypes.get_errno())
    return descriptor


def crash(worker: int) -> None:
    """Kill a worker whose successor must start before another director takes over."""
    prioritize(_parent(worker))
    os.kill(worker, signal.SIGKILL)

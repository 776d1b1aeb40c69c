"""The client of `pyvrrp failover --test`. It runs the operator's check whenever the daemon's test needs it.

The request of the test stays open until the report arrives, so the daemon notices at once if this process ends. A
thread runs the check. The daemon gets neither the command nor its output, because both can contain passwords.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import threading
import time
from collections.abc import Iterator, Mapping, Sequence
from contextlib import contextmanager, suppress
from dataclasses import replace
from secrets import token_hex
from typing import IO, Final

from pyvrrp.errors import reason_of
from pyvrrp.observe.codec import JSON, from_json
from pyvrrp.observe.control import ControlError, run_command
from pyvrrp.observe.failover_report import CHECK_COMMAND, COMMAND, CheckRun, Report, Stage, check_limit
from pyvrrp.supervision.command_names import ALLOW_STORED_DATA
from pyvrrp.time_units import Micros

_SILENCE_SECONDS: Final = 60.0
"""How long a busy daemon may be silent during a test. The end of the request would interrupt the test."""
_POLL_SECONDS: Final = 0.05
_LAST_LINES: Final = 5
_LAST_BYTES: Final = 2000
_PIPE_BYTES: Final = 1 << 20
_START_CHECK: Final = 'printf %s $$ >&0; exec /bin/sh -c "$1" </dev/null'
"""The shell writes its process group to the pipe of `_guard` itself, because its parent can be killed at any moment."""


def run_test(
    path: str,
    name: str,
    *,
    ports: Sequence[str] | None = None,
    timeout: Micros | None = None,
    check: str | None = None,
    drain: Micros | None = None,
    force: bool = False,
    allow_stored_data: bool = False,
) -> Report:
    """Run a failover test in the daemon with the control socket `path`. Raises ControlError.

    `ports` replaces the ports that the daemon finds. `check` is a shell command; ValueError if it is empty.
    With `force`, a drain begins even if a port is closed on the other director.
    """
    arguments: dict[str, JSON] = {"name": name}
    if ports is not None:
        arguments["ports"] = [*ports]
    if timeout is not None:
        arguments["timeout"] = timeout
    if drain is not None:
        arguments |= {"drain": drain, "force": force}
    if allow_stored_data:
        arguments[ALLOW_STORED_DATA] = True

    def send(given: Mapping[str, JSON]) -> JSON:
        return run_command(path, COMMAND, given, _SILENCE_SECONDS)

    if check is None:
        return _read_report(send(arguments))
    if not check.strip():
        raise ValueError("the check is empty")
    runner = CheckRunner(check, check_limit(timeout))
    token = token_hex(8)
    threading.Thread(target=runner.serve, args=(path, token), daemon=True).start()
    try:
        report = _read_report(send({**arguments, "check": token}))
    finally:
        runner.stop()
    return replace(report, checks=tuple(runner.runs.values()))


def end_test(path: str) -> Report | None:
    """Interrupt the running test, and wait for its report. Returns None if no test runs. Raises ControlError."""
    result = run_command(path, COMMAND, {"end": True}, _SILENCE_SECONDS)
    return None if result is None else _read_report(result)


def _read_report(result: JSON) -> Report:
    return from_json(Report, result, lenient=True)


@contextmanager
def _guard() -> Iterator[IO[bytes]]:
    """Yield a pipe for the number of a process group. A shell kills that group if this process dies in the context.

    A signal handler would miss SIGKILL, and `pyvrrp.api` must not change the handlers of its caller.
    """
    command = ["/bin/sh", "-c", 'read group; [ "$group" ] && kill -s KILL -- "-$group" 2>/dev/null']
    with subprocess.Popen(command, stdin=subprocess.PIPE, bufsize=0, start_new_session=True) as shell:
        assert shell.stdin is not None
        yield shell.stdin
        shell.kill()


class CheckRunner:
    def __init__(self, command: str, limit: float) -> None:
        """`limit` is the time limit of one run, in seconds."""
        self._command, self._limit = command, limit
        self.runs: dict[Stage, CheckRun] = {}
        """The last run of each stage."""
        self._stopped = threading.Event()
        self._is_running = threading.Lock()

    def serve(self, path: str, token: str) -> None:
        """Run the command whenever the test with this token needs it, until `stop` is called."""
        failure = None
        with suppress(ControlError):  # the request of the test fails too, or the daemon ends the test
            while not self._stopped.is_set():
                stage = run_command(path, CHECK_COMMAND, {"token": token, "failure": failure}, _SILENCE_SECONDS)
                failure = None
                if stage is None:  # also before the test has begun
                    self._stopped.wait(_POLL_SECONDS)
                    continue
                with self._is_running:
                    if not self._stopped.is_set():
                        run = self.runs[Stage(str(stage))] = self.run(Stage(str(stage)))
                        failure = run.failure

    def stop(self) -> None:
        """Kill the command if it is running, and run it no more."""
        self._stopped.set()
        with self._is_running:
            pass

    def run(self, stage: Stage) -> CheckRun:
        """Run the command once. It has no terminal, so it fails instead of waiting for a password."""
        try:
            with (
                _guard() as guard,
                subprocess.Popen(
                    ["/bin/sh", "-c", _START_CHECK, "sh", self._command],
                    stdin=guard,
                    stdout=subprocess.PIPE,
                    stderr=subprocess.STDOUT,
                    start_new_session=True,
                ) as process,
            ):
                assert process.stdout is not None
                output = self._read_until_end(process, process.stdout)
                status = process.poll()
                if status is None:
                    os.killpg(process.pid, signal.SIGKILL)
        except (OSError, ValueError) as error:
            return CheckRun(stage=stage, failure=f"cannot be started: {reason_of(error)}")
        lines = [line for line in output.decode(errors="replace").splitlines() if line.strip()]
        return CheckRun(stage=stage, failure=self._describe(status), output=tuple(lines[-_LAST_LINES:]))

    def _read_until_end(self, process: subprocess.Popen[bytes], pipe: IO[bytes]) -> bytes:
        """Return the end of the output. A child of the command may keep the pipe open, so its end is not awaited."""
        output, end = b"", time.monotonic() + self._limit
        poll = select.poll()
        poll.register(pipe, select.POLLIN)
        while time.monotonic() < end and not self._stopped.is_set():
            has_ended = process.poll() is not None
            if poll.poll(0 if has_ended else _POLL_SECONDS * 1000):
                if chunk := os.read(pipe.fileno(), _PIPE_BYTES):
                    output = (output + chunk)[-_LAST_BYTES:]
                else:
                    poll.unregister(pipe)
            if has_ended:
                break
        return output

    def _describe(self, status: int | None) -> str:
        if status is None:
            return "interrupted" if self._stopped.is_set() else f"no result in {self._limit:g} s"
        if status < 0:
            return f"killed by signal {-status}"
        return f"exit status {status}" if status else ""

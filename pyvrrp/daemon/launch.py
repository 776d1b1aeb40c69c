"""Puts the daemon into the background, and reports the result of the start to the process that launched it.

The launching process waits until the workers are ready or have failed, and exits with the daemon's status. So
``pyvrrpd && next`` works, and the terminal shows the errors of a failed start. (In keepalived, it exits with status 0
at once.)

In a container, the daemon is often the first process, and the kernel gives that one all processes that scripts leave
behind. They must be reaped, or zombies eventually fill the process table (`leave_first_process`).
"""

from __future__ import annotations

import os
import signal
from contextlib import suppress
from typing import Final

from pyvrrp.runtime.exit_status import ExitStatus
from pyvrrp.terminal import printable_lines, without_colors


class Launch:
    """The connection to the launching process and its terminal. It ends with `release`."""

    def __init__(self, *, foreground: bool, to_terminal: bool = True) -> None:
        """Fork, unless the daemon stays in the foreground. Returns only in the child process.

        `to_terminal`: print errors to the terminal. False if the log is written there too.
        """
        self._report: int | None = None
        self._stderr = 2 if to_terminal else None
        if not foreground:
            self._fork()

    def print(self, text: str) -> None:
        """Write a line to the terminal of the launching process. After `release` it does nothing."""
        if self._stderr is not None:
            try:
                os.write(
                    self._stderr,
                    (printable_lines(without_colors(text)).rstrip("\n") + "\n").encode(errors="backslashreplace"),
                )
            except OSError:  # the terminal or pipe is closed; the text is in the log too
                return

    def release(self, status: ExitStatus) -> None:
        """Let the launching process exit with this status. Only the first call has an effect."""
        if self._report is not None:
            report, stderr, self._report, self._stderr = self._report, self._stderr, None, None
            with suppress(BrokenPipeError):  # the launching process was interrupted
                os.write(report, bytes([status]))
            os.close(report)
            if stderr is not None:
                os.close(stderr)

    def _fork(self) -> None:
        reading, self._report = os.pipe()
        child = os.fork()
        if child:
            os.close(self._report)
            signal.signal(signal.SIGINT, signal.SIG_DFL)
            status = os.read(reading, 1)
            os._exit(status[0] if status else _exit_status(child))
        os.close(reading)
        os.setsid()
        os.chdir("/")
        self._stderr = os.dup(2)
        null = os.open(os.devnull, os.O_RDWR)
        for fd in (0, 1, 2):
            os.dup2(null, fd)
        if null > 2:
            os.close(null)


def _exit_status(child: int) -> int:
    """The exit status for a daemon that ended before it called `release`."""
    code = os.waitstatus_to_exitcode(os.waitpid(child, 0)[1])
    return code if code >= 0 else ExitStatus.INTERNAL


_SI_KERNEL: Final = 0x80
"""Ctrl-C: the kernel sends it to all processes of the terminal."""


def leave_first_process() -> None:
    """Continue in a new process. The first one passes on its signals, and ends with the same status."""
    signals = signal.valid_signals()
    before = signal.pthread_sigmask(signal.SIG_BLOCK, signals)
    daemon = os.fork()
    if not daemon:
        signal.pthread_sigmask(signal.SIG_SETMASK, before)
        return
    while True:
        received = signal.sigwaitinfo(signals)
        if received.si_signo != signal.SIGCHLD:
            if received.si_code != _SI_KERNEL:
                os.kill(daemon, received.si_signo)
            continue
        while (ended := os.waitpid(-1, os.WNOHANG))[0]:
            if ended[0] == daemon:
                code = os.waitstatus_to_exitcode(ended[1])
                os._exit(code if code >= 0 else 128 - code)

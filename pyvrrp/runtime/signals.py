"""The signals that the daemon handles. They are the same as in keepalived, so that scripts for it work.

The numbers of real-time signals depend on the C library; ``pyvrrpd --signum`` prints them.
"""

from __future__ import annotations

import signal
from collections.abc import Callable
from enum import Enum
from types import FrameType
from typing import TYPE_CHECKING, Final

if TYPE_CHECKING:
    import asyncio


class Request(Enum):
    """The meaning of a signal."""

    STOP = signal.SIGTERM
    RELOAD = signal.SIGHUP
    DATA = signal.SIGUSR1
    STATS = signal.SIGUSR2
    STATS_CLEAR = signal.SIGRTMAX - 1
    JSON = signal.SIGRTMIN + 2


DUMPS: Final = (Request.DATA, Request.STATS, Request.STATS_CLEAR, Request.JSON)
"""Requests for a dump file."""
MEANINGLESS: Final = frozenset(range(signal.SIGRTMIN, signal.SIGRTMAX + 1)) - {request.value for request in Request}
"""The other real-time signals. All processes ignore them, because a script for another C library sends other numbers.
The script starter gives them their usual effect back."""
STOP_ANNOUNCED: Final = signal.SIGURG
"""The supervisor sends it to the VRRP worker shortly before the order to stop. A worker that starts ignores it."""
WAITING_AT_START: Final = frozenset({signal.SIGTERM, signal.SIGINT, signal.SIGHUP})
"""Signals that are blocked until the supervisor can handle them. So a reload is not lost during the start."""


def defer_signals() -> None:
    """Block the signals at the start, because they would end a process without handlers."""
    signal.signal(signal.SIGINT, signal.SIG_DFL)
    # A parent process that ignores SIGCHLD passes this on. The exit statuses of scripts would then be lost.
    signal.signal(signal.SIGCHLD, signal.SIG_DFL)
    signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGHUP})
    ignored = {*(request.value for request in DUMPS), *MEANINGLESS}
    for number in ignored:
        signal.signal(number, signal.SIG_IGN)
    # `pyvrrp.cli` and `pyvrrp restart` have blocked them until now.
    signal.pthread_sigmask(signal.SIG_UNBLOCK, ignored)


def handle_signal(
    loop: asyncio.AbstractEventLoop,
    number: int,
    callback: Callable[..., object],
    *args: object,
    at_once: Callable[[], None] = lambda: None,
) -> None:
    """Call a function in the event loop after each signal.

    `at_once` is called before, perhaps in the middle of another function. `loop.add_signal_handler` alone loses signals
    if hundreds of them come while the event loop is busy.
    """

    def handle(number: int, frame: FrameType | None) -> None:
        at_once()
        if not loop.is_closed():
            loop.call_soon_threadsafe(callback, *args)

    loop.add_signal_handler(number, lambda: None)  # it wakes the event loop
    signal.signal(number, handle)
    signal.siginterrupt(number, False)
    signal.set_wakeup_fd(signal.set_wakeup_fd(-1), warn_on_full_buffer=False)  # one byte is enough to wake it


def leave_interrupts_to_supervisor() -> None:
    """Do nothing on Ctrl-C, which reaches all processes of a terminal. Scripts would inherit SIG_IGN, but not this."""
    signal.signal(signal.SIGINT, lambda number, frame: None)


def signal_number(name: str) -> int | None:
    """The signal number of a request. None for an unknown name."""
    request = Request.__members__.get(name)
    return None if request is None else int(request.value)

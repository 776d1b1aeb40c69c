"""Limits the whole time of a request. The timeout of a socket does not, because a busy daemon keeps sending spaces."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import contextmanager


class DeadlineError(Exception):
    """The time is over. The socket's client would catch a TimeoutError, and try again."""


@contextmanager
def deadline(seconds: float) -> Iterator[None]:
    """Raise DeadlineError in the body after this time."""

    def expire(*_: object) -> None:
        raise DeadlineError

    previous = signal.signal(signal.SIGALRM, expire)
    previous_timer = signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *previous_timer)
        signal.signal(signal.SIGALRM, previous)

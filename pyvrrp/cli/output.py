"""Prints the messages and errors of all commands that talk to a daemon, and chooses their exit statuses."""

from __future__ import annotations

import json
import os
import sys
from collections.abc import Iterator, Mapping
from contextlib import contextmanager
from typing import Final, TextIO

from pyvrrp.observe.control import (
    GROUP,
    ON_SILENCE,
    ControlError,
    NoDaemonError,
    NotAllowedError,
    RefusedError,
    SilentError,
    VersionError,
)
from pyvrrp.observe.selection import AmbiguousError
from pyvrrp.terminal import wrap_for

STATUS: Final[dict[type[ControlError], int]] = {
    AmbiguousError: 2,
    NoDaemonError: 3,
    NotAllowedError: 4,
    SilentError: 5,
    RefusedError: 5,
    VersionError: 5,
}
REFUSED: Final = 1
"""Exit status of a command that the daemon has refused."""
ADVICE: Final[dict[type[ControlError], str]] = {
    NoDaemonError: "Start one: pyvrrpd -f FILE, or systemctl start pyvrrp",
    NotAllowedError: f"Only root and the group {GROUP} can use it: run the command as root",
}


def print_control_error(error: ControlError, advice: Mapping[type[ControlError], str] = ADVICE) -> int:
    """Print why a request to the daemon failed. Returns the exit status."""
    return print_error(str(error), STATUS[type(error)], error.advice or advice.get(type(error)))


def fail(error: ControlError) -> int:
    """Print why a command failed. Returns the exit status."""
    if isinstance(error, RefusedError):
        return print_error(str(error), REFUSED, error.advice)
    return print_control_error(
        error, {**ADVICE, NotAllowedError: "Only root can change the daemon: run the command as root"}
    )


@contextmanager
def showing_waits() -> Iterator[None]:
    """Tell the user whenever a request in the body goes on waiting for a silent daemon."""

    def show(timeout: float) -> None:
        print_error(f"the daemon has not answered yet; waiting up to {timeout:g} s", 0)

    previous = ON_SILENCE.set(show)
    try:
        yield
    finally:
        ON_SILENCE.reset(previous)


def print_error(message: str, status: int, advice: str | None = None) -> int:
    """Print an error. Returns the exit status."""
    say(f"pyvrrp: {message}", sys.stderr)
    if advice:
        say(advice, sys.stderr)
    return status


def say(text: str, stream: TextIO | None = None) -> None:
    """Print a line of a command that changes the daemon. The command continues if the pipe is closed (`| head`)."""
    stream = stream or sys.stdout
    _print(wrap_for(stream, text), stream)


def print_json(document: object) -> None:
    """Unlike `say`, this breaks no long line on a terminal."""
    _print(json.dumps(document, indent=2), sys.stdout)


def _print(text: str, stream: TextIO) -> None:
    try:
        print(text, file=stream, flush=True)
    except BrokenPipeError:
        os.dup2(os.open(os.devnull, os.O_WRONLY), stream.fileno())

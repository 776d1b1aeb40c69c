"""Shows the progress of ``pyvrrp failover --drain`` and ``pyvrrp resume --drain``."""

from __future__ import annotations

import sys
from collections.abc import Callable, Collection, Iterable, Iterator
from contextlib import AbstractContextManager, contextmanager
from time import monotonic
from typing import Final

from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.cli.server_waits import bar
from pyvrrp.core.drain.messages import Result, describe_count, describe_totals
from pyvrrp.time_units import format_age
from pyvrrp.tools.drain_wait import follow_drain

_LINE_SECONDS: Final = 10.0
"""Without a terminal, a changed number is printed this often at most."""


def wait_for_drain(path: str, drain_id: str, warned: Collection[str] = ()) -> int:
    """Wait until the drain has ended, and print the result. Returns the exit status. Raises ControlError.

    `warned`: the warnings that were printed before the handover.
    """
    states = follow_drain(path, drain_id)
    drain = next(states)
    warned = print_warnings(drain.warnings, warned)
    if drain.result is None:
        count, limit = describe_count(drain.connections), format_age(drain.duration)
        say(f"Draining {count} of {drain.old_master}, for up to {limit}. Ctrl-C does not end the drain.")
        sys.stdout.flush()
        try:
            with _progress(drain.connections) as show:
                for drain in states:
                    show(drain.connections)
        except KeyboardInterrupt:
            print_error("the drain continues: see pyvrrp show", 0)
            raise
    print_warnings(drain.warnings, warned)
    if drain.result is not None and drain.began is not None and drain.ended is not None:
        say(f"Connections: {describe_totals(drain.result, ended=drain.ended, left=drain.connections, lost=drain.lost)}")
        say("These numbers count only connections. A drain copies no data that clients have stored.")
    if drain.result is not Result.FINISHED:
        return print_error(drain.text, REFUSED)
    say(f"The drain is complete: {drain.old_master} has no open connection left")
    return 0


def print_warnings(warnings: Iterable[str], warned: Collection[str] = ()) -> list[str]:
    """Print the new ones. Returns all that were printed so far."""
    new = [text for text in warnings if text not in warned]
    for text in new:
        print_error(f"warning: {text}", 0)
    return [*warned, *new]


def _progress(total: int) -> AbstractContextManager[Callable[[int], None]]:
    return bar("open connections left", total) if sys.stdout.isatty() else _lines(total)


@contextmanager
def _lines(total: int) -> Iterator[Callable[[int], None]]:
    shown, shown_at = total, monotonic()

    def show(left: int) -> None:
        nonlocal shown, shown_at
        if left not in (0, shown) and monotonic() - shown_at >= _LINE_SECONDS:
            shown, shown_at = left, monotonic()
            say(f"{describe_count(left)} left")
            sys.stdout.flush()

    yield show

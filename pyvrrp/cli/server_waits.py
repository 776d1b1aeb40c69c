"""The option `--wait` for a real server: `drain` waits for its clients, and `undrain` for its checks."""

from __future__ import annotations

import sys
import time
from collections import Counter
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, contextmanager, nullcontext
from typing import Final

from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.cli.server_reader import ServerReader, pause_before
from pyvrrp.observe.control import RefusedError
from pyvrrp.observe.server_report import Reading, ServerReport
from pyvrrp.terminal import unprotect
from pyvrrp.time_units import Micros, format_age, seconds
from pyvrrp.tools.packet_silence import MIN_SILENCE_SECONDS, wait_for_silence

_MAX_SILENCE_SECONDS: Final = 30.0
"""Idle VPN clients and senders of metrics usually send more often than this."""
_SHORT_SILENCE_SECONDS: Final = 5.0
"""Usually enough for DNS, whose clients rarely reuse a port, and for marks, which often carry only TCP."""
_STEADY_SENDERS: Final = (
    "A UDP client stays with its server for as long as it sends from the same port."
    " With the sysctl net.ipv4.vs.expire_nodest_conn=1, it moves when the server is removed from the pool."
)
_COUNTED_WHILE_DOWN: Final = (
    "IPVS counts its connections until they are closed, or idle for 15 minutes (the default of lvs_timeouts tcp). If"
    " the server is shutting down gracefully, they still work. If it has crashed or lost power, you need not wait."
)
_FORWARDED_WHILE_DOWN: Final = (
    "IPVS sends it the packets of its UDP clients until they are idle for 5 minutes (the default of lvs_timeouts udp)."
    " If the server has crashed or lost power, you need not wait."
)
_CLOSED_BY_SERVER: Final = (
    "With DR and TUN, IPVS does not see that the server closes a connection. It counts the connection until the client"
    " closes it too, or until it is idle for 15 minutes (the default of lvs_timeouts tcp)."
    " Wait longer than that, for example with --wait 20m. On the server, ss -tn lists the connections that are open."
)
_IDLE_SINCE_FAILOVER: Final = "after a failover, IPVS counts a connection only from its next packet on"
_SEE_STATE: Final = "pyvrrp show has the state of the workers and of the other directors"
_WITHOUT_WAIT: Final = "pyvrrp show lists the real servers. To end the drain of a removed one, leave out --wait"

Show = Callable[[int], None]
"""Shows the number of remaining connections."""


def wait_for_clients(reader: ServerReader, limit: Micros | None, deadline: float | None = None) -> int:
    """Wait until no active connection is left, and no UDP packets arrive. Returns the exit status.

    Without a `limit`, only print how many there are. `deadline`: when the limit ends, if it has begun earlier.
    """
    server = reader.server
    end = time.monotonic() + seconds(limit or 0) if deadline is None else deadline
    failure_status = 0 if limit is None else REFUSED
    reading = _read_clients(reader, end)
    if limit and _is_in_use(reading):
        with _progress(reading.active) as show:
            while _is_in_use(reading) and pause_before(end):
                reading = _read_clients(reader, end)
                show(reading.active)
    if reading.problem:
        return print_error(_cannot_count(server, reading), failure_status, _SEE_STATE)
    say(f"Active connections of {server}: {reading.active}")
    _warn_of_low_count(reader, reading)
    if report := _undrained(reading):
        message = f"{server} is not drained in {report.undrained}{_where(report)}"
        return print_error(message, failure_status, "pyvrrp events on that director says why")
    if not reading.active:
        return _wait_for_udp(reader, reading, limit, end)
    if limit is None:
        return 0
    message = f"{server} still has active connections after {format_age(limit)}; it stays drained"
    may_be_closed = any(report.counts_closed for report in reading.reports)
    return print_error(message, REFUSED, _CLOSED_BY_SERVER if may_be_closed else None)


def _read_clients(reader: ServerReader, deadline: float) -> Reading:
    reading = reader.read(deadline)
    reader.name_source(reading, "connections")
    for server in reading.down:
        if server.has_connections or server.has_udp_clients:
            explanation = _COUNTED_WHILE_DOWN if server.has_connections else _FORWARDED_WHILE_DOWN
            reader.warn_once(str(server), explanation, subject=server.address)
    return reading


def _is_in_use(reading: Reading) -> bool:
    is_settling = any(report.is_settling for report in reading.reports)
    return reading.active > 0 or is_settling or _undrained(reading) is not None


def _undrained(reading: Reading) -> ServerReport | None:
    """Return the report of a master that has not applied the shared order."""
    if not reading.is_shared:
        return None
    return next((report for report in reading.reports if report.undrained), None)


def _where(report: ServerReport) -> str:
    return f" on the master {report.director}" if report.director else ""


def _cannot_count(server: str, reading: Reading) -> str:
    return f"cannot count the clients of {server}: {reading.problem}. The server stays drained"


def _warn_of_low_count(reader: ServerReader, reading: Reading) -> None:
    for report in reading.reports:
        if report.doubt or report.is_settling:
            reader.warn_once(f"this count may be too low: {report.doubt or _IDLE_SINCE_FAILOVER}")


def _wait_for_udp(reader: ServerReader, first: Reading, limit: Micros | None, end: float) -> int:
    """IPVS keeps a UDP flow for minutes after its last packet, so only silence shows that it has ended."""
    server, silences = reader.server, _needed_silences(first, limit)
    if not silences:
        return 0

    def read_counters() -> Counter[str]:
        reading = _read_clients(reader, end)
        if reading.problem and limit is not None:
            raise RefusedError(_cannot_count(server, reading))
        packets: Counter[str] = Counter()
        for report in reading.reports:
            for counter in report.udp:
                packets[counter.pool] += counter.packets
        return packets

    if limit:
        say(f"Waiting until no UDP packet arrives for {max(silences.values()):g} s")
    measured = wait_for_silence(read_counters, silences, None if limit is None else end)
    say(f"UDP packets from clients to {server} {measured}")
    if not measured.packets or limit is None:
        return 0
    message = f"{server} still has UDP clients after {format_age(limit)}; it stays drained"
    return print_error(message, REFUSED, _STEADY_SENDERS)


def _needed_silences(reading: Reading, limit: Micros | None) -> dict[str, float]:
    """Half of the wait, so that a long one notices rare senders, and a short one stays short."""
    half, silences = seconds(limit or 0) / 2, {}
    for report in reading.reports:
        for counter in report.udp:
            longest = _SHORT_SILENCE_SECONDS if counter.is_brief else _MAX_SILENCE_SECONDS
            silences[counter.pool] = max(MIN_SILENCE_SECONDS, min(half, longest))
    return silences


def wait_for_checks(reader: ServerReader, limit: Micros) -> int:
    """Wait until each check of the server has begun and passed after this call. Returns the exit status."""
    server, began = reader.server, time.monotonic()
    end = began + seconds(limit)
    while True:
        # The reading is made later than this, so no older check can look new. No clocks are compared.
        waited = time.monotonic() - began
        reading = reader.read(end)
        reader.name_source(reading, "health checks")
        if not reading.problem and not any(report.pools for report in reading.reports):
            return print_error(_not_in_a_pool(reader, reading), REFUSED, _WITHOUT_WAIT)
        obstacle = _obstacle(reading, waited)
        if not obstacle:
            break
        if not pause_before(end):
            is_drained = not any(report.undrained for report in reading.reports)
            effect = "It stays drained" if is_drained and not reading.problem else "Nothing was changed"
            return print_error(f"{server} is not ready after {format_age(limit)}: {obstacle}. {effect}", REFUSED)
    for report in reading.reports:
        for reason in report.unverified:
            reader.warn_once(f"not verified{_where(report)}: {reason}")
    return 0


def _not_in_a_pool(reader: ServerReader, reading: Reading) -> str:
    director = "the master" if reading.is_shared else "this director"
    pool = f" in virtual server {reader.virtual_server}" if reader.virtual_server else ""
    return f"{director} has no real server {reader.server}{pool}, so no check can pass. Nothing was changed"


def _obstacle(reading: Reading, waited: float) -> str:
    """Say why the server is not ready; empty if it is."""
    for report in reading.reports:
        if report.failure:
            return f"on the master {report.director}, {report.failure}" if report.director else report.failure
    for report in reading.reports:
        if report.oldest_check and seconds(report.oldest_age) >= waited:
            return f"{report.oldest_check} has not run again{_where(report)}; wait longer than its delay_loop"
    return reading.problem


def _progress(total: int) -> AbstractContextManager[Show]:
    """A progress bar on a terminal, otherwise nothing."""
    if not sys.stdout.isatty():
        return nullcontext(lambda left: None)

    return bar("active connections left", total)


@contextmanager
def bar(text: str, total: int) -> Iterator[Callable[[int], None]]:
    """Show how much is left of `total`. The yielded function updates it."""
    from rich.progress import BarColumn, Progress, TextColumn, TimeElapsedColumn

    unprotect(sys.stdout)  # the bar moves the cursor; `say` escapes names itself
    columns = (BarColumn(), TextColumn("{task.fields[left]} {task.description}"), TimeElapsedColumn())
    with Progress(*columns, transient=True) as progress:
        task = progress.add_task(text, total=total, left=total)
        yield lambda left: progress.update(task, completed=max(0, total - left), left=left)

"""Prints what answers after ``pyvrrp failover``, and the result of ``pyvrrp failover --test``."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from contextlib import suppress
from functools import partial
from shlex import quote
from typing import Final

from pyvrrp.cli.output import print_json, say
from pyvrrp.cli.show import print_lines
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.failover_report import Ending, PortRow, Report, Stage, Verdict, describe_rows, row_lines
from pyvrrp.reachability.answers import Result
from pyvrrp.reachability.deliveries import MANUAL
from pyvrrp.sentences import listing
from pyvrrp.time_units import seconds

_CLIENT_CHECK: Final = "--check 'ssh CLIENT COMMAND'"


def _print_table(rows: Sequence[PortRow], *, with_before: bool) -> None:
    with suppress(BrokenPipeError):  # the next `say` handles it
        print_lines(partial(row_lines, rows, with_before=with_before))
    say("")


def print_answers(rows: Sequence[PortRow], master: object) -> None:
    """Nothing if no port is known, and the addresses answer."""
    failed = [row for row in rows if row.verdict.is_failure]
    if not failed and not any(row.port for row in rows):
        return
    say("")
    _print_table(rows, with_before=False)
    if failed:
        say(f"This director gets no answer from {describe_rows(failed)}.")
        say(f"To find the cause, run pyvrrp doctor on {master}.")
    else:
        say("This director connected to the ports, and sent no request of a client.")


def print_report(report: Report, name: str) -> None:
    if report.rows and report.ending is not Ending.INTERRUPTED:
        _print_table(report.rows, with_before=True)
        if report.sources:
            say(f"This director connected from {listing(report.sources)}.")
    for run in report.checks:
        say(f"Check {run.stage}: failed ({run.failure})" if run.failure else f"Check {run.stage}: succeeded")
        for line in run.output:
            say(f"    {line.expandtabs()}")
    if report.gap is not None:
        say(f"Nobody had the addresses for {seconds(report.gap):.2f} s, until {report.master} was master.")
    if report.is_back:
        say(f"This director is master of {name} again." if report.master else f"This director is master of {name}.")
    if report.gateway_note and report.ending is not Ending.INTERRUPTED:
        say(report.gateway_note)
        if report.has_gateway_followed is None:
            say(f"To test from a client behind a router, use {_CLIENT_CHECK}.")
    if report.forwarding_note and report.ending is not Ending.INTERRUPTED:
        say(report.forwarding_note)
    say(f"The test {report.ending.verb}: {report.reason}.")
    if report.ending is not Ending.INTERRUPTED:
        for text in _advice(report):
            say(text)


def print_json_report(report: Report) -> None:
    print_json(to_json(report))


def _port_options(rows: Sequence[PortRow]) -> str:
    """Write the ports that have answered as options of the command."""
    has_one_vip = len({row.address for row in rows}) == 1
    words = []
    for row in rows:
        if row.port and row.verdict is Verdict.GOOD:
            address = f"[{row.address}]" if row.is_ipv6 else row.address
            port = row.port.removesuffix("/tcp")
            words.append(port if has_one_vip else f"{address}:{port}")
    return " ".join(f"--port {quote(word)}" for word in words or ["none"])


def _advice(report: Report) -> Iterator[str]:
    """No advice may lead to a test that passes although no client is served."""
    failed = [row for row in report.rows if row.verdict.is_failure]
    has_failed_there = any(run.failure for run in report.checks if run.stage is Stage.OTHER)
    if failed or has_failed_there:
        yield f"To find the cause, run pyvrrp doctor on {report.master}. If a service starts slowly, add --timeout."
    elif report.ending is Ending.FAILED and report.master is None:
        yield "Check that the other director runs, and look at pyvrrp show or the log there."
        yield "If it is master too, a firewall, the switch or the hypervisor drops VRRP (IP protocol 112)."
    is_silent = any(row.after == Result.SILENT for row in failed)
    if is_silent or has_failed_there or report.has_gateway_followed is False:
        yield f"The cause can be a router, a switch or a hypervisor: {MANUAL}."
    if hidden := [row for row in failed if row.verdict is Verdict.HIDDEN]:
        yield f"A firewall may open {describe_rows(hidden)} only to some clients, and keep this director out."
    if failed and report.is_guessed:
        yield "No service is tracked or bound to a VIP, so the ports of all programs were tested."
    if hidden:
        yield f"To test from one of those clients instead, use {_port_options(report.rows)} {_CLIENT_CHECK}."
    elif failed and report.is_guessed:
        yield "If clients do not use these ports, name the ports that they use with --port."
    elif report.checks:
        return
    elif report.unseen_units and report.ending is not Ending.FAILED:
        yield "To test the service of the unit, add --check COMMAND."
        yield "The test sees the unit itself if both directors have keep_connections."
    elif report.forwarding_note and report.ending is Ending.PASSED:
        yield f"To test the whole way of a client through the gateway, use {_CLIENT_CHECK}."
    elif report.ending is Ending.INCONCLUSIVE and report.rows:
        yield "To send a request of your own, add --check COMMAND."
    elif report.only_connected:
        yield "The test only connected, so it does not see an error page. To send a request, add --check COMMAND."
    elif report.ending is Ending.PASSED and not any(row.port for row in report.rows):
        yield "To test a service too, add --check COMMAND, or name its port with --port."

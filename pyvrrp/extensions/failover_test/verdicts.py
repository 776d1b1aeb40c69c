"""Decides the result of `pyvrrp failover --test`, and whether this director may take the addresses back."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from dataclasses import replace
from typing import NamedTuple

from pyvrrp.extensions.failover_test.units import UnitsOutcome
from pyvrrp.net import Address
from pyvrrp.observe.failover_report import Ending, PortRow, Report, Verdict, describe_rows
from pyvrrp.reachability.answers import ARP_LIMIT, PARTLY_TESTED, VipPort
from pyvrrp.sentences import listing


class CheckOutcome(NamedTuple):
    """The result of the operator's check while the other director was master."""

    failure: str
    """Why it failed; empty if it succeeded."""
    stayed_here: str = ""
    """What shows that its request may not have left this machine; empty if nothing does."""


def conclude(
    report: Report,
    check: CheckOutcome | None,
    *,
    has_unknown_ports: bool = False,
    partly_tested: Iterable[VipPort] = (),
    limited: Sequence[Address] = (),
) -> Report:
    """Add the result to a report that has the rows of the new master.

    `has_unknown_ports`: a virtual server has a firewall mark, and no port was named.
    `partly_tested`: the ports whose test may have missed a real server.
    `limited`: the VIPs whose test was not complete, because the configuration limits ARP.
    """
    ending, text = _ending(report, check, partly_tested, has_unknown_ports=has_unknown_ports)
    if limited and ending is not Ending.FAILED:
        text += f"; {ARP_LIMIT} for a complete test of {listing(limited, short=True)}"
    has_tcp = any(row.verdict is Verdict.GOOD and row.port.endswith("/tcp") for row in report.rows)
    only_connected = ending is Ending.PASSED and check is None and has_tcp
    return replace(report, ending=ending, reason=f"{report.master} took over{text}", only_connected=only_connected)


def _ending(
    report: Report,
    check: CheckOutcome | None,
    partly_tested: Iterable[VipPort],
    *,
    has_unknown_ports: bool,
) -> tuple[Ending, str]:
    if failed := [row for row in report.rows if row.verdict.is_failure]:
        return Ending.FAILED, f", but does not serve {describe_rows(failed)}"
    if check is not None and check.stayed_here:
        advice = "Run the check on a client, as in --check 'ssh CLIENT COMMAND'"
        return Ending.INCONCLUSIVE, f", but the check does not count: {check.stayed_here}. {advice}"
    if check is not None and check.failure:
        return Ending.FAILED, f", but the check failed ({check.failure})"
    ports = [row for row in report.rows if row.port]
    if good := [row for row in ports if row.verdict is Verdict.GOOD]:
        text = f", and answered on {describe_rows(good)}"
        if others := len(ports) - len(good):
            text += "; 1 more port was not tested" if others == 1 else f"; {others} more ports were not tested"
        if partial := _select_rows(good, partly_tested):
            text += f"; {PARTLY_TESTED} of {describe_rows(partial)}"
        return Ending.PASSED, text if check is None else f"{text}; the check succeeded"
    if check is not None:
        return Ending.PASSED, ", and the check succeeded"
    if ports:
        return Ending.INCONCLUSIVE, ", but none of the ports can be tested from this director"
    if has_unknown_ports:
        advice = "name them with --port"
        return Ending.INCONCLUSIVE, f", but the ports of virtual servers with a firewall mark are not known: {advice}"
    return Ending.PASSED, "; no port was tested"


def add_units(report: Report, units: UnitsOutcome, *, has_check: bool) -> Report:
    """Add to a concluded report what is known about the units of the new master. None of them has failed."""
    if report.ending is Ending.FAILED:
        return report
    if units.running:
        return replace(report, reason=f"{report.reason}; it has started {listing(units.running, short=True)}")
    if units.starting:
        doubt = f"{listing(units.starting, short=True)} had not finished starting there (--timeout waits longer)"
        is_tested = has_check
    elif units.unseen:
        doubt = f"the test could not see the state of {listing(units.unseen, short=True)} there"
        is_tested = has_check or any(row.port and row.verdict is Verdict.GOOD for row in report.rows)
    else:
        return report
    report = replace(report, reason=f"{report.reason}; {doubt}", unseen_units=tuple(units.unseen))
    return report if is_tested else replace(report, ending=Ending.INCONCLUSIVE, only_connected=False)


def add_untested_data(report: Report, programs: Sequence[str]) -> Report:
    """A test that has passed says nothing about what clients have stored in these programs on the other director."""
    if report.ending is not Ending.PASSED or not programs:
        return report
    return replace(report, reason=f"{report.reason}; the data of {listing(programs, short=True)} was not tested")


def _select_rows(rows: Iterable[PortRow], places: Iterable[VipPort]) -> list[PortRow]:
    wanted = {(str(address), str(port)) for address, port in places}
    return [row for row in rows if (row.address, row.port) in wanted]

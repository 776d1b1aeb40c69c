"""``pyvrrp reload --wait``: waits for the results of the trackers and health checks.

Only new or changed ones decide about the exit status, so that a real server that is down blocks no other edit. The
command waits for the unchanged ones too, and lists them. That lets a playbook compare them with the plan of the master
after a start, and in a second run, when the reload of the backup changes nothing.
"""

from __future__ import annotations

import time
from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import replace
from enum import Enum, auto
from typing import Final

from pyvrrp.cli.output import print_error, say
from pyvrrp.cli.server_reader import pause_before
from pyvrrp.core.lvs.snapshot import CheckerSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, SilentError, read_status
from pyvrrp.observe.status import Status
from pyvrrp.observe.summary_vrrp import with_error_lines
from pyvrrp.reload_plan.plan import UNLISTED, NotPassed, ReloadReport, check_name, service_name
from pyvrrp.time_units import Instant, Micros, format_age, seconds

_MAX_LINES: Final = 20
_ADVICE: Final = "To undo the reload: pyvrrp reload --previous"


class Outcome(Enum):
    """If several trackers or checks have one name, the highest value counts."""

    PASSED = auto()
    SKIPPED = auto()
    """This director cannot test it now."""
    PENDING = auto()
    FAILED = auto()


@frozen
class Result:
    outcome: Outcome
    reason: str = ""


_PASSED: Final = Result(Outcome.PASSED)
_PENDING: Final = Result(Outcome.PENDING)


def wait_for_results(path: str, report: ReloadReport, limit: Micros, *, quiet: bool) -> ReloadReport:
    """Wait after this reload, and add the results to its report. Raises ControlError."""
    if not quiet:
        say(f"Waiting up to {format_age(limit)} for the trackers and health checks")
    results = _wait(path, report.untested, limit)
    not_passed = []
    for name, result in results.items():
        if result.outcome is Outcome.FAILED:
            not_passed.append(NotPassed(name=name, reason=result.reason))
        elif result.outcome is Outcome.PENDING:
            not_passed.append(NotPassed(name=name, reason=f"no result after {format_age(limit)}"))
    report = replace(report, not_passed=tuple(not_passed))
    if UNLISTED in report.changes:  # each one may be new
        report = replace(report, untested=tuple(results))
    if not quiet:
        _print_results(report, results)
    return report


def _print_results(report: ReloadReport, results: Mapping[str, Result]) -> None:
    untested = set(report.untested)
    old = [failure for failure in report.not_passed if failure.name not in untested]
    skipped = [name for name in report.untested if results[name].outcome is Outcome.SKIPPED]
    _print_some([f"{failure.name} is unchanged, and has not passed: {failure.reason}" for failure in old])
    _print_some([f"{name} is not tested: {results[name].reason}" for name in skipped])
    _print_some([f"{failure.name} has not passed: {failure.reason}" for failure in report.new_failures])
    if report.new_failures:
        print_error("the new configuration is active, but do not give it to the other directors", 0, _ADVICE)
    else:
        say(f"New or changed trackers and health checks that have passed: {len(untested) - len(skipped)}")


def _print_some(lines: list[str]) -> None:
    for line in lines[:_MAX_LINES]:
        print_error(line, 0)
    if len(lines) > _MAX_LINES:
        print_error(f"... and {len(lines) - _MAX_LINES} more", 0)


def _wait(path: str, untested: Sequence[str], limit: Micros) -> dict[str, Result]:
    """The first result of each tracker and check. In a large pool, some check is nearly always in its retries."""
    deadline = time.monotonic() + seconds(limit)
    results = dict.fromkeys(untested, _PENDING)
    status = read_status(path, COMMAND_TIMEOUT_SECONDS)
    reloaded = status.taken
    while True:
        for name, result in _read_results(status, set(untested), reloaded).items():
            if results.get(name, _PENDING) == _PENDING:
                results[name] = result
        silent = next((worker for worker in status.daemon.workers if worker.problem), None)
        is_complete = silent is None and _PENDING not in results.values()
        if is_complete or not pause_before(deadline):
            break
        status = read_status(path, COMMAND_TIMEOUT_SECONDS)
    if silent is not None:
        cause = f"the {silent.role} worker {silent.problem}"
        raise SilentError(f"the reload is applied, but its results are unknown: {cause}")
    return results


def _read_results(status: Status, untested: Collection[str], reloaded: Instant) -> dict[str, Result]:
    """The present results by name. The checks in `untested` count only if they began after `reloaded`."""
    results: dict[str, Result] = {}
    for name, result in (*_tracker_results(status), *_check_results(status, untested, reloaded)):
        if name not in results or result.outcome.value > results[name].outcome.value:
            results[name] = result
    return results


def _tracker_results(status: Status) -> Iterator[tuple[str, Result]]:
    trackers = () if status.vrrp is None else status.vrrp.trackers
    pending = {f"{tracker.kind} {tracker.name}" for tracker in trackers if tracker.is_pending}
    for tracked in trackers:  # the instances add the failures, because they know `reverse`
        yield f"{tracked.kind} {tracked.name}", _PENDING if tracked.is_pending else _PASSED
    for instance in with_error_lines(status.instances, status):
        idle = set() if instance.is_master else {f"{kind} {name}" for kind, name, _ in instance.unit_checks}
        for tracker in instance.trackers:
            if tracker.title in idle:
                yield tracker.title, Result(Outcome.SKIPPED, "it checks a unit that runs only on the master")
            elif not tracker.failure:
                yield tracker.title, _PASSED
            elif tracker.title not in pending:
                detail = f": {tracker.detail}" if tracker.detail else ""
                yield tracker.title, Result(Outcome.FAILED, f"it {tracker.failure}{detail}")


def _check_results(status: Status, untested: Collection[str], reloaded: Instant) -> Iterator[tuple[str, Result]]:
    suspended = set(() if status.lvs is None else status.lvs.suspended)
    for service in status.virtual_servers:
        for server in service.real_servers:
            for check in server.checkers:
                name = check_name(check.kind, server.address, service_name(service))
                if service.name in suspended:
                    yield name, Result(Outcome.SKIPPED, "ha_suspend has stopped it")
                elif server.drained:
                    yield name, Result(Outcome.SKIPPED, "the server is drained")
                else:
                    yield name, _check_result(check, reloaded if name in untested else None)


def _check_result(check: CheckerSnapshot, since: Instant | None) -> Result:
    """An edited check keeps the result of the former one, and a check that is up may be in its retries."""
    result = _PASSED if check.up else Result(Outcome.FAILED, check.last_error or "")
    last_run_passed = check.last_error is None
    if not check.checked or check.up != last_run_passed:
        return _PENDING
    if check.last_run is None:  # FILE_CHECK and BFD_CHECK do not run
        return result
    began = check.passed if check.up else _last_start(check)
    if began is None or (since is not None and began < since):
        return _PENDING
    return result


def _last_start(check: CheckerSnapshot) -> Instant | None:
    """None if the result is that of a former check or worker."""
    if check.last_run is None or check.took is None:
        return None
    return check.last_run - check.took

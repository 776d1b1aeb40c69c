"""Reloads the configuration, or undoes the last reload, and reports what is added, removed and changed.

Arguments: ``plan`` only compares; ``previous`` returns to the configuration before the last reload.
"""

from __future__ import annotations

from collections.abc import Mapping
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.daemon.configuration import lasting_problems
from pyvrrp.daemon.reload.dry_run import forecast
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.observe.codec import JSON, to_json
from pyvrrp.observe.control import BadRequestError, done_line
from pyvrrp.observe.reload_changes import compare
from pyvrrp.observe.reload_plan import UNLISTED, ReloadReport

if TYPE_CHECKING:
    from pyvrrp.daemon.reload.running_config import RunningConfig

_MANY_CHANGES: Final = 1000


async def run(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    previous, before = arguments.get("previous") is True, running.config
    messages: tuple[str, ...] = ()
    if arguments.get("plan") is True:
        if (silence := await running.files_answer()) is not None:
            raise BadRequestError(silence)
        loaded, reason = running.read_previous() if previous else running.read_new()
        applied, problems = (None if reason is None else False), tuple(filter(None, [reason]))
        messages = tuple(lasting_problems(loaded.problems))
        after = running.with_overrides(loaded).config if reason is None else before
    else:
        result = await (running.undo_reload() if previous else running.reload())
        applied, problems, after = result.applied, result.problems, running.config
    report = partial(ReloadReport, file=running.file, applied=applied, problems=problems, messages=messages)
    with suppress(MemoryError):  # the operator must still be able to go back to a smaller configuration
        changes, kept = compare(before, after)
        if applied is None and any(change.what != "virtual_server" and not change.within for change in changes):
            try:
                report = partial(report, forecasts=await forecast(running.workers, before, after))
            except (OSError, KernelError) as error:
                warning = f"the states after the reload cannot be predicted: {reason_of(error)}"
                report = partial(report, messages=(*messages, warning))
        return _encode(report(changes=changes, kept=kept))
    return to_json(report(changes=() if before == after else (UNLISTED,)))


def _encode(report: ReloadReport) -> JSON:
    """MemoryError if the answer with all changes does not fit into the memory."""
    answer = to_json(report)
    if len(report.changes) > _MANY_CHANGES:
        done_line(answer)  # fail here, not when the control socket encodes the answer
    return answer

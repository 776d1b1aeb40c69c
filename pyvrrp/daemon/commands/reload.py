"""Reloads the configuration, or undoes the last reload, and reports what is added, removed and changed.

Arguments: ``plan`` only compares; ``previous`` returns to the configuration before the last reload.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import KernelError, reason_of
from pyvrrp.observe.codec import JSON, to_json
from pyvrrp.observe.control import BadRequestError, done_line
from pyvrrp.reload_plan.changes import compare, find_untested
from pyvrrp.reload_plan.plan import UNLISTED, EndedChange, ReloadReport
from pyvrrp.supervision.configuration import lasting_problems
from pyvrrp.supervision.reload.dry_run import forecast

if TYPE_CHECKING:
    from pyvrrp.kernel.config_files import Files
    from pyvrrp.model.config import Config
    from pyvrrp.supervision.reload.running_config import RunningConfig
    from pyvrrp.supervision.reload.server_overrides import Ended

_MANY_CHANGES: Final = 1000


async def run(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    previous = arguments.get("previous") is True
    if arguments.get("plan") is True:
        return await plan(running, previous=previous)
    result = await (running.undo_reload() if previous else running.reload())
    before, after = result.before or running.config, result.after or running.config
    return await _report(running, before, after, applied=result.applied, problems=result.problems, ended=result.ended)


async def plan(running: RunningConfig, substitute: Files | None = None, *, previous: bool = False) -> JSON:
    """Only compare. `substitute` reads other files in the place of the daemon's."""
    if (silence := await running.files_answer(substitute)) is not None:
        raise BadRequestError(silence)
    loaded, reason = running.read_previous() if previous else running.read_new(substitute)
    before, messages = running.config, tuple(lasting_problems(loaded.problems))
    if reason is not None:
        return await _report(running, before, before, applied=False, problems=(reason,), messages=messages)
    after, ended = running.plan(loaded, is_previous=previous)
    return await _report(running, before, after, applied=None, messages=messages, ended=ended)


async def _report(
    running: RunningConfig,
    before: Config,
    after: Config,
    *,
    applied: bool | None,
    problems: tuple[str, ...] = (),
    messages: tuple[str, ...] = (),
    ended: Sequence[Ended] = (),
) -> JSON:
    report = partial(ReloadReport, file=running.file, applied=applied, problems=problems, messages=messages)
    with suppress(MemoryError):  # the operator must still be able to go back to a smaller configuration
        report = partial(report, ended_changes=_ended_changes(ended, (before, after)))
        changes, kept = compare(before, after)
        if applied is None and any(change.what != "virtual_server" and not change.within for change in changes):
            try:
                report = partial(report, forecasts=await forecast(running.workers, before, after))
            except (OSError, KernelError) as error:
                warning = f"the states after the reload cannot be predicted: {reason_of(error)}"
                report = partial(report, messages=(*messages, warning))
        return _encode(report(changes=changes, kept=kept, untested=find_untested(before, after, changes)))
    return to_json(report(changes=() if before == after else (UNLISTED,)))


def _ended_changes(ended: Sequence[Ended], configs: Sequence[Config]) -> tuple[EndedChange, ...]:
    if not ended:
        return ()
    keys = (virtual.key for config in configs for virtual in config.virtual_servers)
    names = {str(key): str(key.endpoint or key) for key in keys}
    return tuple(
        EndedChange(
            server=server,
            virtual_server=names.get(pool.virtual_server, pool.virtual_server),
            weight=weight,
            is_added=server not in pool.file,
            reason=reason,
        )
        for pool, reason in ended
        for server, weight in pool.changes.items()
    )


def _encode(report: ReloadReport) -> JSON:
    """MemoryError if the answer with all changes does not fit into the memory."""
    answer = to_json(report)
    if len(report.changes) > _MANY_CHANGES:
        done_line(answer)  # fail here, not when the control socket encodes the answer
    return answer

"""Reloads the configuration, or undoes the last reload, and reports what is added, removed and changed.

Arguments: ``plan`` only compares; ``previous`` returns to the configuration before the last reload.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import TYPE_CHECKING

from pyvrrp.daemon.configuration import lasting_problems
from pyvrrp.observe.codec import JSON, to_json
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.reload_changes import compare
from pyvrrp.observe.reload_plan import ReloadReport

if TYPE_CHECKING:
    from pyvrrp.daemon.reload.running_config import RunningConfig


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
    changes, kept = compare(before, after)
    report = ReloadReport(
        file=running.file,
        applied=applied,
        problems=problems,
        messages=messages,
        changes=changes,
        kept=kept,
    )
    return to_json(report)

"""Collects what `reload_plan.forecast` needs, and runs it in a child process, because a tracked file may hang."""

from __future__ import annotations

import errno
import os
from contextlib import closing
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.tracking.file import READ, number_in
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.kernel.inotify import read_start
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.tracked import Tracker, TrackFile
from pyvrrp.reload_plan.forecast import Situation, dry_run
from pyvrrp.runtime.takeover_time import read_snapshot

if TYPE_CHECKING:
    from pyvrrp.model.config import Config
    from pyvrrp.reload_plan.plan import Forecast
    from pyvrrp.supervision.processes.workers import Workers

_TIMEOUT_SECONDS: Final = 20.0


async def forecast(workers: Workers, running: Config, new: Config) -> tuple[Forecast, ...]:
    """Predict the states of the instances after a reload. Raises OSError or KernelError if that is not possible."""
    if not new.vrrp_instances:
        return ()
    snapshot = await workers.read_snapshot("vrrp")
    if snapshot is None and "vrrp" in workers:
        raise TimeoutError(errno.ETIMEDOUT, "the vrrp worker does not answer")
    return await in_child(partial(_predict, snapshot, running, new), _TIMEOUT_SECONDS)


def _predict(text: bytes | None, running: Config, new: Config) -> tuple[Forecast, ...]:
    snapshot = read_snapshot(text) or VrrpSnapshot()
    numbers = {tracker.detail: tracker.number or 0 for tracker in snapshot.trackers if tracker.kind == Tracker.FILE}
    tracked = {track.name for instance in new.vrrp_instances for track in instance.track_file}
    for file in new.track_files:
        if file.name in tracked and file.file not in numbers:
            numbers[file.file] = _number(file)
    with closing(LinuxLinks()) as links:
        now = Situation(at=monotonic(), config=running, snapshot=snapshot, interfaces=links.dump(), numbers=numbers)
    return dry_run(now, new)


def _number(file: TrackFile) -> int:
    """The number that the file has after the reload. The reload writes a missing one (init_file)."""
    if file.init_file is not None and not os.path.lexists(file.file):
        return file.init_file.value
    return number_in(read_start(file.file, READ)) or 0

"""Runs the start, the reloads and the changes of the configuration one after another."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Callable, Collection, Coroutine
from typing import Any, TypeAlias, TypeVar

Job: TypeAlias = Callable[[], None]
_Result = TypeVar("_Result")


class Jobs:
    """A job is in progress until all of its parts are done. The others wait."""

    def __init__(self, has_ended: Callable[[], bool]) -> None:
        """`has_ended`: whether the daemon stops. Then no further job begins."""
        self.has_ended = has_ended
        self._parts: set[str] = set()
        """The workers, and the control socket, that the job in progress still waits for."""
        self._when_done: Job | None = None
        """What to call after the last part. None if no job is in progress."""
        self._waiting: deque[Job] = deque()
        self._task: asyncio.Task[Any] | None = None
        """The job in progress, if it comes from `run`."""

    def wait_for(self, parts: Collection[str], then: Job) -> None:
        """Call `then` when all these parts are done: the job in progress is complete."""
        self._parts, self._when_done = set(parts), then
        self._check()

    def done(self, part: str) -> None:
        self._parts.discard(part)
        self._check()

    def _check(self) -> None:
        if not self._parts and self._when_done is not None:
            then, self._when_done = self._when_done, None
            then()

    def needs(self, part: str) -> bool:
        """Whether the job in progress waits for this part."""
        return part in self._parts

    def is_waiting_for(self, then: Job) -> bool:
        """Whether the job that ends with `then` is in progress."""
        return self._when_done == then

    def run_when_idle(self, job: Job, *, once: bool = False) -> None:
        """Call `job` when no other one is in progress. `once`: not again if it waits already."""
        if self._is_busy:
            if not (once and job in self._waiting):
                self._waiting.append(job)
        elif not self.has_ended():
            job()

    async def run(self, work: Callable[[], Coroutine[Any, Any, _Result]]) -> _Result:
        """Run `work` as one job, however often it waits for parts. It must not wait for another job.

        If the caller is cancelled, the work either does not begin, or runs to its end.
        """
        begun: asyncio.Future[asyncio.Task[_Result]] = asyncio.get_running_loop().create_future()

        def begin() -> None:
            if not begun.cancelled():
                self._task = asyncio.create_task(work())
                self._task.add_done_callback(self._task_ended)
                begun.set_result(self._task)

        self.run_when_idle(begin)
        return await asyncio.shield(await begun)

    def _task_ended(self, task: asyncio.Task[Any]) -> None:
        if not task.cancelled():
            task.exception()  # it is for the caller, who may have gone
        self._task = None
        self.run_next()

    @property
    def _is_busy(self) -> bool:
        return self._when_done is not None or self._task is not None

    def run_next(self) -> None:
        while self._waiting and not self._is_busy and not self.has_ended():
            self._waiting.popleft()()

    def cancel(self) -> None:
        self._when_done = None
        self._waiting.clear()
        if self._task is not None:
            self._task.cancel()

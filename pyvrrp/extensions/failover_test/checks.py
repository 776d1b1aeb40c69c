"""The daemon's side of `pyvrrp failover --test --check COMMAND`.

The daemon never sees the command. The caller of the test runs it (`tools.failover_client`). On a second connection, the
caller waits until a run is due, and reports whether it has failed.
"""

from __future__ import annotations

import asyncio
from contextlib import suppress
from typing import Final

from pyvrrp.observe.failover_report import Stage
from pyvrrp.runtime.waiting import wait_for_client

_SLACK_SECONDS: Final = 10.0
"""How long a caller on a busy machine may need, in addition to the time limit of the check."""
_POLL_SECONDS: Final = 1.0
"""After this time, a waiting caller gets an empty answer."""


class CallerSilentError(Exception):
    """The caller did not report a result in time. It may be suspended."""


class Check:
    def __init__(self, token: str, limit: float) -> None:
        """`token` identifies the caller. `limit` is the time limit of one run, in seconds."""
        self.token = token
        self._limit = limit
        self._stages = asyncio.Queue[Stage]()
        self._failures = asyncio.Queue[str]()

    async def run(self, stage: Stage) -> str:
        """Let the caller run the command. Returns why it failed; empty if it succeeded. Raises CallerSilentError."""
        self._stages.put_nowait(stage)
        try:
            return await wait_for_client(self._failures.get(), self._limit + _SLACK_SECONDS)
        except TimeoutError:
            raise CallerSilentError("the command did not report the result of the check") from None

    def report(self, failure: str) -> None:
        """Accept the result of the last run."""
        self._failures.put_nowait(failure)

    async def next_stage(self) -> Stage | None:
        """Wait until a run is due. Returns None if none is due soon."""
        with suppress(TimeoutError):
            async with asyncio.timeout(_POLL_SECONDS):
                return await self._stages.get()
        return None

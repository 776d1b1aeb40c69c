"""A connection to D-Bus that may end at any moment."""

from __future__ import annotations

import asyncio
from typing import Any

from dbus_fast import Message, aio


class MessageBus(aio.MessageBus):
    """dbus-fast puts the error of a write into a future that it never reads. asyncio reports that as a bug, which ends
    a worker. The caller gets the error anyway, from the reply or from `wait_for_disconnect`."""

    async def call(self, msg: Message) -> Message:
        if not self.connected:
            raise EOFError
        return await super().call(msg)

    def send(self, msg: Message) -> asyncio.Future[Any]:  # type: ignore[override]
        try:
            sent: asyncio.Future[Any] = super().send(msg)
        except OSError:  # the write has failed, and dbus-fast has tried to watch the closed socket
            if self._writer is None or self._writer.fut is None:
                raise
            sent = self._writer.fut
        sent.add_done_callback(lambda done: done.cancelled() or done.exception())
        return sent

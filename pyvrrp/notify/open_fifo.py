"""The open file of a FIFO, and the lines that are written to it.

Like keepalived, the daemon opens a FIFO for reading and writing, and never waits for a reader. If a FIFO is full,
events are lost, which is logged. A child process creates and opens the files, because their disk may hang.
"""

from __future__ import annotations

import asyncio
import os
import select
from collections.abc import Callable, Iterable
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.data_classes import frozen
from pyvrrp.errors import reason_of
from pyvrrp.kernel.process.child import in_child, wait_for
from pyvrrp.model.scripts import Command
from pyvrrp.notify import fifo_files, own_fifos

if TYPE_CHECKING:
    from pyvrrp.kernel.user_scripts.processes import Identity

DISK_TIMEOUT_SECONDS: Final = 10.0
"""Timeout for disk access."""
_RETRY_SECONDS: Final = 60.0
"""Time between two attempts to open a FIFO whose disk does not answer."""
_CLOSED_SECONDS: Final = 0.3
"""Time for which no worker writes to a FIFO that is not replaced, so that old readers get the end of the file."""
_HOLD_TIMEOUT_SECONDS: Final = 1.0
"""Timeout for disk access that delays a reload."""
_MAX_EARLY_LINES: Final = 1000
"""Lines that wait until a FIFO is open."""


@frozen
class FifoConfig:
    keyword: str
    path: str
    user: str | None = None
    group: str | None = None
    script: Command | None = None
    """The script that reads the FIFO. Its last argument is the path."""


async def hold_open(paths: Iterable[str]) -> list[int]:
    """Open those of the FIFOs that exist, so that the kernel keeps their lines. Returns the file descriptors."""
    descriptors: list[int] = []
    for path in paths:
        with suppress(OSError):
            descriptors.append(await in_child(partial(fifo_files.open_to_hold, path), _HOLD_TIMEOUT_SECONDS))
    return descriptors


class OpenFifo:
    def __init__(
        self,
        config: FifoConfig,
        identify: Callable[[str | None, str | None], Identity | None],
        log: Callable[[Level, str], None],
    ) -> None:
        self.config = config
        """What is wanted."""
        self.is_wanted = True
        self.descriptor: int | None = None
        self.is_ours = False
        """Whether this process has created the file."""
        self._identify = identify
        self._log = log
        self._owner = config.user, config.group
        """The user and group with which it was opened."""
        self._early: list[bytes] | None = []
        """Lines that wait until the FIFO is open. None if it cannot be used."""
        self._lost = 0

    @property
    def is_open(self) -> bool:
        return self.descriptor is not None

    @property
    def has_wanted_owner(self) -> bool:
        return self._owner == (self.config.user, self.config.group)

    def has_waiting_lines(self) -> bool:
        if self.descriptor is None:
            return False
        poll = select.poll()
        poll.register(self.descriptor, select.POLLIN)
        return bool(poll.poll(0))

    def write(self, data: bytes) -> None:
        if self.descriptor is None:
            if self._early is not None and len(self._early) < _MAX_EARLY_LINES:
                self._early.append(data)
            return
        try:
            os.write(self.descriptor, data)
        except BlockingIOError:
            self._lost += 1
            if self._lost == 1:
                text = f"FIFO {self.config.path} is full, because no program reads it: events are lost"
                self._log(Level.WARNING, text)
        except OSError as error:
            self._log(Level.ERROR, f"{self.config.path}: {error.strerror}")
        else:
            if self._lost:
                self._log(Level.WARNING, f"FIFO {self.config.path} is read again; {self._lost} lines were lost")
                self._lost = 0

    async def is_in_place(self) -> bool:
        """Whether the FIFO is open and still has its path. If the disk does not answer, it stays open."""
        if self.descriptor is None:
            return False
        is_in_place = partial(fifo_files.is_in_place, self.config.path, self.descriptor)
        try:
            return await in_child(is_in_place, DISK_TIMEOUT_SECONDS, [self.descriptor])
        except OSError:
            return True

    async def reopen(self) -> None:
        """Open the file that has the path now. It gets the lines that wait in a deleted one."""
        self._early = self._early or []
        if self.descriptor is not None:
            self._early += fifo_files.read_lines(self.descriptor)
            self._close_descriptor()
        self.is_ours = False
        self._use(await self._open())

    async def change_owner(self) -> None:
        """Open the FIFO for another user. The old descriptor keeps its lines meanwhile."""
        descriptor = await self._open()
        self._close_descriptor()
        self.descriptor = descriptor

    async def replace(self) -> bool:
        """Move the waiting lines to a new FIFO. Returns False if the file must stay, or cannot be replaced."""
        old = self.descriptor
        if old is None:
            return False
        replace = partial(fifo_files.replace, self.config.path, old, self.is_ours)
        try:
            new = await in_child(replace, DISK_TIMEOUT_SECONDS, [old])
        except OSError:
            return False
        if new is None:
            return False
        if self.descriptor is None:  # the daemon has stopped meanwhile
            os.close(new)
            return True
        self._early = fifo_files.read_lines(old)
        self._close_descriptor()
        self._use(new)
        return True

    async def forbid_replacement(self) -> None:
        """Without its record, no later worker replaces the FIFO."""
        with suppress(OSError):
            await in_child(partial(own_fifos.forget, self.config.path), DISK_TIMEOUT_SECONDS)

    async def close_briefly(self) -> None:
        """Stop being a writer of the FIFO for a moment. A descriptor for reading keeps its lines."""
        held = await hold_open([self.config.path])
        if not held:
            return
        try:
            self._early = []
            self._close_descriptor()
            await asyncio.sleep(_CLOSED_SECONDS)
            self._use(await self._open())
        finally:
            os.close(held[0])

    async def leave(self) -> None:
        """Close the FIFO while the daemon goes on, and remove it if this process has created it."""
        if self.descriptor is not None and self.is_ours:
            remove = partial(fifo_files.remove, self.config.path, self.descriptor)
            with suppress(OSError):
                await in_child(remove, DISK_TIMEOUT_SECONDS, [self.descriptor])
        self._close_descriptor()

    def close(self) -> None:
        """The same at the end of the daemon."""
        if self.descriptor is not None and self.is_ours:
            with suppress(OSError):
                wait_for(partial(fifo_files.remove, self.config.path, self.descriptor), keep=[self.descriptor])
        self._close_descriptor()

    def _close_descriptor(self) -> None:
        if self.descriptor is not None:
            os.close(self.descriptor)
            self.descriptor = None

    def _use(self, descriptor: int | None) -> None:
        """Write to this descriptor from now on, and begin with the lines that have waited for it."""
        self.descriptor = descriptor
        early = self._early or []
        self._early = None
        for line in early:
            self.write(line)

    async def _open(self) -> int | None:
        """Create the FIFO if it is missing, and open it. Returns None, and logs the reason, if it cannot be used."""
        path = self.config.path
        problem = None
        while self.is_wanted:
            self._owner = self.config.user, self.config.group
            find_owner = partial(self._identify, *self._owner)
            try:
                self.is_ours, descriptor = await in_child(
                    partial(fifo_files.open_or_create, path, find_owner, self.is_ours), DISK_TIMEOUT_SECONDS
                )
            except OSError as error:
                if problem is None:
                    problem = reason_of(error)
                    text = f"{self.config.keyword} {path} cannot be used, so events are not written to it"
                    self._log(Level.ERROR, f"{text}: {problem}")
                if not isinstance(error, TimeoutError):
                    break
            else:
                return descriptor
            await asyncio.sleep(_RETRY_SECONDS)
        return None

"""Reads changes of interfaces without delaying advertisements. Thousands of changes can come at once."""

from __future__ import annotations

import asyncio
import select
from collections.abc import Callable, Iterable, Mapping
from typing import Final

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.net import Address

RETRY_SECONDS: Final = 0.005
"""Seconds between attempts to find a moment without a deadline."""
_DEBOUNCE_SECONDS: Final = 0.1
"""Seconds to wait after addresses were added, because each read of a device returns all its addresses."""
_MAX_READS: Final = 8
"""Maximum number of reads before a deadline is handled."""


class LinkReader:
    """Reads what is urgent at once, and the rest when no deadline is due."""

    def __init__(self, links: LinuxLinks, is_deadline_due: Callable[[], bool], arm: Callable[[], None]) -> None:
        """`arm` is called when nothing is left, to set the timer to the next deadline."""
        self._links = links
        self._is_deadline_due = is_deadline_due
        self._arm = arm
        self._poll = select.poll()
        self.has_more = False
        """Whether changes are left to be read, so that what is known of the interfaces may be out of date."""

    def dump(self) -> Mapping[str, InterfaceFacts]:
        return self._links.dump()

    def watch(
        self, changed: Callable[[str, InterfaceFacts | None], None], removed: Callable[[str, Address], None]
    ) -> None:
        """Call these functions from now on (`LinuxLinks.watch`)."""
        descriptor = self._links.watch(changed, removed)
        asyncio.get_running_loop().add_reader(descriptor, self.read)
        self._poll.register(descriptor, select.POLLIN)

    def read(self) -> None:
        if self._links.read():
            self._read_more_later()

    def read_before_deadline(self) -> None:
        """Handle all changes that have arrived, unless there are too many."""
        for _ in range(_MAX_READS):
            if not self._poll.poll(0):
                break
            self.read()

    def read_all(self) -> None:
        """Like `read_before_deadline`, but also report the address changes that were collected."""
        self.read_before_deadline()
        self._links.catch_up()

    def touch(self, devices: Iterable[str]) -> None:
        """Read these devices soon, because they got VIPs."""
        self._links.touch(devices)
        self._read_more_later()

    def _read_more_later(self) -> None:
        if not self.has_more:
            self.has_more = True
            asyncio.get_running_loop().call_later(_DEBOUNCE_SECONDS, self._read_more)

    def _read_more(self) -> None:
        loop = asyncio.get_running_loop()
        if self._is_deadline_due():
            loop.call_later(RETRY_SECONDS, self._read_more)
        elif self._links.catch_up():
            loop.call_soon(self._read_more)
        else:
            self.has_more = False
            self._arm()

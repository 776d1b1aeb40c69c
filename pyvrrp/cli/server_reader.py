"""Asks the daemon about a real server while `pyvrrp drain` or `pyvrrp undrain` waits."""

from __future__ import annotations

import time
from typing import Final

from pyvrrp.cli.output import print_error, say
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.control import SilentError, run_command
from pyvrrp.observe.server_report import Reading
from pyvrrp.sentences import listing

POLL_SECONDS: Final = 1.0


class ServerReader:
    """With `share_drains`, the daemon asks the master. Its methods raise ControlError."""

    def __init__(self, path: str, server: str, virtual_server: str | None) -> None:
        self.path = path
        self.server = server
        self.virtual_server = virtual_server
        self.has_slow_start = False
        """A reading has shown that one of its pools has `slow_start`."""
        self._masters: list[str] = []
        self._warned: set[str] = set()

    def read(self, deadline: float = 0.0) -> Reading:
        """Retry until the deadline while there is no answer, as during a failover or a restart."""
        while True:
            try:
                reading = self._read_once()
            except SilentError:
                if not pause_before(deadline):
                    raise
            else:
                self.has_slow_start |= any(report.slow_start for report in reading.reports)
                if not reading.problem or not pause_before(deadline):
                    return reading

    def _read_once(self) -> Reading:
        result = run_command(self.path, "server-report", {"server": self.server, "from": self.virtual_server})
        return from_json(Reading, result, lenient=True)

    def name_source(self, reading: Reading, what: str) -> None:
        """Say whose connections or checks count, unless they are those of this master."""
        if reading.unasked_masters:
            masters = listing(reading.unasked_masters)
            self.warn_once(f"this director is not the master, so it does not see the {what} of the master {masters}")
        if reading.is_shared and reading.masters != self._masters:
            self._masters = reading.masters
            source = f"the master {listing(reading.masters)}" if reading.masters else "this director, the new master"
            say(f"Using the {what} of {source}")

    def warn_once(self, message: str, advice: str | None = None, *, subject: str = "") -> None:
        if (subject or message) not in self._warned:
            self._warned.add(subject or message)
            print_error(message, 0, advice)


def pause_before(deadline: float) -> bool:
    """Sleep until the next reading is due. Returns False if the deadline has passed."""
    rest = deadline - time.monotonic()
    if rest <= 0:
        return False
    time.sleep(min(POLL_SECONDS, rest))
    return True

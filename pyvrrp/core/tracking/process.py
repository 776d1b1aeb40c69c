"""The state machine of a vrrp_track_process, which decides whether enough processes run.

A change of their number is debounced, so that restarts have no effect: terminate_delay if processes ended,
and fork_delay if processes started.
"""

from __future__ import annotations

from typing import Final

from pyvrrp.model.tracked import TrackProcess
from pyvrrp.time_units import Micros

NAME_MAX: Final = 15
"""Length in bytes to which the kernel shortens the name of a process."""


class ProcessMachine:
    """The state machine of one vrrp_track_process."""

    def __init__(self, config: TrackProcess) -> None:
        self.config = config
        self.is_up = False
        self.count = 0
        self._counts_at: Micros | None = None
        self._words = tuple(word.encode("utf-8", "surrogateescape") for word in config.process)
        self._arguments = b"".join(word + b"\0" for word in self._words[1:])
        self.reads_command = (
            config.full_command
            or config.param_match is not None
            or len(self._words) > 1
            or len(self._words[0]) > NAME_MAX
        )
        """Whether the command line is compared instead of the short name."""

    def matches(self, name: bytes, command: bytes) -> bool:
        """Whether the process counts.

        `name` is the content of /proc/PID/comm without its line break. `command` is the content of /proc/PID/cmdline.
        It is needed only if `reads_command` is set.
        """
        if not self.reads_command:
            return name == self._words[0]
        program, _, arguments = command.partition(b"\0")
        if program != self._words[0]:
            return False
        match self.config.param_match:
            case "initial":  # the last parameter may be longer
                return arguments.startswith(self._arguments[:-1])
            case "partial":  # more parameters may follow
                return arguments.startswith(self._arguments)
            case "exact":
                return arguments == self._arguments
        return not self._arguments or arguments == self._arguments

    def begin(self, count: int) -> None:
        """Set the number of running processes at the start. It counts at once."""
        self.count, self.is_up = count, self._enough(count)

    def set_count(self, at: Micros, count: int) -> None:
        """Set the number of running processes. `is_up` changes at once or after the delay."""
        grown, self.count = count > self.count, count
        if self._enough(count) is self.is_up:
            self._counts_at = None
        elif self._counts_at is None:
            self._counts_at = at + (self.config.fork_delay if grown else self.config.terminate_delay)
        self.due(at)

    def due(self, at: Micros) -> None:
        """Handle the end of a delay."""
        if self._counts_at is not None and self._counts_at <= at:
            self._counts_at = None
            self.is_up = self._enough(self.count)

    def deadline(self) -> Micros | None:
        return self._counts_at

    def describe(self) -> str:
        """Describe how many processes run, and how many should: ``none runs``, ``2 run, at most 1 wanted``."""
        low, high = self.config.quorum, self.config.quorum_max
        present = {0: "none runs", 1: "1 runs"}.get(self.count, f"{self.count} run")
        if high is not None and self.count > high:
            return f"{present}, {'none' if not high else f'at most {high}'} wanted"
        return f"{present}, {low} wanted" if self.count < low and low > 1 else present

    def _enough(self, count: int) -> bool:
        high = self.config.quorum_max
        low = 0 if high == 0 else self.config.quorum
        return low <= count and (high is None or count <= high)

"""A log for the code under test."""

from __future__ import annotations

from pyvrrp.core.notes import Level


class LogLines(list[str]):
    """Pass it in place of the function that logs. It is the list of the logged texts."""

    def __call__(self, level: Level, text: str) -> None:
        self.append(text)

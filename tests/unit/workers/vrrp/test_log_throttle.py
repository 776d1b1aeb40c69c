"""Many packets must not cause many log lines."""

from __future__ import annotations

from pyvrrp.core.notes import Level
from pyvrrp.workers.vrrp.log_throttle import MAX_LINES, LogThrottle
from tests.waiting import eventually


async def test_surplus_lines_are_counted() -> None:
    lines: list[str] = []
    throttle = LogThrottle(lambda _, text: lines.append(text))
    for number in range(1000):
        throttle(Level.INFO, f"line {number}")
    assert lines == [f"line {number}" for number in range(MAX_LINES)]
    await eventually(lambda: len(lines) > MAX_LINES)
    assert lines[MAX_LINES:] == [f"{1000 - MAX_LINES} more lines about advertisements were left out in a second"]
    throttle(Level.INFO, "another")
    assert lines[-1] == "another"

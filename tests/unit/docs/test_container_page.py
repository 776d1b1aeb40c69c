"""The engine must not kill the container of docs/containers.md during a drain. By default, it does so after 10 s."""

from __future__ import annotations

import re
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[3]


@pytest.mark.parametrize(
    ("file", "pattern"),
    [
        ("conf/container/compose.yaml", r"(?m)^ +stop_grace_period: (\d+)s"),
        ("docs/containers.md", r"--stop-timeout (\d+)"),
    ],
)
def test_a_stop_has_time_for_the_drain_of_the_manual(file: str, pattern: str) -> None:
    """A director can wait for the drain of another one before it begins its own, so it needs twice the time."""
    drain_timeout = max(map(int, re.findall(r"drain_timeout (\d+)", (ROOT / "docs/drain.md").read_text())))
    (timeout,) = re.findall(pattern, (ROOT / file).read_text())
    assert int(timeout) >= 2 * drain_timeout

"""The daemon refuses endless input soon, with little memory and processor time. The control socket: test_supervisor."""

from __future__ import annotations

import sys

import pytest

from tests.limited import limited


@pytest.mark.slow
@pytest.mark.parametrize(
    ("source", "memory", "message"),
    [
        pytest.param("advertisements", 256, "65515 bytes, 20 expected", marks=pytest.mark.root),
        ("netlink", 768, "the kernel's answer is larger than 256 MiB"),
        ("fifo", 128, "is full, because no program reads it: events are lost"),
    ],
)
def test_endless_input_is_refused(source: str, memory: int, message: str) -> None:
    done = limited(sys.executable, "-m", "tests.unit.daemon.helpers.endless", source, memory=memory)
    assert done.returncode == 0, done.stderr
    assert message in done.stdout

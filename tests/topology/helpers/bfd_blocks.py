"""Configuration blocks for BFD."""

from __future__ import annotations

from tests.interop.helpers.bfd_neighbors import session

INTERVAL = 200
"""Milliseconds: a busy machine must not make a session flap."""
MULTIPLIER = 15


def bfd(neighbor: str, name: str = "S", more: str = "") -> str:
    return session(neighbor, INTERVAL, MULTIPLIER, more, name)


def track(*lines: str) -> str:
    return "\n        ".join(("track_bfd {", *lines)) + "\n    }"

"""Lists the known names in a message about an unknown one."""

from __future__ import annotations

from collections.abc import Collection
from typing import Final

_LISTED: Final = 20
"""Number of names in a message about an unknown one."""


def describe_known(names: Collection[str]) -> str:
    """``the configuration has a, b``, for a message about an unknown name."""
    if not names:
        return "the configuration has none"
    more = f" and {len(names) - _LISTED} more" if len(names) > _LISTED else ""
    return f"the configuration has {', '.join(list(names)[:_LISTED])}{more}"

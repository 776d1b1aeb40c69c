"""Former names of `pyvrrp.tools.write_checks`."""

from __future__ import annotations

from pyvrrp.tools.write_checks import BY_PROCESS


def reports_failure(text: str) -> bool:
    """Whether a text quotes a result of a check that no healthy replica has."""
    names = (check.database for check in BY_PROCESS.values())
    return any(f"cannot ask {name}:" in text or f"{name} is down:" in text for name in names)

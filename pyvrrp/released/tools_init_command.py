"""Former names of `pyvrrp.tools.init`."""

from __future__ import annotations

from typing import Final

from pyvrrp.tools.init.ports import PROFILES

CHECKS: Final = {port: profile.checks[0] for port, profile in PROFILES.items() if "TCP_CHECK" not in profile.checks}
"""The check for a well-known port. Other ports get a TCP_CHECK."""

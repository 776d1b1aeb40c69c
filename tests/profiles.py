"""The profiles of hypothesis. Plain `tests/run` and CI try a tenth of the examples."""

import os

from hypothesis import HealthCheck, settings

USUAL = 100
"""Examples of a test that names no number."""


def register() -> None:
    """Examples have no time limit, because the machine may be busy. They are the same each time, except in a long run
    (docs/development/testing.md)."""
    settings.register_profile(
        "pyvrrp",
        max_examples=USUAL,
        deadline=None,
        suppress_health_check=[HealthCheck.too_slow],
        derandomize="PYVRRP_SIM_EXAMPLES" not in os.environ,
    )
    settings.register_profile("short", settings.get_profile("pyvrrp"), max_examples=USUAL // 10)
    settings.load_profile("pyvrrp")


def examples(number: int) -> int:
    """The `max_examples` of a test that needs this number in a whole run."""
    return max(1, number * settings().max_examples // USUAL)

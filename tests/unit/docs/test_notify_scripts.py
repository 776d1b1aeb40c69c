"""The manual lists all values of VRRP_CAUSE. Scripts compare them, so a released one must keep its words."""

import re
import subprocess
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.snapshot import NONE_HEARD, Cause, reason_of

PAGE = (Path(__file__).parents[3] / "docs/reference/notify-scripts.md").read_text().partition("\n## ")[2]


def test_the_table_has_each_cause() -> None:
    causes = {reason_of(cause, detail).partition(":")[0] for cause in Cause for detail in ("", NONE_HEARD)}
    assert set(re.findall(r"^\| `(.*?)`", PAGE, re.MULTILINE)) == causes


@pytest.mark.parametrize(("cause", "is_planned"), [(Cause.FAILOVER, True), (Cause.TRACKED_SCRIPT, False)])
def test_the_example_ignores_the_details(cause: Cause, *, is_planned: bool) -> None:
    (script,) = re.findall(r"```sh\n(.*?)```", PAGE, re.DOTALL)
    output = subprocess.check_output(["/bin/sh", "-c", script], env={"VRRP_CAUSE": reason_of(cause, "one: two")})
    assert bool(output) is is_planned

"""Reads the pinned versions of Python packages."""

from pathlib import Path

from packaging.requirements import Requirement

CONSTRAINTS = Path(__file__).parents[1] / "conf/constraints.txt"


def pins(python: str | None = None) -> dict[str, str]:
    """Return the version of each package, for a Python such as "3.14" or for this one."""
    environment = {"python_version": python, "python_full_version": f"{python}.0"} if python else {}
    lines = [Requirement(line) for line in CONSTRAINTS.read_text().splitlines() if not line.lstrip().startswith("#")]
    return {
        line.name: str(line.specifier).removeprefix("==")
        for line in lines
        if line.marker is None or line.marker.evaluate(environment)
    }

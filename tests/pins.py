"""Reads the pinned versions of Python packages."""

from pathlib import Path

from packaging.requirements import Requirement

from conf.package.contents import pinned_versions

CONSTRAINTS = Path(__file__).parents[1] / "conf/constraints.txt"


def pins(python: str | None = None, *, of_packages: bool = False) -> dict[str, str]:
    """Return the version of each package, for a Python such as "3.14" or for this one.

    `of_packages`: the versions in the Debian package and the RPM.
    """
    text = pinned_versions() if of_packages else CONSTRAINTS.read_text()
    environment = {"python_version": python, "python_full_version": f"{python}.0"} if python else {}
    lines = [Requirement(line) for line in text.splitlines() if not line.lstrip().startswith("#")]
    return {
        line.name: str(line.specifier).removeprefix("==")
        for line in lines
        if line.marker is None or line.marker.evaluate(environment)
    }

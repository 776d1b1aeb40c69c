"""The pinned versions agree with pyproject.toml. CONTRIBUTING.md has the commands that update them."""

import re
import tomllib
from itertools import chain

import pytest
from packaging.requirements import Requirement

from conf.package.contents import pinned_versions
from conf.package.release import REQUIREMENTS
from tests.pins import CONSTRAINTS, pins
from tests.releases import ROOT


@pytest.mark.parametrize("python", ["3.11", "3.12", "3.13", "3.14", "3.15"])
@pytest.mark.parametrize("of_packages", [False, True])
def test_each_requirement_is_pinned_within_its_range(python: str, of_packages: bool) -> None:
    file = tomllib.loads((ROOT / "pyproject.toml").read_text())
    lists = [file["build-system"]["requires"], file["project"]["dependencies"], *file["dependency-groups"].values()]
    versions = pins(python, of_packages=of_packages)
    for requirement in map(Requirement, chain(*lists, *file["project"]["optional-dependencies"].values())):
        if requirement.marker is None or requirement.marker.evaluate({"python_version": python}):
            assert versions[requirement.name] in requirement.specifier, requirement


def test_a_release_has_the_tested_versions_with_hashes() -> None:
    lines = [line for line in REQUIREMENTS.read_text().replace("\\\n", "").splitlines() if not line.startswith("#")]
    assert [line for line in lines if "--hash=sha256:" not in line] == []
    pinned = {line.split()[0] for line in lines}
    assert pinned <= set(pinned_versions().split())
    file = tomllib.loads((ROOT / "pyproject.toml").read_text())
    project = file["project"]
    needed = project["dependencies"] + project["optional-dependencies"]["dbus"] + file["dependency-groups"]["build"]
    assert {Requirement(line).name for line in needed} <= {Requirement(line).name for line in pinned}


def test_the_files_name_no_index() -> None:
    assert re.findall(r"://|--\S*index|--find-links", CONSTRAINTS.read_text() + REQUIREMENTS.read_text()) == []

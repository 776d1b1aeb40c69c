"""conf/constraints.txt agrees with pyproject.toml. CONTRIBUTING.md has the command that updates it."""

import re
import tomllib
from itertools import chain

import pytest
from packaging.requirements import Requirement

from tests.pins import CONSTRAINTS, pins
from tests.releases import ROOT


@pytest.mark.parametrize("python", ["3.11", "3.12", "3.13", "3.14"])
def test_each_requirement_is_pinned_within_its_range(python: str) -> None:
    file = tomllib.loads((ROOT / "pyproject.toml").read_text())
    lists = [file["build-system"]["requires"], file["project"]["dependencies"], *file["dependency-groups"].values()]
    versions = pins(python)
    for requirement in map(Requirement, chain(*lists, *file["project"]["optional-dependencies"].values())):
        if requirement.marker is None or requirement.marker.evaluate({"python_version": python}):
            assert versions[requirement.name] in requirement.specifier, requirement


def test_the_file_names_no_index() -> None:
    assert re.findall(r"://|--\S*index|--find-links", CONSTRAINTS.read_text()) == []

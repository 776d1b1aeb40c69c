"""The tests keep the layout that docs/development/testing.md describes."""

from __future__ import annotations

import re
from collections import Counter
from pathlib import Path

from tests.releases import ROOT

MODULES = [path.relative_to(ROOT) for path in ROOT.glob("tests/**/*.py") if not path.is_relative_to(ROOT / "tests/out")]
TEST_FOLDERS = {path.parent for path in MODULES if path.name.startswith("test_")}
UNIT = Path("tests/unit")


def test_the_unit_tests_mirror_the_source() -> None:
    mirrored = {folder.relative_to(UNIT) for folder in TEST_FOLDERS if folder.is_relative_to(UNIT)}
    without_package = {str(folder) for folder in mirrored if not (ROOT / "pyvrrp" / folder).is_dir()}
    assert without_package == {"docs", "examples", "released"}, "the tests of pyvrrp/a/b belong in tests/unit/a/b"


def test_each_topology_test_has_a_subject() -> None:
    assert Path("tests/topology") not in TEST_FOLDERS, "move the test into one of the folders below"


def test_no_folder_has_more_than_60_modules() -> None:
    sizes = Counter(str(path.parent) for path in MODULES)
    assert {folder: size for folder, size in sizes.items() if size > 60} == {}, "split the folder by subject"


def test_no_helper_lies_among_tests() -> None:
    helpers = [path for path in MODULES if not path.name.startswith(("test_", "conftest", "__"))]
    assert [str(path) for path in helpers if path.parent in TEST_FOLDERS] == [], "move it to the folder helpers"


def test_a_stand_in_for_directors_says_what_it_is() -> None:
    vague = re.compile(r"^class (Director|Site|Bed)\b", re.MULTILINE)
    found = [str(path) for path in MODULES if vague.search((ROOT / path).read_text())]
    assert found == [], "use a helper from docs/development/testing.md, or give the class a more exact name"

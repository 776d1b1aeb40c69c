"""The list of the tests that are gone since a release."""

from tests.releases import git
from tests.removed import removed_tests


def test_an_overwritten_test_is_listed_but_not_a_moved_one(tmp_path):
    tests = tmp_path / "tests"
    tests.mkdir()
    (tests / "test_a.py").write_text("async def test_lost(): ...\ndef test_moved(): ...\ndef test_same(): ...\n")
    (tests / "test_b.py").write_text("def test_same(): ...\n")
    git("init", cwd=tmp_path)
    git("add", ".", cwd=tmp_path)
    release = git("write-tree", cwd=tmp_path).stdout.decode().strip()
    assert removed_tests(release, tmp_path) == []

    (tests / "test_a.py").write_text("def test_new(): ...\n")
    (tests / "test_c.py").write_text("def test_moved(): ...\n")
    assert removed_tests(release, tmp_path) == ["tests/test_a.py::test_lost", "tests/test_a.py::test_same"]

"""The public names of each release still exist, with their parameters, members and constant values.

If a test fails, docs/development/releasing.md says under "Released versions" what to add to `pyvrrp/released`.
"""

import lzma
import sys
from functools import cache
from pathlib import Path
from types import ModuleType

import pytest

from tests.releases import RELEASES, VERSIONS
from tests.unit.released.helpers import names

HERE = Path(__file__).parent
EARLY = ["8a9fe8d", "287b4ef", "d37dff1", "1cddff1", "b85d49cd", "9b3d5c53"]
"""The builds whose internal names were changed before any test compared them, from the oldest."""
ORDER = list(VERSIONS)
KNOWN = [
    (commit, f"pyvrrp.{module}:{name.strip('.')}")
    for line in (HERE / "early_breaks.txt").read_text().splitlines()
    if not line.startswith("#")
    for commit, module, *found in [line.split()]
    for name in found
]
CONTRADICTED = {("3e632a49", "pyvrrp.observe.summary:Sentence")}
"""The tuple had six fields there, and has eight in 0.2.0. It can unpack to only one number of values."""
KNOWN_LIMIT = 1164
"""Lower this number, and never raise it."""


@cache
def promises():
    """Each line of the descriptions, and the last release that has it. Of a constant, only the last value counts."""
    found = {}
    for commit in ORDER:
        for line in lzma.decompress((HERE / commit / "names.txt.xz").read_bytes()).decode().splitlines():
            path, kind, *_ = line.split()
            found[path if kind == "constant" else line] = line, commit
    return list(found.values())


@cache
def breaks(commit):
    """The broken names whose description this release was the last to have, and how each is broken."""
    found = ((line, names.find_break(line)) for line, last in promises() if last == commit)
    return {line.split()[0]: f"{how}: {line}" for line, how in found if how}


@pytest.mark.slow
@pytest.mark.parametrize("commit", ORDER)
def test_no_released_name_is_broken(commit):
    known = {name for release, name in (*KNOWN, *CONTRADICTED) if release == commit}
    new = [text for name, text in breaks(commit).items() if name not in known]
    assert not new, "\n".join(["these released names are broken:", *new])


def test_each_release_is_compared():
    assert sorted(ORDER) == RELEASES


@pytest.mark.slow
def test_the_list_of_early_breaks_only_shrinks():
    repaired = [name for commit, name in KNOWN if name not in breaks(commit)]
    assert repaired == [], "remove these from early_breaks.txt"
    assert {commit for commit, _ in KNOWN} <= {*EARLY}
    assert len(KNOWN) <= KNOWN_LIMIT


BEFORE = """
from abc import ABC, abstractmethod
from enum import Enum
from typing import NamedTuple
LIMIT = 5
def send(packet, count=1, *, wait=False): ...
async def receive(): ...
class Color(Enum):
    RED = "red"
class Pair(NamedTuple):
    left: int
    right: int = 0
class Link(ABC):
    def __init__(self, name):
        self.mtu = 0
    @abstractmethod
    def open(self): ...
    def close(self): ...
    @property
    def index(self): ...
"""


@pytest.mark.parametrize(
    ("old", "new", "expected"),
    [
        ("LIMIT = 5", "MAXIMUM = 5", {"LIMIT": "missing"}),
        ("LIMIT = 5", "LIMIT = 6", {"LIMIT": "value"}),
        ("count=1", "number=1", {"send": "parameters"}),
        ("count=1", "count", {"send": "parameters"}),
        ("count=1", "ttl=0, count=1", {"send": "parameters"}),
        ("count=1, *", "*, count=1", {"send": "parameters"}),
        ("packet,", "packet, /,", {"send": "parameters"}),
        (", *, wait=False", "", {"send": "parameters"}),
        ("wait=False", "wait=False, ttl", {"send": "parameters"}),
        ("count=1, *, wait=False", "count=2, wait=False, ttl=0", {}),
        ("async def", "def", {"receive": "kind"}),
        ('RED = "red"', 'BLUE = "red"', {"Color.RED": "missing"}),
        ('"red"', '"Red"', {"Color.RED": "value"}),
        ("right: int = 0", "right: int = 0\n    middle: int = 0", {"Pair": "length"}),
        ("self, name", "self, device", {"Link": "parameters"}),
        ("self.mtu", "self._mtu", {"Link.mtu": "missing"}),
        ("def close(self)", "def close(self, why)", {"Link.close": "parameters"}),
        ("    def close", "    @abstractmethod\n    def close", {"Link": "abstract"}),
        ("    def close", "    @property\n    def close", {"Link.close": "kind"}),
        ("    @property\n", "", {"Link.index": "kind"}),
    ],
)
def test_each_kind_of_break_is_found(old, new, expected, tmp_path, monkeypatch):
    def install(name, text):
        module = ModuleType(name)
        module.__file__ = tmp_path / name
        module.__file__.write_text(text)
        monkeypatch.setitem(sys.modules, name, module)
        exec(text, vars(module))
        return module

    before = install(f"pyvrrp.before_{tmp_path.name}", BEFORE)
    after = install(f"pyvrrp.after_{tmp_path.name}", BEFORE.replace(old, new))
    public = names.bound_names(names.source(before.__name__).body)
    lines = [line for name in public for line in names.describe(before, name)]
    found = {line.split()[0]: how for line in lines if (how := names.find_break(f"{after.__name__}:{line}"))}
    assert found == expected

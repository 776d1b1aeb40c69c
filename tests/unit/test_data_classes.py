"""The fast decorators give the same classes as the standard one, and mypy keeps frozen ones frozen."""

import pickle
import subprocess
import sys
from dataclasses import dataclass, field, replace
from pathlib import Path

import pytest

from pyvrrp.data_classes import frozen, mutable

ROOT = Path(__file__).parents[2]


def shapes(decorate):
    @decorate
    class Empty:
        pass

    @decorate
    class One:
        first: int

    @decorate
    class Three(One):
        second: str = "a"
        secret: str = field(default="", compare=False, repr=False)

    return [Empty(), Empty(), One(1), One(1), One(2), Three(1), Three(1, "b"), Three(1, secret="x"), (1,), None]


@pytest.mark.parametrize(("ours", "options"), [(frozen, {"frozen": True}), (mutable, {})])
def test_equality_and_repr_are_those_of_dataclass(ours, options):
    found, expected = shapes(ours), shapes(dataclass(slots=True, **options))
    assert list(map(repr, found)) == list(map(repr, expected))
    assert [a == b for a in found for b in found] == [a == b for a in expected for b in expected]


def test_the_hash_is_that_of_dataclass():
    assert list(map(hash, shapes(frozen))) == list(map(hash, shapes(dataclass(frozen=True, slots=True))))


def test_a_mutable_object_has_a_hash_only_without_equality():
    with pytest.raises(TypeError, match="unhashable"):
        hash(shapes(mutable)[0])
    assert len(set(shapes(mutable(eq=False))[:2])) == 2


@frozen(kw_only=True)
class Server:
    name: str
    weight: int = 1

    def __repr__(self):
        return self.name


def test_it_is_a_real_dataclass_with_slots_that_keeps_its_own_methods():
    server = Server(name="web")
    assert replace(server, weight=2).weight == 2
    assert pickle.loads(pickle.dumps(server)) == server
    assert repr(server) == "web"
    assert not hasattr(server, "__dict__")
    with pytest.raises(TypeError, match="positional"):
        Server("web")


ASSIGNMENTS = """from pyvrrp.data_classes import frozen, mutable
@frozen
class Plain:
    value: int
@frozen(kw_only=True)
class Named:
    value: int
@mutable
class Counter:
    value: int
Plain(1).value = 2
Named(value=1).value = 2
Counter(1).value = 2
"""


@pytest.mark.slow
def test_mypy_refuses_an_assignment_to_a_frozen_object(tmp_path):
    command = [sys.executable, "-m", "mypy", "--config-file=", f"--cache-dir={tmp_path}", "-c", ASSIGNMENTS]
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True)
    assert [line for line in done.stdout.splitlines() if "error:" in line] == [
        '<string>:11: error: Property "value" defined in "Plain" is read-only  [misc]',
        '<string>:12: error: Property "value" defined in "Named" is read-only  [misc]',
    ]

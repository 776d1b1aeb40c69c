"""Weights and faults of all kinds of trackers, with a pair of directors."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.interop.conftest import Pair
from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root

GLOBAL = "global_defs {\n    enable_script_security\n    script_user root\n}\n"


class Thing:
    """Something to track that a test can let fail. At first it works."""

    def __init__(self, kind: str, lab: Lab, directory: Path) -> None:
        self._lab = lab
        self._file = directory / "thing"
        self._file.write_text("0")
        self.ill: str = "" if kind != "track_file" else "1"
        self.kind = kind

    @property
    def conf(self) -> str:
        match self.kind:
            case "track_script":
                return f'vrrp_script thing {{\n    script "/usr/bin/test -e {self._file}"\n    interval 1\n}}\n'
            case "track_file":
                return f"track_file thing {{\n    file {self._file}\n}}\n"
        return ""

    @property
    def name(self) -> str:
        return "eth1" if self.kind == "track_interface" else "thing"

    def set(self, well: bool) -> None:
        if self.kind == "track_interface":
            self._lab.set_cable("d1", 1, up=well)
        elif self.kind == "track_file":
            self._file.write_text("0" if well else self.ill)
        elif well:
            self._file.touch()
        else:
            self._file.unlink()


KINDS = ["track_interface", "track_script", "track_file"]


@pytest.fixture(params=KINDS)
def thing(request: pytest.FixtureRequest, lab: Lab, tmp_path: Path) -> Thing:
    return Thing(request.param, lab, tmp_path)


segments = pytest.mark.parametrize("lab", [{"segments": 2}], indirect=True)


def instance_that_tracks(thing: Thing, options: str, name: str = "VI_1", vrid: int = 51) -> str:
    more = f"{thing.kind} {{\n        {thing.name} {options}\n    }}"
    return instance(name, vrid=vrid, vips=(f"192.0.2.{vrid + 49}/24",), priority=150, more=more)


@segments
def test_a_fault_causes_a_failover_until_it_ends(lab: Lab, pair: Pair, thing: Thing) -> None:
    lab.start("d1", pair.d1, GLOBAL, thing.conf, instance_that_tracks(thing, "weight 0"))
    lab.start("d2", pair.d2, instance(priority=100))
    lab.until_backup("d2")
    lab.until_master("d1")
    thing.set(False)
    lab.until_master("d2")
    thing.set(True)
    lab.until_master("d1")


# The priorities while the thing works, and after it has failed. The number in a file is multiplied by the weight.
WEIGHTS = {
    "weight -80": (150, 70),
    "weight 60": (210, 150),
    "weight 80 reverse": (70, 150),
    "weight -60 reverse": (150, 210),
}
WEIGHTS_OF_FILES = {
    "weight -80": (150, 70),
    "weight 60": (150, 210),
    "weight 80 reverse": (150, 70),
    "weight -60 reverse": (150, 210),
}


@segments
def test_weights_change_the_priority(lab: Lab, program: str, thing: Thing) -> None:
    """An instance for each weight. That of the first one has a backup, which takes over from the lower priority."""
    weights = WEIGHTS_OF_FILES if thing.kind == "track_file" else WEIGHTS
    names = {vrid: f"V{vrid}" for vrid in range(51, 51 + len(weights))}
    tracking = (
        instance_that_tracks(thing, options, name, vrid)
        for (vrid, name), options in zip(names.items(), weights, strict=True)
    )
    lab.start("d2", OURS, instance("V51", priority=100))
    lab.start("d1", program, GLOBAL, thing.conf, *tracking)

    def priorities() -> list[int]:
        """The last ones on the wire."""
        return [sent[-1].priority if (sent := lab.tap.adverts(vrid)) else 0 for vrid in names]

    well, ill = map(list, zip(*weights.values(), strict=True))
    ill[0] = 100
    for state, wanted in ((True, well), (False, ill), (True, well)):
        thing.set(state)
        lab.until(lambda wanted=wanted: priorities() == wanted, what=f"priorities {wanted}")  # type: ignore[misc]


def priority(lab: Lab) -> int:
    adverts = [advert.priority for advert in lab.adverts("d1") if advert.priority]
    return adverts[-1] if adverts else 0


def test_the_number_in_a_file(lab: Lab, program: str, tmp_path: Path) -> None:
    file = tmp_path / "number"
    file.write_text("0")
    block = f"track_file number {{\n    file {file}\n    weight 2\n}}\n"
    lab.start("d1", program, block, instance(priority=120, more="track_file {\n        number\n    }"))
    lab.until_master("d1")
    for number, wanted in (("2", 124), ("-3", 114), ("0x10", 152), ("200", 254)):
        file.write_text(number)
        lab.until(lambda wanted=wanted: priority(lab) == wanted, what=f"priority {wanted}")  # type: ignore[misc]
    file.write_text("-200")
    lab.until(lambda: lab.holders() == [], what="a fault")


def test_a_tracker_of_a_sync_group_moves_both_members(lab: Lab, program: str, tmp_path: Path) -> None:
    file = tmp_path / "number"
    file.write_text("0")
    block = f"track_file number {{\n    file {file}\n}}\n"
    members = instance("A", priority=120) + instance("B", priority=130, vrid=52, vips=("192.0.2.101/24",))
    group = (
        "vrrp_sync_group G {\n    group {\n        A\n        B\n    }\n    track_file {\n        number\n    }\n}\n"
    )
    lab.start("d1", program, block, members, group)
    lab.until_master("d1")
    file.write_text("-20")

    def seen() -> set[tuple[int, int]]:
        return {(advert.vrid, advert.priority) for advert in lab.adverts("d1")}

    lab.until(lambda: {(51, 100), (52, 110)} <= seen(), what="both moved")

"""Recordings of earlier releases can be read completely, and this release makes the same decisions.

`recordings` has recordings of running daemons, compressed with xz. Add some of each release.
"""

import json
import lzma
import re
from dataclasses import MISSING, fields, is_dataclass, replace
from pathlib import Path

import pytest

from pyvrrp import __version__
from pyvrrp.core.vrrp.rules import ElectionRules
from pyvrrp.record.object_json import recorded_class
from pyvrrp.record.release_rules import rules_of
from pyvrrp.record.stored_names import CLASSES, FIELDS
from pyvrrp.tools.replay.recording import Recording
from pyvrrp.tools.replay.replay import replay
from tests.releases import LAST_RELEASE
from tests.unit.released.helpers.attributes import attributes, classes

HERE = Path(__file__).parent
RECORDINGS = sorted((HERE / "recordings").iterdir())
PRESENT = classes()
NOT_RECORDED = (HERE / "not_recorded.txt").read_text().split()
"""The lists of the first builds also have classes that no recording holds, or that `format_1` translates. Add none."""


def present(name):
    """The present name of a class."""
    return CLASSES.get(name, name)


RELEASED = sorted(
    {
        (name, tuple(attributes))
        for listing in HERE.glob("*/attributes.json")
        for name, attributes in json.loads(listing.read_text()).items()
        if name not in NOT_RECORDED
    },
    key=str,
)
"""The fields of each class that a recording may hold, as each release had them."""

CHANGED = {("backup-ah", 9), ("backup-hmac", 41), ("session", 187), ("routing", 17), ("track-gateway-585b7c90", 118)}
"""Recordings, and the numbers of their events, with a decision that later releases have corrected.

A master that took over because no advertisements of the sender arrived now advertises once before it becomes backup, so
that the sender announces its addresses again. The last packets of a BFD session no longer come all at once. After
an address was removed, routes with no_track are added again too, because the kernel has dropped them. With
track_gateway, a master no longer announces its addresses after a silence of the router in which it had no rival.
"""


@pytest.mark.slow
@pytest.mark.parametrize("path", RECORDINGS, ids=lambda path: path.stem)
def test_a_recording_replays_with_the_same_decisions(path):
    with lzma.open(path) as lines:
        recording = Recording(lines)
        decisions = list(replay(recording))
    name = path.name.partition(".")[0]
    different = [decision for decision in decisions if decision.difference and (name, decision.number) not in CHANGED]
    assert [f"event {decision.number}, {decision.event}: {decision.difference}" for decision in different] == []
    assert recording.end
    assert any(decision.matters for decision in decisions)


DEPENDS_ON_RULE = {
    "failover-13c19c9f": (
        "min_successor_wait",
        "keeps_successor_deadline",
        "repeats_priority_zero",
        "drops_hmac_duplicates",
    ),
    "pause-13c19c9f": ("listens_after_pause",),
    "late-port-13c19c9f": ("skips_hold_time",),
    "gap-13c19c9f": ("skips_hold_time",),
    "displaced-13c19c9f": ("answers_returning_master",),
    "split-brain-3d7c0cbd": ("reclaims_after_split_brain",),
    "backoff-3d7c0cbd": ("skips_backoff_after_yielding",),
    "late-timer-d224d33a": ("skips_listening_after_takeover",),
}
"""Recordings, and the election rules that decide something in them."""
RULE_CASES = [(name, rule) for name, rules in DEPENDS_ON_RULE.items() for rule in rules]


def test_each_election_rule_has_a_recording():
    assert {rule for _, rule in RULE_CASES} == {field.name for field in fields(ElectionRules)}


@pytest.mark.parametrize(("name", "rule"), RULE_CASES)
def test_a_replay_with_a_wrong_rule_finds_a_difference(name, rule, monkeypatch):
    def wrong_rules(release):
        rules = rules_of(release)
        return replace(rules, **{rule: not getattr(rules, rule)})

    monkeypatch.setattr("pyvrrp.record.vrrp.rules_of", wrong_rules)
    with lzma.open(HERE / "recordings" / f"{name}.vrrp.xz") as lines:
        assert any(decision.difference for decision in replay(Recording(lines)))


@pytest.mark.parametrize("release", [__version__, "0.15.0", "1.0.0rc1"])
def test_this_release_and_later_ones_have_the_default_rules(release):
    assert rules_of(release) == ElectionRules()


@pytest.mark.parametrize(("name", "old"), RELEASED, ids=[name for name, _ in RELEASED])
def test_each_attribute_of_a_recording_has_a_place(name, old):
    """If this fails, add a row to `pyvrrp/record/stored_names.py`."""
    cls = recorded_class(name)
    assert present(name) in PRESENT, "`helpers.attributes` must find this class, or the next release will not list it"
    now = attributes(cls)
    if issubclass(cls, tuple):
        assert len(cls._fields) - len(cls._field_defaults) <= len(old) <= len(now), (
            "add fields at the end, with defaults"
        )
        return
    renamed = FIELDS.get(present(name), {})
    here = [renamed.get(item, item) for item in old]
    lost = [item for item in here if item is not None and item not in now]
    assert lost == [], f"add {lost} to the attributes of {cls}: the new name, or nothing"
    if is_dataclass(cls):
        new = {
            field.name for field in fields(cls) if (field.default, field.default_factory) == (MISSING, MISSING)
        } - set(here)
        assert not new, f"give {sorted(new)} of {cls} default values"


@pytest.mark.slow
@pytest.mark.parametrize("path", RECORDINGS, ids=lambda path: path.stem)
def test_each_class_in_a_recording_is_guarded(path):
    text = lzma.decompress(path.read_bytes()).decode()
    if json.loads(text.partition("\n")[0])["pyvrrp_recording"] > 1:
        names = set(re.findall(r'"~\w*":"((?:core|model|wire)\.[\w.]+)"', text))
        assert names
        assert {recorded_class(name) for name in names} <= {recorded_class(name) for name, _ in RELEASED}


def test_each_stored_name_leads_to_a_class():
    assert all(isinstance(recorded_class(name), type) for name in (*CLASSES, *FIELDS))


def test_the_last_release_has_its_classes_and_recordings():
    assert (HERE / LAST_RELEASE / "attributes.json").exists()
    assert len([path for path in RECORDINGS if LAST_RELEASE in path.name]) >= 3

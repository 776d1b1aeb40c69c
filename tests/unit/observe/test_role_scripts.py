"""A writer VIP and a reader VIP page nobody while both serve, but a real failure on a master stays critical."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.observe.summary import summarize
from pyvrrp.observe.verdicts import Verdict, worst_verdict
from pyvrrp.time_units import SECOND
from tests.unit.observe.helpers.example_status import NOW, OTHER, READY
from tests.unit.observe.helpers.samples import ABSENT, ADDRESS, ALONE, HEARD, metrics_text, of

READER_VIP = replace(ADDRESS, address="192.0.2.11/24")
TEMPLATE = {"primary": 5, "replica": 10, "alive": 0}


def scripts(weights: dict[str, int], failing: str) -> tuple[InstanceTracker, ...]:
    return tuple(
        InstanceTracker(kind="track_script", name=name, weight=weight, failure="fails" if name in failing else "")
        for name, weight in weights.items()
    )


def writer(failing: str) -> InstanceSnapshot:
    instance = replace(ALONE, name="writer", trackers=scripts({"primary": 0}, failing))
    if "primary" not in failing:
        return instance
    faults = ("tracked script failed: primary",)
    return replace(instance, state="FAULT", addresses=ABSENT, faults=faults, master_expires=NOW + SECOND)


def reader(weights: dict[str, int], failing: str) -> InstanceSnapshot:
    return replace(ALONE, name="reader", addresses=(READER_VIP,), trackers=scripts(weights, failing))


CASES = {
    "on the replica": (TEMPLATE, "primary", False),
    "fallen back to the primary": (TEMPLATE, "replica", False),
    "the weights prefer the replica": ({"primary": 5, "replica": 10}, "primary", False),
    "the weights prefer the primary": ({"primary": 10, "replica": 5}, "primary", True),
    "no script succeeds": ({"primary": 5, "replica": 10}, "primary replica", True),
    "only the role script succeeds": ({"primary": 20, "nginx": 10}, "nginx", True),
    "no script is shared with the writer": ({"nginx": 10, "alive": 0}, "nginx", True),
}


@pytest.mark.parametrize(("weights", "failing", "pages"), CASES.values(), ids=CASES)
def test_the_master_of_the_reader(weights: dict[str, int], failing: str, pages: bool) -> None:
    status = of(writer(failing), reader(weights, failing))
    assert worst_verdict(summarize(status)) is (Verdict.CRITICAL if pages else Verdict.WARNING)
    assert (b"pyvrrp_vrrp_tracker_failure_harmless" not in metrics_text(status, openmetrics=False)) is pages


@pytest.mark.parametrize(("weights", "failing", "pages"), CASES.values(), ids=CASES)
def test_a_connected_backup_has_the_same_view(weights: dict[str, int], failing: str, pages: bool) -> None:
    failed = tuple(reader(weights, failing).failed_trackers)
    theirs = replace(READY, name="reader", state="MASTER", addresses=(READER_VIP.ip,), failed_trackers=failed)
    backup = replace(reader(weights, ""), **HEARD | {"addresses": (replace(READER_VIP, present=False),)})
    status = of(writer(""), backup, other_directors=(replace(OTHER, instances=(theirs,)),))
    assert (worst_verdict(summarize(status)) is Verdict.CRITICAL) is pages


def test_a_failed_process_beside_a_role_script_is_critical() -> None:
    instance = reader(TEMPLATE, "primary")
    proxy = InstanceTracker(kind="track_process", name="proxy", weight=3, failure="does not run")
    status = of(writer("primary"), replace(instance, trackers=(*instance.trackers, proxy)))
    assert worst_verdict(summarize(status)) is Verdict.CRITICAL


def test_the_words_on_a_replica_and_after_a_fallback() -> None:
    on_replica = summarize(of(writer("primary"), reader(TEMPLATE, "primary")))
    assert [sentence.text for sentence in on_replica] == [
        "This machine cannot have 192.0.2.10: its track_script primary fails.",
        "This machine has 192.0.2.11.",
    ]
    fallback, _ = summarize(of(writer(""), reader(TEMPLATE, "replica")))
    assert fallback.text.startswith("This machine has 192.0.2.11, although track_script replica fails. ")
    assert fallback.can_be_meant

"""The election keeps the properties in `scores.Property`, in generated histories of faults."""

from __future__ import annotations

import shlex
import subprocess
from collections.abc import Iterable
from dataclasses import replace
from pathlib import Path

import pytest

from pyvrrp.core.vrrp.rules import DEFAULT_RULES, ElectionRules
from pyvrrp.record.release_rules import rules_of
from tests.property.pools.__main__ import compare, last_release, replay_command
from tests.property.pools.helpers.fault_histories import SITES, Generator, History
from tests.property.pools.helpers.scores import Property, Run

pytestmark = pytest.mark.slow

SEED = 0


def find_failure(histories: Iterable[History], rules: ElectionRules, wanted: Property) -> History | None:
    failures = (each for each in histories if wanted in Run(each, rules).broken_properties())
    return next(failures, None)


@pytest.mark.parametrize("site", SITES)
def test_the_election_has_its_properties(site: str) -> None:
    failures = [
        f"broken property: {broken}\n    {replay_command(history)}"
        for history in Generator(site, SEED).standard()
        for broken in Run(history).broken_properties()
    ]
    if failures:
        pytest.fail("\n".join(failures), pytrace=False)


def test_the_rules_of_0_8_displace_a_serving_director() -> None:
    histories = Generator("pair", SEED).single_faults()
    assert find_failure(histories, rules_of("0.8.0"), Property.NOT_DISPLACED)


@pytest.mark.parametrize("site", ["pair", "three", "group"])
def test_a_master_that_yields_for_good_in_a_split_brain_is_found(site: str) -> None:
    rules = replace(DEFAULT_RULES, reclaims_after_split_brain=False)
    assert find_failure(Generator(site, SEED).in_a_split_brain(), rules, Property.SERVER_FAILURE)


def test_a_backoff_after_a_gap_is_found() -> None:
    rules = replace(DEFAULT_RULES, skips_backoff_after_yielding=False)
    assert find_failure(Generator("pair-preempt", SEED).after_a_gap(), rules, Property.SHORT_OUTAGE)


def test_the_printed_command_replays_a_failure() -> None:
    rules = rules_of("0.9.0")
    history = find_failure(Generator("pair", SEED).in_a_split_brain(), rules, Property.SERVER_FAILURE)
    timeline: list[str] = []
    Run(history, rules, timeline.append)
    command = shlex.split(replay_command(history, "0.9.0"))
    result = subprocess.run(command, cwd=Path(__file__).parents[3], capture_output=True, text=True, check=False)
    assert result.returncode == 1
    assert "client the outage begins" in result.stdout
    assert result.stdout.splitlines()[: len(timeline)] == timeline
    assert result.stdout.endswith(f"broken property: {Property.SERVER_FAILURE}\n")


def test_the_comparison_counts_better_and_worse_histories(capsys: pytest.CaptureFixture[str]) -> None:
    equal = "pair 1, power a at 0 for 5"
    better = "pair 1, firewall b at 0 for inf, refusal a at 20 for 25"
    worse = "pair 1, mute a at 0 for 45, refusal a at 20 for 30, power a at 70 for inf"
    compare([History.parse(text) for text in (equal, better, better, worse)], "0.9.0")
    lines = capsys.readouterr().out.splitlines()
    assert lines[0] == "4 histories: 2 better and 1 worse than with 0.9.0"
    assert lines[-1].endswith(f"replay '{worse}'")


def test_the_changelog_names_the_release_to_compare_with() -> None:
    assert [int(number) for number in last_release().split(".")] >= [0, 9, 0]

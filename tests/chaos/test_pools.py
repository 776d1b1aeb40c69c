"""doctor agrees with the clients of generated pools."""

from __future__ import annotations

import shutil
import subprocess
import sys

import pytest

from tests.chaos.pools.examples import EXAMPLES
from tests.chaos.pools.guest import ROOT
from tests.chaos.pools.setups import CHOICES, RULES, VARIANTS, Setup
from tests.chaos.pools.steps import commands, generate

SEEDS = (104, 107, 109)
"""NAT, source NAT and DR. A setup takes about 12 s of CPU time."""
FOUND = ("method=tun firewall=stateful rp_filter=1 rules=ban without=server:rp-filter",)
"""Setups in which doctor was once wrong."""
SETUPS = [generate(seed) for seed in range(100, 300)]


@pytest.mark.root
@pytest.mark.timeout(1800)
@pytest.mark.skipif(not shutil.which("linux.uml"), reason="needs linux.uml (Debian's package user-mode-linux)")
@pytest.mark.parametrize(
    "setups",
    [
        pytest.param([*FOUND], id="known"),
        pytest.param([*EXAMPLES], id="examples", marks=pytest.mark.release),
        pytest.param([str(generate(seed)) for seed in SEEDS], id="generated", marks=pytest.mark.release),
    ],
)
def test_doctor_agrees_with_clients(setups: list[str]) -> None:
    command = [sys.executable, "-m", "tests.chaos.pools", "--jobs=1", *setups]  # a busy machine starves more daemons
    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    assert f"\n{len(setups)} setups: " in done.stdout


def test_a_long_run_has_every_value() -> None:
    for name, values in CHOICES.items():
        assert {getattr(setup, name) for setup in SETUPS} == set(values)
    assert {setup.rules for setup in SETUPS if setup.without == Setup.without} == set(RULES)
    for method, variants in VARIANTS.items():
        assert {setup.variant for setup in SETUPS if setup.method == method} == set(variants)


def test_the_printed_words_repeat_a_setup() -> None:
    assert [Setup.parse(str(setup).split()) for setup in SETUPS] == SETUPS


def test_only_one_machine_lacks_the_step() -> None:
    setup = Setup(without="backup:forwarding")
    missing = set(commands(setup, "master")) - set(commands(setup, "backup"))
    assert missing == {"sysctl net.ipv4.conf.all.forwarding=1"}

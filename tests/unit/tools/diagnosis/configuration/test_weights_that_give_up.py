"""The weight of a check does not matter if the check stops the daemon."""

from __future__ import annotations

import pytest

from pyvrrp.config import load
from pyvrrp.tools.compare.compare import compare
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.configuration.failover import useless_weights
from tests.unit.config.helpers.files import source
from tests.unit.tools.diagnosis.helpers.hosts import web

REACTIONS = [
    ("systemctl stop keepalived", False),
    ("kill -15 $(cat /run/keepalived.pid)", False),
    ("sleep 5; systemctl stop keepalived", True),  # its timeout ends it before
    ("logger down", True),
]


def director(reaction: str, lines: str, tracked: str = "") -> Case:
    conf = "vrrp_script chk {\nscript /check\ninterval 2\nweight -5\n}\n"
    expanded = source(conf + web(more=f"{lines}\ntrack_script {{\nchk\n}}\n{tracked}"))
    script = f"#!/bin/sh\nif ! pidof mysqld; then\n{reaction}\nexit 1\nfi\n"
    return Case(expanded.name, load(expanded), source=expanded, programs=Programs(read={"/check": script}.get))


@pytest.mark.parametrize(("reaction", "is_problem"), REACTIONS)
def test_with_nopreempt(reaction: str, is_problem: bool) -> None:
    assert bool(list(useless_weights(director(reaction, "nopreempt")))) is is_problem


def test_another_weight_is_still_reported() -> None:
    case = director("systemctl stop keepalived", "nopreempt", "track_interface {\neth1 weight -20\n}")
    assert [found.message for found in useless_weights(case)] == [
        "the weight of eth1 causes no failover with nopreempt"
    ]


@pytest.mark.parametrize(("reaction", "is_problem"), REACTIONS)
def test_in_the_comparison_of_two_files(reaction: str, is_problem: bool) -> None:
    found = compare(director(reaction, "priority 100"), director(reaction, "priority 90"))
    assert any("too small" in problem.effect for problem in found) is is_problem

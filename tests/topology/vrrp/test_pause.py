"""A paused virtual machine, with the files of `pyvrrp init`. `python -m tests.faults.gaps` runs more faults."""

from __future__ import annotations

import os
from contextlib import closing, suppress

import pytest

from tests.faults.gaps import Fault, measure
from tests.faults.sites import KINDS, FaultSite

pytestmark = pytest.mark.root


def pause_each(site: FaultSite) -> None:
    with suppress(PermissionError):  # a busy machine must not make the pause longer
        for pid in (*site.pids("d1", "vrrp"), *site.pids("d2", "vrrp")):
            os.sched_setscheduler(pid, os.SCHED_RR, os.sched_param(10))  # noqa: TID251
    for name in site.hosts:
        site.pause(name, 2)
        site.wait(2)  # otherwise, the backup would see one gap of twice the length


@pytest.mark.parametrize("kind", [pytest.param("plain", marks=pytest.mark.release), "service"])
def test_a_pause_of_two_seconds_breaks_no_connection(kind: str) -> None:
    with closing(FaultSite(KINDS[kind])) as site:
        site.begin()
        outcome = measure(site, Fault("the master pauses, and then the backup", pause_each))
        assert outcome.takeovers == 0, site.describe()
        assert outcome.broken == 0
        assert outcome.silence > 1, "the clients must have noticed the pause"

"""The fixture `lab` protects the workers against stalls."""

import os
import subprocess

import pytest

from tests.topology.helpers.daemons import OURS
from tests.topology.helpers.lab import instance

pytestmark = pytest.mark.root


@pytest.mark.parametrize("is_protected", [True, pytest.param(False, marks=pytest.mark.normal_priority)])
def test_only_the_worker_gets_real_time_priority(lab, is_protected) -> None:
    is_permitted = subprocess.run(["chrt", "--rr", "50", "true"], capture_output=True).returncode == 0
    expected = os.SCHED_RR | os.SCHED_RESET_ON_FORK if is_protected and is_permitted else os.SCHED_OTHER
    lab.start("d1", OURS, instance())
    lab.until_master("d1")
    worker = lab.daemons["d1"].vrrp_worker()
    lab.until(lambda: os.sched_getscheduler(worker) == expected, lasting=0.3, what=f"its policy is {expected}")
    assert os.sched_getscheduler(lab.daemons["d1"].pid) == os.SCHED_OTHER

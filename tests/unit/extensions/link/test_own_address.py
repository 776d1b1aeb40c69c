"""A director never takes its own address for that of another director."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_address

import pytest

from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.extensions.link.helper_settings import make_settings
from pyvrrp.observe.codec import to_json_text
from pyvrrp.runtime.takeover_time import instances_in, without_masters
from tests.unit.observe.helpers.example_status import MASTER
from tests.unit.tools.simulate.helpers.stage import instance

OWN, OTHER = "192.0.2.1", "192.0.2.2"


@pytest.mark.parametrize(("state", "master", "expected"), [("MASTER", OWN, None), ("BACKUP", OTHER, OTHER)])
def test_after_a_crash_of_the_vrrp_worker(state: str, master: str, expected: str | None) -> None:
    last = replace(MASTER, state=state, source_address=OWN, master_address=master)
    snapshot, _ = without_masters(to_json_text(VrrpSnapshot(instances=(last,))).encode(), {last.name})
    config = instance(name=last.name, unicast_peer=(ip_address(OWN), ip_address(OTHER)))
    place = make_settings(config, False, (), instances_in(snapshot), ())
    assert place is not None
    assert (place.master_address, place.others) == (expected, (OTHER,))

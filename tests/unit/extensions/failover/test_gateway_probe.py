"""When a plain failover probes the new master. `tests/topology/failover/test_forwarding.py` has the probe itself."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.extensions.failover import gateway_probe
from tests.unit.extensions.failover.drain_timeout.helpers.supervisor import config
from tests.unit.observe.helpers.example_status import OTHER, READY


@pytest.mark.parametrize(
    ("ours", "reports", "is_in_doubt"),
    [
        pytest.param((), [], False, id="no gateway"),
        pytest.param((4,), [(4,)], False, id="the backup forwards"),
        pytest.param((4,), [], True, id="not connected"),
        pytest.param((4,), [None], True, id="no report yet"),
        pytest.param((4, 6), [(4,)], True, id="one version is missing"),
        pytest.param((4,), [(4,), ()], True, id="a third director"),
    ],
)
def test_only_a_report_removes_the_doubt(
    ours: tuple[int, ...], reports: list[tuple[int, ...] | None], is_in_doubt: bool, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(gateway_probe, "forwarded_versions", lambda _: ours)
    theirs = (replace(READY, addresses=("192.0.2.10",), forwards=report) for report in reports)
    others = [replace(OTHER, instances=(instance,)) for instance in theirs]
    assert gateway_probe.is_in_doubt(config(0).vrrp_instances, others) is is_in_doubt

"""A master keeps a tuned route while the successor of its crashed worker listens for another master."""

from __future__ import annotations

import pytest

from pyvrrp.kernel.saved_settings import read_saved
from pyvrrp.workers.vrrp.resource_record import SUFFIX
from tests.topology.helpers.daemons import OURS, crash
from tests.topology.helpers.lab import Lab, instance
from tests.topology.helpers.net import inside
from tests.topology.helpers.sample_routes import NET, VIA

pytestmark = pytest.mark.root


def test_the_route_stays_until_the_configured_one_replaces_it(lab: Lab) -> None:
    lab.start("d1", OURS, instance(priority=100, interval=1, more=f"virtual_routes {{\n{NET} {VIA}\n}}"))
    host, daemon = lab.hosts["d1"], lab.daemons["d1"]

    def is_as_configured() -> bool:
        return host.run("ip", "route", "show", NET).strip() == f"{NET} {VIA} proto keepalived"

    def saved_routes() -> int:
        with inside(host.namespace):
            return sum(NET in text for text in read_saved(SUFFIX).values())

    lab.until(is_as_configured, what="the master has the route")
    host.run_ip(f"route change {NET} {VIA} proto 18 initcwnd 20")
    lab.until(lambda: saved_routes() == 2, what="the worker has seen the change")
    crash(daemon.vrrp_worker())
    lab.until(is_as_configured, what="the new worker has replaced the route")
    assert "the last daemon had left it there" not in daemon.log()
    assert saved_routes() == 1

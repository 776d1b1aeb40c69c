"""A pool with `fail_open` is critical if neither its checks nor its clients get an answer."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from pyvrrp.observe.control import METRICS, read_status
from tests.kernel.helpers.traffic_bed import NAMES, TrafficBed, pool, virtual
from tests.topology.helpers.daemons import pyvrrp

pytestmark = [pytest.mark.uml, pytest.mark.root]

WRONG_CHECK = "TCP_CHECK {\n connect_port 81\n}"
OK, WARNING, CRITICAL = range(3)


@pytest.mark.parametrize(
    ("method", "protocol", "family"),
    [
        ("NAT", "UDP", "inet"),
        pytest.param("NAT", "TCP", "inet6", marks=pytest.mark.release),
        pytest.param("DR", "TCP", "inet", marks=pytest.mark.release),
        pytest.param("gre", "TCP", "inet6", marks=pytest.mark.release),
    ],
)
def test_only_answers_to_clients_keep_it_a_warning(tmp_path: Path, method: str, protocol: str, family: str) -> None:
    """The checks fail in the same way all the time. The refusals of dead servers count as packets to clients."""
    with closing(TrafficBed(tmp_path)) as bed:
        bed.hold_vip()
        bed.answer_through(method)
        servers = pool(method=method, family=family, more=WRONG_CHECK)
        daemon = bed.start(virtual(servers, method=method, family=family, protocol=protocol, more="fail_open"))
        bed.until(lambda: "fail_open uses 3 of 3" in daemon.log(), what="all checks fail")

        def is_silent_after_a_client() -> bool:
            if protocol == "UDP":
                bed.asked_by_udp(1, family)
            else:
                bed.ask(family)
            lvs = read_status(daemon.socket, part=METRICS).lvs
            assert lvs is not None
            return bool(lvs.metrics[0].no_server_answers)

        def plugin() -> int:
            return pyvrrp("status", "--plugin", "--timeout", "30s", "--socket", daemon.socket).returncode

        bed.until(lambda: not is_silent_after_a_client() and plugin() == WARNING, what="it only warns")
        for name in NAMES:
            bed.answers.die(name, family)
        bed.until(is_silent_after_a_client, what="the metric shows the outage")
        assert plugin() == CRITICAL

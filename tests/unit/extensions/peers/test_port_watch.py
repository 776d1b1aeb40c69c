"""When the ports of another director count as closed here."""

from __future__ import annotations

from pyvrrp.extensions.peers.port_watch import PortWatch
from pyvrrp.observe.others import ClosedPort

WEB, TLS = (
    ClosedPort(instance="web", address="192.0.2.100", protocol="tcp", port=port, program="haproxy", master="192.0.2.1")
    for port in (80, 443)
)


def test_a_port_must_be_closed_in_two_runs_because_its_program_may_be_restarting() -> None:
    changes: list[list[ClosedPort]] = []
    watch: PortWatch = PortWatch(lambda messages: None, lambda: changes.append(watch.closed))
    for found in ([WEB], [], [WEB], [TLS]):
        watch._report(found)
    assert changes == []
    for found in ([WEB, TLS], [WEB, TLS], [WEB, TLS], []):
        watch._report(found)
    assert changes == [[TLS], [WEB, TLS], []]

"""With `drain_timeout`: finds the services that a shutdown stops before their connections are drained.

The shipped unit is ordered after no proxy, because that order harms some setups (`_CONDITIONS`).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.extensions.failover.drain_timeout.groups import draining_groups
from pyvrrp.net import ADMIN_PORTS, Address
from pyvrrp.site.ports import services
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding, write_file
from pyvrrp.tools.diagnosis.services.local_services import find_services

if TYPE_CHECKING:
    from pyvrrp.kernel.sockets.listeners import Listener

_UNIT: Final = "pyvrrp.service"
_CONDITIONS: Final = (
    "run the command only if {} does not wait for the VIP at its start, or the boot hangs. Notify scripts that start,"
    " stop or reload it need `systemctl --no-block`, or they hang"
)


def stop_order(case: Case) -> Iterator[ConfigProblem]:
    instances = [instance for group in draining_groups(case.config) for instance in group.instances]
    if not instances or not (own := _own_unit(case)):
        return
    names = {instance.name for instance in instances}
    vips = {vip.address for instance in instances for vip in instance.addresses}
    known = (service for service in find_services(case) if any(i.name in names for i in service.instances))
    units, severity = _units((socket for service in known for socket in service.sockets), vips), Severity.WARNING
    if not units:  # nothing shows which of the programs on all addresses is for the clients
        others = (socket for socket in services(case.host.listeners) if socket.port not in ADMIN_PORTS)
        units, severity = _units(others, vips), Severity.NOTICE
    stopped_by_handover = {unit for group in case.config.groups_with(names) for unit in group.run_units}
    units -= {own, *stopped_by_handover}
    if not units or (order := case.host.unit_order(own)) is None:
        return
    for unit in sorted(units - order.stop_later):
        message = f"a shutdown stops {unit} before the drain has ended"
        effect = "its open connections break despite drain_timeout"
        if unit in order.start_later:
            hint = f"it starts after {own}, so the opposite order would be a cycle: first remove that order"
            yield finding("stop-order", message, effect, "", severity, hint)
        else:
            path = f"/etc/systemd/system/{own}.d/after-{unit.removesuffix('.service')}.conf"
            command = f"{write_file(path, '[Unit]', f'After={unit}')} && systemctl daemon-reload"
            yield finding("stop-order", message, effect, command, severity, _CONDITIONS.format(unit))


def _own_unit(case: Case) -> str:
    """The service that runs this configuration, or would run it; empty if there is none."""
    if case.status is not None:
        return next((daemon.unit for daemon in case.host.daemons if daemon.pid == case.status.daemon.pid), "")
    return _UNIT if _UNIT in case.host.unit_files else ""


def _units(sockets: Iterable[Listener], vips: Collection[Address]) -> set[str]:
    """The services with a TCP socket that clients of the VIPs can reach."""
    reachable = (socket for socket in sockets if socket.address.is_unspecified or socket.address in vips)
    return {owner.unit for socket in reachable if socket.protocol == "tcp" for owner in socket.owners if owner.unit}

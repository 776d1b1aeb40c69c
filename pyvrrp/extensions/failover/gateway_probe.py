"""Probes the new master of a gateway after a handover, and takes the VIPs back if it does not forward.

A backup may switch forwarding on only when it takes over, with `run_unit` or a script. A backup without
`keep_connections` reports nothing. In both cases, only a handover shows the truth. A healthy pair needs no second one.
"""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from contextlib import suppress
from functools import cache
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import KernelError
from pyvrrp.extensions.local_services.port_survey import Survey
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.observe.failover_report import DEFAULT_TIMEOUT
from pyvrrp.site.gateways import GatewayLikelihood, forwarded_versions, read_forwarding, read_gateways
from pyvrrp.time_units import seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.failover.way_back import Failure
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.others import OtherDirector

_SHORT_WAIT_SECONDS: Final = 2.0
"""How long a new master gets if nothing is going to switch forwarding on. Clients wait too."""
_REPORT_SECONDS: Final = 8.0
"""How long the directors may need to connect again after the handover."""


def is_in_doubt(instances: Sequence[VrrpInstance], others: Sequence[OtherDirector]) -> bool:
    """Whether this director forwards an IP version that its successor is not known to forward."""
    read = cache(LinuxSysctls().read)
    addresses = {instance.name: [str(vip.address) for vip in instance.addresses] for instance in instances}
    reports = [other.counterparts(addresses) for other in others]
    for instance in instances:
        ours = set(forwarded_versions(read_forwarding(instance, read)))
        backups = [report[instance.name] for report in reports if instance.name in report]
        if ours and not (backups and all(ours.issubset(backup.forwards or ()) for backup in backups)):
            return True
    return False


class GatewayProbe:
    def __init__(self, daemon: Daemon, name: str, instances: Sequence[VrrpInstance], survey: Survey | None) -> None:
        """Without a `survey`, only a report of the new master counts."""
        from pyvrrp.extensions.failover.forwarding import ForwardingTest  # they would slow each plain failover down
        from pyvrrp.extensions.failover.new_master import NewMaster

        self._daemon, self._name, self._instances, self._survey = daemon, name, instances, survey
        self._test = ForwardingTest(daemon.running.config, instances, () if survey is None else survey.vips)
        self._master = NewMaster(daemon.services.link, instances)
        names = {instance.name for instance in instances}
        self._before = [state for state in daemon.running.workers.instances() if state.name in names]

    @classmethod
    async def prepare(
        cls, daemon: Daemon, name: str, instances: Sequence[VrrpInstance], survey: Survey | None = None
    ) -> GatewayProbe | None:
        """Call this before the handover. Returns None unless this director is the master of a gateway, and in doubt.

        `survey`: that of the instances, if the caller has one.
        """
        config, link = daemon.running.config, daemon.services.link
        if not is_in_doubt(instances, () if link is None else link.other_directors):
            return None
        if read_gateways(config, tracked_ports=())[instances[0].name] is not GatewayLikelihood.YES:
            return None
        from pyvrrp.extensions.failover.forwarding import known_tracked_ports

        if survey is None:
            with suppress(OSError, KernelError):
                survey = await Survey.find(config, instances, [], is_test=False)
        probe = cls(daemon, name, instances, survey)
        # A new master may need much longer to reach its provider.
        await probe._test.ask_before(known_tracked_ports(survey, probe._before), with_routes=False)
        is_master = bool(probe._before) and all(state.is_master for state in probe._before)
        return probe if is_master and probe._test.is_gateway else None

    async def run(self) -> Failure | None:
        """Call this when another director is master."""
        survey, began = self._survey, asyncio.get_running_loop().time()
        is_patient = survey is None or survey.may_start_late
        deadline = began + (seconds(DEFAULT_TIMEOUT) if is_patient else _SHORT_WAIT_SECONDS)
        if survey is not None and not survey.master_macs:
            with suppress(OSError, KernelError):
                await survey.ask_after()  # for the MAC addresses of the new master
        macs = {} if survey is None else survey.master_macs
        outcome = await self._test.ask_there(self._master, macs, deadline, max(deadline, began + _REPORT_SECONDS))
        if not outcome.failure:
            return None
        from pyvrrp.extensions.failover.way_back import take_back

        return await take_back(self._daemon, self._name, self._instances, self._before, outcome.failure)

"""Connects to the ports of the new master after a handover, and takes the VIPs back if it refuses all of them.

Only TCP resets count: they show that nothing listens. Silence and ICMP errors can come from a firewall that keeps only
this director out. With a firewall mark, clients may use ports that nobody knows, so no answer counts.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Mapping, Sequence
from contextlib import suppress
from typing import TYPE_CHECKING, Final

from pyvrrp.errors import KernelError
from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.local_services.port_survey import Survey
from pyvrrp.observe.failover_report import describe_rows
from pyvrrp.reachability.answers import Port, Result

if TYPE_CHECKING:
    from pyvrrp.extensions.failover.way_back import Failure
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.reachability.answers import PortAnswer, VipPort

START_SECONDS: Final = 2.0
"""How long ports that do not answer are asked again."""
REFUSAL_SECONDS: Final = 7.0
"""How long a new master may refuse all ports. systemd may restart a service until it can bind the VIP."""
RETRY_SECONDS: Final = 0.5


class PortProbe:
    """Its methods raise no error: what cannot be asked is not tested."""

    def __init__(self, daemon: Daemon, name: str, instances: Sequence[VrrpInstance], survey: Survey | None) -> None:
        self._daemon, self._name, self._instances, self.survey = daemon, name, instances, survey
        names = {instance.name for instance in instances}
        self._before = [state for state in daemon.running.workers.instances() if state.name in names]
        self._began = 0.0

    @classmethod
    async def prepare(cls, daemon: Daemon, name: str, instances: Sequence[VrrpInstance]) -> PortProbe:
        """Call this before the handover, because a notify script may stop the services."""
        return cls(daemon, name, instances, await _find_ports(daemon, instances))

    async def ask(self) -> None:
        """Call this when another director is master. That one gets a moment to start its services."""
        loop, survey = asyncio.get_running_loop(), self.survey
        self._began = loop.time()
        if survey is None:
            return
        with suppress(OSError, KernelError):
            await survey.ask_after()
            while loop.time() < self._began + START_SECONDS and any(row.verdict.is_failure for row in survey.rows()):
                await asyncio.sleep(RETRY_SECONDS)
                await survey.ask_after(only_failed=True)

    async def run(self) -> Failure | None:
        """Call this after `ask`. It takes time only while the new master refuses all ports."""
        survey = self.survey
        was_master = bool(self._before) and all(state.is_master for state in self._before)
        if survey is None or survey.may_start_late or survey.has_marks or not was_master:
            return None
        try:
            if not await self._keeps_refusing(survey):
                return None
        except (OSError, KernelError):
            return None
        from pyvrrp.extensions.failover.way_back import take_back

        refused = describe_rows([row for row in survey.rows() if row.after == Result.REFUSED])
        text = f"has refused all connections to {refused} for {REFUSAL_SECONDS:g} s"
        return await take_back(self._daemon, self._name, self._instances, self._before, text)

    async def _keeps_refusing(self, survey: Survey) -> bool:
        loop = asyncio.get_running_loop()
        if not any(answer is not None and answer.is_reset for answer in _answers(survey).values()):
            return False
        served = set(survey.observed) - await self._dead_pools(survey)
        is_last_round = False
        while refuses_all(_answers(survey), served):
            if is_last_round:
                return await self._can_serve(served)
            await asyncio.sleep(RETRY_SECONDS)
            is_last_round = loop.time() >= self._began + REFUSAL_SECONDS
            await survey.ask_after(only_failed=True)
        return False

    async def _dead_pools(self, survey: Survey) -> set[VipPort]:
        """The ports of the pools that this director cannot serve either: it lacks IPVS, or a working server."""
        if not any(port.is_virtual_server for _, port in survey.observed):
            return set()
        from pyvrrp.extensions.real_servers.pools import read_health

        health, dead = await read_health(self._daemon.running), set()
        for virtual in self._daemon.running.config.virtual_servers:
            pool = health.pool(virtual)
            if health.lacks_ipvs or (pool.up is not None and not pool.up and not pool.is_suspended):
                keys = ((key.endpoint, key.protocol) for key in virtual.services())
                dead |= {(at.address, Port(at.port, protocol.name.lower())) for at, protocol in keys if at and protocol}
        return dead

    async def _can_serve(self, served: Collection[VipPort]) -> bool:
        """Whether the way back helps: no script has stopped the services here, and nobody has ended the failover."""
        running = self._daemon.running
        now = await _find_ports(self._daemon, self._instances)
        states = await failover.read_states(running, failover.present_names(running, self._instances))
        held = failover.saved(running)
        is_held = all(state.name in held and failover.follows_master(state) for state in states)
        return bool(states) and is_held and now is not None and not now.observed.keys().isdisjoint(served)


def refuses_all(answers: Mapping[VipPort, PortAnswer | None], served: Collection[VipPort]) -> bool:
    """Whether the new master answers on no port, and has reset the connection to each TCP port that is `served`.

    A UDP port must be closed, or have the number of such a TCP port, as with HTTP/3.
    """
    results = {place: answer.result for place, answer in answers.items() if answer is not None}
    reset = {(vip, port.number) for vip, port in served if (answer := answers[vip, port]) and answer.is_reset}
    if not reset or Result.ANSWERED in results.values():
        return False
    return all(
        (vip, port.number) in reset or (port.protocol == "udp" and results.get((vip, port)) is Result.REFUSED)
        for vip, port in served
    )


def _answers(survey: Survey) -> dict[VipPort, PortAnswer | None]:
    return {place: observed.after for place, observed in survey.observed.items()}


async def _find_ports(daemon: Daemon, instances: Sequence[VrrpInstance]) -> Survey | None:
    """None if that fails or takes too long."""
    with suppress(OSError, KernelError):
        return await Survey.find(daemon.running.config, instances, None, is_test=False)
    return None

"""Tests after a handover whether the new master of a gateway forwards what this director forwards.

Silence fails the test only if no firewall seems to be the cause, or if the new master reports that it does not forward.
If the directors may be no gateway, the test asks too, but only reports the answer.
"""

from __future__ import annotations

import asyncio
from collections.abc import Collection, Iterable, Sequence
from dataclasses import replace
from functools import cache
from typing import TYPE_CHECKING, Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.reachability.next_hop import PROBE_PORT, HopAnswer, ask_master, has_default_route
from pyvrrp.runtime.unprivileged import drop_privileges, in_unprivileged_child
from pyvrrp.site.gateways import GatewayLikelihood, forwarded_versions, name_versions, read_forwarding, read_gateways

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.extensions.failover.new_master import NewMaster
    from pyvrrp.extensions.local_services.port_survey import Survey
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.net import Address
    from pyvrrp.reachability.answers import Vip

_RETRY_SECONDS: Final = 0.5
_MIN_ROUNDS: Final = 3
"""A probe or its answer can be lost."""
_TIMEOUT_SECONDS: Final = 30.0
_SYSCTLS: Final = {4: "net.ipv4.ip_forward", 6: "net.ipv6.conf.all.forwarding"}


class ForwardingOutcome(NamedTuple):
    failure: str = ""
    """``does not forward IPv4``."""
    note: str = ""
    """Sentences that say what was tested, and what was not."""


def known_tracked_ports(survey: Survey | None, states: Iterable[InstanceSnapshot]) -> Collection[int] | None:
    """The ports of the tracked programs of this master. None if a tracker fails: its program may then have none."""
    return None if survey is None or any(state.failed_trackers for state in states) else survey.tracked_ports


class ForwardingTest:
    """Its methods raise no error: what cannot be asked is not tested."""

    def __init__(self, config: Config, instances: Sequence[VrrpInstance], vips: Sequence[Vip]) -> None:
        self._config, self._instances = config, instances
        in_cloud = config.cloud_vips  # the routers of a cloud ignore MAC addresses
        self._vips = [vip for vip in vips if vip.address.ip not in in_cloud]
        self._has_ports = any(vip.ports for vip in vips)
        self._versions: list[int] = []
        """The IP versions that this director forwards, unless it serves ports and shows no sign of a gateway."""
        self.is_gateway = False
        self._with_default_route: set[int] = set()

    async def ask_before(self, tracked_ports: Collection[int] | None, *, with_routes: bool = True) -> None:
        """Find out what this director forwards for its clients.

        `tracked_ports`: the result of `known_tracked_ports`. `with_routes`: also compare the default routes.
        """
        read = cache(LinuxSysctls().read)
        settings = (read_forwarding(instance, read) for instance in self._instances)
        versions = sorted({version for found in settings for version in forwarded_versions(found)})
        if not versions:
            return
        gateway = read_gateways(self._config, tracked_ports=tracked_ports)[self._instances[0].name]
        self.is_gateway = gateway is GatewayLikelihood.YES
        # The ports of virtual servers show whether the new master forwards what they need.
        probed_from = GatewayLikelihood.MAYBE if self._config.virtual_servers else GatewayLikelihood.UNLIKELY
        if gateway >= probed_from or not self._has_ports:
            self._versions = versions
        for version in self._versions if self.is_gateway and with_routes else ():
            if await _has_default_route(self._vips_of(version), self._config.vips):
                self._with_default_route.add(version)

    def _vips_of(self, version: int) -> list[Vip]:
        return [vip for vip in self._vips if vip.address.version == version]

    async def ask_there(
        self, master: NewMaster, macs: dict[Address, str], deadline: float, report_deadline: float
    ) -> ForwardingOutcome:
        """Ask until the new master forwards, or until the deadline. Its own report may come until `report_deadline`."""
        if not self._versions:
            return ForwardingOutcome()
        loop = asyncio.get_running_loop()
        answers = dict.fromkeys(self._versions, HopAnswer())
        pending, rounds = self._versions, 0
        while True:
            rounds += 1
            is_last_round = rounds >= _MIN_ROUNDS and (loop.time() >= deadline or not self.is_gateway)
            latest = await asyncio.gather(*(self._ask(version, macs) for version in pending))
            for version, answer in zip(pending, latest, strict=True):
                answers[version] = _merge(answers[version], answer)
            reports = {version: master.forwards(version) for version in answers}
            pending = [version for version, answer in answers.items() if _is_pending(answer, reports[version], master)]
            lacks_report = any(not answers[version].forwards and reports[version] is None for version in pending)
            awaits_report = master.will_report and lacks_report and loop.time() < report_deadline
            if not pending or (is_last_round and not awaits_report):
                outcome = judge(answers, reports)
                return outcome if self.is_gateway else _as_notice(outcome)
            await asyncio.sleep(_RETRY_SECONDS)

    async def _ask(self, version: int, macs: dict[Address, str]) -> HopAnswer:
        vips = self._vips_of(version)
        return await _ask_in_child(
            vips, macs, self._config.vips, with_default_route=version in self._with_default_route
        )


def _as_notice(outcome: ForwardingOutcome) -> ForwardingOutcome:
    if not outcome.failure:
        return outcome
    doubt = "That matters only if clients use a VIP as their gateway."
    return ForwardingOutcome(note=f"The other director {outcome.failure}. {doubt}")


def _merge(earlier: HopAnswer, latest: HopAnswer) -> HopAnswer:
    """The kernel limits the rate of its ICMP errors, so silence does not revoke an earlier answer."""
    return replace(
        latest,
        forwards=earlier.forwards or latest.forwards,
        has_default_route=earlier.has_default_route if latest.has_default_route is None else latest.has_default_route,
    )


def _is_pending(answer: HopAnswer, report: bool | None, master: NewMaster) -> bool:
    """Whether another round can change the result."""
    if answer.has_default_route is False:
        return True
    if answer.forwards or report:
        return False
    return answer.was_asked or master.will_report


def judge(answers: dict[int, HopAnswer], reports: dict[int, bool | None]) -> ForwardingOutcome:
    """`reports`: by IP version, whether the new master says that it forwards."""
    failures, working, untested = [], [], []
    for version, answer in answers.items():
        report = reports[version]
        if answer.has_default_route is False:
            failures.append(f"has no default route for IPv{version}")
        elif answer.forwards or report:
            working.append(version)
        elif report is False:
            failures.append(f"does not forward IPv{version} (check {_SYSCTLS[version]} there)")
        elif answer.was_asked and not answer.may_be_filtered:
            causes = (
                f"{_SYSCTLS[version]} is probably 0 there, or its firewall drops the probe to UDP port {PROBE_PORT}"
            )
            failures.append(f"does not forward IPv{version} (it ignored a probe with TTL 1: {causes})")
        else:
            untested.append(version)
    if failures:
        return ForwardingOutcome(failure=" and ".join(failures))
    sentences = []
    routed = [version for version in working if answers[version].has_default_route]
    if working:
        route = f", and has a default route for {name_versions(routed)}" if routed else ""
        sentences.append(f"The other director forwards {name_versions(working)}{route}.")
    if untested:
        is_filtered = any(answers[version].was_asked for version in untested)
        cause = "a firewall may drop the answer to the probe" if is_filtered else "this director cannot send a probe"
        sentences.append(f"It was not tested whether the other director forwards {name_versions(untested)}: {cause}.")
    routes = "other routes" if routed else "routes"
    sentences.append(f"Its forward rules, its source NAT and its {routes} were not tested.")
    return ForwardingOutcome(note=" ".join(sentences))


@frozen
class _Route:
    exists: bool


async def _has_default_route(vips: Sequence[Vip], virtual: Collection[Address]) -> bool:
    def look_up() -> _Route:
        drop_privileges()
        return _Route(has_default_route(vips, virtual))

    try:
        return (await in_unprivileged_child(look_up, _Route, _TIMEOUT_SECONDS)).exists
    except OSError:
        return False


async def _ask_in_child(
    vips: Sequence[Vip], macs: dict[Address, str], virtual: Collection[Address], *, with_default_route: bool
) -> HopAnswer:
    def ask() -> HopAnswer:
        drop_privileges("CAP_NET_RAW")
        return ask_master(vips, macs, virtual, with_default_route=with_default_route)

    try:
        return await in_unprivileged_child(ask, HopAnswer, _TIMEOUT_SECONDS)
    except OSError:
        return HopAnswer()

"""Asks the default gateway during a failover test, and decides whether it has followed the VIPs.

A healthy gateway may drop any kind of ping. So only evidence fails a test: a packet for a VIP that goes to the wrong
director, or a ping that reaches one director and not the other.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping, Sequence
from dataclasses import dataclass, replace
from functools import partial
from ipaddress import ip_address
from itertools import takewhile
from typing import Final

from pyvrrp.daemon.processes.unprivileged import drop_privileges, in_unprivileged_child
from pyvrrp.errors import reason_of
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.observe.failover_report import Report
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer, describe, name_gateways, name_vips
from pyvrrp.reachability.gateway import Question, ask_gateways
from pyvrrp.units import seconds

_TIMEOUT_SECONDS: Final = 60.0


@dataclass(slots=True)
class History:
    """The answers for one VIP."""

    before: GatewayAnswer
    """Before the handover."""
    there: GatewayAnswer | None = None
    """While the other director was master."""
    back: GatewayAnswer | None = None
    """After the way back."""

    @property
    def stayed_here(self) -> bool:
        return self.there is not None and self.there.delivery is Delivery.HERE

    @property
    def misses_other_director(self) -> bool:
        """The gateway forwarded the ping to this director, but not to the other one, which does answer pings."""
        if self.before.is_translated:
            return False  # its firewall may admit the pings of this director, but not those of the gateway
        return self.there is not None and self.there.delivery is Delivery.LOST and self.before.has_returned

    @property
    def reached_other_director(self) -> bool:
        return self.there is not None and self.there.delivery is Delivery.ELSEWHERE

    @property
    def misses_this_director(self) -> bool:
        """After the way back, the same pings fail that worked before, or that reached the other director."""
        if self.back is None or not self.back.gateway or self.back.delivery.is_here:
            return False
        return self.back.delivery is Delivery.ELSEWHERE or self.before.delivery.is_here or self.reached_other_director

    @property
    def has_followed(self) -> bool:
        return self.reached_other_director and self.back is not None and self.back.delivery is Delivery.HERE

    @property
    def doubtful(self) -> GatewayAnswer:
        """The answer that says best why it is not known whether the gateway has followed."""
        answers = (answer for answer in (self.back, self.there, self.before) if answer is not None and answer.doubt)
        return next(answers, replace(self.before, doubt="the test ended early"))


def failure_there(histories: Collection[History]) -> str:
    """Say how the gateway has failed while the other director was master; empty if nothing shows a failure."""
    if stayed := [history.before for history in histories if history.stayed_here]:
        return f"{name_gateways(stayed)} still sent the packets for {name_vips(stayed)} to this director"
    # If the pings for only some VIPs are lost, the other director probably limits their rate.
    working = {history.before.gateway for history in histories if history.reached_other_director}
    missing = [history.before for history in histories if history.misses_other_director]
    if lost := [answer for answer in missing if answer.gateway not in working]:
        return f"the packets of {name_gateways(lost)} for {name_vips(lost)} did not reach that director"
    return ""


def failure_back(histories: Collection[History]) -> str:
    """The same after the way back."""
    if lost := [history.before for history in histories if history.misses_this_director]:
        return f"the packets of {name_gateways(lost)} for {name_vips(lost)} do not reach it"
    return ""


def add_result(report: Report, histories: Collection[History]) -> Report:
    """Add to a report what is known about the gateway. The reason of a failed test names a failure already."""
    if failure_there(histories) or failure_back(histories):
        return replace(report, has_gateway_followed=False)
    if not histories or any(history.there is None for history in histories):
        return report
    followed = [history.before for history in histories if history.has_followed]
    untested = [history.doubtful for history in histories if not history.has_followed]
    finding = ""
    if followed:
        finding = f"{name_gateways(followed)} has followed {name_vips(followed)} to the other director and back"
    return replace(report, has_gateway_followed=None if untested else True, gateway_note=describe(finding, untested))


class GatewayTest:
    """Its methods raise no error: a gateway that cannot be asked is not tested."""

    def __init__(self, config: Config, vips: Sequence[Vip]) -> None:
        self._vips = [vip for vip in vips if not vip.address.is_link_local]
        self._virtual = config.vips
        self._in_cloud = config.cloud_vips
        self.histories: list[History] = []
        """In the order of the VIPs."""
        self._instances = [[vip.address for vip in instance.addresses] for instance in config.vrrp_instances]

    @property
    def extra_seconds(self) -> float:
        """The gateway may need this much longer, because a limit makes a master announce one VIP after the other.

        Clients wait too. So those VIPs do not count that their instance announces after all the tested ones.
        """
        tested = {ip_address(history.before.vip) for history in self.histories if history.before.gateway}
        later: set[Address] = set()
        for addresses in self._instances:
            if not tested.isdisjoint(addresses):
                later.update(takewhile(lambda address: address not in tested, reversed(addresses)))
        return sum(seconds(vip.arp_limits.longest) for vip in self._vips if vip.address.ip not in later)

    async def ask_before(self) -> None:
        """This also gives the gateway an entry for each VIP, as clients would. Without one, it follows anyway."""
        questions = []
        for vip in self._vips:
            if vip.address.ip in self._in_cloud:
                skipped = GatewayAnswer(vip=str(vip.address.ip), doubt="the routers of a cloud are not asked")
                questions.append(Question(vip, skipped))
            else:
                questions.append(Question(vip))
        self.histories = [History(answer) for answer in await self._ask(questions)]

    async def ask_there(self, master_macs: Mapping[Address, str]) -> str:
        """Ask while the other director is master. Returns `failure_there`."""
        questions = [
            Question(replace(vip, is_here=False), history.before, master_macs.get(vip.address.ip, ""))
            for vip, history in zip(self._vips, self.histories, strict=True)
        ]
        for history, answer in zip(self.histories, await self._ask(questions), strict=True):
            history.there = answer
        return failure_there(self.histories)

    async def ask_back(self) -> str:
        """Ask when this director is master again. Returns `failure_back`."""
        waiting = [
            (vip, history)
            for vip, history in zip(self._vips, self.histories, strict=False)  # `ask_before` may not have run
            if history.back is None or history.misses_this_director
        ]
        answers = await self._ask([Question(vip, history.before) for vip, history in waiting])
        for (_, history), answer in zip(waiting, answers, strict=True):
            history.back = answer
        return failure_back(self.histories)

    async def _ask(self, questions: Sequence[Question]) -> Sequence[GatewayAnswer]:
        earlier = [question.earlier for question in questions if question.earlier and not question.earlier.gateway]
        if len(earlier) == len(questions):
            return earlier  # no gateway can be asked
        ask = partial(_ask_without_privileges, questions, self._virtual)
        try:
            answers = (await in_unprivileged_child(ask, _Answers, _TIMEOUT_SECONDS)).answers
            if len(answers) != len(questions):
                raise OSError("the child process ended without a valid answer")
        except OSError as error:
            return [GatewayAnswer(vip=str(question.vip.address.ip), doubt=reason_of(error)) for question in questions]
        return answers


@dataclass(frozen=True, slots=True)
class _Answers:
    answers: tuple[GatewayAnswer, ...]


def _ask_without_privileges(questions: Sequence[Question], virtual: Collection[Address]) -> _Answers:
    drop_privileges("CAP_NET_RAW")
    return _Answers(tuple(ask_gateways(questions, virtual=virtual)))

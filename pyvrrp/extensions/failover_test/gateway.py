"""Asks the default gateway during a failover test, and decides whether it has followed the VIPs.

A healthy gateway may drop any kind of ping. So only evidence fails a test: a packet for a VIP that goes to the wrong
director, or a ping that reaches one director and not the other.

A gateway that ignores gratuitous ARP can still learn the other director by chance, and would then stay there. So this
director claims the VIPs at the end, unless the gateway has come back by itself.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Collection, Mapping, Sequence
from dataclasses import replace
from functools import partial
from ipaddress import ip_address
from itertools import takewhile
from typing import Final

from pyvrrp.data_classes import frozen, mutable
from pyvrrp.errors import reason_of
from pyvrrp.model.config import Config
from pyvrrp.net import Address
from pyvrrp.observe.failover_report import Report
from pyvrrp.reachability.answers import Vip
from pyvrrp.reachability.claims import claim
from pyvrrp.reachability.deliveries import Delivery, GatewayAnswer, describe, name_gateways, name_vips
from pyvrrp.reachability.gateway_pings import Question, ask_gateways
from pyvrrp.runtime.unprivileged import drop_privileges, in_unprivileged_child
from pyvrrp.sentences import listing
from pyvrrp.time_units import seconds

_TIMEOUT_SECONDS: Final = 60.0
_RETRY_SECONDS: Final = 0.5
_SILENCE_SECONDS: Final = 10.0
"""A gateway that limits pings may answer none for this time."""
_INTERRUPTED_SECONDS: Final = 3.0
"""After Ctrl-C, the repair waits at most this long for the gateway."""
_REPAIR_ATTEMPTS: Final = 2


@mutable
class History:
    """The answers for one VIP."""

    before: GatewayAnswer
    """Before the handover."""
    there: GatewayAnswer | None = None
    """While the other director was master."""
    back: GatewayAnswer | None = None
    """After the way back."""
    other_director_mac: str = ""
    """It has answered for the VIP while the other director was master."""
    needed_claim: bool = False
    """The gateway did not come back by itself."""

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
    def has_detour(self) -> bool:
        """After the way back, the packets arrive only because another machine forwards them."""
        if self.back is None or self.back.last_hop in ("", self.back.gateway_mac):
            return False
        is_other_director = self.back.last_hop == self.other_director_mac
        is_new = self.back.last_hop != self.before.last_hop
        if self.back.delivery is Delivery.DETOUR:
            return is_other_director or is_new  # otherwise it can be a router
        return is_other_director and is_new  # the TTL has not shown it

    @property
    def is_astray(self) -> bool:
        return self.misses_this_director or self.has_detour

    @property
    def is_silent(self) -> bool:
        return self.back is not None and self.back.delivery is Delivery.UNKNOWN

    @property
    def is_as_before(self) -> bool:
        """Whether the packets certainly come straight from the gateway again."""
        if self.back is None or self.back.delivery not in (Delivery.HERE, Delivery.ONE_WAY):
            return False
        return self.back.last_hop in (self.back.gateway_mac, self.before.last_hop)

    @property
    def has_followed(self) -> bool:
        if self.back is None or self.needed_claim:
            return False
        return self.reached_other_director and self.back.delivery is Delivery.HERE

    @property
    def doubtful(self) -> GatewayAnswer:
        """The answer that says best why it is not known whether the gateway has followed."""
        if self.back is not None and self.back.delivery is Delivery.DETOUR:
            return replace(self.back, doubt=f"their packets pass another machine ({self.back.other_mac})")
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
    if detours := [history.before for history in histories if history.has_detour]:
        return f"{name_gateways(detours)} still sends the packets for {name_vips(detours)} through the other director"
    if repaired := [history.before for history in histories if history.needed_claim]:
        failure = f"{name_gateways(repaired)} did not follow {name_vips(repaired)} back"
        return f"{failure}. The test has repaired the gateway's entry, which a real failover does not do"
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
            history.other_director_mac = master_macs.get(ip_address(history.before.vip), "")
        return failure_there(self.histories)

    async def ask_without_way_back(self) -> str:
        """Ask if the other director stays master. Only a master may claim, so this returns advice, or an empty text."""
        await self.ask_there({})
        stayed = [history.before for history in self.histories if history.stayed_here]
        if not stayed:
            return ""
        return f"clients may be cut off until you delete {name_vips(stayed)} from the cache of {name_gateways(stayed)}"

    async def bring_back(self, patience: float, is_interrupted: Callable[[], bool] = lambda: False) -> str:
        """Ask when this director is master again, and repair what stays wrong. Returns `failure_back`.

        `patience`: the seconds in which the gateway must come back by itself. Its clients may be cut off meanwhile.
        """
        await self._wait_for_gateway(patience + self.extra_seconds, is_interrupted)
        for _ in range(_REPAIR_ATTEMPTS):
            astray = [(vip, history) for vip, history in self._pairs() if history.is_astray]
            if not astray:
                break
            for _, history in astray:
                history.needed_claim = True
            await self._claim([vip for vip, _ in astray], is_urgent=True)
            await self._ask_back()
        return failure_back(self.histories)

    async def _wait_for_gateway(self, patience: float, is_interrupted: Callable[[], bool]) -> None:
        """A gateway that limits pings answers for a few more VIPs in each round, so progress extends the time."""
        loop = asyncio.get_running_loop()
        since = loop.time()
        astray = await self._ask_back()
        while astray:
            count = len(astray)
            await asyncio.sleep(_RETRY_SECONDS)
            astray = await self._ask_back()
            if is_interrupted():
                patience = min(patience, _INTERRUPTED_SECONDS + self.extra_seconds)
            is_silent = any(history.is_silent for history in astray)
            limit = max(patience, _SILENCE_SECONDS) if is_silent else patience
            if len(astray) < count:
                since = loop.time()
            elif loop.time() - since >= limit:
                return

    async def _ask_back(self) -> list[History]:
        """Return the VIPs whose packets do not come straight to this director."""
        waiting = [(vip, history) for vip, history in self._pairs() if history.back is None or history.is_astray]
        answers = await self._ask([Question(vip, history.before) for vip, history in waiting])
        for (_, history), answer in zip(waiting, answers, strict=True):
            history.back = answer
        return [history for history in self.histories if history.is_astray]

    async def claim_untested(self, *, is_urgent: bool) -> str:
        """Claim the VIPs of which no ping shows where their packets go. Returns a warning, or an empty text."""
        proven = {(vip.device, vip.address.version) for vip, history in self._pairs() if history.has_followed}
        if failure_there(self.histories) or failure_back(self.histories):
            proven.clear()
        untested = []
        for vip, history in self._pairs():
            is_settled = history.is_as_before or history.needed_claim or (vip.device, vip.address.version) in proven
            if not is_settled and vip.address.ip not in self._in_cloud:
                untested.append(vip)
        if untested and (left_out := await self._claim(untested, is_urgent=is_urgent)):
            vips = listing(left_out, short=True)
            return f"if the gateway ignores gratuitous ARP, it may still send {vips} to the other director"
        return ""

    async def _claim(self, vips: Sequence[Vip], *, is_urgent: bool) -> Sequence[str]:
        """Return the VIPs that were left out."""
        send = partial(_claim_without_privileges, vips, self._virtual, is_urgent=is_urgent)
        try:
            return (await in_unprivileged_child(send, _LeftOut, _TIMEOUT_SECONDS)).vips
        except OSError:
            return [str(vip.address.ip) for vip in vips]

    def _pairs(self) -> list[tuple[Vip, History]]:
        return list(zip(self._vips, self.histories, strict=True))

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


@frozen
class _Answers:
    answers: tuple[GatewayAnswer, ...]


def _ask_without_privileges(questions: Sequence[Question], virtual: Collection[Address]) -> _Answers:
    drop_privileges("CAP_NET_RAW")
    return _Answers(tuple(ask_gateways(questions, virtual=virtual)))


@frozen
class _LeftOut:
    vips: tuple[str, ...]


def _claim_without_privileges(vips: Sequence[Vip], virtual: Collection[Address], *, is_urgent: bool) -> _LeftOut:
    drop_privileges("CAP_NET_RAW")
    left_out = claim(vips, virtual=virtual, is_urgent=is_urgent)
    return _LeftOut(tuple(str(vip.address.ip) for vip in left_out))

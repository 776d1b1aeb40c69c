"""`pyvrrp failover --test`: hands over, asks the ports of the new master, and takes the addresses back.

The whole test is a task of the supervisor, and the client only waits for the report. So the addresses come back
whatever happens to the client. The test changes the running configuration in memory, and saves nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from shlex import quote
from typing import TYPE_CHECKING, Final, Protocol

from pyvrrp.checkers.ask.answers import Result
from pyvrrp.checkers.ask.vips import MAX_PORTS
from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.core.vrrp.timing import LOWEST_PRIORITY, OWNER_PRIORITY, handover_time
from pyvrrp.daemon.commands import failover
from pyvrrp.daemon.commands.failover_ports import Survey
from pyvrrp.daemon.commands.overrides import apply_failover, renamed_failovers
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.failover_report import (
    DEFAULT_TIMEOUT,
    MAX_TIMEOUT,
    Ending,
    Named,
    PortRow,
    Report,
    Verdict,
    describe_rows,
    parse_named,
)
from pyvrrp.units import Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.daemon.connections.questions import Questions
    from pyvrrp.daemon.events.history import History
    from pyvrrp.daemon.reload.running_config import RunningConfig
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON

_STAY_SECONDS: Final = 3.0
"""The ports must still answer this long after the takeover: a notify script may stop a service, or a check may fail."""
_RETRY_SECONDS: Final = 0.5
_POLL_SECONDS: Final = 0.05
_PEER_SECONDS: Final = 3.0
"""How long a connected director may take to accept a question. An older release never does."""
_RECONNECT_SECONDS: Final = 8.0
"""The same after the handover, when the directors connect again."""
_RETURN_SECONDS: Final = 30.0
"""How long this director tries to take the addresses back. It cannot while it has a fault."""
_MAX_SETTLE_SECONDS: Final = 30.0


class Services(Protocol):
    @property
    def questions(self) -> Questions | None: ...


class Daemon(Protocol):
    """What a test needs of the supervisor."""

    running: RunningConfig
    history: History
    services: Services


async def run(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    """The `Report`. With the argument ``end``, the running test is interrupted; None if there is none."""
    running = daemon.running
    if arguments.get("end") is True:
        return None if running.test is None else to_json(await running.test.end("the command was interrupted"))
    name = str(arguments.get("name"))
    named, timeout = _read_options(arguments)
    names = failover.members_of(running.config, name)
    _refuse(running, name, await failover.read_states(running, names))
    if running.test is not None:
        raise BadRequestError(f"the failover test of {running.test.name} is still running")
    instances = [instance for instance in running.config.vrrp_instances if instance.name in names]
    vips = {None, *(vip.address for instance in instances for vip in instance.addresses)}
    if (foreign := next((address for address, _ in named or () if address not in vips), None)) is not None:
        raise BadRequestError(f"--port: {foreign} is not a virtual address of {name}")
    test = running.test = FailoverTest(daemon, name, instances, named, seconds(timeout))
    try:
        return to_json(await asyncio.shield(test.task))
    except asyncio.CancelledError:
        test.interrupt("the command was interrupted")
        raise


def _read_options(arguments: Mapping[str, JSON]) -> tuple[list[Named] | None, Micros]:
    named, timeout = arguments.get("ports"), arguments.get("timeout", DEFAULT_TIMEOUT)
    if not isinstance(timeout, int) or not 0 <= timeout <= MAX_TIMEOUT:
        raise BadRequestError(f"the timeout can be {seconds(MAX_TIMEOUT):g} s at most")
    try:
        return [parse_named(str(port)) for port in named] if isinstance(named, list) else None, timeout
    except ValueError as error:
        raise BadRequestError(str(error)) from error


def _refuse(running: RunningConfig, name: str, states: Sequence[InstanceSnapshot]) -> None:
    """BadRequestError if a test could not end as it began."""
    if not states:
        raise BadRequestError("the VRRP worker does not answer; nothing was changed")
    if running.test is not None:
        return
    for state in states:
        if state.name in failover.saved(running):
            raise BadRequestError(f"pyvrrp failover is in effect for {name}. End it first: pyvrrp resume {quote(name)}")
        if state.state != "MASTER":
            master = f", {state.master_address}" if state.master_address else ""
            raise BadRequestError(f"{name} is {state.state} here. Run the test on the master{master}")
        if state.second_master_address is not None:
            raise BadRequestError(
                f"{state.second_master_address} is master of {name} too: {state.second_master_reason}"
            )
        if state.gives_way:
            raise BadRequestError(f"{name} could not take the addresses back, because {state.gives_way}")
    failover.refuse_only_address(states)


class FailoverTest:
    def __init__(
        self, daemon: Daemon, name: str, instances: list[VrrpInstance], named: list[Named] | None, timeout: float
    ) -> None:
        self.name = name
        self._daemon, self._running = daemon, daemon.running
        self._instances, self._named, self._timeout = instances, named, timeout
        self._is_handed_over = False
        self._takes_back = 0
        """`VrrpInstance.takes_back`."""
        self._survey: Survey | None = None
        self._report = Report(ending=Ending.INTERRUPTED, reason="")
        self._loop = asyncio.get_running_loop()
        self._examination = self._loop.create_task(self._examine())
        self._is_interrupted = False
        self.task = self._loop.create_task(self._run())

    def apply(self, config: Config) -> Config:
        """The configuration during the test. A reload may have renamed the instances, or changed their sync group."""
        if not self._is_handed_over:
            return config
        tested: JSON = {instance.name: Failover.ON.value for instance in self._instances}
        held = apply_failover(
            config, {**renamed_failovers(tested, Config(vrrp_instances=tuple(self._instances)), config)}
        )
        if not self._takes_back:
            return held
        instances = (
            instance if instance.failover is other.failover else replace(instance, takes_back=self._takes_back)
            for instance, other in zip(config.vrrp_instances, held.vrrp_instances, strict=True)
        )
        return replace(config, vrrp_instances=tuple(instances))

    def interrupt(self, reason: str) -> None:
        """Take the addresses back now."""
        self._is_interrupted = True
        if self._examination.cancel():
            self._end_with(Ending.INTERRUPTED, reason)

    async def end(self, reason: str) -> Report:
        self.interrupt(reason)
        return await asyncio.shield(self.task)

    def _end_with(self, ending: Ending, reason: str) -> None:
        self._report = replace(self._report, ending=ending, reason=reason)

    async def _states(self) -> list[InstanceSnapshot]:
        return await failover.read_states(self._running, failover.present_names(self._running, self._instances))

    async def _reconfigure(self) -> None:
        await self._running.change(lambda config: config)

    async def _run(self) -> Report:
        try:
            await asyncio.wait([self._examination])
            if self._is_handed_over:
                await self._take_back()
            else:
                self._report = replace(self._report, is_back=True)
            if not self._examination.cancelled():
                self._examination.result()
        finally:
            self._running.test = None
            if self._is_handed_over and not (asyncio.current_task() or self.task).cancelling():  # the daemon stops
                await self._reconfigure()
        report = self._report
        text = f"failover test {report.ending.verb}"
        self._running.log(
            Level.INFO if report.ending is Ending.PASSED else Level.WARNING, f"({self.name}) {text}: {report.reason}"
        )
        self._daemon.history.note(Kind.TEST, self.name, text, report.reason, state=report.ending.value)
        return report

    # From the first question to the verdict.

    async def _examine(self) -> None:
        try:
            survey = await Survey.find(self._running.config, self._instances, self._named, is_test=True)
            if len(survey.observed) > MAX_PORTS:
                self._end_with(Ending.INCONCLUSIVE, f"there are more than {MAX_PORTS} ports: name some with --port")
                return
            self._survey = survey
            await survey.ask_before()
            await self._ask_backups(survey)
            if (count := await self._hand_over()) is not None:
                await self._ask_master(survey, count)
        except (OSError, KernelError) as error:
            self._end_with(Ending.INCONCLUSIVE, f"the ports cannot be asked: {reason_of(error)}")

    async def _ask_backups(self, survey: Survey) -> None:
        """A port that no backup reaches on this director is probably closed for this director on the backups too."""
        questions = self._daemon.services.questions
        if questions is not None and survey.observed:
            for answers in (await questions.ask(survey.observed, _PEER_SECONDS)).values():
                for place, answer in answers.items():
                    known = survey.observed[place].to_backup
                    if known is None or known.result is not Result.ANSWERED:
                        survey.observed[place].to_backup = answer

    async def _hand_over(self) -> int | None:
        """Returns how often the instances have been master; None if no other director is master now."""
        before = {state.name: state for state in await self._states()}
        if not before or any(state.state != "MASTER" for state in before.values()):
            self._end_with(Ending.INCONCLUSIVE, "this director was no longer master, so nothing was handed over")
            return None
        self._running.log(Level.INFO, f"({self.name}) failover test: giving up mastership for some seconds")
        self._is_handed_over = True
        await self._reconfigure()
        outcome, master = await failover.wait_for_master(self._running, self._instances, forced=False)
        states = await self._states()
        if outcome is failover.Outcome.TAKEN_OVER:
            gaps = (_gap(before[state.name], state) for state in states if state.name in before)
            self._report = replace(self._report, master=master, gap=max(gaps, default=None))
            return sum(state.stats.become_master for state in before.values())
        if outcome is failover.Outcome.INACTIVE:
            self._end_with(Ending.INCONCLUSIVE, "this director left the state BACKUP during the handover")
            return None
        alone = [state.name for state in states if not failover.follows_master(state)]
        reason = "no other director took over" + (f" {', '.join(alone)}" if 0 < len(alone) < len(states) else "")
        for state in states:
            if state.name in before and state.last_reject_at != before[state.name].last_reject_at:
                reason = f"no other director took over, or its advertisements are refused: {state.last_reject}"
        self._end_with(Ending.FAILED, reason)
        return None

    async def _ask_master(self, survey: Survey, master_count: int) -> None:
        """Ask until all ports answer together, or the time is over. A port that has answered is asked once more."""
        began, only_failed = self._loop.time(), False
        stay = min(_STAY_SECONDS, self._timeout)
        while True:
            asked_at = self._loop.time() - began
            await survey.ask_after(only_failed=only_failed)
            if asked_at >= stay:
                await self._let_master_ask(survey)
            self._report = replace(
                self._report, rows=survey.rows(), sources=survey.sources, is_guessed=survey.is_guessed
            )
            if sum(state.stats.become_master for state in await self._states()) > master_count:
                reason = f"{self._report.master} took over, but did not stay master: see pyvrrp show or the log there"
                self._report = replace(self._report, ending=Ending.FAILED, reason=reason, rows=())
                return
            has_failed = any(row.verdict.is_failure for row in self._report.rows)
            if asked_at >= self._timeout if has_failed else asked_at >= stay and not only_failed:
                self._end_with(*self._conclusion(survey))
                return
            only_failed = has_failed
            passed = self._loop.time() - began
            await asyncio.sleep(min(_RETRY_SECONDS, self._timeout - passed) if has_failed else stay - passed)

    async def _let_master_ask(self, survey: Survey) -> None:
        """Only the new master itself can see whether something listens behind its firewall."""
        questions = self._daemon.services.questions
        hidden = [
            place
            for place, observation in survey.observed.items()
            if observation.is_filtered
            and (observation.to_itself is None or observation.to_itself.result is Result.REFUSED)
        ]
        if questions is not None and hidden:
            for answers in (await questions.ask(hidden, _RECONNECT_SECONDS)).values():
                for place, answer in answers.items():
                    survey.observed[place].to_itself = answer

    def _conclusion(self, survey: Survey) -> tuple[Ending, str]:
        master, rows = self._report.master, self._report.rows
        ports = [row for row in rows if row.port]

        def having(verdict: Verdict) -> list[PortRow]:
            return [row for row in ports if row.verdict is verdict]

        if failed := [row for row in rows if row.verdict.is_failure]:
            return Ending.FAILED, f"{master} took over, but does not serve {describe_rows(failed)}"
        if good := having(Verdict.GOOD):
            others = len(ports) - len(good)
            rest = f"; {others} more {'port was' if others == 1 else 'ports were'} not tested" if others else ""
            return Ending.PASSED, f"{master} took over, and answered on {describe_rows(good)}{rest}"
        if len(ports) > len(having(Verdict.OPEN)):
            return Ending.INCONCLUSIVE, f"{master} took over, but none of the ports can be tested from this director"
        if survey.has_marks and self._named is None:
            reason = "the ports of virtual servers with a firewall mark are not known: name them with --port"
            return Ending.INCONCLUSIVE, f"{master} took over, but {reason}"
        if ports:
            return Ending.PASSED, f"{master} took over, and did not refuse {describe_rows(ports)}; no port can be asked"
        return Ending.PASSED, f"{master} took over; no port was asked"

    # The way back.

    async def _take_back(self) -> None:
        """Preempt the other director. If its priority is not lower, advertise 255 until it has yielded.

        The same if none was heard: one may have taken over whose advertisements do not arrive here.
        """
        self._takes_back = OWNER_PRIORITY if self._report.master is None else LOWEST_PRIORITY
        await self._reconfigure()
        end, since = self._loop.time() + _RETURN_SECONDS, None
        while (now := self._loop.time()) < end or since is not None:
            states = await self._states()
            if states and all(state.state == "MASTER" for state in states):
                since = since or now
                if now - since >= self._settle_seconds():
                    self._report = replace(self._report, is_back=True)
                    await self._ask_again()
                    return
            else:
                since = None
                if not any(instance.takes_back for instance in self._running.config.vrrp_instances):
                    break  # a reload has removed them
            if self._takes_back != OWNER_PRIORITY and any(map(_cannot_preempt, states)):
                self._takes_back = OWNER_PRIORITY
                await self._reconfigure()
            await asyncio.sleep(_POLL_SECONDS)
        why = next((f": {state.reason}" for state in await self._states() if state.state == "FAULT"), "")
        self._fail_also(f"this director could not take the addresses back{why}")

    def _settle_seconds(self) -> float:
        """How long the instances must be master before they get their usual priority again."""
        settle = max(handover_time(instance.version, instance.advert_int) for instance in self._instances)
        if self._takes_back != OWNER_PRIORITY:
            return seconds(settle)
        # An advertisement can be lost. And a script with a weight may depend on which director is master.
        settle = max(instance.longest_takeover for instance in self._instances)
        weighted = {track.name for instance in self._instances for _, track in instance.tracked if track.weight}
        scripts = (script for script in self._running.config.vrrp_scripts if script.name in weighted)
        change = max((script.interval * (max(script.rise, script.fall) + 1) for script in scripts), default=0)
        return min(seconds(settle + change), _MAX_SETTLE_SECONDS)

    async def _ask_again(self) -> None:
        """Notify scripts may have stopped the services of this director, and must start them again."""
        survey, end = self._survey, self._loop.time() + self._timeout
        if survey is None:
            return
        with suppress(OSError, KernelError):
            missing = survey.served
            while (missing := await survey.ask_again(missing)) and not self._is_interrupted:
                if self._loop.time() >= end:
                    names = ", ".join(f"{address} {port}" for address, port in missing[:3])
                    self._fail_also(f"this director is master again, but no longer serves {names}")
                    return
                await asyncio.sleep(_RETRY_SECONDS)

    def _fail_also(self, reason: str) -> None:
        self._end_with(Ending.FAILED, "; ".join(filter(None, (self._report.reason, reason))))


def _cannot_preempt(state: InstanceSnapshot) -> bool:
    return state.state == "BACKUP" and (state.master_priority or 0) >= state.effective_priority


def _gap(before: InstanceSnapshot, after: InstanceSnapshot) -> Micros:
    """The time until the first advertisement of the new master. More may have arrived when the state was read."""
    later = max(0, after.stats.advert_rcvd - before.stats.advert_rcvd - 1) * after.master_advert_int
    waited = (after.last_advert or after.since) - after.since
    return waited - later if waited > later else waited

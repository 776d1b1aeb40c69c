"""`pyvrrp failover --test`: hands over, tests the new master, and takes the addresses back if this director is healthy.

The whole test is a task of the supervisor. The client only waits for the report, and runs the operator's check
(`checks`). So the test ends properly whatever happens to the client. It changes the running configuration in
memory, and saves nothing.
"""

from __future__ import annotations

import asyncio
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from functools import partial
from shlex import quote
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Membership
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover import drain_command as failover_drain
from pyvrrp.extensions.failover.forwarding import ForwardingTest, known_tracked_ports
from pyvrrp.extensions.failover.new_master import NewMaster
from pyvrrp.extensions.failover.way_back import RETURN_SECONDS, WayBack, cannot_preempt, new_problem
from pyvrrp.extensions.failover_test.checks import CallerSilentError, Check
from pyvrrp.extensions.failover_test.gateway import GatewayTest, add_result
from pyvrrp.extensions.failover_test.units import UnitsOutcome, units_of, watch_units
from pyvrrp.extensions.failover_test.verdicts import CheckOutcome, add_units, add_untested_data, conclude
from pyvrrp.extensions.local_services import stored_data
from pyvrrp.extensions.local_services.port_survey import Survey, read_ipvs_table
from pyvrrp.model.config import Config
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.failover_report import (
    DEFAULT_TIMEOUT,
    MAX_TIMEOUT,
    Ending,
    Named,
    Report,
    Stage,
    check_limit,
    parse_named,
)
from pyvrrp.reachability.answers import Result
from pyvrrp.reachability.local import watch_check
from pyvrrp.reachability.vips import MAX_PORTS
from pyvrrp.sentences import listing
from pyvrrp.supervision.command_names import members_of
from pyvrrp.time_units import Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_STAY_SECONDS: Final = 3.0
"""The ports must still answer this long after the takeover: a notify script may stop a service, or a check may fail."""
_SHORT_WAIT_SECONDS: Final = 2.0
"""Without --timeout, the test waits this long for a service that nothing is going to start. Clients wait too."""
_RETRY_SECONDS: Final = 0.5
_POLL_SECONDS: Final = 0.05
_PEER_SECONDS: Final = 3.0
"""How long a connected director may take to accept a question."""
_RECONNECT_SECONDS: Final = 8.0
"""How long it may take after the handover, when the directors connect again."""


async def run(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    """Return the `Report`. The argument ``end`` interrupts the running test, and returns None if there is none."""
    running = daemon.running
    if arguments.get("end") is True:
        return None if running.test is None else to_json(await running.test.end("the command was interrupted"))
    name = str(arguments.get("name"))
    named, timeout = _read_options(arguments)
    names = members_of(running.config, name)
    instances = [instance for instance in running.config.vrrp_instances if instance.name in names]
    drains = None
    if "drain" in arguments:
        duration = failover_drain.read_duration(arguments)
        with failover_drain.refusing():
            connected = await failover_drain.connected_drains(daemon, instances, wait_for_all=True)
            drains = failover_drain.RoundTrip(connected, duration, force=arguments.get("force") is True)
            failover_drain.check_way_back()
    await stored_data.check_other_directors(daemon.services.link, arguments, stored_data.TEST)
    _refuse(running, name, await failover.read_states(running, names))
    if running.test is not None:
        raise BadRequestError(f"the failover test of {running.test.name} is still running")
    vips = {None, *(vip.address for instance in instances for vip in instance.addresses)}
    if (foreign := next((address for address, _ in named or () if address not in vips), None)) is not None:
        raise BadRequestError(f"--port: {foreign} is not a virtual address of {name}")
    check = Check(str(arguments["check"]), check_limit(timeout)) if "check" in arguments else None
    test = running.test = FailoverTest(
        daemon, name, instances, named=named, timeout=timeout, check=check, drains=drains
    )
    daemon.services.status_changed()  # the other directors must not reset connections during the test
    try:
        return to_json(await asyncio.shield(test.task))
    except asyncio.CancelledError:
        test.interrupt("the command was interrupted")
        raise


async def next_check(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    """Accept the result of the caller's check. Return the `Stage` of its next run, or None if none is due."""
    check = running.test.check if isinstance(running.test, FailoverTest) else None
    if check is None or check.token != arguments.get("token"):
        return None
    if "failure" in arguments:
        check.report(str(arguments["failure"]))
    return await check.next_stage()


def _read_options(arguments: Mapping[str, JSON]) -> tuple[list[Named] | None, Micros | None]:
    named, timeout = arguments.get("ports"), arguments.get("timeout")
    if timeout is not None and not (isinstance(timeout, int) and 0 <= timeout <= MAX_TIMEOUT):
        raise BadRequestError(f"the timeout can be {seconds(MAX_TIMEOUT):g} s at most")
    try:
        return [parse_named(str(port)) for port in named] if isinstance(named, list) else None, timeout
    except ValueError as error:
        raise BadRequestError(str(error)) from error


def _refuse(running: RunningConfig, name: str, states: Sequence[InstanceSnapshot]) -> None:
    """Raise BadRequestError if a test could not end as it began."""
    if not states:
        raise BadRequestError("the VRRP worker does not answer; nothing was changed")
    if running.test is not None:
        return
    for state in states:
        if state.name in failover.saved(running):
            raise BadRequestError(f"pyvrrp failover is in effect for {name}. End it first: pyvrrp resume {quote(name)}")
        if not state.is_master:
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
        self,
        daemon: Daemon,
        name: str,
        instances: list[VrrpInstance],
        *,
        named: list[Named] | None,
        timeout: Micros | None,
        check: Check | None,
        drains: failover_drain.RoundTrip | None,
    ) -> None:
        self.name, self.check = name, check
        self._daemon, self._running = daemon, daemon.running
        self._instances, self._named, self._drains = instances, named, drains
        self._timeout = seconds(DEFAULT_TIMEOUT if timeout is None else timeout)
        self._has_own_timeout = timeout is not None
        self._before: list[InstanceSnapshot] = []
        """The states before the handover."""
        self._is_handed_over = False
        self._way_back = WayBack(self._running, instances)
        self._survey: Survey | None = None
        self._gateway = GatewayTest(self._running.config, ())
        self._gateway_seconds = _STAY_SECONDS
        """How long the gateway may take to come back. It gets longer if it was slow to follow the other director."""
        self._report = Report(ending=Ending.INTERRUPTED, reason="")
        self._loop = asyncio.get_running_loop()
        self._examination = self._loop.create_task(self._examine())
        """The part of the test that `interrupt` cancels. The way back is never cancelled."""
        self._is_interrupted = False
        self.task = self._loop.create_task(self._run())

    def apply(self, config: Config) -> Config:
        """The configuration during the test."""
        return self._way_back.apply(config) if self._is_handed_over else config

    def interrupt(self, reason: str) -> None:
        """Take the addresses back now."""
        self._is_interrupted = True
        if self._examination.cancel() and self._report.ending is not Ending.FAILED:
            self._end_with(Ending.INTERRUPTED, reason)

    async def end(self, reason: str) -> Report:
        self.interrupt(reason)
        return await asyncio.shield(self.task)

    def _end_with(self, ending: Ending, reason: str) -> None:
        self._report = replace(self._report, ending=ending, reason=reason, only_connected=False)

    async def _states(self) -> list[InstanceSnapshot]:
        return await failover.read_states(self._running, failover.present_names(self._running, self._instances))

    async def _run_check(self, stage: Stage) -> str:
        """Return why the operator's check fails; empty if it succeeds, or if there is none."""
        return "" if self.check is None else await self.check.run(stage)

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
            self._finish_drains()
            if not (asyncio.current_task() or self.task).cancelling():  # otherwise the daemon stops
                self._daemon.services.status_changed()  # a takeover must reset the connections again
                if self._is_handed_over:
                    await self._running.reapply()
        report = add_result(self._report, self._gateway.histories)
        text = f"failover test {report.ending.verb}"
        reason = f"{report.reason}; the test only connected" if report.only_connected else report.reason
        level = Level.INFO if report.ending is Ending.PASSED else Level.WARNING
        self._running.log(level, f"({self.name}) {text}: {reason}")
        self._daemon.history.note(Kind.TEST, self.name, text, reason, state=report.ending.value)
        return report

    def _finish_drains(self) -> None:
        if self._drains is not None:
            drain_id, problem = self._drains.finish(is_back=self._report.is_back)
            self._report = replace(self._report, drain=drain_id)
            if problem:
                self._fail_also(problem)

    # From the first probe to the verdict.

    async def _examine(self) -> None:
        try:
            survey = await self._find_ports()
            if len(survey.observed) > MAX_PORTS:
                self._end_with(Ending.INCONCLUSIVE, f"there are more than {MAX_PORTS} ports: name some with --port")
                return
            self._survey = survey
            if failure := await self._run_check(Stage.BEFORE):
                self._end_with(Ending.INCONCLUSIVE, f"the check fails already ({failure}), so nothing was handed over")
                return
            await survey.ask_before()
            self._gateway = GatewayTest(self._running.config, survey.vips)
            await self._gateway.ask_before()
            forwarding = ForwardingTest(self._running.config, self._instances, survey.vips)
            await forwarding.ask_before(known_tracked_ports(survey, await self._states()))
            await self._ask_backups(survey)
            master = NewMaster(self._daemon.services.link, self._instances)
            if await self._hand_over():
                await self._test_master(survey, forwarding, master)
        except (OSError, KernelError) as error:
            self._end_with(Ending.INCONCLUSIVE, f"the ports cannot be tested: {reason_of(error)}")
        except CallerSilentError as error:
            self._is_interrupted = True
            self._end_with(Ending.INTERRUPTED, str(error))

    async def _find_ports(self) -> Survey:
        config = self._running.config
        # The test connects to the new master. The IPVS table of this director shows which real
        # servers work there only if both have the same results of their health checks.
        table = None if self._health_differs() else await read_ipvs_table(config)
        return await Survey.find(config, self._instances, self._named, is_test=True, table=table)

    def _health_differs(self) -> bool:
        """Whether another director reports a different health for any real server."""
        link = self._daemon.services.link
        return link is not None and any(other.servers for other in link.other_directors)

    async def _ask_backups(self, survey: Survey) -> None:
        """A port that no backup reaches on this director is probably closed for this director on the backups too."""
        questions = self._daemon.services.questions
        if questions is not None and survey.observed:
            for answers in (await questions.ask(survey.observed, _PEER_SECONDS)).values():
                for place, answer in answers.items():
                    known = survey.observed[place].from_backup
                    if known is None or known.result is not Result.ANSWERED:
                        survey.observed[place].from_backup = answer

    async def _hand_over(self) -> bool:
        """Return whether another director is master now."""
        if self._drains is not None:
            try:
                await self._drains.hand_over(self._instances)
            except BadRequestError as error:
                self._end_with(Ending.INCONCLUSIVE, f"a drain is not possible, so nothing was handed over: {error}")
                return False
        self._before = await self._states()
        before = {state.name: state for state in self._before}
        if not before or any(not state.is_master for state in before.values()):
            self._end_with(Ending.INCONCLUSIVE, "this director was no longer master, so nothing was handed over")
            return False
        self._running.log(Level.INFO, f"({self.name}) failover test: giving up mastership for some seconds")
        self._is_handed_over = True
        await self._running.reapply()
        outcome, master = await failover.wait_for_master(self._running, self._instances, forced=False)
        states = await self._states()
        if outcome is failover.Outcome.TAKEN_OVER:
            gaps = (_gap(before[state.name], state) for state in states if state.name in before)
            gap = max(gaps, default=None) if self._drains is None else None  # with a drain, this director still serves
            self._report = replace(self._report, master=master, gap=gap)
            return True
        if outcome is failover.Outcome.INACTIVE:
            self._end_with(Ending.INCONCLUSIVE, "this director left the state BACKUP during the handover")
            return False
        alone = [state.name for state in states if not failover.follows_master(state)]
        reason = "no other director took over" + (f" {', '.join(alone)}" if 0 < len(alone) < len(states) else "")
        for state in states:
            has_refused = state.name in before and state.last_reject_at != before[state.name].last_reject_at
            if has_refused and state.last_reject_membership is not Membership.OTHER_CLUSTER:
                reason = f"no other director took over, or its advertisements are refused: {state.last_reject}"
        self._end_with(Ending.FAILED, reason)
        return False

    async def _test_master(self, survey: Survey, forwarding: ForwardingTest, master: NewMaster) -> None:
        began = self._loop.time()
        is_patient = self._has_own_timeout or survey.may_start_late
        deadline = began + (self._timeout if is_patient else _SHORT_WAIT_SECONDS)
        report_deadline = max(deadline, began + _RECONNECT_SECONDS)
        expected_units = units_of(self._running.config, self._instances)
        watching = self._loop.create_task(watch_units(master, expected_units, deadline, report_deadline))
        try:
            await self._test_ports(survey, deadline)
            units = UnitsOutcome() if await self._was_master_again() else await watching
        finally:
            watching.cancel()
        failure, outcome = units.failure, None
        if not failure and not any(row.verdict.is_failure for row in self._report.rows):
            failure, note = await forwarding.ask_there(master, survey.master_macs, deadline, report_deadline)
            self._report = replace(self._report, forwarding_note=note)
            if not failure:
                failure = await self._test_gateway(survey, began, max(deadline, began + _STAY_SECONDS))
            if self.check is not None and not failure:
                outcome = await self._check_master(survey, deadline)
        if await self._was_master_again():
            reason = f"{self._report.master} took over, but did not stay master: see pyvrrp show or the log there"
            self._report = replace(self._report, ending=Ending.FAILED, reason=reason, rows=())
            return
        if failure:
            self._end_with(Ending.FAILED, f"{self._report.master} took over, but {failure}")
            return
        has_unknown_ports = survey.has_marks and self._named is None
        self._report = conclude(
            self._report,
            outcome,
            has_unknown_ports=has_unknown_ports,
            partly_tested=survey.partly_tested,
            limited=survey.limited,
        )
        self._report = add_units(self._report, units, has_check=self.check is not None)
        if survey.wrong_sources and self._report.ending is not Ending.FAILED:
            vips = listing([address for address, _ in survey.wrong_sources], short=True)
            kinds = ("DNS queries" if port.is_dns else "SIP requests" for _, port in survey.wrong_sources)
            requests = listing(kinds, short=True)
            self._fail_also(f"this director answers {requests} for {vips} from another address, which clients refuse")
        self._report = add_untested_data(self._report, survey.untested_data)

    async def _was_master_again(self) -> bool:
        before = sum(state.stats.become_master for state in self._before)
        return sum(state.stats.become_master for state in await self._states()) > before

    async def _test_ports(self, survey: Survey, deadline: float) -> None:
        """Test until all ports answer in the same round, some seconds after the takeover, or until the deadline."""
        settled_at, only_failed = self._loop.time() + min(_STAY_SECONDS, self._timeout), False
        while True:
            began = self._loop.time()
            await survey.ask_after(only_failed=only_failed)
            if began >= settled_at:
                await self._let_master_ask(survey)
            rows = survey.rows()
            self._report = replace(self._report, rows=rows, sources=survey.sources, is_guessed=survey.is_guessed)
            if await self._was_master_again():
                return
            if any(row.verdict.is_failure for row in rows):
                if began >= deadline:
                    return
                only_failed = True
                await asyncio.sleep(min(_RETRY_SECONDS, deadline - self._loop.time()))
            else:
                if began >= settled_at and not only_failed:
                    return
                only_failed = False
                await asyncio.sleep(settled_at - self._loop.time())

    async def _test_gateway(self, survey: Survey, began: float, deadline: float) -> str:
        """Ask until the gateway has followed, or until the deadline. Returns the failure; empty if there is none."""
        was_late = False
        while failure := await self._gateway.ask_there(survey.master_macs):
            if self._loop.time() >= deadline + self._gateway.extra_seconds or await self._was_master_again():
                return failure
            was_late = True
            await asyncio.sleep(_RETRY_SECONDS)
        if was_late or survey.may_start_late:  # a notify script may tell the gateway after it has started a service
            self._gateway_seconds = self._loop.time() - began + _SHORT_WAIT_SECONDS
        return ""

    async def _check_master(self, survey: Survey, deadline: float) -> CheckOutcome:
        """Run the check until it succeeds, or until the deadline."""
        vips = {vip.address.ip for vip in survey.vips}
        check = partial(self._run_check, Stage.OTHER)
        while True:
            outcome = CheckOutcome(*await watch_check(check, vips, self._running.config.virtual_servers))
            if not outcome.failure or self._loop.time() >= deadline or await self._was_master_again():
                return outcome
            await asyncio.sleep(_RETRY_SECONDS)

    async def _let_master_ask(self, survey: Survey) -> None:
        """Only the new master itself can see whether something listens behind its firewall."""
        questions = self._daemon.services.questions
        hidden = [
            place
            for place, observation in survey.observed.items()
            if observation.is_filtered
            and (observation.on_new_master is None or observation.on_new_master.result is Result.REFUSED)
        ]
        if questions is not None and hidden:
            for answers in (await questions.ask(hidden, _RECONNECT_SECONDS)).values():
                for place, answer in answers.items():
                    survey.observed[place].on_new_master = answer

    # The way back.

    async def _take_back(self) -> None:
        """Take the addresses back, unless this director is less healthy than before."""
        problem = await self._wait_for_recovery() or await self._preempt()
        self._is_handed_over = False
        await self._running.reapply()
        if self._report.is_back:
            await self._bring_gateway_back()
            await self._examine_again()
            await self._claim_untested()  # not earlier: it would hide a failure from the operator's check
            return
        if not problem:
            self._fail_also("this director could not take the addresses back")
        elif self._report.master is not None and all(map(_stays_backup, await self._states())):
            self._fail_also(f"{problem}, so the addresses stay on {self._report.master}")
            if warning := await self._gateway.ask_without_way_back():
                self._fail_also(warning)
        else:
            self._fail_also(f"{problem}, so the usual election decides which director is master")
            await self._wait_for_election()
        if all(state.is_master for state in await self._states()):
            await self._claim_untested()

    async def _wait_for_election(self) -> None:
        """This director may still have the higher priority. It can claim the VIPs only after it has preempted."""
        takeover_seconds = seconds(max(instance.longest_takeover for instance in self._instances))
        end = self._loop.time() + min(takeover_seconds + _SHORT_WAIT_SECONDS, RETURN_SECONDS)
        while self._loop.time() < end:
            states = await self._states()
            if all(state.is_master for state in states) or all(map(_stays_backup, states)):
                return
            await asyncio.sleep(_POLL_SECONDS)

    async def _bring_gateway_back(self) -> None:
        patience = self._gateway_seconds
        if self._has_own_timeout and self._report.ending not in (Ending.FAILED, Ending.INTERRUPTED):
            patience = max(patience, self._timeout)  # this director may be slower than the other one
        if failure := await self._gateway.bring_back(patience, is_interrupted=lambda: self._is_interrupted):
            self._fail_also(f"this director is master again, but {failure}")

    async def _claim_untested(self) -> None:
        is_urgent = self._report.ending in (Ending.FAILED, Ending.INTERRUPTED)
        if warning := await self._gateway.claim_untested(is_urgent=is_urgent):
            self._report = replace(self._report, reason=f"{self._report.reason}; {warning}")

    async def _wait_for_recovery(self) -> str:
        """Return the problem that remains. A notify script may have restarted a tracked service."""
        end = self._loop.time() + self._timeout
        while problem := new_problem(self._before, await self._states()):
            if self._is_interrupted or self._loop.time() >= end:
                break
            await asyncio.sleep(_RETRY_SECONDS)
        return problem

    async def _preempt(self) -> str:
        """Preempt the other director. Returns a problem of this director as soon as there is one."""
        if self._drains is not None and all(map(failover.follows_master, await self._states())):
            await self._drains.take_back(self._instances)
        result = await self._way_back.preempt(self._before, has_heard_master=self._report.master is not None)
        self._report = replace(self._report, is_back=result.is_back)
        return result.problem

    async def _examine_again(self) -> None:
        """Notify scripts may have stopped the services of this director, and must start them again."""
        if self._survey is None or self._examination.cancelled():
            return
        if self._is_interrupted:
            if self._report.ending is Ending.PASSED:
                self._end_with(Ending.INTERRUPTED, "the way back was not tested")
            return
        self._examination.result()
        self._examination = self._loop.create_task(self._test_this_director(self._survey))
        await asyncio.wait([self._examination])

    async def _test_this_director(self, survey: Survey) -> None:
        end, missing = self._loop.time() + self._timeout, survey.served
        with suppress(OSError):
            while missing := await survey.ask_again(missing):
                if self._loop.time() >= end:
                    names = ", ".join(f"{address} {port}" for address, port in missing[:3])
                    self._fail_also(f"this director is master again, but no longer serves {names}")
                    return
                await asyncio.sleep(_RETRY_SECONDS)
        try:
            while failure := await self._run_check(Stage.BACK):
                if self._loop.time() >= end:
                    self._fail_also(f"this director is master again, but the check fails ({failure})")
                    return
                await asyncio.sleep(_RETRY_SECONDS)
        except CallerSilentError as error:
            self._end_with(Ending.INTERRUPTED, str(error))

    def _fail_also(self, reason: str) -> None:
        self._end_with(Ending.FAILED, "; ".join(filter(None, (self._report.reason, reason))))


def _stays_backup(state: InstanceSnapshot) -> bool:
    return state.state == "FAULT" or cannot_preempt(state) or (state.state == "BACKUP" and not state.preempt)


def _gap(before: InstanceSnapshot, after: InstanceSnapshot) -> Micros:
    """The time until the first advertisement of the new master. More may have arrived when the state was read."""
    later = max(0, after.stats.advert_rcvd - before.stats.advert_rcvd - 1) * after.master_advert_int
    waited = (after.last_advert or after.since) - after.since
    return waited - later if waited > later else waited

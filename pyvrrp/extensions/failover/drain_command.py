"""`pyvrrp failover --drain` and `pyvrrp resume --drain`: prepare both directors, and then run the usual command.

Both return when the VIPs have moved. The drain continues in `extensions.director_drain`, and the client follows it in
the status.
"""

from __future__ import annotations

import asyncio
from collections.abc import Coroutine, Iterable, Iterator, Mapping, Sequence
from contextlib import closing, contextmanager
from typing import TYPE_CHECKING, Any, Final

from pyvrrp.core.drain.machines import connect_timeout, describe_action
from pyvrrp.core.drain.messages import DURATIONS, MAX_DURATION, describe_count
from pyvrrp.core.drain.rules import sample_table
from pyvrrp.errors import KernelError
from pyvrrp.extensions.director_drain.requirements import unmet_requirement
from pyvrrp.extensions.director_drain.survey import backup_actions, check_instances
from pyvrrp.extensions.failover import command as failover
from pyvrrp.extensions.failover import handover
from pyvrrp.extensions.local_services import stored_data
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.others import describe_failures, fault
from pyvrrp.observe.pool_tracker import describe_pools, is_ready
from pyvrrp.runtime.helper_process import shielded
from pyvrrp.supervision.command_names import members_of
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.core.drain.machines import NewMaster, OldMaster
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.extensions.director_drain.drains import Drains
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.model.vrrp import VrrpInstance
    from pyvrrp.observe.codec import JSON
    from pyvrrp.supervision.reload.running_config import RunningConfig

_POLL_SECONDS: Final = 0.1
_RECOVERY_SECONDS: Final = 10.0
"""How long `resume` waits for trackers. The operator may have started a service a moment ago."""
_RETRY_SECONDS: Final = 0.5


def read_duration(arguments: Mapping[str, JSON]) -> Micros:
    duration = arguments["drain"]
    if not isinstance(duration, int) or not 0 < duration <= MAX_DURATION:
        raise BadRequestError(f"the duration of a drain must be {DURATIONS}")
    return duration


@contextmanager
def refusing() -> Iterator[None]:
    """Turn the cause of a BadRequestError into the refusal of a command."""
    try:
        yield
    except BadRequestError as error:
        raise BadRequestError(f"a drain is not possible: {error}. Nothing was changed") from error


async def connected_drains(
    daemon: Daemon,
    instances: Sequence[VrrpInstance],
    *,
    wait_for_all: bool = False,
) -> Drains:
    """Return the daemon's drains, as soon as another director is connected.

    `wait_for_all`: also wait for a director that restarts, because it may win the election.

    Raises BadRequestError if the configuration does not allow a drain, or if no other director is connected.
    """
    check_instances(instances)
    link = daemon.services.link
    if link is None or not link.is_configured:
        raise BadRequestError("the directors must be connected: add keep_connections to the instance on both")
    began = monotonic()
    deadline = began + connect_timeout(daemon.running.config.vrrp_instances)
    while monotonic() < deadline:
        awaits_restart = wait_for_all and link.expects_director(began)
        if link.directors and not awaits_restart:
            break
        await asyncio.sleep(_POLL_SECONDS)
    if not link.directors:
        raise BadRequestError("no other director is connected (keep_connections): see pyvrrp show there")
    return link.drains


def check_way_back() -> None:
    """Raise BadRequestError if this director could not forward packets when it takes the VIPs back."""
    try:
        with closing(LinuxFirewall()) as firewall:
            firewall.dry_run(sample_table().creation())
    except KernelError as error:
        raise BadRequestError(f"for the way back, this director needs {unmet_requirement(error)}") from error


class RoundTrip:
    """The two drains of `pyvrrp failover --test --drain`: to the other director, and back."""

    def __init__(self, drains: Drains, duration: Micros, *, force: bool) -> None:
        self._drains, self._duration, self._force = drains, duration, force
        self._there: OldMaster | None = None
        self._back: NewMaster | None = None
        self._problem = ""

    async def hand_over(self, instances: Sequence[VrrpInstance]) -> None:
        """Prepare the handover. Raises BadRequestError."""
        self._there = await self._drains.hand_over(instances, self._duration, force=self._force)
        self._there.limit_time(is_limited=False)

    async def take_back(self, instances: Sequence[VrrpInstance]) -> None:
        """Prepare the way back. The test takes the VIPs back even if this fails."""
        try:
            self._back = await self._drains.take_over(instances, self._duration, force=True)
        except BadRequestError as error:
            self._problem = f"the connections of the other director were not drained: {error}"

    def finish(self, *, is_back: bool) -> tuple[str | None, str]:
        """Returns the id of the drain that continues, if there is one, and what clients may have noticed."""
        there, back = self._there, self._back
        if there is None:
            return None, ""
        there.limit_time(is_limited=True)
        if there.must_reset and there.connections:
            self._problem = f"this director has lost {describe_count(there.connections)}: {there.reason}"
        elif there.moved_at is not None and there.lost:
            self._problem = f"this director has lost {describe_count(there.lost)}: {there.account.causes}"
        for drain in (there, back):
            if drain is not None and drain.moved_at is None:
                self._drains.abort(drain, "the VIPs have not moved")
        last = back if is_back else there
        return None if last is None or last.moved_at is None else last.id, self._problem


async def _find(running: RunningConfig, name: str) -> tuple[list[VrrpInstance], list[InstanceSnapshot]]:
    names = members_of(running.config, name)
    instances = [instance for instance in running.config.vrrp_instances if instance.name in names]
    states = await failover.read_states(running, names)
    if running.test is not None:
        raise BadRequestError(f"the failover test of {running.test.name} is running: try again when it has ended")
    if not states:
        raise BadRequestError("the VRRP worker does not answer; nothing was changed")
    return instances, states


async def _shielded(daemon: Daemon, work: Coroutine[Any, Any, JSON]) -> JSON:
    """Run a command to its end, even if the client disconnects."""
    task: asyncio.Task[JSON] = daemon.services.run_later(work)
    return await shielded(task)


def list_warnings(running: RunningConfig, arguments: Mapping[str, JSON]) -> JSON:
    """What the client prints before the handover. The command that follows refuses a wrong name."""
    config, name = running.config, arguments.get("name")
    names = next((group.members for group in config.vrrp_sync_groups if group.name == name), (name,))
    instances = [instance for instance in config.vrrp_instances if instance.name in names]
    return list(map(describe_action, backup_actions(config, instances))) if instances else []


async def run(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    """The result of `failover`, with the id of the drain; None if there is none."""
    return await _shielded(daemon, _hand_over(daemon, arguments))


async def _hand_over(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    name, duration = str(arguments["name"]), read_duration(arguments)
    await stored_data.check_this_director(daemon.running.config, arguments, stored_data.DRAIN)
    instances, states = await _find(daemon.running, name)
    if all(state.state != "MASTER" for state in states):  # a second command follows the drain of the first one
        result = await handover.run(daemon, arguments)
        assert isinstance(result, dict)
        link = daemon.services.link
        return {**result, "drain": None if link is None else link.drains.find_own(name)}
    with refusing():
        drains = await connected_drains(daemon, instances, wait_for_all=True)
    await stored_data.check_other_directors(daemon.services.link, arguments, stored_data.DRAIN)
    with refusing():
        drain = await drains.hand_over(instances, duration, force=arguments.get("force") is True)
    try:
        result = await handover.run(daemon, arguments)
    except BaseException:
        drains.abort(drain, "the handover has failed")
        raise
    assert isinstance(result, dict)
    if result["outcome"] == failover.Outcome.RETURNED.value:
        drains.end_returned(drain)
        return {**result, "drain": None}
    return {**result, "drain": drain.id}


async def resume(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    """The result of `resume`, and the id of the drain; None if this director does not preempt."""
    return await _shielded(daemon, _resume(daemon, arguments))


async def _resume(daemon: Daemon, arguments: Mapping[str, JSON]) -> JSON:
    running, duration = daemon.running, read_duration(arguments)
    await stored_data.check_this_director(running.config, arguments, stored_data.RESUME)
    instances, states = await _find(running, str(arguments["name"]))
    loop = asyncio.get_running_loop()
    end = loop.time() + _RECOVERY_SECONDS
    while (obstacle := find_obstacle(states)) and loop.time() < end:
        await asyncio.sleep(_RETRY_SECONDS)
        instances, states = await _find(running, str(arguments["name"]))
    if not any(map(_may_preempt, states)):
        return {"resumed": await failover.resume(running, arguments), "drain": None}
    with refusing():
        if obstacle:
            raise BadRequestError(obstacle)
        drains = await connected_drains(daemon, instances)
    await stored_data.check_other_directors(daemon.services.link, arguments, stored_data.RESUME)
    with refusing():
        drain = await drains.take_over(instances, duration, force=arguments.get("force") is True)
    try:
        resumed = await failover.resume(running, arguments)
    except BaseException:
        drains.abort(drain, "the handover has failed")
        raise
    while drain.moved_at is None and not drain.has_ended:
        states = await failover.read_states(running, failover.present_names(running, instances))
        if states and not any(map(_takes_over, states)):
            drains.abort(drain, "the backup does not preempt")
            return {"resumed": resumed, "drain": None}
        await asyncio.sleep(_POLL_SECONDS)
    return {"resumed": resumed, "drain": drain.id}


def find_obstacle(states: Iterable[InstanceSnapshot]) -> str:
    """Say why this director cannot preempt now; empty if nothing prevents it.

    After `resume`, it would preempt as soon as the cause has gone, and without a drain.
    """
    for state in filter(_may_preempt, states):
        if state.state == "FAULT":
            return f"this director has a fault ({fault(state, trackers=True)})"
        if state.master_address is None:
            return f"{state.name} has no master"
        if (pools := state.track_virtual_servers) is not None and not is_ready(pools):
            return f"this director cannot take over yet ({describe_pools(pools, monotonic())})"
        if state.failed_trackers and (state.resumed_priority or 0) <= (state.master_priority or 0):
            return f"{describe_failures(state.failed_trackers, 'here')}, so this director cannot take over yet"
    return ""


def _may_preempt(state: InstanceSnapshot) -> bool:
    """Whether `resume` can move the VIPs to this director."""
    return state.preempt and bool(state.gives_way) and state.state != "MASTER"


def _takes_over(state: InstanceSnapshot) -> bool:
    preempts = state.preempt and state.effective_priority > (state.master_priority or 0)
    return state.state == "MASTER" or (state.state == "BACKUP" and preempts)

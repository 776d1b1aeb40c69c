"""The interface for other programs: read a configuration, query and control a daemon, and replay a recording.

Later releases keep these names and their signatures. docs/api.md has examples.

`socket` and `netns` choose one of several daemons, as the options of the commands do. A time is a `timedelta`, or a
number of microseconds, such as ``300 * SECOND``. Results have microseconds.

The functions that change the daemon need root. Each one runs its command, or raises a ControlError. An unknown argument
or one of a wrong type changes nothing. If a command succeeds only in part, for example because a change cannot be
saved, it issues a RuntimeWarning.

Read: read_config, check_config, status, events, replay, wait_for_drain.
Change: failover, failover_test, resume, drain, undrain, drain_director, undrain_director, add_server, remove_server,
set_weight, reload, restart, command.
"""

from __future__ import annotations

import os
import time
import warnings
from collections import deque
from collections.abc import Iterator, Mapping, Sequence
from contextlib import closing
from dataclasses import is_dataclass, replace
from datetime import timedelta
from typing import Any, TypeAlias, TypeVar

from pyvrrp.cli.failover import check_successor
from pyvrrp.cli.new_program import replace_program
from pyvrrp.cli.supported_daemon import arguments_for, daemon_to_change, refuse_forgetful_restart
from pyvrrp.cli.unless_last import UNLESS_LAST, refused_drain
from pyvrrp.config import load
from pyvrrp.core.lvs.snapshot import RealServerSnapshot, VirtualServerSnapshot
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.daemon.commands.arguments import check_arguments
from pyvrrp.daemon.commands.table import COMMANDS
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.extensions.failover.command import Outcome
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import RealServer
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.observe.codec import MismatchError, from_json
from pyvrrp.observe.control import (
    COMMAND_TIMEOUT_SECONDS,
    DAEMON,
    OVERVIEW,
    BadRequestError,
    ControlError,
    NoDaemonError,
    NotAllowedError,
    RefusedError,
    SilentError,
    VersionError,
    is_question,
    run_command,
)
from pyvrrp.observe.events import Event, find_events, read_batches
from pyvrrp.observe.failover_report import CheckRun, Ending, PortRow, Report, Stage, Verdict
from pyvrrp.observe.selection import AmbiguousError, FoundDaemon, find_daemon
from pyvrrp.observe.server_report import Confirmation
from pyvrrp.observe.status import DrainSnapshot, Status
from pyvrrp.reload_plan.plan import Change, Forecast, Kept, ReloadReport, Setting, with_effects
from pyvrrp.reload_plan.repairs import wait_for_restored
from pyvrrp.runtime.options import DEFAULT_CONFIG
from pyvrrp.supervision.command_names import ALLOW_STORED_DATA, name_problem
from pyvrrp.supervision.configuration import format_problem
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.tools.compressed import open_input
from pyvrrp.tools.diagnosis.check import examine
from pyvrrp.tools.drain_wait import follow_drain
from pyvrrp.tools.failover_client import run_test
from pyvrrp.tools.field_docs import add_to_help
from pyvrrp.tools.replay.recording import Recording, RecordingError, read_lines
from pyvrrp.tools.replay.replay import Decision
from pyvrrp.tools.replay.replay import replay as replay_recording

__all__ = [
    "SECOND",
    "AmbiguousError",
    "Change",
    "CheckRun",
    "Config",
    "ConfigError",
    "ConfigProblem",
    "Confirmation",
    "ControlError",
    "Decision",
    "DrainResult",
    "DrainSnapshot",
    "Ending",
    "Event",
    "FailoverResult",
    "Forecast",
    "InstanceSnapshot",
    "Kept",
    "NoDaemonError",
    "NotAllowedError",
    "Outcome",
    "PortRow",
    "RealServer",
    "RealServerSnapshot",
    "RecordingError",
    "RefusedError",
    "ReloadReport",
    "Report",
    "ServerResult",
    "Setting",
    "Severity",
    "SilentError",
    "Stage",
    "Status",
    "Verdict",
    "VersionError",
    "VirtualServer",
    "VirtualServerSnapshot",
    "VrrpInstance",
    "add_server",
    "check_config",
    "command",
    "drain",
    "drain_director",
    "events",
    "failover",
    "failover_test",
    "read_config",
    "reload",
    "remove_server",
    "replay",
    "restart",
    "resume",
    "set_weight",
    "status",
    "undrain",
    "undrain_director",
    "wait_for_drain",
]

StrPath: TypeAlias = str | os.PathLike[str]
_Result = TypeVar("_Result")


class ConfigError(ValueError):
    """The daemon would not start with this configuration."""

    def __init__(self, problems: tuple[ConfigProblem, ...]) -> None:
        super().__init__(problems)
        self.problems = problems
        """The fatal problems."""

    def __str__(self) -> str:
        return "\n".join(map(format_problem, self.problems))


def read_config(path: str | os.PathLike[str] = DEFAULT_CONFIG, *, config_id: str | None = None) -> Config:
    """Read a configuration with its included files. Raises ConfigError if it cannot be read or has a fatal problem.

    Invalid lines are ignored, as by the daemon. The interfaces and scripts need not exist on this machine.
    `config_id` selects the lines marked ``@ID``; by default, it is the host name.
    """
    loaded = load(expand_pattern(os.fspath(path), config_id))
    if loaded.fatal:
        raise ConfigError(loaded.fatal)
    return loaded.config


def check_config(
    path: str | os.PathLike[str] = DEFAULT_CONFIG, *, config_id: str | None = None
) -> tuple[ConfigProblem, ...]:
    """The problems that `pyvrrp check` finds in a configuration on this machine, also that it cannot be read."""
    return tuple(problem for problem in examine(os.fspath(path), config_id, advice=True) if not problem.harmless)


def status(*, socket: StrPath | None = None, netns: str | None = None) -> Status:
    """The status of the running daemon, as in `pyvrrp show`. Raises ControlError."""
    return find_daemon(path=_text(socket), netns=netns).status


def events(
    *,
    since: int | timedelta | None = None,
    follow: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> Iterator[Event]:
    """Yield the stored events, oldest first. No daemon needs to run. Raises ControlError.

    `since`: skip events before this time (microseconds since 1970), or those older than a `timedelta`. With `follow`,
    wait for new events without end, also across restarts of the daemon.
    """
    if isinstance(since, timedelta):
        since = time.time_ns() // 1000 - since // timedelta.resolution
    elif since is not None and time.time() / 2 < since < time.time() * 2:
        raise RefusedError(f"since={since} looks like seconds, but must be microseconds: multiply it by api.SECOND")
    with closing(read_batches(find_events(socket=_text(socket), netns=netns), follow=follow)) as batches:
        yield from (event for batch in batches for event in batch if since is None or event.at >= since)


def replay(path: str | os.PathLike[str]) -> Iterator[Decision]:
    """Replay a file of `pyvrrp record`, and yield the decision for each event. Raises RecordingError, OSError."""
    with open_input(os.fspath(path)) as file:
        yield from replay_recording(Recording(read_lines(file)))


# ---- Commands


@frozen(kw_only=True)
class FailoverResult:
    """The result of `failover`."""

    outcome: Outcome
    """TAKEN_OVER: another director is master. INACTIVE: the instance was not running here. NO_MASTER, only with
    `force`: no other director took over. In each case, the instance stays backup until `resume`."""
    master: str | None = None
    """The address of the director that took over."""
    refused: str | None = None
    """The address of a director whose advertisements were refused meanwhile. It may be master."""
    answers: tuple[PortRow, ...] = ()
    """How the VIPs and their ports answer on the new master."""
    drain: str | None = None
    """The id of the drain in `Status.drains`; None without one."""
    was_backup: bool = False
    """Whether this director was a backup already, so that no VIP has moved."""


@frozen(kw_only=True)
class DrainResult:
    """The result of `drain`."""

    server: str
    """The real server or the machine, as `status` spells it."""
    virtual_servers: tuple[str, ...]
    """The names of the virtual servers in which it is drained."""
    alone: tuple[str, ...] = ()
    """Those virtual servers in which no other real server takes new connections."""
    others: bool = False
    """Whether there may be other directors. The command affects them only with `share_drains`."""
    persistence: Micros = 0
    """How long its clients may still return to it, because of persistence_timeout."""
    warnings: tuple[str, ...] = ()
    """Sentences about clients that the scheduler refuses or moves, or that it still gets as the sorry server."""
    confirmations: tuple[Confirmation, ...] | None = None
    """With `share_drains`, what each other director has done. None if the drain is only on this director."""
    was_drained: bool = False
    """Whether it was drained already, in all these virtual servers."""


@frozen(kw_only=True)
class ServerResult:
    """The result of `add_server`, `remove_server` and `set_weight`."""

    virtual_servers: tuple[str, ...]
    """The names of the changed virtual servers."""
    weights: tuple[int, ...] = ()
    """The weight of the real server in each of them. Empty after `remove_server`, and with a daemon of 0.16.0."""
    file: str | None = None
    """With `save`, the file that has the change."""
    drained: bool = False
    """Whether the real server is drained, and so gets no new connections."""
    checked_first: bool = False
    """Whether the added server gets connections only after its health checks have succeeded."""
    alone: tuple[str, ...] = ()
    """Those virtual servers in which no real server takes new connections now."""
    others: bool = False
    """Whether there may be other directors. The command does not affect them."""
    warnings: tuple[str, ...] = ()
    """Sentences about clients that the scheduler refuses or moves, or about a default weight of 0."""


def failover(
    name: str,
    *,
    force: bool = False,
    drain: Micros | timedelta | None = None,
    allow_database: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> FailoverResult:
    """Hand the instance or sync group `name` over to another director, until `resume`.

    Raises RefusedError if the other director is known to be broken, or if none takes over: this one then stays master.
    The same holds if the new master refuses all ports for 7 s, or if that of a gateway does not forward. With `force`,
    it gives up the VIPs in any case.

    With `drain`, the open TCP connections of this director continue for this long at most. The function returns after
    the handover: `wait_for_drain` waits for the connections. A drain in front of a database can lose writes, so it
    raises RefusedError, unless `allow_database` is true.
    """
    arguments = _with_drain({"name": name, "force": force}, drain, allow_database)
    answer = _run("failover", arguments, socket, netns)
    result = _read(FailoverResult, answer)
    if isinstance(answer, dict) and answer.get("failure"):
        end = "is master again" if result.outcome is Outcome.RETURNED else "could not take the VIPs back"
        raise RefusedError(f"{result.master} took over {name}, but {answer['failure']}. This director {end}")
    if result.outcome is Outcome.RETURNED:
        refused = f"; advertisements of {result.refused} were refused" if result.refused else ""
        raise RefusedError(f"no other director took over {name}, so this one is master again{refused}")
    return result


def failover_test(
    name: str,
    *,
    ports: Sequence[str] | None = None,
    timeout: Micros | timedelta | None = None,
    check: str | None = None,
    force: bool = False,
    drain: Micros | timedelta | None = None,
    allow_database: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> Report:
    """Hand `name` over, test the new master, and take the VIPs back, as `pyvrrp failover --test` does.

    A failed test raises no error: compare the `ending` of the result with `Ending.PASSED`. The notify scripts run as in
    a real failover. In front of a database, the test can lose writes, so it raises RefusedError, unless
    `allow_database` is true.

    `ports`, such as ``["443", "53/udp"]``, replaces the ports that the daemon finds. The new master has the time
    `timeout` to answer. `check` is a shell command that must succeed. This process runs it before the handover, while
    the other director is master, and after the way back. `force` also tests a director that is known to be broken.
    With `drain`, open connections survive both handovers: see `failover`.
    """
    timeout, drain = _micros("timeout", timeout), _micros("drain", drain)
    _check("failover-test", {"name": name, "ports": ports, "timeout": timeout, "check": check, "drain": drain})
    _check("failover", {"name": name, "force": force, ALLOW_STORED_DATA: allow_database})
    if check is not None and not check.strip():
        raise RefusedError("the check is empty. Nothing was changed")
    daemon = _find_to_change(socket, netns, part=OVERVIEW)
    if not force:
        check_successor(daemon.status, name)
    return run_test(
        daemon.path,
        name,
        ports=ports,
        timeout=timeout,
        check=check,
        drain=drain,
        force=force,
        allow_stored_data=allow_database,
    )


def resume(
    name: str,
    *,
    drain: Micros | timedelta | None = None,
    allow_database: bool = False,
    force: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> bool:
    """Let the instance or sync group `name` take part in elections again. Returns False if it already did.

    With `drain`, it returns after this director has preempted, if it does. The open TCP connections of the other
    director then continue for this long at most: see `wait_for_drain`. With `force`, the drain begins even if it
    cannot keep all of them, or if a port is closed here. For `allow_database`, see `failover`.
    """
    arguments = _with_drain({"name": name, "force": True} if force else {"name": name}, drain, allow_database)
    result = _run("resume", arguments, socket, netns)
    return _read(bool, result.get("resumed") if isinstance(result, dict) else result)


def wait_for_drain(name: str, *, socket: StrPath | None = None, netns: str | None = None) -> DrainSnapshot | None:
    """Wait for the end of the last drain of the instance or sync group `name`, on either director.

    Its `result` is "finished" if all connections have ended by themselves. Returns None if no drain runs, and none has
    ended in the last minute. Raises RefusedError for a name that `failover` refuses, and if the daemon stops meanwhile.
    """
    daemon = _find(socket, netns, part=OVERVIEW)
    drains = [
        drain
        for drain in daemon.status.drains
        if drain.name == name and (drain.began is not None or drain.result is None)
    ]
    if drains:
        return deque(follow_drain(daemon.path, drains[-1].id), maxlen=1).pop()
    if any(worker.role == "vrrp" and worker.problem for worker in daemon.status.daemon.workers):
        raise SilentError(f"the VRRP worker does not answer, so the name {name} cannot be checked")
    if problem := name_problem(name, {instance.name: instance.sync_group for instance in daemon.status.instances}):
        raise RefusedError(problem)
    return None


def _with_drain(arguments: dict[str, Any], drain: Micros | timedelta | None, allow_stored_data: bool) -> dict[str, Any]:
    if allow_stored_data is not False:  # `_check` refuses a value of another type
        arguments = {**arguments, ALLOW_STORED_DATA: allow_stored_data}
    return arguments if drain is None else {**arguments, "drain": drain}


def drain(
    server: str,
    *,
    virtual_server: str | None = None,
    unless_last: bool = False,
    force: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> DrainResult:
    """Send no new connections to a real server, until `undrain`. This does not wait for its connections to end.

    `server` is ``ADDRESS:PORT``, or an address for all ports. `virtual_server` limits the change to one virtual server.
    It raises RefusedError and changes nothing if the server is the last one that serves in a pool, unless `force` is
    true. With `unless_last`, it also refuses if the pool has a sorry server, or if the health of the others is unknown.
    A pool with ``lb_algo dh`` needs `force` too, because that scheduler refuses the clients of a drained server.
    So does FTP with NAT while the sysctl ``expire_nodest_conn`` is on.
    With `share_drains`, this function and `undrain` reach all directors.
    `wait_for_drain` belongs to another kind of drain: that of `failover`.
    """
    arguments: dict[str, Any] = {"server": server, "from": virtual_server}
    if unless_last:
        arguments[UNLESS_LAST] = unless_last
    if force:
        arguments["force"] = force
    answer = _run("drain", arguments, socket, netns)
    if "refusal" in answer:
        raise refused_drain(answer["server"], answer["refusal"], None)
    result = _read(DrainResult, answer)
    return replace(result, persistence=result.persistence * SECOND)  # the daemon sends seconds


def undrain(
    server: str, *, virtual_server: str | None = None, socket: StrPath | None = None, netns: str | None = None
) -> bool:
    """Undo `drain`. Returns False if the server was not drained."""
    return _read(bool, _run("undrain", {"server": server, "from": virtual_server}, socket, netns))


def drain_director(*, socket: StrPath | None = None, netns: str | None = None) -> tuple[str, ...]:
    """Withdraw the addresses of `announce`, until `undrain_director`. Returns the names of their virtual servers."""
    return tuple(_run("drain", {"director": True}, socket, netns)["virtual_servers"])


def undrain_director(*, socket: StrPath | None = None, netns: str | None = None) -> bool:
    """Undo `drain_director`. Returns False if this director was not drained."""
    return _read(bool, _run("undrain", {"director": True}, socket, netns))


def add_server(
    server: str,
    *,
    virtual_server: str,
    weight: int | None = None,
    save: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> ServerResult:
    """Add the real server ``ADDRESS:PORT`` to a virtual server.

    Without a `weight`, a server of the file gets its weight from there, and any other one the lowest weight above 0 in
    its pool. With ``lb_algo fo`` or ``ovf``, it gets a lower one, so that it does not replace the active server.

    Each change of a server lasts until the file gives it another weight, or has other servers in its pool. `save`
    writes the change into a file.
    """
    arguments = {"action": "add", "server": server, "virtual_server": virtual_server, "weight": weight, "save": save}
    return _read(ServerResult, _run("server", arguments, socket, netns))


def remove_server(
    server: str,
    *,
    virtual_server: str | None = None,
    save: bool = False,
    force: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> ServerResult:
    """Remove a real server from one virtual server, or from all.

    It raises RefusedError and changes nothing if the server is the last one that serves in a pool, unless `force` is
    true. If another server of that pool was just added, the function first waits for its checks, for up to 30 s.
    """
    arguments = {"action": "remove", "server": server, "virtual_server": virtual_server, "save": save}
    return _read(ServerResult, _run("server", {**arguments, "force": force}, socket, netns))


def set_weight(
    server: str,
    weight: int,
    *,
    virtual_server: str | None = None,
    save: bool = False,
    force: bool = False,
    socket: StrPath | None = None,
    netns: str | None = None,
) -> ServerResult:
    """Change the weight of a real server in one virtual server, or in all.

    The weight 0 is refused for the last server that serves in a pool, as in `remove_server`, unless `force` is true.
    """
    arguments = {"action": "weight", "server": server, "virtual_server": virtual_server, "weight": weight, "save": save}
    return _read(ServerResult, _run("server", {**arguments, "force": force}, socket, netns))


def reload(
    *, plan: bool = False, previous: bool = False, socket: StrPath | None = None, netns: str | None = None
) -> ReloadReport:
    """Reload the configuration, and return what has changed. Raises RefusedError if the daemon refuses the file.

    `plan` is a dry run: it only reports the changes, the messages about the file, and whether it would be refused.
    `previous` returns to the configuration before the last reload.
    """
    before = _find(socket, netns, part="")
    report = _read(ReloadReport, _run("reload", {"plan": plan, "previous": previous}, before.path, None))
    if report.applied is False and not plan:
        raise RefusedError(f"the reload is refused: {'; '.join(report.problems)}")
    if report.applied:
        after = _find(before.path, None, part="").status
        report = replace(report, restored=wait_for_restored(before.path, before.status, after))
    return replace(report, changes=with_effects(report.changes, before.status, report.forecasts))


def restart(*, plan: bool = False, socket: StrPath | None = None, netns: str | None = None) -> None:
    """Replace the daemon's program with the installed one, without a failover, and wait until the new one works.

    This also reloads the configuration. `plan` is a dry run: it only raises RefusedError if the restart would fail.
    """
    _check("restart", {"plan": plan})
    if not plan:
        replace_program(_find_to_change(socket, netns, part=OVERVIEW))
        return
    _run("restart", {"plan": True}, socket, netns)
    report = _read(ReloadReport, _run("reload", {"plan": True}, socket, netns))
    if report.applied is False:
        raise RefusedError(f"the restart would be refused: {'; '.join(report.problems)}")


def command(name: str, /, *, socket: StrPath | None = None, netns: str | None = None, **arguments: Any) -> Any:
    """Run a command by its name on the control socket, and return its result as JSON values. Prefer the functions.

    - `failover`, `resume`: `name`, `drain`, `force`, and `**{"allow-database": True}`
    - `drain`, `undrain`: `server` and `**{"from": VIRTUAL_SERVER}`, or `director`. `drain` also takes `force`, or
      `**{"unless-last": True}`, with which the result has a `refusal` if nothing was drained
    - `server`: `action` (`add`, `remove` or `weight`), `server`, `virtual_server`, `weight`, `save`, `force`
    - `reload`: `plan`, `previous`

    A failover that nobody takes over and a refused reload raise no error here: read `outcome` and `applied` in the
    result.
    """
    if name == "failover-test" and arguments.get("check") is not None:
        raise RefusedError("only the function failover_test can run a check. Nothing was changed")
    return _run(name, arguments, socket, netns)


def _run(name: str, arguments: Mapping[str, Any], socket: StrPath | None, netns: str | None) -> Any:
    """Run a command. Only public functions call this, so that a warning names the line of their caller."""
    arguments = {key: _micros(key, value) if key in ("drain", "timeout") else value for key, value in arguments.items()}
    _check(name, arguments)
    hands_over = name in ("failover", "failover-test") and not arguments.get("end")
    is_checked = hands_over and not arguments.get("force")
    only_reads = is_question(name, arguments) and name != "restart"  # its plan must say that it would be refused
    find = _find if only_reads else _find_to_change
    daemon = find(socket, netns, part=OVERVIEW if is_checked else DAEMON)
    if is_checked:
        check_successor(daemon.status, arguments["name"])
    if name == "restart":
        refuse_forgetful_restart(daemon)
    problems: list[str] = []
    arguments = arguments_for(daemon, name, arguments)
    result = run_command(daemon.path, name, arguments, COMMAND_TIMEOUT_SECONDS, problems.append)
    for text in problems:
        warnings.warn(text, RuntimeWarning, stacklevel=3)
    return result


def _micros(name: str, duration: Micros | timedelta | None) -> Micros | None:
    """Convert the argument `name`. Raises RefusedError if it is so short that the caller must mean another unit."""
    micros = duration // timedelta.resolution if isinstance(duration, timedelta) else duration
    if type(micros) is int and 0 < micros < SECOND:
        raise RefusedError(
            f"{name} is {micros} microseconds, but must be at least one second."
            " Give a time such as timedelta(seconds=30), or 30 * api.SECOND. Nothing was changed"
        )
    return micros


def _check(name: str, arguments: Mapping[str, Any]) -> None:
    """Check the arguments as the daemon does, before this module uses them. Raises RefusedError."""
    if name not in COMMANDS:
        raise RefusedError(f"there is no command {name!r}. Nothing was changed")
    try:
        check_arguments(name, arguments)
    except BadRequestError as error:
        raise RefusedError(str(error)) from None


def _find(socket: StrPath | None, netns: str | None, *, part: str) -> FoundDaemon:
    """The daemon for a command."""
    return find_daemon(path=_text(socket), netns=netns, timeout=COMMAND_TIMEOUT_SECONDS, part=part)


def _find_to_change(socket: StrPath | None, netns: str | None, *, part: str) -> FoundDaemon:
    return daemon_to_change(socket=_text(socket), netns=netns, part=part)


def _text(path: StrPath | None) -> str | None:
    return None if path is None else os.fsdecode(path)


def _read(wanted: type[_Result], answer: object) -> _Result:
    try:
        return from_json(wanted, answer, lenient=True)
    except MismatchError as error:
        raise VersionError(f"the daemon ran the command, but its answer is of another release ({error})") from error


add_to_help(value for value in map(globals().get, __all__) if isinstance(value, type) and is_dataclass(value))

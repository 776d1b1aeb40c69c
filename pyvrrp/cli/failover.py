"""``pyvrrp failover`` and ``pyvrrp resume``: hand over mastership or test that, and take part in elections again."""

from __future__ import annotations

import sys
from collections.abc import Sequence
from contextlib import redirect_stdout
from functools import partial
from shlex import quote

from pyvrrp.cli.daemon_commands import WRONG_COMMAND_LINE, CommandFailedError, call, prints_errors
from pyvrrp.cli.failover_report import print_answers, print_json_report, print_report
from pyvrrp.cli.output import REFUSED, print_error, say
from pyvrrp.cli.supported_daemon import daemon_to_change
from pyvrrp.core.drain.messages import DURATIONS, MAX_DURATION
from pyvrrp.errors import UsageError
from pyvrrp.observe.codec import JSON, from_json
from pyvrrp.observe.control import COMMAND_TIMEOUT_SECONDS, DAEMON, OVERVIEW, RefusedError, SilentError
from pyvrrp.observe.failover_report import MAX_TIMEOUT, Ending, PortRow, parse_named
from pyvrrp.observe.selection import find_daemon
from pyvrrp.observe.status import Status
from pyvrrp.sentences import listing
from pyvrrp.supervision.command_names import ALLOW_STORED_DATA, describe_known
from pyvrrp.time_units import Micros, seconds
from pyvrrp.tools.failover_client import end_test, run_test


def _status(socket: str | None, netns: str | None) -> Status:
    return daemon_to_change(socket=socket, netns=netns, part=OVERVIEW).status


def _only_name(status: Status) -> str:
    """Return the only sync group, or the only instance.

    Raises CommandFailedError if there are several that change separately.
    """
    names = dict.fromkeys(instance.sync_group or instance.name for instance in status.instances)
    if len(names) == 1:
        return next(iter(names))
    text = f"choose an instance or a sync group; {describe_known(names)}"
    raise CommandFailedError(print_error(text, WRONG_COMMAND_LINE if names else REFUSED))


def _check_duration(drain: Micros | None) -> None:
    """Raise UsageError if the value of --drain is out of range."""
    if drain is not None and not 0 < drain <= MAX_DURATION:
        raise UsageError(f"--drain must be {DURATIONS}")


def check_successor(status: Status, name: str) -> None:
    """Raise RefusedError if it is known that no backup would take over, or that it would serve clients worse."""
    takeovers = status.takeovers
    for instance in status.instances:
        takeover = takeovers.get(instance.name) if name == (instance.sync_group or instance.name) else None
        if takeover is None:
            continue
        if takeover.failures is not None and takeover.failures.evidence:  # a reload may have lowered the priority
            print_error(f"warning: {takeover.text}. To find out, run pyvrrp doctor there", 0)
        elif takeover.harms_clients(instance):
            error = RefusedError(f"{name} stays master here. {takeover.text}")
            error.advice = f"Run pyvrrp doctor on {takeover.director}. To hand over anyway, add --force."
            if takeover.problem:
                error.advice += " The VIPs may then be on no director."
            raise error


def _warn_of_differences(status: Status) -> None:
    """Print how the other directors differ. That is no error: an operator may try a new pool on the backup."""
    for other in status.other_directors or ():
        if other.differences:
            print_error(f"warning: the configuration of {other.address} differs:", 0)
            for difference in other.differences:
                say(f"  {difference}", sys.stderr)


@prints_errors
def failover(
    name: str | None = None,
    *,
    force: bool = False,
    drain: Micros | None = None,
    allow_stored_data: bool = False,
    socket: str | None = None,
    netns: str | None = None,
) -> int:
    """Give up mastership of an instance or a sync group; None: of the only one. Returns the exit status."""
    _check_duration(drain)
    if name is None or (name and not force):  # `call` refuses an empty name
        status = _status(socket, netns)
        name = _only_name(status) if name is None else name
        if not force:
            check_successor(status, name)
        _warn_of_differences(status)
    elif name:  # --force does not wait for the status of a worker that hangs
        _warn_of_differences(daemon_to_change(socket=socket, netns=netns, part=DAEMON).status)
    warned = () if drain is None else _warn_of_scripts(name, socket, netns)
    arguments: dict[str, JSON] = {"name": name, "force": force, "drain": drain}
    if allow_stored_data:
        arguments[ALLOW_STORED_DATA] = True
    result = call("failover", arguments, socket=socket, netns=netns)
    assert isinstance(result, dict)
    until = f"until you run: pyvrrp resume {quote(name)}"
    if refused := result.get("refused"):
        print_error(f"advertisements of {refused} were refused: pyvrrp show {quote(name)} has the reason", 0)
    if failure := result.get("failure"):
        is_back = result["outcome"] == "returned"
        end = "This director is master again" if is_back else "This director could not take the VIPs back"
        advice = f"Run pyvrrp doctor on {result['master']}. To hand over anyway, add --force."
        return print_error(f"{result['master']} took over {name}, but {failure}. {end}", REFUSED, advice)
    match result["outcome"]:
        case "returned":
            return print_error(
                f"no other director took over {name}, so this one is master again",
                REFUSED,
                "Check the other director with pyvrrp show there. To hand over anyway, add --force.",
            )
        case "taken over":
            if result.get("was_backup"):
                say("This director was a backup already, so no VIP has moved.")
            say(f"{result['master']} is master of {name}. This director stays backup {until}")
            print_answers(from_json(tuple[PortRow, ...], result.get("answers", []), lenient=True), result["master"])
            if remaining := from_json(tuple[str, ...], result.get("remaining", [])):
                say(f"This director is still master of {listing(remaining)}.")
                say("Clients may need these VIPs on the new master too, as with the two sides of a NAT gateway.")
                example = ". For example" if remaining[1:] else ""
                say(f"If so, move them, and resume them later{example}: pyvrrp failover {quote(remaining[0])}")
        case "no master" if refused:
            say(f"{refused} may be master of {name}. This director stays backup {until}")
        case "no master":
            say(f"No director is master of {name}: nothing answers at its addresses. This one stays backup {until}")
        case _:
            reason = f"see pyvrrp show {quote(name)}"
            say(f"{name} is not running here: {reason}. When it runs again, it stays backup {until}")
    return _wait_for_drain(result.get("drain"), socket, netns, warned)


def _warn_of_scripts(name: str, socket: str | None, netns: str | None) -> Sequence[str]:
    """Print what runs at the handover, and return it."""
    from pyvrrp.cli.failover_drain import print_warnings

    try:
        warnings = call("failover-warnings", {"name": name}, socket=socket, netns=netns)
    except RefusedError:  # the daemon is older, or refuses the handover too
        return ()
    return print_warnings(from_json(tuple[str, ...], warnings))


def _wait_for_drain(drain_id: object, socket: str | None, netns: str | None, warned: Sequence[str] = ()) -> int:
    """Returns the exit status."""
    if not isinstance(drain_id, str):
        return 0
    from pyvrrp.cli.failover_drain import wait_for_drain

    return wait_for_drain(
        find_daemon(path=socket, netns=netns, timeout=COMMAND_TIMEOUT_SECONDS, part=DAEMON).path, drain_id, warned
    )


@prints_errors
def try_failover(
    name: str | None = None,
    *,
    ports: Sequence[str] = (),
    timeout: Micros | None = None,
    check: str | None = None,
    json_output: bool = False,
    force: bool = False,
    drain: Micros | None = None,
    allow_stored_data: bool = False,
    socket: str | None = None,
    netns: str | None = None,
) -> int:
    """``pyvrrp failover --test``. Returns the exit status. Raises UsageError."""
    if name == "":
        return WRONG_COMMAND_LINE  # `main` prints the cause
    if timeout is not None and timeout > MAX_TIMEOUT:
        raise UsageError(f"--timeout can be {seconds(MAX_TIMEOUT):g}s at most")
    if check is not None and not check.strip():
        raise UsageError("--check needs a command")
    _check_duration(drain)
    named = _named_ports(ports)
    daemon = daemon_to_change(socket=socket, netns=netns, part=OVERVIEW)
    status = daemon.status
    name = _only_name(status) if name is None else name
    if not force:
        check_successor(status, name)
    _warn_of_differences(status)
    is_master = any(
        name == (instance.sync_group or instance.name) for instance in status.instances if instance.state == "MASTER"
    )
    print_result = print_json_report if json_output else partial(print_report, name=name)
    if is_master and sys.stdout.isatty() and not json_output:
        say(f"Testing the failover of {name}. This takes some seconds; Ctrl-C ends it.\n")
    warned = () if drain is None else _warn_of_scripts(name, daemon.path, None)
    try:
        report = run_test(
            daemon.path,
            name,
            ports=named,
            timeout=timeout,
            check=check,
            drain=drain,
            force=force,
            allow_stored_data=allow_stored_data,
        )
    except KeyboardInterrupt:
        print_error("interrupted; the daemon takes the addresses back", 0)
        if (last := end_test(daemon.path)) is not None:
            print_result(last)
        raise
    except SilentError as error:
        error.advice = "If the daemon was stopped, the other director keeps the addresses. See pyvrrp show on both."
        raise
    print_result(report)
    with redirect_stdout(sys.stderr if json_output else sys.stdout):
        drain_status = _wait_for_drain(report.drain, daemon.path, None, warned)
    return drain_status if report.ending is Ending.PASSED else REFUSED


def _named_ports(ports: Sequence[str]) -> list[str] | None:
    """Read the values of --port. Returns None without the option. Raises UsageError."""
    words = [word.strip() for text in ports for word in text.split(",")]
    if words == ["none"]:
        return []
    try:
        for word in words:
            parse_named(word)
    except ValueError as error:
        raise UsageError(f"--port: {error}") from error
    return list(dict.fromkeys(words)) or None


@prints_errors
def resume(
    name: str | None = None,
    *,
    drain: Micros | None = None,
    allow_stored_data: bool = False,
    force: bool = False,
    socket: str | None = None,
    netns: str | None = None,
) -> int:
    """End a failover of an instance or a sync group; None: of the only one. Returns the exit status."""
    _check_duration(drain)
    if force and drain is None:
        raise UsageError("--force needs --drain")
    name = _only_name(_status(socket, netns)) if name is None else name
    arguments: dict[str, JSON] = {"name": name, "drain": drain}
    if force:
        arguments["force"] = True
    if allow_stored_data:
        arguments[ALLOW_STORED_DATA] = True
    result = call("resume", arguments, socket=socket, netns=netns)
    ended, drain_id = (result["resumed"], result["drain"]) if isinstance(result, dict) else (result, None)
    say(f"{name} takes part in elections again" if ended else f"{name} takes part in elections already")
    if ended and drain is not None and drain_id is None:
        say("There is nothing to drain: this director does not preempt, or it is master already")
    return _wait_for_drain(drain_id, socket, netns)

"""The table of the socket's commands. A row is a function with `@_command`.

It imports the module that does the work, so that the daemon loads only the commands that it runs, and calls it, so that
mypy checks the call. Keep each argument that a client of the last release sends.
"""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Mapping
from typing import TYPE_CHECKING, Final, NamedTuple, TypeAlias

from pyvrrp.core.notes import Kind
from pyvrrp.time_units import format_seconds

if TYPE_CHECKING:
    from pyvrrp.extensions.running_daemon import Daemon
    from pyvrrp.observe.codec import JSON

Arguments: TypeAlias = "Mapping[str, JSON]"


_Run: TypeAlias = "Callable[[Daemon, Arguments], Awaitable[JSON]]"
_Condition: TypeAlias = Callable[[Arguments], bool]


class Command(NamedTuple):
    run: _Run
    """Returns the result, or raises BadRequestError with the reason."""
    arguments: Mapping[str, type]
    """The type of each argument. A list contains strings. Times are microseconds."""
    is_volatile: _Condition
    """Whether a part of its effect is only in memory. Then it is refused during `pyvrrp restart`."""
    disturbs_stop: _Condition
    """Whether it is refused while the daemon stops, which takes long with `drain_timeout`."""
    is_event: _Condition
    """Whether `pyvrrp events` shows it. Some commands have events of their own."""
    describe: Callable[[str, Arguments], str]
    """Returns the command line for its name and arguments."""


COMMANDS: Final[dict[str, Command]] = {}


def command_line(name: str, arguments: Arguments) -> str:
    """The usual form: an option for each argument."""
    adds = arguments.get("action") == "add"
    options = {"action": "", "name": "", "server": "", "virtual_server": "--to" if adds else "--from"}
    if not adds:
        options["weight"] = ""
    words = ["pyvrrp", name]
    for argument, value in arguments.items():
        if value is not None and value is not False and argument not in ("drain", "details"):
            words += [options.get(argument, f"--{argument}"), "" if value is True else str(value)]
    return " ".join(filter(None, words)) + _drain_option(arguments)


def _drain_option(arguments: Arguments) -> str:
    duration = arguments.get("drain")
    return f" --drain {format_seconds(duration)}s" if isinstance(duration, int) else ""


def _test_line(name: str, arguments: Arguments) -> str:
    ports = arguments.get("ports")
    options = (f" --port {port}" for port in ports or ["none"]) if isinstance(ports, list) else ()
    check = " --check COMMAND" if arguments.get("check") else ""  # only the caller knows the command
    allowed = " --allow-database" if arguments.get("allow-database") else ""
    line = f"pyvrrp failover {arguments.get('name')} --test{''.join(options)}{check}{allowed}"
    return line + _drain_option(arguments)


def _always(arguments: Arguments) -> bool:
    return True


def _never(arguments: Arguments) -> bool:
    return False


def _command(
    name: str,
    arguments: Mapping[str, type],
    *,
    is_volatile: _Condition = _never,
    disturbs_stop: _Condition = _never,
    is_event: _Condition = _always,
    describe: Callable[[str, Arguments], str] = command_line,
) -> Callable[[_Run], _Run]:
    def add(run: _Run) -> _Run:
        COMMANDS[name] = Command(run, arguments, is_volatile, disturbs_stop, is_event, describe)
        return run

    return add


@_command(
    "drain",
    {"server": str, "from": str, "director": bool, "unless-last": bool, "force": bool},
    is_event=lambda given: not given.get("unless-last"),  # a client repeats it each second while it is refused
)
async def _drain(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.real_servers import drain_command as drain

    def note_event() -> None:
        daemon.history.note(Kind.COMMAND, "", command_line("drain", arguments))

    return await drain.run(daemon.running, arguments, await daemon.services.shared_drains(), note_event)


@_command("undrain", {"server": str, "from": str, "director": bool, "details": bool})
async def _undrain(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.real_servers import drain_command as drain

    return await drain.undrain(daemon.running, arguments, await daemon.services.shared_drains())


@_command("server-report", {"server": str, "from": str}, is_event=_never)
async def _server_report(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.real_servers import report

    shared = await daemon.services.shared_drains()
    uncounted = () if daemon.services.link is None else daemon.services.link.uncounted_servers
    return await report.run(daemon.running, arguments, shared.queries.read if shared else None, uncounted)


@_command(
    "failover",
    {"name": str, "force": bool, "drain": int, "allow-database": bool},
    is_volatile=_always,
    disturbs_stop=_always,
)
async def _failover(daemon: Daemon, arguments: Arguments) -> JSON:
    if "drain" in arguments:
        from pyvrrp.extensions.failover import drain_command as failover_drain

        return await failover_drain.run(daemon, arguments)
    from pyvrrp.extensions.failover import handover

    return await handover.run(daemon, arguments)


@_command("failover-warnings", {"name": str}, is_event=_never)
async def _failover_warnings(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.failover import drain_command as failover_drain

    return failover_drain.list_warnings(daemon.running, arguments)


@_command(
    "resume",
    {"name": str, "force": bool, "drain": int, "allow-database": bool},
    is_volatile=lambda given: given.get("drain") is not None,
    disturbs_stop=_always,
)
async def _resume(daemon: Daemon, arguments: Arguments) -> JSON:
    if "drain" in arguments:
        from pyvrrp.extensions.failover import drain_command as failover_drain

        return await failover_drain.resume(daemon, arguments)
    from pyvrrp.extensions.failover import command as failover

    return await failover.resume(daemon.running, arguments)


@_command(
    "failover-test",
    {
        "name": str,
        "ports": list,
        "timeout": int,
        "check": str,
        "drain": int,
        "force": bool,
        "end": bool,
        "allow-database": bool,
    },
    is_volatile=_always,
    disturbs_stop=lambda given: not given.get("end"),
    is_event=lambda given: not given.get("end"),
    describe=_test_line,
)
async def _failover_test(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.failover_test import testing
    from pyvrrp.extensions.local_services import stored_data

    if not arguments.get("end"):
        await stored_data.check_this_director(daemon.running.config, arguments, stored_data.TEST)
    return await testing.run(daemon, arguments)


@_command("failover-check", {"token": str, "failure": str}, is_volatile=_always, is_event=_never)
async def _failover_check(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.failover_test import testing

    return await testing.next_check(daemon.running, arguments)


@_command(
    "reload",
    {"plan": bool, "previous": bool},
    is_volatile=lambda given: given.get("previous") is True and given.get("plan") is not True,
    is_event=_never,
)
async def _reload(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.daemon.commands import reload

    return await reload.run(daemon.running, arguments)


@_command("reload-file-plan", {"copy": str}, is_event=_never, describe=lambda name, given: "pyvrrp reload --plan FILE")
async def _reload_file_plan(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.daemon.commands import file_plan

    return await file_plan.run(daemon.running, arguments, daemon.sockets)


@_command("restart", {"plan": bool}, disturbs_stop=_always)
async def _restart(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.daemon.commands import restart

    return await restart.run(daemon, arguments)


@_command(
    "server",
    {"action": str, "server": str, "virtual_server": str, "weight": int, "save": bool, "force": bool},
)
async def _server(daemon: Daemon, arguments: Arguments) -> JSON:
    from pyvrrp.extensions.real_servers import server_command as server

    return await server.run(daemon.running, arguments)

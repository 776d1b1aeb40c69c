"""``pyvrrp restart``: shows what a restart changes, and replaces the program of a running daemon."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.cli.new_program import replace_program
from pyvrrp.cli.output import REFUSED, fail, print_error, print_json, say, showing_waits
from pyvrrp.cli.reload import ask_for_reload, print_plan
from pyvrrp.cli.supported_daemon import daemon_to_change, refuse_forgetful_restart
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import (
    SOCKET_DIRECTORY,
    ControlError,
    RefusedError,
    run_command,
)
from pyvrrp.observe.selection import FoundDaemon


@showing_waits()
def restart(
    *,
    plan: bool = False,
    json_output: bool = False,
    socket: str | None = None,
    netns: str | None = None,
    directory: str = SOCKET_DIRECTORY,
) -> int:
    """Restart the daemon without a change of state, or only show what that changes. Returns the exit status.

    `json_output`: print the plan as JSON.
    """
    try:
        daemon = daemon_to_change(socket=socket, netns=netns, directory=directory)
        if plan and json_output:
            return _print_json_plan(daemon)
        planned = ask_for_reload(daemon.path, daemon.status, plan=True, previous=False)
        if plan or planned.changes or planned.ended_changes or planned.applied is False:
            print_plan(planned, previous=False, status=daemon.status)
        if plan:
            program = _ask_for_program(daemon)
            if planned.applied is False:
                return print_error(f"the restart would be refused: {'; '.join(planned.problems)}", REFUSED)
            say(f"{program} can take over.")
        else:
            say(replace_program(daemon))
    except ControlError as error:
        return fail(error)
    return 0


def _ask_for_program(daemon: FoundDaemon) -> str:
    """Let the daemon try the installed program, and return its name. Raises RefusedError if it cannot take over."""
    refuse_forgetful_restart(daemon)
    answer = run_command(daemon.path, "restart", {"plan": True})
    assert isinstance(answer, dict)
    return str(answer["program"])


def _print_json_plan(daemon: FoundDaemon) -> int:
    """Print the plan of a reload, with the additional key `program`. Returns the exit status."""
    planned = ask_for_reload(daemon.path, daemon.status, plan=True, previous=False)
    program = None
    try:
        program = _ask_for_program(daemon)
    except RefusedError as error:
        planned = replace(planned, applied=False, problems=(*planned.problems, str(error)))
    members = to_json(planned)
    assert isinstance(members, dict)
    print_json({**members, "program": program})
    return REFUSED if planned.applied is False else 0

"""``pyvrrp restart``: shows what a restart changes, and replaces the program of a running daemon."""

from __future__ import annotations

from pyvrrp.cli.new_program import check_drains, check_release, replace_program
from pyvrrp.cli.output import REFUSED, fail, print_error, say, showing_waits
from pyvrrp.cli.reload import ask_for_reload, print_plan
from pyvrrp.observe.control import (
    COMMAND_TIMEOUT_SECONDS,
    SOCKET_DIRECTORY,
    ControlError,
    run_command,
)
from pyvrrp.observe.selection import find_daemon


@showing_waits()
def restart(
    *, plan: bool = False, socket: str | None = None, netns: str | None = None, directory: str = SOCKET_DIRECTORY
) -> int:
    """Restart the daemon without a change of state, or only show what that changes. Returns the exit status."""
    try:
        daemon = find_daemon(path=socket, netns=netns, directory=directory, timeout=COMMAND_TIMEOUT_SECONDS)
        check_drains(daemon.status)
        if plan:
            check_release(daemon, "show what a restart changes")
        if daemon.status.daemon.own_program:
            planned = ask_for_reload(daemon.path, daemon.status, plan=True, previous=False)
            if plan or planned.changes or planned.applied is False:
                print_plan(planned, previous=False, status=daemon.status)
        if plan:
            answer = run_command(daemon.path, "restart", {"plan": True})
            assert isinstance(answer, dict)
            if planned.applied is False:
                return print_error(f"the restart would be refused: {'; '.join(planned.problems)}", REFUSED)
            say(f"{answer['program']} can take over.")
        else:
            say(replace_program(daemon))
    except ControlError as error:
        return fail(error)
    return 0

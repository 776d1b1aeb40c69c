"""``pyvrrp server``: adds real servers, removes them, or changes their weights while the daemon runs."""

from __future__ import annotations

from shlex import quote

from pyvrrp.cli.daemon_commands import call, prints_errors
from pyvrrp.cli.drain import print_warnings, warn_of_lost_services
from pyvrrp.cli.output import say
from pyvrrp.cli.supported_daemon import daemon_to_change, default_weight
from pyvrrp.observe.control import DAEMON

_DONE = {"add": "added to", "remove": "removed from", "weight": "changed in"}


@prints_errors
def change(
    action: str,
    server: str,
    *,
    virtual_server: str | None,
    weight: int | None = None,
    save: bool,
    socket: str | None,
    netns: str | None,
) -> int:
    """`action`: add, remove or weight. Returns the exit status."""
    if action == "add" and weight is None:
        weight = default_weight(daemon_to_change(socket=socket, netns=netns, part=DAEMON))
    arguments = {
        "action": action,
        "server": server,
        "virtual_server": virtual_server,
        "weight": weight,
        "save": save,
    }
    result = call("server", arguments, socket=socket, netns=netns)
    assert isinstance(result, dict)
    assert isinstance(result["virtual_servers"], list)
    names = ", ".join(map(str, result["virtual_servers"]))
    if save:
        kept = f"Saved in {result['file']}"
    elif result.get("differs"):
        kept = "That lasts until the file changes the servers of the pool"
    elif "differs" in result:
        kept = "The pool has the servers of the file"
    else:
        kept = "The running daemon forgets that at its next reload or restart"
    say(f"{server} {_DONE[action]} {names}. {kept}")
    if result.get("others"):
        say("Other directors are not affected. Run the same command there")
    warn_of_lost_services(result.get("alone", []))
    print_warnings(result.get("warnings", []))
    if result.get("checked_first"):
        say(f"It gets connections as soon as its health checks succeed: pyvrrp show {quote(server)}")
    if result.get("drained"):
        say(f"{server} is drained and gets no new connections until you run: pyvrrp undrain {quote(server)}")
    return 0

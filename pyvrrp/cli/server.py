"""``pyvrrp server``: adds real servers, removes them, or changes their weights while the daemon runs."""

from __future__ import annotations

from shlex import quote
from typing import TYPE_CHECKING

from pyvrrp.cli.daemon_commands import call, prints_errors
from pyvrrp.cli.drain import print_warnings, warn_of_lost_services
from pyvrrp.cli.output import say

if TYPE_CHECKING:
    from pyvrrp.observe.codec import JSON

_DONE = {"add": "added to", "remove": "removed from", "weight": "changed in"}


@prints_errors
def change(
    action: str,
    server: str,
    *,
    virtual_server: str | None,
    weight: int | None = None,
    save: bool,
    force: bool = False,
    socket: str | None,
    netns: str | None,
) -> int:
    """`action`: add, remove or weight. Returns the exit status."""
    arguments: dict[str, JSON] = {
        "action": action,
        "server": server,
        "virtual_server": virtual_server,
        "weight": weight,
        "save": save,
    }
    if force:
        arguments["force"] = True
    result = call("server", arguments, socket=socket, netns=netns)
    assert isinstance(result, dict)
    if save:
        kept = f"Saved in {result['file']}"
    elif result["differs"]:
        kept = "That lasts until the file changes this server, or has other servers in the pool"
    else:
        kept = "The pool has the servers of the file"
    weights = result.get("weights") if action == "add" else None  # 0.16.0 does not name them
    say(f"{server} {_DONE[action]} {_name_pools(result['virtual_servers'], weights)}. {kept}")
    if result.get("others"):
        say("Other directors are not affected. Run the same command there")
    warn_of_lost_services(result.get("alone", []))
    print_warnings(result.get("warnings", []))
    if result.get("checked_first"):
        say(f"It gets connections as soon as its health checks succeed: pyvrrp show {quote(server)}")
    if result.get("drained"):
        say(f"{server} is drained and gets no new connections until you run: pyvrrp undrain {quote(server)}")
    return 0


def _name_pools(names: JSON, weights: JSON) -> str:
    assert isinstance(names, list)
    if not isinstance(weights, list):
        return ", ".join(map(str, names))
    return ", ".join(f"{name} with weight {weight}" for name, weight in zip(names, weights, strict=True))

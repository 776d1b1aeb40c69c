"""Checks the arguments of a command: the daemon does before it runs one, and `pyvrrp.api` before it sends one.

An argument with the value None counts as missing.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.daemon.commands.table import COMMANDS
from pyvrrp.observe.control import BadRequestError

_TYPE_NAMES: Final = {bool: "true or false", int: "an integer", str: "a string", list: "a list of strings"}
_EXCLUSIVE: Final = ("director", "end")
"""If one of these is true, the command takes no other argument."""
_REQUIRED: Final = ("name", "server", "action", "token")
"""Each command that has one of these needs it."""
_REQUIRED_BY_ACTION: Final = {"add": ("virtual_server",), "remove": (), "weight": ("weight",)}
"""What the command `server` needs in addition."""


def check_arguments(command: str, arguments: Mapping[str, object]) -> None:
    """Raise BadRequestError if an argument is unknown, missing, of a wrong type, or would have no effect."""
    types = COMMANDS[command].arguments
    for name, value in arguments.items():
        if name not in types:
            raise _refusal(f"{command} has no argument {name!r}; its arguments are {', '.join(types)}")
        if value is not None and not _has_type(value, types[name]):
            raise _refusal(f"the argument {name} of {command} must be {_TYPE_NAMES[types[name]]}, not {value!r:.40}")
    given = {name: value for name, value in arguments.items() if value is not None and value is not False}
    for name in _EXCLUSIVE:
        if name in given:
            if others := [other for other in given if other != name]:
                raise _refusal(f"the argument {name} of {command} cannot be combined with {others[0]}")
            return
    for name in _REQUIRED:
        if name in types and name not in given:
            raise _refusal(f"{command} needs the argument {name}")
    if "unless-last" in given and "force" in given:
        raise _refusal(f"the argument force of {command} cannot be combined with unless-last")
    if command == "server":
        _check_action(str(given["action"]), given)


def _check_action(action: str, given: Mapping[str, object]) -> None:
    if action not in _REQUIRED_BY_ACTION:
        raise _refusal(f"server has no action {action!r}; its actions are {', '.join(_REQUIRED_BY_ACTION)}")
    for name in _REQUIRED_BY_ACTION[action]:
        if name not in given:
            raise _refusal(f"server {action} needs the argument {name}")
    if action == "remove" and "weight" in given:
        raise _refusal("server remove has no argument 'weight'")
    if action == "add" and "force" in given:
        raise _refusal("server add has no argument 'force'")


def _has_type(value: object, wanted: type) -> bool:
    if isinstance(value, bool):  # for `isinstance`, True is also an integer
        return wanted is bool
    if isinstance(value, list | tuple):
        return wanted is list and all(isinstance(element, str) for element in value)
    return isinstance(value, wanted)


def _refusal(reason: str) -> BadRequestError:
    return BadRequestError(f"{reason}. Nothing was changed")

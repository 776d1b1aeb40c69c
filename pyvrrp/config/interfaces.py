"""The network devices that a configuration names. The caller finds out whether they exist."""

from __future__ import annotations

import re
from collections.abc import Callable, Collection, Iterable
from typing import Final

from pyvrrp.config.language.arguments import IFNAME_MAX, TOO_LONG, can_be_device
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, ProblemClass, Severity, Span

WAITED_FOR: Final = "the daemon waits for it at a start, and refuses a reload that adds it"
LISTED_MAX: Final = 60
"""Maximum length of a list of devices in a message, in characters."""


@frozen
class InterfaceUse:
    """A network device and its place in the configuration."""

    name: str
    span: Span
    user: str
    """What uses it: ``V``, ``track_interface of V``."""
    needed: bool = True
    """False if keepalived starts without the device, and only ignores the line."""
    kind: ProblemClass = ProblemClass.GENERAL
    """Class of the problem that keepalived reports if the device does not exist."""
    ours: bool = False
    """keepalived does not have the keyword."""
    on_master: bool = False
    """Perhaps only a MASTER has the device, because `run_unit` creates it. Then it is not `needed`."""

    @property
    def only_link(self) -> bool:
        """Whether only the state of its link matters. Then it can be the port of a bridge."""
        return self.user.startswith(("track_interface", "linkbeat_interfaces", "interface_up_down_delays"))

    @property
    def effect_as_port(self) -> str:
        """What happens if the device is the port of a bridge or bond, which receives the packets instead."""
        if " " in self.user or self.user == "garp_group":
            return f"{self.user} does not work"
        return "this machine hears no other director, and both become master (split brain)"


def absent_interfaces(
    uses: Iterable[InterfaceUse],
    present: Collection[str],
    *,
    dynamic: bool,
    main_name: Callable[[str], str | None] = lambda name: None,
) -> tuple[ConfigProblem, ...]:
    """A problem for each use of a device that is not in `present`.

    `main_name` returns the name of the device that has this one as an alternative name.

    keepalived does not start then, unless dynamic_interfaces is set (`dynamic`). pyvrrp always starts, and waits for
    the device.
    """
    return tuple(_absent(use, present, dynamic, main_name(use.name)) for use in uses if use.name not in present)


def stops_keepalived(problems: Iterable[ConfigProblem]) -> bool:
    """Whether keepalived's VRRP process ends because a network device does not exist, before it checks the scripts."""
    return any(problem.effect == WAITED_FOR or TOO_LONG in problem.message for problem in problems)


def _absent(use: InterfaceUse, present: Collection[str], dynamic: bool, main_name: str | None) -> ConfigProblem:
    severity, effect, kind, suggestion = Severity.ERROR, WAITED_FOR, use.kind, _suggest_name(use, present)
    if main_name is not None:
        suggestion = f"write {main_name}, of which {use.name} is only another name"
    if use.on_master:
        severity, kind = Severity.NOTICE, ProblemClass.OK
        effect = "it counts on the MASTER only, where run_unit must make it"
    elif not use.needed:
        effect = "the line is ignored"
    elif use.ours:
        severity, effect, kind = Severity.WARNING, "the daemon waits for it", ProblemClass.OK
    elif dynamic:
        severity, effect, kind = Severity.NOTICE, "the daemon waits for it", ProblemClass.OK
    elif suggestion is None and not can_be_device(use.name):
        suggestion = f"correct its name: a device has at most {IFNAME_MAX} characters"
    elif suggestion is None:
        others = ", ".join(sorted(name for name in present if name != "lo"))
        advice = f"use one that exists ({others})" if 0 < len(others) <= LISTED_MAX else "correct its name"
        suggestion = f"{advice}, or set dynamic_interfaces in global_defs if {use.name} is created later"
    message = f"interface {use.name} does not exist (for {use.user})"
    return ConfigProblem(use.span, severity, message, effect, suggestion, kind=kind, device=use.name)


def _suggest_name(use: InterfaceUse, present: Collection[str]) -> str | None:
    """The suggestion for names from the output of other programs: ``eth0@if5`` of `ip`, ``eth0:1`` of `ifconfig`."""
    if " " in use.name:
        return "delete the quotes: they make one name of all words"
    name = re.split("[@:;,]", use.name)[0]
    if name not in present:
        return None
    keyword = use.span.text[: use.span.column - 1].split()[-1:]
    label = [f"label {use.name}"] if ":" in use.name and keyword == ["dev"] else []
    return f"write `{' '.join([*keyword, name, *label])}`"

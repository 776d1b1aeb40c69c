"""Lets pyvrrpd run under a unit or with drop-ins that an operator or a role has written for keepalived.

One more drop-in, `drop_ins.PROGRAM_FILE`, has what they lack. A role can change its unit at any time, and that file
does not follow. So it replaces a setting only if the service could not work otherwise.
"""

from __future__ import annotations

import re
from collections.abc import Container
from pathlib import Path
from typing import Final

from pyvrrp.kernel.user_scripts.obstacles import is_script
from pyvrrp.program_paths import RENAMED_PROGRAM
from pyvrrp.tools.installation import drop_ins
from pyvrrp.tools.installation.system_files import KEEPALIVED_UNIT, leads_to_pyvrrp

_DONT_FORK: Final = re.compile(r"\s(--dont-f|-[A-Za-z]*n)")
_NOTIFY_TYPES: Final = ("notify", "notify-reload")


class ServiceSettings:
    """The settings of a unit and its drop-ins."""

    def __init__(self, *texts: str) -> None:
        self._values: dict[str, list[str]] = {}
        for line in "\n".join(texts).replace("\\\n", " ").splitlines():
            key, _, value = (part.strip() for part in line.partition("="))
            if value:
                self._values.setdefault(key, []).append(value)
            else:
                self._values.pop(key, None)

    def values(self, key: str) -> list[str]:
        return self._values.get(key, [])

    def value(self, key: str) -> str:
        """Return the last value, which is the one that counts. Empty if there is none."""
        return next(reversed(self.values(key)), "")

    @property
    def has_dont_fork(self) -> bool:
        """Whether the command line has that option. A variable in it can have the option too."""
        command = self.value("ExecStart")
        options = command.partition(drop_ins.program_in(command) or "pyvrrpd")[2]
        return _DONT_FORK.search(options) is not None


def hides_our_unit(root: str) -> bool:
    """Return whether somebody else has written a whole keepalived.service."""
    return Path(root, KEEPALIVED_UNIT[1:]).is_file() and not leads_to_pyvrrp(f"{root}{KEEPALIVED_UNIT}")


def missing_settings(root: str, own_unit: str, daemon: str, own_programs: Container[str]) -> list[str]:
    """Return the lines for the drop-in. `own_unit`: the text of our unit. `own_programs`: the links to `daemon`."""
    other_unit = Path(root, KEEPALIVED_UNIT[1:])
    unit = other_unit.read_text(errors="replace") if other_unit.is_file() else own_unit
    service = ServiceSettings(unit, *drop_ins.texts(root))
    lines = _for_forking(service)
    program = drop_ins.program_in(service.value("ExecStart"))
    # A script is an operator's wrapper, because the real keepalived is compiled.
    if program is None or (program not in own_programs and is_script(f"{root}{program}")):
        return lines
    # With this socket, the daemon knows that systemd runs it, and can ask for more time to stop.
    if service.value("Type") not in _NOTIFY_TYPES and not service.value("NotifyAccess"):
        lines.append("NotifyAccess=main")
    if hides_our_unit(root):
        lines += _for_stop(service, program, daemon, ServiceSettings(own_unit).value("ExecStop"))
    # If the unit of a role has this type itself, its command cannot fork: a variable has the option.
    has_own_type = hides_our_unit(root) and ServiceSettings(unit).value("Type") in _NOTIFY_TYPES
    may_fork = not (service.has_dont_fork or has_own_type)
    return lines + _for_start(service, program, is_pyvrrpd=program in own_programs, may_fork=may_fork)


def _for_forking(service: ServiceSettings) -> list[str]:
    """A drop-in can give our unit Type=forking, which the unit of RHEL 8 has."""
    if service.value("Type") != "forking":
        return []
    if service.has_dont_fork:  # the start would never end
        return ["Type=notify"]
    if service.value("WatchdogSec"):  # a daemon that has forked does not answer the watchdog
        return ["WatchdogSec=0"]
    return []


def _for_start(service: ServiceSettings, program: str, *, is_pyvrrpd: bool, may_fork: bool) -> list[str]:
    """Replace a command that would start the real keepalived, or that would fork although the type forbids it."""
    command = service.value("ExecStart")
    if service.value("Type") in _NOTIFY_TYPES and may_fork:
        command += " --dont-fork"
    elif is_pyvrrpd:
        return []
    return ["ExecStart=", f"ExecStart={command.replace(program, RENAMED_PROGRAM)}"]


def _for_stop(service: ServiceSettings, program: str, daemon: str, own_stop: str) -> list[str]:
    """Add what keep_state_on_restart, drain_timeout and the cleanup after a killed daemon need."""
    before, _, options = service.value("ExecStart").partition(program)
    if re.search(r"""[@'"]""", before):  # we cannot tell how to give the program another option
        return []
    is_followed = service.value("Type") in ("forking", *_NOTIFY_TYPES) or service.has_dont_fork
    if not is_followed and service.value("KillMode") in ("process", "none"):
        return []  # the service may end at the fork, and the cleanup would then stop the daemon
    lines = []
    if not service.value("ExecStop"):
        lines.append(f"ExecStop={own_stop}")
    if not any("--release" in command for command in service.values("ExecStopPost")):
        lines.append(f"ExecStopPost=-{before.removeprefix('-')}{daemon} --release{options}")
    return lines

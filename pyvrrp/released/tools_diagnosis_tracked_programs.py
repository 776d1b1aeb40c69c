"""The programs that an instance tracks, for the examinations of a `Case`."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import NamedTuple

from pyvrrp.kernel.listeners import Process
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.site import script_texts
from pyvrrp.site.tracked_programs import TrackedPrograms
from pyvrrp.tools.diagnosis.case import Case


class Target(NamedTuple):
    """What a tracker looks for. The present class also has a port."""

    name: str
    finds: Callable[[Process], bool]


def targets(case: Case, instance: VrrpInstance) -> Iterator[Target]:
    config, host = case.written or case.config, case.host
    programs = TrackedPrograms(config, case.programs.read, host.listeners, host.own_addresses)
    return (Target(target.name, target.finds) for target in programs.targets(instance))


def command_text(case: Case, command: Command) -> str:
    """What a command runs: its own words, and the scripts in it, with the values of their arguments."""
    return script_texts.command_text(command, case.programs.read)

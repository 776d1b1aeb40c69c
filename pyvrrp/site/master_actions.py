"""What a director does when it becomes MASTER, as far as this can open a port: run_unit, notify scripts and FIFOs."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from enum import IntEnum
from typing import Final, NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.site.program_settings import Binding
from pyvrrp.site.script_texts import SHELLS, Read, texts_of, with_called_scripts

_HARMLESS: Final = frozenset(
    {
        *("echo", "printf", "logger", "mail", "mailx", "sendmail", "wall", "date", "hostname", "cat", "tee", "sleep"),
        *("touch", "ip", "arping", "test", "[", "[[", ":", "true", "false", "set", "exit", "return", "shift"),
        *("case", "esac", "fi", "for", "done"),
    }
)
"""Commands that start no service."""
_COMMAND: Final = re.compile(
    r"(?m)(?:^|[;|`]|(?<![<>])&(?!>)|\$\()[ \t]*+"
    r"(?:(?:if|then|elif|else|do|while|until|local|export|[!{}(])[ \t]++"
    r"|\w+=[^\s;|&`(]*+[ \t]*+)*+"
    r"([^\s;|&`<>(){}#]++)(?! *\(\))"
)
"""The first word of each command in a shell script: behind keywords and assignments."""
_COMMENT_OR_TEXT: Final = r"""(?<!\S)#.*|('[^'\n]*'|"(?:[^"`$\n]|\$(?!\())*")"""
"""A quoted text counts only if it has no command in it."""
_CASE_PATTERN: Final = r"(?m)(?:^|;;|\bin )[ \t]*[\w*|]+\)"
_PREFIX: Final = 5
"""Number of letters that the names of a program and its unit have in common: mysqld and mysql."""
_RELOADS: Final = ("HUP", "SIGHUP", "USR2", "SIGUSR2", "docker", "podman", "pg")
"""Words with which a script can reload a program without its name. `_words` splits pg_ctl into pg and ctl."""


class Start(IntEnum):
    """Whether a director starts or reloads a program when it becomes MASTER."""

    NO = 0
    MAYBE = 1
    """It runs a script or unit that does not name the program."""
    YES = 2


class MasterActions(NamedTuple):
    may_start: bool
    """Whether any of them could start a program. A script that only logs or sends mail cannot."""
    words: frozenset[str]
    """The beginnings of the words in those that could: in the names of units, and in the texts of scripts."""

    def names(self, *programs: str) -> bool:
        """Whether they mention one of these programs or units."""
        return any(not self.words.isdisjoint(_words(re.split(r"[-@.]", name)[0])) for name in programs)

    def start(self, *names: str, binding: Binding, is_running: bool) -> Start:
        """Decides whether they start or reload a program. `names` are those of the program and of its units."""
        if self.names(*names):
            return Start.YES
        if is_running and binding is Binding.ONCE:  # to start it again changes nothing
            return Start.YES if self.names(*_RELOADS) else Start.NO
        return Start.MAYBE if self.may_start else Start.NO


def master_actions(config: Config, read: Read) -> dict[str, MasterActions]:
    """The actions for each instance by its name, with those of its sync group, whose members become MASTER together."""
    by_command: dict[Command, MasterActions] = {}

    def of_command(command: Command) -> MasterActions:
        if command not in by_command:
            by_command[command] = _of_script(command, read)
        return by_command[command]

    def of_block(block: VrrpInstance | SyncGroup) -> Iterator[MasterActions]:
        if block.options:
            yield from (MasterActions(may_start=True, words=_words(unit)) for unit in block.options.run_unit)
        if block.notify:
            yield from map(of_command, filter(None, (block.notify.notify_master, block.notify.notify)))

    shared, fifos = [], config.global_defs.fifos
    if fifos is not None and (fifos.notify_fifo or fifos.vrrp_notify_fifo):
        readers = filter(None, (fifos.notify_fifo_script, fifos.vrrp_notify_fifo_script))
        shared = [MasterActions(may_start=True, words=frozenset()), *map(of_command, readers)]
    found = {instance.name: _joined([*shared, *of_block(instance)]) for instance in config.vrrp_instances}
    for group in config.vrrp_sync_groups:
        members = [name for name in group.members if name in found]
        found |= dict.fromkeys(members, _joined([*of_block(group), *(found[name] for name in members)]))
    return found


def _joined(actions: Iterable[MasterActions]) -> MasterActions:
    starting = {action for action in actions if action.may_start}
    if len(starting) == 1:
        return starting.pop()
    return MasterActions(bool(starting), frozenset().union(*(action.words for action in starting)))


def _of_script(command: Command, read: Read) -> MasterActions:
    words = command.words
    scripts = [text for path, text in texts_of(words, read) if path or words[0].rpartition("/")[2] in SHELLS]
    programs = {word for script in scripts for word in _programs(script)} if scripts else words[:1]
    if all(program.rpartition("/")[2] in _HARMLESS for program in programs):
        return MasterActions(may_start=False, words=frozenset())
    return MasterActions(may_start=True, words=_words(with_called_scripts(command, read)))


def _programs(script: str) -> set[str]:
    """The programs that a shell script runs. In another language, its first words look like unknown programs."""
    text = re.sub(_COMMENT_OR_TEXT, lambda found: "_" if found[1] else "", script)
    text = re.sub(_CASE_PATTERN, ";", text)
    return set(_COMMAND.findall(text)).difference(re.findall(r"\b(\w+) *\(\)\s*\{", text))


def _words(text: str) -> frozenset[str]:
    return frozenset(word[:_PREFIX] for word in re.findall(r"[a-z0-9]+", text.lower()))

"""What run_unit, notify scripts and FIFOs do at a takeover, as far as they can open a port or switch forwarding on."""

from __future__ import annotations

import re
from collections.abc import Iterable
from enum import IntEnum
from functools import cache
from typing import Final, NamedTuple

from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command
from pyvrrp.site.programs import Binding
from pyvrrp.site.script_texts import SHELLS, Read, enables_forwarding, texts_of, with_called_scripts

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
    enables_forwarding: bool = False
    """Whether the text of a script switches IP forwarding on. With `may_start`, any program could do that, too."""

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
    of_script = cache(lambda command: _of_script(command, read))
    shared, fifos = [], config.global_defs.fifos
    if fifos is not None and (fifos.notify_fifo or fifos.vrrp_notify_fifo):
        readers = filter(None, (fifos.notify_fifo_script, fifos.vrrp_notify_fifo_script))
        shared = [MasterActions(may_start=True, words=frozenset()), *map(of_script, readers)]
    found: dict[str, MasterActions] = {}
    for group in config.failover_groups:
        units = (MasterActions(may_start=True, words=_words(unit)) for unit in group.run_units)
        found |= dict.fromkeys(group.member_names, _joined([*shared, *units, *map(of_script, group.master_scripts)]))
    return found


def _joined(actions: Iterable[MasterActions]) -> MasterActions:
    distinct = set(actions)
    if len(distinct) == 1:
        return distinct.pop()
    return MasterActions(
        may_start=any(action.may_start for action in distinct),
        words=frozenset().union(*(action.words for action in distinct)),
        enables_forwarding=any(action.enables_forwarding for action in distinct),
    )


def _of_script(command: Command, read: Read) -> MasterActions:
    words = command.words
    scripts = [text for path, text in texts_of(words, read) if path or words[0].rpartition("/")[2] in SHELLS]
    programs = {word for script in scripts for word in _programs(script)} if scripts else words[:1]
    may_start = any(program.rpartition("/")[2] not in _HARMLESS for program in programs)
    return MasterActions(
        may_start=may_start,
        words=_words(with_called_scripts(command, read)) if may_start else frozenset(),
        enables_forwarding=enables_forwarding([words], read),
    )


def _programs(script: str) -> set[str]:
    """The programs that a shell script runs. In another language, its first words look like unknown programs."""
    text = re.sub(_COMMENT_OR_TEXT, lambda found: "_" if found[1] else "", script)
    text = re.sub(_CASE_PATTERN, ";", text)
    return set(_COMMAND.findall(text)).difference(re.findall(r"\b(\w+) *\(\)\s*\{", text))


def _words(text: str) -> frozenset[str]:
    return frozenset(word[:_PREFIX] for word in re.findall(r"[a-z0-9]+", text.lower()))

"""Commands that the daemon runs, and vrrp_script."""

from __future__ import annotations

import re
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import SECOND, Micros
from pyvrrp.url_passwords import HIDDEN, hide_url_passwords

PROCESS_SEARCHES: Final = "killall|pidof|pgrep|pkill|ps"
"""A pattern for the programs with which a script looks for a process."""


@frozen
class Command:
    """A program with its arguments and user: ``"PROGRAM ARGUMENT..." [USER [GROUP]]``."""

    words: tuple[str, ...]
    """The program and its arguments."""
    user: str | None = None
    """None: script_user."""
    group: str | None = None
    """None: the group of the user. With ``:`` before the name, the process also gets the supplementary groups."""

    def __str__(self) -> str:
        """Its name in messages: the program. The arguments can have passwords.

        So can the first word, if it sets a variable or is a whole command in quotes.
        """
        return re.sub(r"(?s)([\s=]).*", rf"\1{HIDDEN}", hide_url_passwords("".join(self.words[:1])))

    @property
    def line(self) -> str:
        """The program with its arguments, without the passwords in URLs. Do not log or show it."""
        return hide_url_passwords(" ".join(self.words))

    @property
    def is_redirection(self) -> bool:
        """Whether it is a redirection (``</path``), which tests whether a file can be opened. A shell runs it."""
        return self.words[0].startswith("<") and "/" in self.words[0]

    @property
    def arguments(self) -> tuple[str, ...]:
        """The program to execute, with its arguments."""
        if not self.is_redirection:
            return self.words
        return ("/bin/sh", "-c", f'{self.words[0]} "$@"', "sh", *self.words[1:])

    def effective(self, rules: ScriptRules | None) -> Command:
        """The command with the user and the groups that global_defs gives it.

        A reload has changed a script if, and only if, this has changed. Its earlier results then prove nothing.
        """
        if rules is None:
            return self
        user, group = self.user, self.group
        if user is None:
            user, group = rules.script_user, rules.script_group
        if rules.set_supplementary_groups:
            group = ":" + (group or "").removeprefix(":")
        return Command(self.words, user, group)


@frozen(kw_only=True)
class VrrpScript:
    """A tracked script (``vrrp_script NAME``)."""

    name: str
    script: Command
    interval: Micros = SECOND
    """Time from one start to the next."""
    timeout: Micros = 0
    """Maximum run time; 0: `interval`."""
    weight: int = 0
    """Default for the instances that track the script, as in `Tracked`."""
    reverse: bool = False
    """Default for the instances that track the script, as in `Tracked`."""
    rise: int = 1
    """Number of successes in a row until the script is up."""
    fall: int = 1
    """Number of failures in a row until the script is down."""
    init_fail: bool = False
    """Has no effect, as in keepalived."""


@frozen(kw_only=True)
class ScriptRules:
    """Settings for all scripts (global_defs)."""

    script_user: str | None = None
    """Default user; None: keepalived_script if this user exists, or else the user of the daemon."""
    script_group: str | None = None
    enable_script_security: bool = False
    """Do not run a script as root if other users can change it."""
    use_symlink_paths: bool = False
    """Keep symbolic links in the paths of scripts."""
    set_supplementary_groups: bool = False
    """Scripts run with the supplementary groups of their user."""
    startup_script: Command | None = None
    startup_script_timeout: Micros = 10 * SECOND
    shutdown_script: Command | None = None
    shutdown_script_timeout: Micros = 10 * SECOND
    rs_init_notifies: bool = False
    """notify_up of the real servers runs at the start, too."""
    notify_scripts_in_order: Micros | None = None
    """The notify scripts of one instance or server run one after the other. This is the timeout of a script while
    another one is queued. None: they run at the same time."""

"""The verdicts that `pyvrrp show`, the status page and `pyvrrp status --plugin` share.

Each sentence of the summary gets its verdict by one rule:

- Critical: clients are not served, or two machines have a VIP.
- Warning: the next fault would cause that, or this director cannot know whether clients are served.
- OK: everything else, including planned work.
"""

from __future__ import annotations

from collections.abc import Iterable
from enum import IntEnum
from typing import Final, NamedTuple

from pyvrrp.observe.layout import Style

MAX_SENTENCES: Final = 4
"""Maximum number of sentences of one kind. The tables of `pyvrrp show` have the others."""


class Verdict(IntEnum):
    """The numbers are the exit statuses of a monitoring plugin."""

    OK = 0
    WARNING = 1
    CRITICAL = 2
    UNKNOWN = 3
    """There is no status to judge."""


_VERDICTS: Final = {Style.BAD: Verdict.CRITICAL, Style.WARN: Verdict.WARNING}


class Sentence(NamedTuple):
    text: str
    style: Style
    """Its color, which is also its verdict: BAD is critical, WARN is a warning, and all others are OK."""
    check: str = "status"
    """What it is about, for programs that read the JSON of `pyvrrp doctor`."""
    command: str = ""
    """A command that fixes it or shows the cause. Without one, the cause is not known here, and perhaps nothing is
    wrong."""
    hint: str = ""
    """What to know before running the command."""
    machine: str = ""
    """Where the command must run; empty: on this machine."""
    can_be_meant: bool = False
    """The pair may work as intended. `pyvrrp doctor` gives a notice if there is a command, and otherwise nothing."""
    backup_checks: tuple[str, ...] = ()
    """Names of the trackers that fail on a director that is not master, if nothing else is wrong."""
    down_servers: frozenset[str] = frozenset()
    """The addresses of the virtual or real servers that it calls down."""

    @property
    def verdict(self) -> Verdict:
        return _VERDICTS.get(self.style, Verdict.OK)


def with_down_servers(sentence: Sentence, addresses: Iterable[str]) -> Sentence:
    return sentence._replace(down_servers=frozenset(addresses))


def caution(text: str) -> Sentence:
    """A warning that is no problem for `pyvrrp doctor`: it ends by itself, or doctor examines its cause."""
    return Sentence(text, Style.WARN, can_be_meant=True)


def outage_style(*, has_clients: bool) -> Style:
    """The style of a fault that stops the service on this director. On a backup, it harms nobody before a takeover."""
    return Style.BAD if has_clients else Style.WARN


def worst_verdict(sentences: Iterable[Sentence]) -> Verdict:
    return max((sentence.verdict for sentence in sentences), default=Verdict.OK)


def worst_first(sentences: Iterable[Sentence]) -> list[Sentence]:
    """Sort by verdict. Sentences with the same verdict keep their order."""
    return sorted(sentences, key=lambda sentence: -sentence.verdict)

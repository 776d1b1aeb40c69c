"""Find definitions that nothing uses, and lines that do not mean what they seem to."""

from __future__ import annotations

import re
from collections.abc import Iterator
from typing import Final

from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.tracked import TRACKER_KINDS, Tracker
from pyvrrp.tools.diagnosis.case import Case

_WORKING: Final = frozenset(
    {"vrrp_instance", "virtual_server", "bfd_instance", "static_ipaddress", "static_routes", "static_rules"}
)
"""Blocks that give the daemon work."""
_TRACKS: Final = {
    **{found.defined_by: kind.value for kind, found in TRACKER_KINDS.items() if kind is not Tracker.BFD},
    "vrrp_track_file": "track_file",
}
"""Blocks that define trackers, and the blocks that use them."""
_ITEMS: Final = {
    **dict.fromkeys(("virtual_routes", "static_routes"), ("route", r"[\da-fA-F.:]+/\d+|default")),
    **dict.fromkeys(("virtual_rules", "static_rules"), ("rule", "from")),
}
"""Blocks with one item on a line: what it is, and a word that a line has once."""


def idle_files(case: Case) -> Iterator[ConfigProblem]:
    effect = "the daemon starts, but does nothing"
    if case.loaded.problems:
        return
    if not case.loaded.statements:
        yield case.problem(case.root.line, "the file contains no configuration", effect)
    elif case.root.children and _WORKING.isdisjoint(child.word for child in case.root.children):
        message = "the file has no vrrp_instance and no virtual_server"
        yield case.problem(case.root.children[0].line, message, effect, severity=Severity.NOTICE)


def unused_trackers(case: Case) -> Iterator[ConfigProblem]:
    """Unused trackers, and those with the name of an earlier one."""
    defined = [child for child in case.root.children if child.word in _TRACKS and child.words[1:]]
    inner = (child for block in case.root.children for child in _contents(block)) if defined else ()
    tracked = {
        (child.word, name) for child in inner for name in (*child.words[1:2], *(line.word for line in child.children))
    }
    first: dict[tuple[str, str], Statement] = {}
    for tracker in defined:
        where, name = _TRACKS[tracker.word], tracker.words[1]
        earlier = first.setdefault((where, name), tracker)
        if earlier is not tracker:
            place = case.source.describe_earlier(earlier.line, tracker.line)
            message = f"{tracker.word} {name} is already defined in {place}"
            effect = "only the first one is used"
            yield case.problem(tracker.line, message, effect, "give it another name", word=1)
        elif (where, name) not in tracked:
            message, fix = f"{tracker.word} {name} is not used", f"add it to a {where} block, or delete it"
            yield case.problem(tracker.line, message, "it has no effect", fix, Severity.NOTICE, word=1)


def unused_fifo_scripts(case: Case) -> Iterator[ConfigProblem]:
    """Scripts that would read a FIFO for which nothing has events."""
    users = {"vrrp_notify_fifo_script": "vrrp_instance", "lvs_notify_fifo_script": "virtual_server"}
    for line in case.find({"notify_fifo_script", *users}):
        needed = (line.word.removesuffix("_script"), users.get(line.word))
        missing = next((word for word in needed if word and not any(case.find({word}))), None)
        if missing is not None:
            message, fix = f"{line.word} needs a {missing}", None
            if len(line.words) > 2:
                fix = f"`{line.words[2]}` is read as a user. If it is an argument, put the whole command in quotes"
            yield case.problem(line.line, message, "the script is not started", fix, Severity.NOTICE, word=0)


def _contents(block: Statement) -> Iterator[Statement]:
    for child in block.children:
        yield child
        yield from _contents(child)


def joined_lines(case: Case) -> Iterator[ConfigProblem]:
    """Several routes or rules on one line, whose options replace each other."""
    for block in case.find(_ITEMS):
        kind, pattern = _ITEMS[block.word]
        for line in block.children:
            starts = [at for at, word in enumerate(line.words) if re.fullmatch(pattern, word)]
            if len(starts) > 1 and "nexthop" not in line.words:
                message, effect = f"two {kind}s are on one line", f"the daemon adds one {kind} at most"
                fix = f"write each {kind} on its own line"
                yield case.problem(line.line, message, effect, fix, Severity.ERROR, word=starts[1])


def mail_addresses(case: Case) -> Iterator[ConfigProblem]:
    """In notification_email, only blanks and lines separate addresses."""
    for line in (line for block in case.find({"notification_email"}) for line in block.children):
        at = next((at for at, word in enumerate(line.words) if word.endswith((",", ";"))), None)
        if at is not None:
            message, fix = f"`{line.words[at]}` is not a mail address", f"delete the `{line.words[at][-1]}`"
            yield case.problem(line.line, message, "the mail server refuses it", fix, word=at, minor=True)

"""Rewords the causes of an event for people: each one once, and as a sentence that can follow "because".

The stored causes are short, because JSON and the other directors get them too. Events of earlier releases have the same
forms. A cause of any other form is a sentence already, such as the reason why a health check failed.
"""

from __future__ import annotations

import re
from collections.abc import Sequence
from typing import Final

from pyvrrp.core.vrrp.snapshot import reason_as_sentence

_COMMAND: Final = r"pyvrrp (?:server \w+ \S+(?: \d+)?|(?:failover|resume|drain|undrain|restart)(?: \S+)?)(?: --.+)?"
_TRACKER: Final = r"(?P<name>.+): (?P<kind>script|process|file|bfd|unit) "
_TRACKER_EVENT: Final = re.compile(_TRACKER + r"(fails|succeeds|does not run|runs|is now -?\d+|down|up|(not )?active)")
_PRIORITY_EVENT: Final = re.compile(r"(.+: )?priority \d+ to \d+")
_PRIORITY_PART: Final = re.compile(r"(.+?) ([-+]\d+)(?:, |$)")
_STATE: Final = "INIT|BACKUP|MASTER|FAULT|STOP|DELETED"
_FORMS: Final = (
    (rf"({_COMMAND}): refused", r"the daemon refused \1"),
    (rf"({_COMMAND})", r"an operator ran \1"),
    (r"(.+): priority (\d+) to (\d+)", r"the priority of \1 changed from \2 to \3"),
    (rf"(.+): ({_STATE}) to ({_STATE})", r"\1 changed from \2 to \3"),
    (r"(.+): ((?:UP|DOWN) in the pool of .+)", r"\1 went \2"),
    (_TRACKER + r"(fails|succeeds|does not run|runs|is now -?\d+)", r"the \g<kind> \g<name> \3"),
    (r"(.+): unit ((?:not )?active)", r"the unit \1 is \2"),
    (r"(.+): bfd (down|up)", r"the BFD session \1 is \2"),
    (r"(\w+): (worker .+; starting a new one)", r"the \1 \2"),
    (r"((?:exit status|signal) \d+(?: after .+)?)", r"the script ended with \1"),
    (r"(track_(?:interface|bfd|unit) .+?) (down|up|not active|active)", r"\1 is \2"),
    (r"(track_file .+) (-?\d+) x (-?\d+)", r"\1 has the value \2 and the weight \3"),
    (r"reload begins", "a reload began"),
)
"""Each form of a cause, and its sentence."""


def describe_causes(causes: Sequence[str], effect: str = "") -> list[str]:
    """Return the sentences for a chain of causes. `effect`: the text of the event that they have caused."""
    sentences = []
    chain = [effect, *causes, ""]
    for place, cause in enumerate(causes):
        before, following = chain[place], chain[place + 2]
        parts = _priority_parts(cause, before)
        subject = parts[0][0] if len(parts) == 1 else cause
        if _is_repeated(cause, causes[:place]) or _is_same_command(subject, following):
            continue
        if parts:
            sentences.append("; ".join(_describe_part(part, added) for part, added in parts))
        else:
            sentences.append(_as_sentence(cause))
    return sentences


def _as_sentence(cause: str) -> str:
    for form, sentence in _FORMS:
        if found := re.fullmatch(form, cause):
            return found.expand(sentence)
    return reason_as_sentence(cause)


def _priority_parts(cause: str, effect: str) -> list[tuple[str, int]]:
    """What has changed a priority, and by how much. Empty for any other cause."""
    is_sum = _PRIORITY_EVENT.fullmatch(effect) and re.search(r" [-+]\d+$", cause)
    if not is_sum or _TRACKER_EVENT.fullmatch(cause):  # the value of a file can have a sign, too
        return []
    return [(part, int(added)) for part, added in _PRIORITY_PART.findall(cause)]


def _describe_part(part: str, added: int) -> str:
    return f"{_as_sentence(part)}, which {'lowers' if added < 0 else 'raises'} the priority by {abs(added)}"


def _is_repeated(cause: str, earlier: Sequence[str]) -> bool:
    """Whether an earlier cause has named the same tracker, or the same details."""
    if tracker := _TRACKER_EVENT.fullmatch(cause):
        name = re.escape(tracker["name"])
        return any(re.match(rf"tracked [^:]+: {name}[: ]|track_\w+ {name} ", f"{text} ") for text in earlier[-1:])
    return any(text.endswith(f": {cause}") for text in earlier)


def _is_same_command(cause: str, following: str) -> bool:
    """Whether the following cause is the whole command line of the command that this one names."""
    return cause in ("pyvrrp failover", "pyvrrp failover --test") and following.startswith("pyvrrp failover ")

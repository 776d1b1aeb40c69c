"""Makes the chain of causes of an event. Each cause is stored as a sentence that can follow "because"."""

from __future__ import annotations

from typing import TYPE_CHECKING

from pyvrrp.core.notes import Kind

if TYPE_CHECKING:
    from pyvrrp.observe.events import Event


def chain_of_causes(why: str, earlier: Event | None) -> tuple[str, ...]:
    """The causes of an event, each once. `why`: its own, if it is known. `earlier`: the event that has led to it."""
    if earlier is None:
        return (why,) if why else ()
    if earlier.kind == Kind.TRACKER and earlier.subject in why.split():
        return why, *earlier.causes
    sentence = describe_as_cause(earlier.kind, earlier.subject, earlier.text)
    if sentence.startswith(why):  # such as the whole command line of `pyvrrp failover`
        return sentence, *earlier.causes
    return why, sentence, *earlier.causes


def describe_as_cause(kind: str, subject: str, text: str) -> str:
    """The sentence for an event that has led to another one."""
    first_word, _, rest = text.partition(" ")
    match kind, first_word:
        case Kind.STATE, _:
            return f"{subject} changed from {text}"
        case Kind.PRIORITY, _:
            return f"the priority of {subject} changed from {rest}"
        case Kind.SERVER, "UP" | "DOWN":
            return f"{subject} went {text}"
        case Kind.TRACKER, "script" | "process" | "file":
            return f"the {first_word} {subject} {rest}"
        case Kind.TRACKER, "unit" | "bfd":
            return f"the {'unit' if first_word == 'unit' else 'BFD session'} {subject} is {rest}"
        case Kind.WORKER, _:
            return f"the {subject} {text}"
        case Kind.RELOAD, _ if rest == "begins":
            return "a reload began"
        case Kind.COMMAND, "pyvrrp":
            command = text.removesuffix(": refused")
            return f"an operator ran {command}" if command == text else f"the daemon refused {command}"
    return f"{subject}: {text}" if subject else text

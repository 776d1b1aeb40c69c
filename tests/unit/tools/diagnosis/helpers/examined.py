"""What the examinations of a configuration find on a host."""

from __future__ import annotations

from collections.abc import Callable, Sequence

from pyvrrp.config import load
from pyvrrp.config.language.source import Source
from pyvrrp.errors import ConfigProblem
from pyvrrp.tools.diagnosis.case import Case, Programs
from pyvrrp.tools.diagnosis.examinations import EXAMINATIONS, Examination, diagnose
from pyvrrp.tools.diagnosis.facts import Host
from tests.unit.config.helpers.files import source


def case_of(text: str | bytes | Source, host: Host | None = None, programs: Programs | None = None) -> Case:
    expanded = text if isinstance(text, Source) else source(text)
    return Case("k.conf", load(expanded), host or Host(), expanded, programs=programs or Programs())


def examine(
    text: str | bytes | Source,
    host: Host | None = None,
    examinations: Sequence[Examination] = EXAMINATIONS,
    read: Callable[[str], str | None] = lambda path: None,
) -> tuple[ConfigProblem, ...]:
    """`read` returns the text of a script."""
    return tuple(diagnose(case_of(text, host, Programs(read=read)), examinations))

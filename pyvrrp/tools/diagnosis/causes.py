"""Joins a symptom and its cause, so that one fault is one problem."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.asking import REFUSED, SILENT

_CAUSES_HERE: Final = {REFUSED: ("service-address", "service-bind", "service-down"), SILENT: ("service-stuck",)}
"""The checks that explain a port that fails on this machine."""


def with_causes(shown: Iterable[ConfigProblem], stopped: Iterable[ConfigProblem]) -> list[ConfigProblem]:
    """The findings of the daemon, and those about stopped programs. A failed tracker becomes the effect of those."""
    others, causes = list(shown), list(stopped)
    symptoms = [problem for problem in others if problem.check == "tracker" and not problem.machine]
    first = next((cause for cause in causes if cause.severity is not Severity.NOTICE), None)
    if first is None or not symptoms:
        return [*others, *causes]
    effect = ". ".join(symptom.message for symptom in symptoms)
    causes[causes.index(first)] = replace(first, effect=effect[0].lower() + effect[1:])
    return [*causes, *(problem for problem in others if problem not in symptoms)]


def without_symptoms(failures: Iterable[ConfigProblem], found: Collection[ConfigProblem]) -> Iterator[ConfigProblem]:
    """The failed ports that no other problem explains. The first lines of the report name all of them."""
    problems = {(problem.check, problem.machine) for problem in found if problem.severity is not Severity.NOTICE}
    for failure in failures:
        causes = ("tracker",) if failure.machine else _CAUSES_HERE.get(failure.check, ())
        if failure.check not in _CAUSES_HERE or not any((cause, failure.machine) in problems for cause in causes):
            yield failure

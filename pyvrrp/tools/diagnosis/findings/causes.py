"""Joins a symptom and its cause, so that one fault is one problem."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Iterator
from dataclasses import replace
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.tools.diagnosis.neighbors.asking import NO_MASTER, REFUSED, SILENT

_NOT_LISTENING: Final = ("service-address", "service-bind", "service-down")
_CAUSES_HERE: Final = {
    REFUSED: _NOT_LISTENING,
    SILENT: ("service-stuck",),
    NO_MASTER: ("cut-off", "service-bind", "service-down", "tracker", "tracker-container"),
    "gateway": ("two-masters", "address-in-use"),
    "ports": _NOT_LISTENING,
}
"""For the check of a symptom on this machine, those that explain it."""
_CAUSES_THERE: Final = dict.fromkeys((REFUSED, SILENT), ("tracker", "lost-pool"))
_CAUSES_IN_NETWORK: Final = {"return-path": ("two-masters", "address-in-use")}
"""Real servers with the right route send their answers to whichever machine has their gateway."""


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


def without_symptoms(symptoms: Iterable[ConfigProblem], found: Collection[ConfigProblem]) -> Iterator[ConfigProblem]:
    """Yields the symptoms that no problem in `found` explains. The report's first lines still name each failed port."""
    problems = {(problem.check, problem.machine) for problem in found if problem.severity is not Severity.NOTICE}
    for symptom in symptoms:
        if any((cause, "") in problems for cause in _CAUSES_IN_NETWORK.get(symptom.check, ())):
            continue
        causes = (_CAUSES_THERE if symptom.machine else _CAUSES_HERE).get(symptom.check, ())
        if not any((cause, symptom.machine) in problems for cause in causes):
            yield symptom

"""Two directors, and how a difference between them is described."""

from __future__ import annotations

from dataclasses import replace
from typing import NamedTuple, TypeAlias

from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.tools.diagnosis.case import Case

Named: TypeAlias = VrrpInstance | SyncGroup
"""Something that a named block defines."""


def difference(here: Span, there: Span, severity: Severity, message: str, effect: str) -> ConfigProblem:
    """A difference between two directors. The last item of its `origin` is the place in the other file."""
    place = f"{there.file}:{there.line}:{there.column}: {there.text.strip()}" if there.line else there.file
    span = replace(here, origin=(*here.origin, f"the other: {place}"))
    return ConfigProblem(span, severity, message, effect)


class Pair(NamedTuple):
    """Two directors that are compared."""

    left: Case
    right: Case

    def differs(
        self, one: Named, two: Named, severity: Severity, message: str, effect: str, *keywords: str
    ) -> ConfigProblem:
        """A difference between two instances or sync groups, at the place of these keywords."""
        here, there = self.left.place(one, *keywords), self.right.place(two, *keywords)
        return difference(here, there, severity, f"{one.name}: {message}", effect)

    @property
    def swapped(self) -> Pair:
        return Pair(self.right, self.left)

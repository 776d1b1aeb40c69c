"""Finds the names that a misspelled word may mean."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from pyvrrp.config.language.arguments import PUNCTUATION

DISTANCE_MAX: Final = 3
COMPARED_MAX: Final = 10_000
LONG: Final = 12
"""Minimum length of a word for which three edits are allowed, in characters."""


def distance(left: str, right: str, limit: int = DISTANCE_MAX) -> int:
    """Number of edits between two words: insert, delete or replace a letter, or swap two. At most `limit` + 1."""
    if abs(len(left) - len(right)) > limit:
        return limit + 1
    before: list[int] = []
    row = list(range(len(right) + 1))
    for i, a in enumerate(left, 1):
        older, before, row = before, row, [i]
        for j, b in enumerate(right, 1):
            cost = min(before[j] + 1, row[j - 1] + 1, before[j - 1] + (a != b))
            if i > 1 and j > 1 and a == right[j - 2] and left[i - 2] == b:
                cost = min(cost, older[j - 2] + 1)
            row.append(cost)
        if min(row) > limit:
            return limit + 1
    return row[-1] if row[-1] <= limit else limit + 1


def similar(word: str, candidates: Iterable[str]) -> list[str]:
    """The candidates of which a word may be a misspelling, the nearest first.

    They are at most two edits (three for a long word) and less than half of the word away.
    """
    if not 2 <= len(word) <= 40:
        return []
    lowered = word.lower()
    limit = DISTANCE_MAX if len(word) >= LONG else min(2, (len(word) - 1) // 2)
    found = ((1 if lowered == other.lower() else distance(word, other, limit), other) for other in candidates)
    return [other for edits, other in sorted(found) if edits <= limit]


def nearest(word: str, candidates: Iterable[str]) -> str | None:
    """The candidate that is most similar to a word; None if there is none.

    If no candidate is similar, one that has the word as its beginning or end is chosen: ``prio`` is the beginning of
    ``priority``, and ``bal_defs`` is the end of ``global_defs``.
    """
    candidates = list(candidates)
    if found := similar(word, candidates):
        return found[0]
    begun = [other for other in candidates if len(word) > 3 and other.startswith(word)]
    if len(begun) == 1:
        return begun[0]
    ends = ((len(other), other) for other in candidates if len(word) > 5 and other.endswith(word))
    return min(ends, default=(0, None))[1]


def did_you_mean(word: str, candidates: Iterable[str], otherwise: str | None = None) -> str | None:
    """The suggestion for a word that is not one of the candidates; `otherwise` if no candidate is similar."""
    found = nearest(word, candidates)
    return f"did you mean `{found}`?" if found else otherwise


class NameSearch:
    """Suggests names for misspelled ones, up to a maximum number of comparisons: the search is slow."""

    def __init__(self) -> None:
        self.compared = 0

    def did_you_mean(self, word: str, names: Collection[str], otherwise: str | None = None) -> str | None:
        if (plain := word.strip(PUNCTUATION)) in names:
            return f"write `{plain}`"
        self.compared += len(names)
        return otherwise if self.compared > COMPARED_MAX else did_you_mean(word, names, otherwise)

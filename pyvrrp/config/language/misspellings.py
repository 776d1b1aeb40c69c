"""Finds the names that a misspelled word may mean."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from pyvrrp.config.language.arguments import PUNCTUATION

COMPARED_MAX: Final = 10_000
LONG: Final = 12
"""Minimum length of a word for which three letters may be wrong."""
_SUGGESTED_MAX: Final = 10


def similar(word: str, candidates: Iterable[str]) -> list[str]:
    """The candidates of which a word may be a misspelling, the nearest first.

    About two letters may be wrong (three of a long word), but less than half of the word.
    """
    if not 2 <= len(word) <= 40:
        return []
    wrong_letters = 3 if len(word) >= LONG else min(2, (len(word) - 1) // 2)
    letters = set(word.lower())
    by_lowercase = {
        other.lower(): other
        for other in candidates
        if abs(len(other) - len(word)) <= wrong_letters and len(letters.difference(other.lower())) <= wrong_letters
    }
    if not by_lowercase:
        return []
    from difflib import get_close_matches  # the start with a correct file does not need it

    cutoff = (len(word) - wrong_letters) / len(word)
    return [by_lowercase[match] for match in get_close_matches(word.lower(), by_lowercase, _SUGGESTED_MAX, cutoff)]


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

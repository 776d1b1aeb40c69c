"""Parts of sentences that messages share."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from typing import Final

_SHORT: Final = 3


def listing(words: Iterable[object], others: int = 0, *, short: bool = False) -> str:
    """Write words as a list in a sentence: ``a, b and c``. `others`: how many more there are.

    `short`: each word only once, and only the first ones: ``a, b, c and 5 more``.
    """
    shown = [str(word) for word in words]
    if short:
        shown = list(dict.fromkeys(shown))
        if len(shown) + others != _SHORT + 1:  # a word is as short as "1 more"
            shown, others = shown[:_SHORT], others + len(shown[_SHORT:])
    if others:
        shown.append(f"{others} more")
    return " and ".join(filter(None, (", ".join(shown[:-1]), *shown[-1:])))


def repeated_options(names: Iterable[str]) -> list[str]:
    """Return a warning for each option that is in `names` more than once.

    The warnings do not quote the values, because these can be secret.
    """
    warnings = []
    for name, count in Counter(names).items():
        if count > 1:
            warnings.append(f"warning: {name} is given more than once, and only its last value is used")
    return warnings

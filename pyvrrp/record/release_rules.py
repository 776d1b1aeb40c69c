"""The election rules of each release. A replay uses those of the release that made the recording.

To change a decision of the election, add a field to `ElectionRules`, and its former value here.
"""

from __future__ import annotations

import re
from dataclasses import replace
from typing import Final

from pyvrrp.core.vrrp.rules import DEFAULT_RULES, ElectionRules

_BEFORE_0_15: Final = replace(DEFAULT_RULES, skips_listening_after_takeover=False)
_BEFORE_0_10: Final = replace(
    _BEFORE_0_15,
    reclaims_after_split_brain=False,
    skips_backoff_after_yielding=False,
)
_BEFORE_0_9: Final = replace(_BEFORE_0_10, skips_hold_time=False, answers_returning_master=False)
_BEFORE_0_8: Final = replace(
    _BEFORE_0_9,
    min_successor_wait=0,
    keeps_successor_deadline=False,
    repeats_priority_zero=False,
    listens_after_pause=False,
    drops_hmac_duplicates=False,
)


def rules_of(release: str) -> ElectionRules:
    """The rules of the release with this version number, such as ``0.7.1``."""
    version = tuple(int(number) for number in re.findall(r"[0-9]+", release))
    if version < (0, 8):
        return _BEFORE_0_8
    if version < (0, 9):
        return _BEFORE_0_9
    if version < (0, 10):
        return _BEFORE_0_10
    if version < (0, 15):
        return _BEFORE_0_15
    return DEFAULT_RULES

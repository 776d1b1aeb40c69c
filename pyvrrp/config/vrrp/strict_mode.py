"""Applies strict_mode, which allows only settings that conform to the VRRP standard."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.values import Values
from pyvrrp.errors import ProblemClass, Severity
from pyvrrp.model.vrrp import DOWN_TIMER, VrrpInstance, describe_unreachable

MUST_BE: Final[Mapping[str, object]] = {
    "lower_prio_no_advert": True,
    "higher_prio_send_advert": False,
    "garp_lower_prio_repeat": 0,
    "garp_lower_prio_delay": 0,
}
"""Settings of an instance with only one allowed value."""


def strict_values(
    values: Values,
    lines: Mapping[str, Line],
    block: Line,
    version: int,
    down_timer_adverts: int,
    problems: Problems,
    *,
    unicast: bool,
) -> dict[str, object]:
    """Apply the defaults and limits of strict mode to the values of an instance. Each change is reported."""
    changed = dict(values)
    for word, only in MUST_BE.items():
        if values.get(word, only) != only:
            _reset(word, lines[word], _written(only), problems)
        changed[word] = only
    if down_timer_adverts != DOWN_TIMER:
        _reset("down_timer_adverts", lines.get("down_timer_adverts", block), str(DOWN_TIMER), problems)
    changed["down_timer_adverts"] = DOWN_TIMER
    if values.get("preempt_delay"):
        _reset("preempt_delay", lines["preempt_delay"], "0", problems)
    changed["preempt_delay"] = 0
    if version == 2:
        changed.pop("accept", None)  # `warn_unreachable` reports it
    changed.pop("no_virtual_ipaddress", None)
    if unicast:
        message = "unicast advertisements are not part of the VRRP standard"
        effect = "they are sent; keepalived 2.4 refuses them on interfaces that support multicast"
        problems.add(lines["unicast_peer"], Severity.WARNING, message, effect, minor=True)
    return changed


def warn_unreachable(instance: VrrpInstance, lines: Mapping[str, Line], block: Line, problems: Problems) -> None:
    """Warn if the virtual addresses do not answer because of strict mode. `lines` has the line of each keyword."""
    found = describe_unreachable(instance)
    if found is None:
        return
    message, fix = found
    effect = "clients cannot use them" if len(instance.addresses) > 1 else "clients cannot use it"
    if "accept" in lines:
        message = f"strict mode ignores `accept` in version 2: {message}"
        problems.error(lines["accept"], message, effect, suggestion=fix)
    else:
        problems.warning(block, message, effect, kind=ProblemClass.OK, suggestion=fix)


def _reset(word: str, line: Line, value: str, problems: Problems) -> None:
    problems.error(line, f"strict mode requires {word} {value}", f"{word} is {value}", word=0, minor=True)


def _written(value: object) -> str:
    return {True: "on", False: "off"}[value] if isinstance(value, bool) else str(value)

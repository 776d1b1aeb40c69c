"""Reads how the state of links is monitored: linkbeat_interfaces and interface_up_down_delays."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from dataclasses import replace
from typing import Final

from pyvrrp.config.language.arguments import parse_seconds
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement
from pyvrrp.errors import ProblemClass
from pyvrrp.model.tracked import (
    LinkBeat,
    LinkDelay,
)
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.time_units import MILLISECOND, SECOND, format_seconds

METHODS: Final = ("MII", "ETHTOOL", "IOCTL")
DELAYS: Final = "interface_up_down_delays"
DELAY_MAX: Final = 255 * SECOND


def read_link_delay(line: Statement, problems: Problems) -> LinkDelay | None:
    """Read ``IFNAME DOWN [UP]``, with delays in seconds."""
    values = []
    for at, word in enumerate(line.words[1:3], 1):
        value = parse_seconds(word, 0, DELAY_MAX)
        if isinstance(value, str):
            problems.error(line.line, value, "the line is ignored", word=at, kind=ProblemClass.INVALID_NUMBER)
            return None
        values.append(value)
    down, up, *_ = [*values, 0, 0]
    return LinkDelay(interface=line.word, down=down, up=up)


def limit_link_delays(
    delays: Iterable[LinkDelay], instances: Collection[VrrpInstance], root: Statement, problems: Problems
) -> tuple[LinkDelay, ...]:
    """Limit the DOWN delays to less than the master down interval.

    Otherwise a backup would become master before it notices that its link is down. An UP delay may be longer: a switch
    port can need half a minute until it forwards packets.
    """
    limits: dict[str, int] = {}
    for instance in instances:
        limit = max(0, (instance.down_timer_adverts - 1) * instance.advert_int - MILLISECOND)
        limits[instance.interface] = min(limit, limits.get(instance.interface, limit))
    blocks = [block for block in reversed(root.children) if block.word == DELAYS]
    places = {line.word: line.line for block in blocks for line in reversed(block.children)}
    fitting = []
    for delay in delays:
        limit = limits.get(delay.interface, DELAY_MAX)
        if delay.down > limit:
            place = places[delay.interface]
            message = f"the DOWN delay of {delay.interface} is longer than the master down interval of an instance"
            problems.notice(place, message, f"{format_seconds(limit)} s are used")
            delay = replace(delay, down=limit)
        fitting.append(delay)
    return tuple(fitting)


def read_link_beat(line: Statement, problems: Problems) -> LinkBeat:
    """Read ``IFNAME [MII|ETHTOOL|IOCTL]``."""
    method = line.words[1] if len(line.words) > 1 else None
    if method is not None and method not in METHODS:
        message = f"`{method}` is not a method to read the link state"
        effect = "the best method that the device supports is used"
        problems.error(line.line, message, effect, word=1, suggestion=f"write one of {', '.join(METHODS)}")
        method = None
    return LinkBeat(interface=line.word, method=method)

"""Find settings that each director must have for itself: priority, addresses, names and trackers."""

from __future__ import annotations

from collections.abc import Iterable, Iterator
from functools import partial
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.tools.compare.difference import Pair, difference
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.configuration.failover import (
    GIVES_UP,
    always_wins,
    deciding_sessions,
    priority_range,
    tracked_weights,
)
from pyvrrp.tools.diagnosis.configuration.machine import own_addresses
from pyvrrp.tools.diagnosis.configuration.scripts import scripts_that_give_up

_NOT_REACHED: Final = "one director gets no advertisements from the other, and both become master (split brain)"


def own_settings(pair: Pair, partners: Iterable[tuple[VrrpInstance, VrrpInstance]]) -> Iterator[ConfigProblem]:
    """What is wrong with the settings of two directors, and of the instances that belong together."""
    name = pair.left.config.global_defs.router_id
    if name is not None and name == pair.right.config.global_defs.router_id:
        here, there = (side.place("global_defs", "router_id") for side in pair)
        effect = "mails do not show which director sent them"
        yield difference(here, there, Severity.WARNING, f"both have router_id {name}", effect)
    for left, right in partners:
        yield from _preferences(pair, left, right)
        yield from _senders(pair, left, right)
        yield from _one_way(pair, left, right)
        yield from _one_way(pair.swapped, right, left)


def _preferences(pair: Pair, left: VrrpInstance, right: VrrpInstance) -> Iterator[ConfigProblem]:
    """Who becomes master, and whether a failure changes it."""
    differs = partial(pair.differs, left, right)
    if left.priority == right.priority:
        effect = "the addresses of the interfaces decide which director is master"
        yield differs(Severity.WARNING, f"both have priority {left.priority}", effect, "priority")
    if left.state is State.MASTER and right.state is State.MASTER:
        effect = "the priority decides which director is master, not the state"
        yield differs(Severity.NOTICE, "both have state MASTER", effect, "state")
    first, second = (left, right) if priority_range(left)[1] > priority_range(right)[1] else (right, left)
    best, worst = priority_range(first), priority_range(second)
    if always_wins(best, worst[1]) and not _gives_up(pair.left if first is left else pair.right, first):
        where = "here" if first is left else "there"
        message = f"the weights {where} lower the priority from {best[1]} to {best[0]}, not below {worst[1]}"
        effect = "the weights are too small: a failed tracker cannot cause a failover"
        yield differs(Severity.WARNING, message, effect, "track_interface", "track_script")


def _gives_up(case: Case, instance: VrrpInstance) -> bool:
    """Whether all its weighted trackers are scripts that stop the daemon, so that their weights do not matter."""
    return scripts_that_give_up(case).issuperset(name for name, weight in tracked_weights(instance) if weight)


def _senders(pair: Pair, left: VrrpInstance, right: VrrpInstance) -> Iterator[ConfigProblem]:
    """Addresses that only one director can have."""
    if left.mcast_src_ip is not None and left.mcast_src_ip == right.mcast_src_ip:
        words = ("unicast_src_ip", "mcast_src_ip")
        effect = "each director ignores the other's advertisements, because they seem to be its own"
        yield pair.differs(left, right, Severity.ERROR, f"both send from {left.mcast_src_ip}", effect, *words)
    if len(left.unicast_peer) == 1 and left.unicast_peer == right.unicast_peer:
        message = f"both have the unicast_peer {left.unicast_peer[0]}"
        effect = f"one of them sends to itself, and {_NOT_REACHED}"
        yield pair.differs(left, right, Severity.ERROR, message, effect, "unicast_peer")


def _one_way(pair: Pair, left: VrrpInstance, right: VrrpInstance) -> Iterator[ConfigProblem]:
    """Advertisements of the right director that the left one misses, and BFD sessions that it should not track."""
    held = {own.address for own in own_addresses(pair.right.config)}
    if found := deciding_sessions(left, pair.left.config, {*left.unicast_peer, *held}):
        message = f"tracks {listing(found)}, a BFD session with the other director"
        yield pair.differs(left, right, Severity.ERROR, message, GIVES_UP, "track_bfd")
    source, peers = right.mcast_src_ip, left.unicast_peer
    is_copy = len(peers) == 1 and peers == right.unicast_peer  # `_senders` reports that
    if source is None or source in peers or not (peers and right.unicast_peer) or is_copy:
        return
    message = f"the other director sends from {source}, which is not a unicast_peer"
    if left.check_unicast_src:
        yield pair.differs(left, right, Severity.ERROR, message, _NOT_REACHED, "unicast_peer")
    elif held.isdisjoint(peers):
        effect = f"if the other director does not have {' or '.join(map(str, peers))}, {_NOT_REACHED}"
        yield pair.differs(left, right, Severity.WARNING, message, effect, "unicast_peer")

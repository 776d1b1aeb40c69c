"""Finds out which directors have the orders of a command. A director confirms by publishing them."""

from __future__ import annotations

import asyncio
from collections import defaultdict
from collections.abc import Callable, Iterable
from typing import Final

from pyvrrp.core.lvs.drain_orders import is_for_unknown_server, rank
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.extensions.peers.other_directors import Peer
from pyvrrp.extensions.real_servers.shared_drains.formats import MAX_TEXT_LENGTH, OrderList
from pyvrrp.runtime.waiting import wait_until

CONFIRM_SECONDS: Final = 5.0
MASTER_SECONDS: Final = 30.0
"""`--unless-last` cannot go on without the master, which needs more time with thousands of pools."""
_UNSAVED: Final = "it has applied the order, but cannot save it, so a restart would forget it"


class Receipts:
    def __init__(self, orders: Iterable[DrainOrder]) -> None:
        self._orders = {order.server: order for order in orders}
        self._problems: defaultdict[str, dict[str, str]] = defaultdict(dict)
        """By director and server. The text is empty if the order is applied and saved."""
        self.refusals: dict[str, str] = {}
        """The directors on which the command lacks its effect, each with the first reason."""
        self._changed = asyncio.Event()

    @property
    def is_empty(self) -> bool:
        """Whether the command has no order that can be shared."""
        return not self._orders

    def add(self, director: str, message: OrderList) -> None:
        for theirs in message.orders:
            ours = self._orders.get(theirs.server)
            if ours is not None and _answers(theirs, ours):
                problem = _problem(theirs, ours, is_saved=message.is_saved)
                self._problems[director][ours.server] = problem
                if problem not in ("", _UNSAVED) and not is_for_unknown_server(theirs):
                    self.refusals.setdefault(director, problem)
                self._changed.set()

    async def wait_for(self, directors: Callable[[], set[str]], seconds: float) -> None:
        """Wait until all these directors have answered, or until the timeout. More can connect meanwhile."""
        await wait_until(lambda: directors().issubset(self.answers()), self._changed, seconds)

    def answers(self) -> dict[str, str]:
        """Return the directors that have all orders, each with its first problem or an empty text."""
        found = {}
        for director, problems in self._problems.items():
            if len(problems) == len(self._orders):
                found[director] = next(filter(None, problems.values()), "")
        return found


def why_silent(peer: Peer) -> str:
    if peer.ignores_orders:
        return "it does not use share_drains, so run the same command there"
    if peer.is_connected:
        return f"it has not answered within {CONFIRM_SECONDS:g} s. pyvrrp show there says whether it has the order"
    return "it is not connected. With share_drains, it gets the order when it connects"


def _answers(theirs: DrainOrder, ours: DrainOrder) -> bool:
    """Whether it is our order, or one that replaces it."""
    return theirs.virtual_server in (None, ours.virtual_server) and rank(theirs) >= rank(ours)


def _problem(theirs: DrainOrder, ours: DrainOrder, *, is_saved: bool) -> str:
    if theirs.drains != ours.drains:
        return f"a later order from {theirs.director} has replaced this one"
    if theirs.refusal:
        return f"{ours.server} is not drained there, because {theirs.refusal[:MAX_TEXT_LENGTH]}"
    return "" if is_saved else _UNSAVED

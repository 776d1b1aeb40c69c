"""Saves and publishes this director's orders, and applies those of the other directors."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.lvs.drain_orders import (
    NOT_CONFIGURED,
    NOT_PROVEN,
    Outcome,
    Protection,
    apply_pending,
    is_for_unknown_server,
    merge,
    still_valid,
)
from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.extensions.link.messages import DRAIN_ORDERS, MAX_DIRECTORS, MAX_MESSAGE_LENGTH
from pyvrrp.extensions.real_servers.drains import save, saved
from pyvrrp.extensions.real_servers.pools import read_health
from pyvrrp.extensions.real_servers.shared_drains.confirmations import (
    CONFIRM_SECONDS,
    MASTER_SECONDS,
    Receipts,
    why_silent,
)
from pyvrrp.extensions.real_servers.shared_drains.formats import (
    MAX_TEXT_LENGTH,
    is_valid,
    read_message,
    read_orders,
    write_messages,
)
from pyvrrp.extensions.real_servers.shared_drains.queries import Queries
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.codec import JSON, to_json
from pyvrrp.observe.control import BadRequestError
from pyvrrp.observe.server_report import Confirmation
from pyvrrp.sentences import listing
from pyvrrp.supervision.part import Part
from pyvrrp.supervision.reload.overrides import ORDERS
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
    from pyvrrp.model.config import Config
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.reload.running_config import RunningConfig

_THROTTLE: Final = Throttle(factor=2, minimum=0.2, maximum=2.0)
"""The pause after reading orders, so that a peer cannot keep the CPU or the disk busy."""
_RETRY_THROTTLE: Final = Throttle(factor=50, minimum=1.0, maximum=30.0)
"""The pause between attempts to apply a refused order."""
_MAX_UNREAD: Final = MAX_DIRECTORS * len(DRAIN_ORDERS)
_MAX_EVENTS: Final = 20
"""Maximum number of events and log lines for the orders that arrive together."""
_WARNING_INTERVAL_SECONDS: Final = 600.0


class SharedDrains(Part):
    def __init__(self, running: RunningConfig, link: ConnectionsProcess, history: History) -> None:
        self._running = running
        self._link = link
        self._history = history
        self.queries = Queries(running, link)
        self.one_drain_at_a_time = asyncio.Lock()
        """For `drain --unless-last`."""
        self._orders: tuple[DrainOrder, ...] = ()
        self._in_effect: list[DrainOrder] = []
        """The orders that the workers use already. Publishing an order confirms it."""
        self._unless_last: set[Micros] = set()
        """See `OrderList.unless_last`."""
        self._stored: JSON = None
        """The value in overrides.json from which `_orders` comes."""
        self._unread: dict[tuple[str, str], str] = {}
        """The last message of each director and topic."""
        self._receipts: list[Receipts] = []
        """One for each command that waits for confirmations."""
        self._task: asyncio.Task[None] | None = None
        self._must_retry = False
        self._retry_at = 0.0
        self._warn_at = 0.0
        for topic in DRAIN_ORDERS:
            link.listeners[topic] = partial(self._receive, topic)

    @property
    def is_on(self) -> bool:
        return self._link.shares_drains

    @property
    def reports(self) -> dict[str, object]:
        if not self.is_on:
            return {}
        # A server that was removed for good would be listed forever.
        orders = (order for order in self._valid_orders() if order.drains and order.refusal != NOT_CONFIGURED)
        return {"drain_orders": tuple(orders)}

    def configure(self, config: Config) -> None:
        """The workers use this configuration now."""
        self._load()
        self._in_effect = self._valid_orders() if self.is_on else []
        self._publish()
        self.status_changed()

    def _publish(self) -> None:
        is_saved = self._running.overrides.unsaved is None
        self._link.publish(write_messages(self._in_effect, is_saved=is_saved, unless_last=self._unless_last))

    def status_changed(self) -> None:
        """Another server may take new connections now, so that a refused drain is possible."""
        self._must_retry = any(order.is_pending for order in self._orders)
        self._begin()

    def _valid_orders(self) -> list[DrainOrder]:
        return still_valid(self._orders, saved(self._running))

    def _load(self) -> None:
        """Read the saved orders. That happens late if the disk hung at the start."""
        stored = self._running.overrides.values.get(ORDERS)
        if stored is self._stored:
            return
        self._stored = stored
        try:
            self._orders = merge(self._orders, read_orders(stored).orders)
        except ValueError as error:
            self._warn(f"the orders in {self._running.overrides.path} are damaged", error)

    def _store(self, orders: tuple[DrainOrder, ...]) -> None:
        """The next write of overrides.json saves them, together with their drains."""
        self._orders = orders
        self._stored = {"orders": [to_json(order) for order in orders]}
        self._running.overrides.set(ORDERS, self._stored)

    def _warn(self, problem: str, error: ValueError) -> None:
        if time.monotonic() >= self._warn_at:
            self._warn_at = time.monotonic() + _WARNING_INTERVAL_SECONDS
            effect = "They are ignored, and the drains of this director stay in effect"
            self._running.log(Level.WARNING, f"share_drains: {problem}: {error!s:.200}. {effect}")

    # Commands on this director

    @property
    def orders(self) -> tuple[DrainOrder, ...]:
        return self._orders

    @property
    def own_name(self) -> str:
        """The name of this director in its orders."""
        return "".join(filter(str.isprintable, self._link.own_title))[:MAX_TEXT_LENGTH]

    @asynccontextmanager
    async def publishing(self, outcome: Outcome, *, unless_last: bool = False) -> AsyncIterator[Receipts]:
        """Save the drains of a command, which publishes its orders. Collect the answers during the context."""
        orders = list(filter(is_valid, outcome.orders))
        self._store(merge(self._orders, orders))
        receipts = Receipts(orders)
        times = {order.time for order in orders if unless_last}
        self._receipts.append(receipts)
        self._unless_last |= times
        try:
            await save(self._running, outcome.drained)
            yield receipts
        finally:
            self._receipts.remove(receipts)
            if times:
                self._unless_last -= times
                self._publish()

    async def confirmations(self, receipts: Receipts) -> JSON:
        """Wait for the other directors, and return a `Confirmation` for each. None: no order is shared."""
        if receipts.is_empty:
            return None
        await receipts.wait_for(self.expected_directors, CONFIRM_SECONDS)
        problems = {address: why_silent(peer) for address, peer in self._link.peers.items()}
        problems.update(receipts.answers())
        return [to_json(Confirmation(address, problem)) for address, problem in sorted(problems.items())]

    async def refusal_of(self, masters: set[str], receipts: Receipts) -> str | None:
        """Wait for these directors. Returns why one of them has not applied the orders; None if all have."""
        if receipts.is_empty:
            return None
        await receipts.wait_for(lambda: masters & self.expected_directors(), MASTER_SECONDS)
        for master in sorted(masters):
            if master in receipts.refusals:
                return f"the master {master} has refused the order: {receipts.refusals[master]}"
            if master not in receipts.answers():
                return f"the master {master} has not confirmed the order"
        return None

    def expected_directors(self) -> set[str]:
        """The directors that can confirm an order now."""
        peers = self._link.peers
        return {address for address, peer in peers.items() if peer.is_expected and not peer.ignores_orders}

    # Orders of other directors

    def _receive(self, topic: str, peer: str, text: str) -> None:
        has_room = len(self._unread) < _MAX_UNREAD or (peer, topic) in self._unread
        if self.is_on and text and has_room:
            self._unread[peer, topic] = text[: MAX_MESSAGE_LENGTH + 1]
            self._begin()

    @property
    def _has_work(self) -> bool:
        if not self.is_on or self._running.overrides.is_unread:  # saving would lose the drains in the file
            return False
        return bool(self._unread) or self._must_retry

    def _begin(self) -> None:
        if self._task is None and self._has_work:
            self._task = asyncio.get_running_loop().create_task(self._work())

    async def _work(self) -> None:
        try:
            while self._has_work:
                timer = CpuTimer()
                received, protections = await self._read_messages()
                is_retry_due = self._must_retry and time.monotonic() >= self._retry_at
                if is_retry_due or (received and merge(self._orders, received) != self._orders):
                    self._must_retry = False
                    await self._apply(received, protections)
                    self._retry_at = time.monotonic() + _RETRY_THROTTLE.pause(timer.seconds())
                await asyncio.sleep(_THROTTLE.pause(timer.seconds()))
        finally:
            self._task = None

    async def _read_messages(self) -> tuple[list[DrainOrder], dict[Micros, Protection]]:
        """Return the orders, and the protection of those for which a `drain --unless-last` is waiting."""
        unread, self._unread = self._unread, {}
        received: list[DrainOrder] = []
        protections: dict[Micros, Protection] = {}
        for (peer, _), text in unread.items():
            await asyncio.sleep(0)  # many long messages must not block the supervisor
            try:
                message = read_message(text)
            except ValueError as error:
                self._warn(f"{peer} has sent a damaged message with orders", error)
                continue
            for receipts in self._receipts:
                receipts.add(peer, message)
            received += [replace(order, is_pending=True, refusal=None) for order in message.orders]
            protections |= dict.fromkeys(message.unless_last, Protection.LAST_SERVING)
        return received, protections

    async def _apply(self, received: list[DrainOrder], protections: dict[Micros, Protection]) -> None:
        health = await read_health(self._running)
        if not self.is_on:  # a reload has removed the keyword meanwhile
            return
        self._load()
        known, drained = self._orders, saved(self._running)
        pools = health.pools(self._running.config.virtual_servers)
        outcome = apply_pending(merge(known, received), drained, pools, protections)
        if any(order.refusal == NOT_PROVEN for order in outcome.orders):
            self._must_retry = True  # the success of a server that counts as up changes no status
        if (outcome.orders, outcome.drained) == (known, drained):
            return
        unchanged = set(known)
        self._report(order for order in outcome.orders if order not in unchanged)
        self._store(outcome.orders)
        try:
            await save(self._running, outcome.drained)
        except BadRequestError as error:
            self._running.log(Level.ERROR, f"share_drains: the orders of other directors are {error}")

    def _report(self, orders: Iterable[DrainOrder]) -> None:
        """Write a log line and an event for each command whose orders are new, or have a new result."""
        commands: defaultdict[tuple[Micros, str, bool], list[DrainOrder]] = defaultdict(list)
        for order in orders:
            commands[order.time, order.director, order.is_pending].append(order)
        if len(commands) > _MAX_EVENTS:
            text = f"share_drains: {len(commands)} orders have arrived; only the last {_MAX_EVENTS} are logged"
            self._running.log(Level.INFO, text)
        for same in list(commands.values())[-_MAX_EVENTS:]:
            first, servers = same[0], [order.server for order in same]
            text = first.describe(listing(servers, short=True))
            has_clients = first.is_pending and not all(map(is_for_unknown_server, same))
            self._running.log(Level.WARNING if has_clients else Level.INFO, f"share_drains: {text}")
            self._history.add([Note(kind=Kind.COMMAND, subject="", text=text, names=tuple(servers[:_MAX_EVENTS]))])

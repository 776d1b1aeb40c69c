"""Writes and reads orders, for messages and for overrides.json. Both have a list of `DrainOrder`."""

from __future__ import annotations

from collections.abc import Collection, Iterable
from typing import Final

from pyvrrp.core.lvs.snapshot import DrainOrder
from pyvrrp.data_classes import frozen
from pyvrrp.extensions.link.messages import DRAIN_ORDERS, MAX_MESSAGE_LENGTH
from pyvrrp.extensions.peers.this_director import pack, topic_for, unpack
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.codec import JSON, from_json, parse_json, to_json_text
from pyvrrp.time_units import Micros

MAX_TEXT_LENGTH: Final = 300
"""For each name and each reason in an order."""
_MAX_TIME: Final = 1 << 63


@frozen
class OrderList:
    orders: tuple[DrainOrder, ...]
    is_saved: bool = True
    """False if the sender cannot write overrides.json."""
    unless_last: tuple[Micros, ...] = ()
    """The times of those orders for which a `drain --unless-last` is waiting on the sender."""


def write_messages(
    orders: Iterable[DrainOrder], *, is_saved: bool, unless_last: Collection[Micros] = ()
) -> dict[str, str]:
    """Spread the orders over the topics, so that a new one sends only a part of them again."""
    parts: dict[str, list[DrainOrder]] = {topic: [] for topic in DRAIN_ORDERS}
    for order in orders:
        topic = topic_for(DRAIN_ORDERS, f"{order.server} {order.virtual_server}")
        parts[topic].append(order)
    messages = {}
    for topic, part in parts.items():
        times = {order.time for order in part if order.time in unless_last}
        message = OrderList(tuple(part), is_saved, tuple(sorted(times)))
        messages[topic] = pack(to_json_text(message)) if part else ""
    return messages


def read_message(text: str) -> OrderList:
    """Raises ValueError if the message is damaged or too long."""
    if len(text) > MAX_MESSAGE_LENGTH:
        raise ValueError(f"it has more than {MAX_MESSAGE_LENGTH:,} characters")
    return read_orders(parse_json(unpack(text)))


def read_orders(value: JSON) -> OrderList:
    """Raises ValueError if the list is damaged."""
    if not isinstance(value, dict) or not isinstance(rows := value.get("orders"), list):
        raise ValueError("it has no list of orders")
    # Each row is read alone, because only then is a missing member an error.
    orders = tuple(from_json(DrainOrder, row, lenient=True) for row in rows)
    if not all(map(is_valid, orders)):
        raise ValueError("an order has an invalid server, time or name")
    times = value.get("unless_last", [])
    if not isinstance(times, list):
        raise ValueError("unless_last is no list")
    unless_last = tuple(time for time in times if isinstance(time, int))
    return OrderList(orders, value.get("is_saved") is not False, unless_last)


def is_valid(order: DrainOrder) -> bool:
    """Whether directors may share the order. A loopback address is another server on each of them."""
    for text in (order.server, order.director, order.virtual_server or ""):
        if len(text) > MAX_TEXT_LENGTH or not text.isprintable():
            return False
    try:
        server = Endpoint.parse(order.server)
    except ValueError:
        return False
    return str(server) == order.server and not server.address.is_loopback and 0 < order.time < _MAX_TIME

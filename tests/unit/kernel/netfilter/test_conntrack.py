"""Connections as the kernel describes them."""

from __future__ import annotations

from math import inf

from pyvrrp.kernel.netfilter.conntrack import name, parse, remaining
from pyvrrp.wire.connections import FourTuple
from tests.unit.kernel.helpers.samples import ESTABLISHED, MARK, STATUS, TIMEOUT, WAYS

CLOSING = ESTABLISHED.replace("0500010003", "0500010007")


def test_an_established_connection() -> None:
    body = bytes.fromhex(WAYS + STATUS + MARK + TIMEOUT + ESTABLISHED)
    found = parse(body)
    assert found is not None
    assert found.there == FourTuple(bytes((10, 8, 0, 1)), bytes((203, 0, 113, 9)), 6271, 80)
    assert (found.protocol, found.mark, found.state, remaining(body)) == (6, 7, 3, 432_000 - 2)


def test_a_connection_in_a_flowtable_has_neither_state_nor_time() -> None:
    body = bytes.fromhex(WAYS + STATUS + MARK)
    found = parse(body)
    assert found is not None
    assert (found.state, remaining(body)) == (3, inf)


def test_connections_that_end_or_had_no_answer_are_not_copied() -> None:
    assert parse(bytes.fromhex(WAYS + STATUS + TIMEOUT + CLOSING)) is None
    assert parse(bytes.fromhex(WAYS + STATUS.replace("0e", "08") + TIMEOUT + ESTABLISHED)) is None


def test_the_same_addresses_in_another_zone_are_another_connection() -> None:
    zone = "0600120000050000"
    assert name(bytes.fromhex(WAYS + zone + STATUS)) != name(bytes.fromhex(WAYS + STATUS))

"""Which rows of the IPVS table count for a drained server behind firewall marks."""

from __future__ import annotations

import pytest

from pyvrrp.extensions.real_servers.marked_connections import count_rows
from pyvrrp.kernel.lvs.ipvs_listing import Listing
from tests.unit.config.helpers.files import loaded


def pool(name: str, port: int, kind: str = "NAT", server: str = "10.0.0.1") -> str:
    return (
        f"virtual_server {name} {{\nprotocol TCP\nlb_algo rr\nlb_kind {kind}\nreal_server {server} {port} {{\n}}\n}}\n"
    )


def row(port: int, state: str = "ESTABLISHED", protocol: str = "TCP", origin: str = "SYNC") -> bytes:
    return f"{protocol} C0000264 9C40 C000020A {port:04X} 0A000001 {port:04X} {state} {origin} 899".encode()


ONE = pool("fwmark 7", 80)
DIRECT = pool("fwmark 7", 80, "DR") + pool("fwmark 8", 443, "DR")


@pytest.mark.parametrize(
    ("text", "drained_pools", "rows", "active", "is_doubted"),
    [
        (ONE, 1, [row(80), row(80, origin="LOCAL"), row(80, "TIME_WAIT"), b"damaged"], 2, False),
        (ONE, 1, [row(80, "NONE")], 0, True),
        (pool("fwmark 7", 80, server="10.0.0.2"), 1, [row(80)], 0, False),
        (ONE + pool("fwmark 8", 443), 1, [row(80), row(443)], 1, False),
        (ONE + pool("192.0.2.10 80", 80), 1, [row(80)], 0, False),
        (DIRECT, 2, [row(80), row(443)], 2, False),
        (DIRECT, 1, [row(443)], 0, True),
        (DIRECT, 1, [row(443, origin="LOCAL")], 0, False),
        (DIRECT, 2, [row(53, "UDP", "UDP")], 0, True),
        (ONE, 1, [row(80, "UDP", "UDP")], 0, False),
    ],
)
def test_a_row_counts_if_it_can_belong_to_no_other_pool(text, drained_pools, rows, active, is_doubted) -> None:
    config = loaded(text).config
    count = count_rows(Listing(rows), config, "10.0.0.1", config.virtual_servers[:drained_pools])
    assert count.active == active
    assert bool(count.doubt) == is_doubted


def test_a_part_of_a_large_table_gives_a_doubt() -> None:
    config = loaded(ONE).config
    count = count_rows(Listing([], is_complete=False), config, "10.0.0.1:80", config.virtual_servers)
    assert "could not be read completely" in count.doubt


@pytest.mark.parametrize(
    ("origins", "counter", "missing"),
    [
        pytest.param(["LOCAL", "LOCAL"], 0, 0, id="a failed server has left the pool"),
        pytest.param(["LOCAL", "SYNC"], 1, 1, id="a copy without its mark"),
        pytest.param(["LOCAL", "SYNC"], 2, 0, id="a copy with its mark"),
        pytest.param(["SYNC"], 9, 0, id="a part of the table"),
    ],
)
def test_only_copies_are_added_to_the_counter(origins: list[str], counter: int, missing: int) -> None:
    config = loaded(ONE).config
    listing = Listing([row(80, origin=origin) for origin in origins])
    assert count_rows(listing, config, "10.0.0.1", config.virtual_servers).missing_from(counter) == missing

"""The warnings about full tables, and whether a SYN has left."""

import pytest

from pyvrrp.core.kernel_tables import CONNTRACK, NEIGHBORS, TCP_INFO, KernelTable, TableWarnings, has_syn_left


def test_each_warning_comes_once_until_the_table_has_room() -> None:
    warnings = TableWarnings()
    lines = [
        (entries, log.text)
        for entries in (790, 800, 900, 1000, 900, 1000, 750, 1000, 600, 500, 990)
        for log in warnings.update(KernelTable(CONNTRACK, entries, 1000))
    ]
    cure = "new connections fail. Raise the sysctl net.netfilter.nf_conntrack_max"
    assert lines == [
        (800, f"the conntrack table is nearly full (800 of 1,000 entries): at its limit, {cure}"),
        (1000, f"the conntrack table is full (1,000 of 1,000 entries): {cure}"),
        (600, "the conntrack table has room again"),
        (990, f"the conntrack table is full (990 of 1,000 entries): {cure}"),
    ]


@pytest.mark.parametrize("version", [4, 6])
def test_a_neighbor_table_names_its_own_sysctl(version: int) -> None:
    assert f"net.ipv{version}.neigh.default.gc_thresh3" in KernelTable(NEIGHBORS[version], 1024, 1024).warning


@pytest.mark.parametrize(("attempts", "on_their_way", "expected"), [(0, 0, None), (2, 0, False), (2, 1, True)])
def test_only_a_repeated_syn_is_known(attempts: int, on_their_way: int, expected: bool | None) -> None:
    assert has_syn_left(TCP_INFO.pack(attempts, on_their_way)) is expected

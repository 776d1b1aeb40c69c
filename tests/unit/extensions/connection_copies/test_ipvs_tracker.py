"""How a master tracks its IPVS connections with polls and with the kernel's sync daemon. The kernel is simulated."""

from __future__ import annotations

import errno
from itertools import pairwise
from unittest.mock import Mock

import pytest

from pyvrrp.extensions.connection_copies.ipvs_stream import ForgedReportError
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.kernel.errors import kernel_error
from tests.unit.extensions.connection_copies.helpers.simulated_ipvs import IPV4, IPV6, Kernel, record, row

TAKEN = kernel_error(errno.EEXIST, "use the IPVS sync daemon")


@pytest.fixture
def kernel(monkeypatch: pytest.MonkeyPatch) -> Kernel:
    return Kernel(monkeypatch)


@pytest.fixture
def large(kernel: Kernel) -> Kernel:
    """The stream runs, and polls are still cheap. Client 1 is older than the stream."""
    kernel.set(1)
    kernel.run(2)
    kernel.fill()
    kernel.run(3)
    assert kernel.stream is not None
    assert kernel.tracker.is_complete
    return kernel


@pytest.fixture
def busy(large: Kernel) -> Kernel:
    """Polls have become too slow."""
    large.fill(is_slow=True)
    large.run(5)
    return large


def test_a_small_table_is_only_polled(kernel: Kernel) -> None:
    kernel.set(1)
    kernel.set(2, "SYN_RECV")
    kernel.run(2)
    assert kernel.copies == {record(1)}
    kernel.rows.clear()
    kernel.run(2)
    assert not kernel.copies
    assert kernel.stream is None


@pytest.mark.parametrize("prefix", [IPV4, IPV6])
def test_a_busy_master_sends_changes_within_a_second(busy: Kernel, prefix: str) -> None:
    busy.set(2, prefix=prefix)
    busy.set(3, "NONE", port=0, prefix=prefix)
    busy.set(1, "FIN_WAIT")
    busy.run(1)
    assert busy.copies == {record(2, prefix=prefix), record(3, port=0, prefix=prefix)}


def test_a_busy_master_does_not_list_its_table(busy: Kernel) -> None:
    before = busy.cpu
    busy.run(300)
    assert busy.cpu == before
    assert busy.tracker.warnings == []


def test_a_short_connection_is_not_sent(busy: Kernel) -> None:
    busy.set(2)
    busy.set(2, "FIN_WAIT")
    busy.tracker.step(busy.now)
    assert busy.tracker.connections.take_changes() == ([], [])


def test_a_copy_outlasts_the_timeout_of_the_kernel_and_then_expires(busy: Kernel) -> None:
    busy.set(2)
    busy.run(900 + 60)
    assert len(busy.copies) == 2
    busy.set(2)
    busy.run(200)
    assert busy.copies == {record(2)}


def test_a_reused_port_replaces_the_copy(busy: Kernel) -> None:
    busy.set(1, server=22)
    busy.set(1, "FIN_WAIT", server=21)
    busy.run(1)
    assert busy.copies == {record(1, server=22)}


def test_cheap_polls_find_what_the_stream_does_not_report(large: Kernel) -> None:
    large.set(1, "CLOSE", is_reported=False)
    large.set(2, "UDP", is_reported=False)
    large.run(2)
    assert large.copies == {record(2, "UDP")}
    del large.rows[2]
    large.run(4)
    assert not large.copies


def test_a_row_that_one_poll_misses_keeps_its_copy(large: Kernel) -> None:
    large.skipped = {1}
    for _ in range(30):
        large.run(0.001)
        assert large.copies == {record(1)}


def test_the_stream_stops_when_the_table_is_small_again(busy: Kernel) -> None:
    busy.rows, busy.page_seconds = {1: busy.rows[1]}, 0.001
    busy.run(150)
    assert busy.stream is None
    assert busy.copies == {record(1)}


def test_a_new_worker_finds_idle_connections_in_short_steps(kernel: Kernel) -> None:
    kernel.fill(is_slow=True)
    kernel.set(1)
    kernel.run(2)
    kernel.set(2)
    kernel.run(1)
    assert kernel.copies == {record(2)}
    assert not kernel.tracker.is_complete
    kernel.run(10)
    assert kernel.copies == {record(1), record(2)}
    assert kernel.tracker.is_complete
    assert kernel.longest_step < 0.2


def test_a_burst_starts_the_stream_before_the_next_poll(kernel: Kernel) -> None:
    kernel.run(0.1)
    kernel.fill()
    kernel.run(0.3)
    assert kernel.stream is not None


def test_the_first_poll_does_not_pause_while_traffic_rises(kernel: Kernel) -> None:
    kernel.run(2)
    kernel.fill(is_slow=True)
    kernel.set(1)
    kernel.run(5)
    assert kernel.copies == {record(1)}


def test_a_slow_poll_of_a_changing_table_proves_nothing(kernel: Kernel) -> None:
    kernel.fill(is_slow=True)
    kernel.page_seconds = 0.5
    kernel.churns, kernel.copies = True, {record(1), record(2)}  # from before a restart
    kernel.run(900)
    assert "older idle" in kernel.tracker.remarks(kernel.now)[0]
    kernel.set(1, "FIN_WAIT")
    kernel.run(1)
    assert kernel.copies == {record(2)}
    kernel.run(200)
    assert kernel.tracker.is_complete


def test_a_new_master_starts_with_its_copies(kernel: Kernel) -> None:
    kernel.fill(is_slow=True)
    kernel.start_tracker([record(1)])
    kernel.run(2)
    assert record(1) in kernel.tracker.connections


@pytest.mark.slow
@pytest.mark.parametrize("cause", ["taken", "silent", "mixed", "forged"])
def test_polls_continue_without_the_stream(busy: Kernel, cause: str) -> None:
    if cause == "taken":
        busy.stream_error, busy.stream.can_send = TAKEN, Mock(side_effect=TAKEN)
    if cause == "forged":
        busy.stream.read = Mock(side_effect=ForgedReportError("forged"))
    busy.is_hashed = cause == "silent"
    busy.is_silent, busy.tracker.has_mixed_families = cause == "silent", cause == "mixed"
    for client in range(2, 22):
        busy.set(client)
        busy.run(1)
    assert (busy.stream is not None) == (cause == "silent")
    assert "copied late" in busy.tracker.warnings[0]
    busy.run(60)
    assert len(busy.copies) == 21
    assert busy.longest_step < 0.2


@pytest.mark.slow
@pytest.mark.parametrize(("state", "timeout"), [("SYN_RECV", 60), ("UDP", 8), ("ESTABLISHED", 8)])
def test_connections_that_are_never_reported_are_no_failure(busy: Kernel, state: str, timeout: int) -> None:
    busy.set(2, is_reported=False, timeout=500)  # it has been idle since before the start of the stream
    before = busy.cpu
    for client in range(10, 60):
        busy.set(client, state, timeout=timeout)
        busy.run(4)
        assert busy.stream is not None
        assert busy.tracker.warnings == []
    assert [round(later - start, -1) for start, later in pairwise(busy.starts[1:])] == [60, 120]
    assert busy.cpu - before < 25
    assert "may be missing" in busy.tracker.remarks(busy.now)[0]
    busy.set(3)
    busy.run(1)
    assert record(3) in busy.copies


def test_rare_reports_during_a_syn_flood_do_not_reset_the_backoff(busy: Kernel) -> None:
    for client in range(1, 50):
        busy.set(client, "SYN_RECV" if client % 10 else "ESTABLISHED")
        busy.run(1)
    assert len(busy.starts) == 2


def test_a_stream_that_loses_its_source_address_is_restarted_at_once(busy: Kernel) -> None:
    for client in (2, 3):
        busy.stream.has_source = False
        busy.set(client)
        busy.run(2)
        assert busy.stream.has_source
    busy.run(10)
    assert busy.copies == {record(1), record(2), record(3)}
    assert busy.tracker.warnings == []


def test_the_warning_ends_when_the_firewall_accepts_the_reports(busy: Kernel) -> None:
    busy.is_silent = True
    for client in range(2, 22):
        busy.set(client)
        busy.run(3)
    assert "firewall" in busy.tracker.warnings[0]
    busy.is_silent = False
    busy.set(22)
    busy.run(10)
    assert busy.tracker.warnings == []
    assert len(busy.copies) == 22


@pytest.mark.parametrize("is_large", [False, True])
@pytest.mark.parametrize("has_new_size", [False, True])
def test_a_resize_ends_no_copy(kernel: Kernel, is_large: bool, has_new_size: bool) -> None:
    """The kernel shows the new size only after it has moved all rows."""
    kernel.set(1)
    if is_large:
        kernel.fill()
    kernel.run(3)
    kernel.resizes, kernel.skipped = 3 * has_new_size, set(kernel.rows)
    for _ in range(30):
        kernel.run(0.001)
        assert kernel.copies == {record(1)}


def test_a_new_worker_needs_two_polls_before_a_backup_may_end_copies(kernel: Kernel) -> None:
    kernel.set(1)
    kernel.skipped = {1}
    while not kernel.tracker.is_complete:
        kernel.run(0.001)
    assert kernel.copies == {record(1)}


@pytest.mark.parametrize("bits", [32, 64])
def test_a_late_timer_counts_as_no_time_left(kernel: Kernel, bits: int) -> None:
    kernel.rows = {1: row(1, timeout=(2**bits - 700) // 1000), 2: row(2, "CLOSE", timeout=(2**bits - 700) // 100)}
    kernel.run(1)
    assert kernel.copies == {record(1, timeout=300)}


def test_unknown_rows_are_skipped(kernel: Kernel) -> None:
    odd = [b"", b"TCP", row(2, port=0).replace(b"TCP", b"ESP"), row(3) + b"s", row(4).replace(b"C0", b"?")]
    kernel.rows = dict(enumerate([*odd, row(1)]))
    kernel.run(1)
    assert kernel.copies == {record(1)}


@pytest.mark.parametrize("virtual_port", [b"FFFF", b"0050"], ids=["Linux 6", "Linux 7"])
def test_a_void_template_does_not_replace_the_valid_one(kernel: Kernel, virtual_port: bytes) -> None:
    kernel.set(1, "NONE", port=0, server=22)
    kernel.rows[2] = row(1, "NONE", port=0).replace(b"0050 NONE", b"FFFF NONE").replace(b"0050", virtual_port)
    kernel.run(1)
    assert kernel.copies == {record(1, port=0, server=22)}


def test_idle_connections_keep_their_copies_after_a_takeover_at_the_limit(kernel: Kernel) -> None:
    """IPVS does not count them as active, so they look like connections that a server has reset."""
    kernel.fill(is_slow=True)
    for client in range(8):
        kernel.set(client, "NONE")
    kernel.start_tracker(copies := list(map(record, range(8))))
    kernel.tracker.connections._limit, kernel.copies = 8, set(copies)
    kernel.set(9)
    for _ in range(30):
        kernel.run(1)
        assert kernel.copies == set(copies)
    assert "lvs_sync_daemon" in kernel.tracker.warnings[0]


def test_the_grace_of_an_idle_connection_begins_when_its_server_is_removed(busy: Kernel) -> None:
    busy.run(100)
    busy.expire_nodest, busy.page_seconds = "1", 0.001
    busy.remove_server()
    busy.run(29)
    assert busy.copies == {record(1)}
    busy.run(6)
    assert not busy.copies


def test_a_poll_replaces_lost_reports(busy: Kernel) -> None:
    busy.set(2, "UDP", is_reported=False)
    busy.stream.is_full = [*1000 * [False], True].pop
    busy.run(60)
    assert record(2, "UDP") in busy.copies


async def test_a_handover_does_not_wait_for_the_stream(large: Kernel) -> None:
    large.set(2, is_reported=False)
    await large.tracker.flush(lambda: large.now, large.apply_changes)
    assert record(2) in large.copies


def test_udp_gives_way_at_the_limit_and_then_persistence() -> None:
    connections = OpenConnections(limit=3)
    udp, template = record(1, "UDP"), record(1, port=0)
    for new in (udp, template, record(1), record(2), record(2, "UDP")):
        connections.add(new, 0, 900)
    assert set(connections.take_changes()[1]) == {template, record(1), record(2)}
    for new in (record(3), record(4)):
        connections.add(new, 0, 900)
    assert connections.take_changes() == ([template], [record(3)])


def test_unreported_resets_do_not_keep_new_connections_out(busy: Kernel) -> None:
    busy.tracker.connections._limit = 8
    for client in range(2, 12):
        busy.set(client)
        busy.set(client, "CLOSE", is_reported=False)
    busy.run(12)
    busy.set(20)
    busy.run(1)
    assert record(20) in busy.copies


def test_the_limit_is_reported_until_all_fit(kernel: Kernel) -> None:
    kernel.tracker.connections._limit = 1
    kernel.set(1)
    kernel.set(2)
    kernel.run(2)
    assert "lvs_sync_daemon" in kernel.tracker.warnings[0]
    del kernel.rows[1]
    kernel.run(4)
    assert kernel.copies == {record(2)}
    assert kernel.tracker.warnings == []


@pytest.mark.parametrize("prefix", [IPV4, IPV6])
@pytest.mark.parametrize(
    ("sysctl", "is_removed", "copies"), [("1", True, [1, 1, 0]), ("1", False, [0, 0, 0]), ("0", True, [0, 0, 0])]
)
def test_copies_outlast_the_real_servers_of_a_master_that_stops(
    kernel: Kernel, prefix: str, sysctl: str, is_removed: bool, copies: list[int]
) -> None:
    kernel.expire_nodest = sysctl
    kernel.set(1, prefix=prefix)
    kernel.run(2)
    kernel.rows.clear()
    if is_removed:
        kernel.remove_server()
    counts = []
    for seconds in (2, 20, 20):
        kernel.run(seconds)
        counts.append(len(kernel.copies))
    assert counts == copies


def test_after_a_takeover_without_copies_own_connections_are_uncounted_until_their_timeout(kernel: Kernel) -> None:
    kernel.set(1)
    kernel.start_tracker([])
    kernel.run(900)
    assert kernel.tracker.has_uncounted_connections
    kernel.run(300)
    assert not kernel.tracker.has_uncounted_connections


def test_after_a_takeover_with_an_empty_table_all_connections_are_counted(kernel: Kernel) -> None:
    kernel.start_tracker([])
    kernel.run(0.1)
    kernel.set(1)
    kernel.run(20)
    assert not kernel.tracker.has_uncounted_connections

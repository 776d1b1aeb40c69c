"""The limits of a listing of the IPVS connections. A file stands for the table, and each page takes one second."""

import itertools
import math
from pathlib import Path

import pytest

from pyvrrp.kernel.lvs import ipvs_listing
from pyvrrp.kernel.lvs.ipvs_listing import ConnectionReader, read_connections

ROWS = [b"TCP C0000264 %04X C000020A 0050 C0000215 0050 FIN_WAIT      119" % port for port in range(1, 1001)]
ROWS_PER_PAGE = 64


@pytest.fixture(autouse=True)
def table(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:
    path = tmp_path / "ip_vs_conn"
    path.write_bytes(b"\n".join([b"Pro FromIP", *ROWS, b""]))
    monkeypatch.setattr(ipvs_listing, "_TABLE", str(path))
    monkeypatch.setattr(ipvs_listing, "_READ_BYTES", 4096)
    monkeypatch.setattr(ipvs_listing, "monotonic", itertools.count().__next__)
    return path


@pytest.mark.parametrize("limit", [0, 1, 63, 64, 999, 1000, 1001])
def test_the_limit_on_rows(limit: int) -> None:
    assert read_connections(max_rows=limit, max_seconds=math.inf) == (ROWS[:limit], limit >= len(ROWS))


def test_the_limit_on_time() -> None:
    assert read_connections(max_rows=math.inf, max_seconds=3) == (ROWS[: 3 * ROWS_PER_PAGE - 1], False)


def test_a_small_table_is_complete_although_the_process_was_stalled(table: Path) -> None:
    table.write_bytes(b"\n".join([b"Pro FromIP", *ROWS[:5], b""]))
    assert read_connections(max_rows=100, max_seconds=0.1) == (ROWS[:5], True)


def test_without_ipvs_the_table_is_empty(table: Path) -> None:
    table.unlink()
    assert read_connections(max_rows=1, max_seconds=1) == ([], True)


def test_the_origin_comes_from_the_other_file(table: Path) -> None:
    table.with_name("ip_vs_conn_sync").write_bytes(b"Pro FromIP\nTCP LOCAL\n")
    assert read_connections(max_rows=1, max_seconds=1, with_origin=True) == ([b"TCP LOCAL"], True)


@pytest.mark.parametrize(("limit", "rows", "count"), [(math.inf, len(ROWS), 8), (6, 6 * ROWS_PER_PAGE - 1, 3)])
def test_steps_share_the_limit_on_time(limit: float, rows: int, count: int) -> None:
    reader, steps = ConnectionReader(max_rows=math.inf, max_seconds=limit), []
    while not reader.has_ended:
        steps.append(reader.read(2))
    assert len(steps) == count
    assert list(itertools.chain(*steps)) == ROWS[:rows]
    assert reader.is_complete == (rows == len(ROWS))


def test_the_number_of_buckets(table: Path) -> None:
    assert ipvs_listing.count_buckets() == 0
    table.with_name("ip_vs").write_text("IP Virtual Server version 1.2.1 (size=4096)\nProt LocalAddress:Port\n")
    assert ipvs_listing.count_buckets() == 4096

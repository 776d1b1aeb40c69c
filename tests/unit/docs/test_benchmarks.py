"""The table of benchmarks: its form, and that it is from one run."""

from __future__ import annotations

import os
import re

import pytest

from pyvrrp.runtime.own_program import memory_file
from tests.bench import traffic
from tests.bench.page import BEGIN, END, HEAD, PAGE, SHOWN, line, modules, rewritten
from tests.bench.results import Result, Row, measured, result
from tests.bench.usage import memory_files
from tests.releases import ROOT
from tests.topology.helpers.daemons import OURS

ROWS = (
    Row(name="stop", what="time of a stop", unit="ms", ratio=1.5),
    Row(name="memory", what="memory", unit="MiB", limit=20),
)


def lines(factor: float) -> dict[str, str]:
    """The lines of both rows for a pyvrrpd that needs `factor` times as much."""
    found = measured(ROWS, lambda program, names: dict.fromkeys(names, factor if program == OURS else 1.0), 3)
    return {result.what: line(result) for result in found}


def test_a_line_has_medians_and_ratio() -> None:
    assert lines(2) == {
        "time of a stop": "| time of a stop | 1.00 ms | 2.00 ms | 2.00 |",
        "memory": "| memory | 1.00 MiB | 2.00 MiB | 2.00 |",
    }


def test_a_line_has_the_range_of_each_program() -> None:
    found = result(ROWS[0], {"keepalived": [3, 1, 2], OURS: [40, 10, 20]})
    assert line(found) == "| time of a stop | 2.00 ms (1.00 to 3.00) | 20.0 ms (10.0 to 40.0) | 10 |"


def test_a_file_in_memory_counts_once() -> None:
    before = sum(memory_files(os.getpid()).values())
    with open(memory_file("copy"), "wb", buffering=0) as file, open(os.dup(file.fileno()), "rb"):
        file.write(bytes(2 << 20))
        assert sum(memory_files(os.getpid()).values()) - before == 2048


def results() -> dict[str, Result]:
    """A result for each row of each module."""
    rows = [row for its_rows in modules().values() for row in its_rows]
    found = measured(rows, lambda program, names: {name: 1.0 + number for number, name in enumerate(names)}, 1)
    return {result.name: result for result in found}


def test_a_run_replaces_the_whole_table() -> None:
    found = results()
    page = rewritten(f"# Benchmarks\n\n{BEGIN}Old.\n\n| old row |\n{END}\n\nMore.\n", "New.", found)
    table = "".join(f"{line(found[name])}\n" for name in SHOWN)
    assert page == f"# Benchmarks\n\n{BEGIN}New.\n\n{HEAD}{table}{END}\n\nMore.\n"


def test_an_incomplete_run_gives_no_table() -> None:
    found = results()
    del found["slow-garp"]  # another row has the same text
    with pytest.raises(ValueError, match="not measured: slow-garp"):
        rewritten(PAGE.read_text(), "New.", found)


def test_the_benchmarks_have_one_table_that_names_its_version() -> None:
    page, found = PAGE.read_text(), results()
    assert re.search(rf"{BEGIN}pyvrrp [\d.]+ and keepalived", page)
    section = page.partition("\n## Speed and memory\n")[2].partition("\n## ")[0]  # the others have their own methods
    rows = [text.split("|")[1].strip() for text in section.splitlines() if text.startswith("|")]
    assert rows == ["what", "---", *(found[name].what for name in SHOWN)]


def test_the_pair_under_traffic_replaces_only_its_table() -> None:
    page = traffic.PAGE.read_text()
    table = traffic.table({"theirs": [{"peak": 12345.6}], "ours": [{"peak": n, "show": 0.52} for n in (2000, 9000, 1)]})
    assert "| forwarded connections a second at full load | 12,346 | 2,000 (1 to 9,000) |\n" in table
    assert "| time of `pyvrrp show` |  | 0.5 s |\n" in table
    assert "doctor" not in table
    before, after = page.partition(traffic.BEGIN)[0], page.partition(traffic.END)[2]
    assert traffic.rewritten(traffic.rewritten(page, "Old."), table) == before + traffic.BEGIN + table + END + after


def test_each_module_has_rows_with_names_of_their_own() -> None:
    found = [row.name for rows in modules().values() for row in rows]
    assert found
    assert len(found) == len(set(found))


def test_the_readme_has_the_rounded_figures_of_the_table() -> None:
    def median(row: str, column: int) -> float:
        (cells,) = re.findall(rf"(?m)^\| {re.escape(row)} \|(.*)\|(.*)\|.*\|$", PAGE.read_text())
        return float(cells[column].split()[0])

    keepalived, ours = 0, 1
    start, memory = "one instance: start until the VRRP socket is open", "one instance: memory"
    readme = " ".join((ROOT / "README.md").read_text().split())
    assert f"in {median(start, ours) / 1000:.1f} s instead of {median(start, keepalived) / 1000:.2f} s" in readme
    assert f"{median(memory, ours):.0f} MiB of memory instead of {median(memory, keepalived):.0f} " in readme
    service, server = (median(f"the file of `init {option}`: memory", ours) for option in ("--service", "--server"))
    assert f"{service:.0f} MiB for HAProxy, and {server:.0f} MiB for a web service" in readme


def test_the_readme_has_the_measured_clients_of_a_stopped_server() -> None:
    keepalived, ours = map(float, re.findall(r"(?m)^\| `lvs-nat` \| \S+ \| ([\d.]+) ", PAGE.read_text()))
    assert f"| {keepalived} | **{ours}** |" in (ROOT / "README.md").read_text()

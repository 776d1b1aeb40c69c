"""When the script of a FIFO starts again. The FIFO, the processes and the clock are simulated."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable
from unittest.mock import AsyncMock, Mock, create_autospec

import pytest

from pyvrrp.model.scripts import Command
from pyvrrp.notify import fifo_reader
from pyvrrp.notify.open_fifo import OpenFifo
from pyvrrp.time_units import SECOND
from tests.fakes.log import LogLines


class SimulatedReader(fifo_reader.FifoReader):
    """A line always waits, and the search finds no other reader, until a test changes that."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.file = create_autospec(OpenFifo, instance=True)
        self.file.configure_mock(is_wanted=True, is_open=True, descriptor=9)
        self.file.config = Mock(keyword="notify_fifo", path="/run/events", script=Command(("/bin/reader",)))
        self.file.has_waiting_lines.return_value = True
        self.file.is_in_place.return_value = self.file.replace.return_value = True
        self.search = AsyncMock(return_value=False)
        self.runs: list[Mock] = []
        self.now = 0.0
        self._next_step: tuple[float, Callable[[], Awaitable[None]]] | None = None
        monkeypatch.setattr(fifo_reader, "in_child", self.search)
        monkeypatch.setattr(fifo_reader, "monotonic", lambda: round(self.now * SECOND))
        super().__init__(self.file, asyncio.Lock(), self._start_process, LogLines(), Mock(), lambda work: work.close())
        self.run()

    def _start_process(self, command: Command) -> Mock:
        self.runs.append(Mock(pid=100 + len(self.runs), problem=None, started=self.now))
        return self.runs[-1]

    def _call_later(self, seconds: float, step: Callable[[], Awaitable[None]]) -> None:
        self._next_step = self.now + seconds, step

    def exit(self, status: int, after: float = 0) -> None:
        self.now += after
        self.runs[-1].status.return_value = status
        (report_end,) = self.runs[-1].when_ended.call_args.args
        report_end()

    async def wait(self, seconds: float) -> None:
        end = self.now + seconds
        while self._next_step is not None and self._next_step[0] <= end:
            (self.now, step), self._next_step = self._next_step, None
            await step()
        self.now = end


@pytest.fixture
def reader(monkeypatch: pytest.MonkeyPatch) -> SimulatedReader:
    return SimulatedReader(monkeypatch)


async def test_a_script_that_reads_one_line_starts_again_for_the_next_one(reader: SimulatedReader) -> None:
    reader.file.has_waiting_lines.return_value = False
    reader.exit(0)
    await reader.wait(20)
    assert len(reader.runs) == 1
    reader.search.assert_not_called()
    reader.file.has_waiting_lines.return_value = True
    await reader.wait(2)
    assert len(reader.runs) == 2


@pytest.mark.parametrize("result", [True, TimeoutError()], ids=["found", "the search has failed"])
async def test_a_reader_in_the_background_gets_no_rival(reader: SimulatedReader, result: object) -> None:
    reader.search.side_effect = [result, result, False]
    reader.exit(0, after=9)
    await reader.wait(20)
    assert len(reader.runs) == 1
    await reader.wait(2)
    assert len(reader.runs) == 2, "the reader has ended"
    search = reader.search.call_args.args[0]
    assert search.args == (reader.runs[0].pid, "/run/events", 9)


async def test_nobody_can_search_for_the_reader_of_a_closed_fifo(reader: SimulatedReader) -> None:
    reader.file.descriptor = None
    reader.exit(0)
    await reader.wait(20)
    assert len(reader.runs) == 1


@pytest.mark.parametrize(("status", "after"), [(1, 0), (-9, 0), (0, 10)], ids=["error", "killed", "long run"])
async def test_other_scripts_start_again_without_a_search(reader: SimulatedReader, status: int, after: int) -> None:
    reader.search.return_value = True
    reader.exit(status, after)
    await reader.wait(1)
    assert len(reader.runs) == 2
    reader.file.forbid_replacement.assert_not_called()


async def test_the_fifo_stays_for_a_reader_that_may_never_open_it_again(reader: SimulatedReader) -> None:
    reader.exit(0)
    reader.file.forbid_replacement.assert_called_once()
    await reader.pause()
    reader.file.replace.assert_not_called()
    reader.file.close_briefly.assert_awaited_once()


async def test_the_backoff_doubles_until_a_script_runs_for_long(reader: SimulatedReader) -> None:
    delays = []
    for run_time in (0, 0, 0, 0, 0, 0, 0, 0, 10):
        reader.exit(1, after=run_time)
        ended, count = reader.now, len(reader.runs)
        while len(reader.runs) == count:
            await reader.wait(1)
        delays.append(reader.runs[-1].started - ended)
    assert delays == [1, 2, 4, 8, 16, 32, 60, 60, 1]

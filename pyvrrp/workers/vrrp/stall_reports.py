"""Reports that the VRRP worker did not run for some time, once for each stall."""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.model.vrrp import State
from pyvrrp.time_units import MILLISECOND, SECOND, Micros, rounded_seconds

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine
    from pyvrrp.workers.worker import Worker

STALLED: Final = 20 * MILLISECOND
"""A longer delay is a stall."""
_LONG_STALL: Final = 2 * SECOND
"""A stall of this length is logged, also if no timer has expired."""


class StallReports:
    def __init__(self, worker: Worker) -> None:
        self._worker = worker
        self._reported_at: Micros = 0
        self._ended: Micros = 0
        """The end of the last stall that was detected from a waiting advertisement."""

    def deadline_missed(self, due: Micros, late: Micros, machines: Iterable[Machine]) -> bool:
        """Returns False if the deadline belongs to a stall that was already reported."""
        if due <= self._reported_at:
            return False
        self._reported_at = due + late
        for machine in machines:
            # The last advertisement was one interval before. By default, a backup takes over after three.
            if machine.state is State.MASTER and late > 2 * machine.config.advert_int:
                text = f"did not run for {rounded_seconds(late)} s while it was MASTER"
                self._worker.happened(Note(kind=Kind.PAUSE, subject=machine.config.name, text=text))
        return True

    def advertisement_waited(self, arrived: Micros, late: Micros) -> None:
        if late > _LONG_STALL and arrived > self._ended:
            self._ended = arrived + late
            text = f"The VRRP worker stalled for at least {rounded_seconds(late)} s: advertisements waited that long"
            self._worker.log(Level.WARNING, text)

"""Starts and stops units of systemd: python -m pyvrrp.extensions.run_unit.program

The supervisor sends frames with `DesiredUnits`. One task for each unit compares this with systemd:
after each frame, after each change of the unit, and once a minute. If the supervisor ends, the units are stopped.

A unit that starts others, such as a timer or a socket, is stopped together with what it has started.
"""

from __future__ import annotations

import asyncio
import json
from contextlib import suppress
from math import ceil
from time import monotonic
from typing import Any, Final

from dbus_fast import BusType, Message
from dbus_fast.errors import DBusFastError

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.extensions.run_unit import FINISHED, RUNS, SHOULD_RUN, STOPPED, DesiredUnit, DesiredUnits
from pyvrrp.kernel.process.rights import give_up_all
from pyvrrp.observe.codec import from_json
from pyvrrp.observe.others import UnitPhase
from pyvrrp.observe.status import UnitSnapshot
from pyvrrp.runtime.helper_process import frames, log, run, shielded
from pyvrrp.runtime.log import ErrorLog
from pyvrrp.supervision.state_follower import tell_event, tell_state
from pyvrrp.trackers.bus import MessageBus
from pyvrrp.trackers.systemd_units import MANAGER, PROPERTIES, SYSTEMD, call, log_in, reason_of_bus

_RUNS: Final = frozenset({"active", "reloading", "refreshing"})
_ENDED: Final = frozenset({"inactive", "failed"})
_RESTARTS: Final = "auto-restart"
"""The unit has ended, and systemd starts it again by itself (Restart=)."""
_STARTS: Final = frozenset({"start", "restart"})
_IDLE_POLL_SECONDS: Final = 60.0
"""Seconds between polls of a unit that does not change."""
_BACKOFF_MAX_SECONDS: Final = 60.0
"""Maximum backoff between attempts to start a unit: 1, 2, 4 seconds and so on."""
_BUS_TIMEOUT_SECONDS: Final = 10.0
_STOP_TIMEOUT_SECONDS: Final = 9.0
"""Timeout for the request to stop a unit when the process ends."""
_BUSY_POLL_SECONDS: Final = 1.0
"""Seconds until the next poll while systemd starts or stops the unit, and after an error."""


_errors = ErrorLog(log)


class Runner:
    def __init__(self, unit: str, systemd: Systemd) -> None:
        self._unit = unit
        self._systemd = systemd
        self._desired: DesiredUnit | None = None
        self._should_run: bool | None = None
        """The last desired state other than "no change"."""
        self.must_stop = False
        """Whether systemd must still be asked to stop the unit, or has not done it yet."""
        self.changed = asyncio.Event()
        """The wanted state or the unit has changed."""
        self._backoff = 1.0
        self._start_at = 0.0
        """When the unit may be started again."""
        self._asked = False
        """systemd was asked to start or stop the unit, and the result is not known yet."""
        self._was_up = False
        """The unit was started or seen running, and has not ended unexpectedly since."""
        self._has_failed = False
        """The unit has failed, and no attempt to start it has succeeded since."""
        self._logged = ""
        self._reported: UnitSnapshot | None = None
        self._task = asyncio.create_task(self._run())

    def update(self, desired: DesiredUnit) -> None:
        if desired.runs is not None and desired.runs != self._should_run:
            self._backoff, self._start_at, self._asked, self._was_up = 1.0, 0.0, False, False
            self._should_run, self.must_stop, self._has_failed = desired.runs, not desired.runs, False
        if self._desired is None or desired.runs != self._desired.runs:
            self.changed.set()
        self._desired = desired

    def stop(self) -> None:
        self._task.cancel()

    async def _run(self) -> None:
        while True:
            self.changed.clear()
            try:
                delay = await self._compare()
            except Exception as error:  # whatever systemd answers, the next attempt can succeed
                if not isinstance(error, DBusFastError | OSError | EOFError):
                    _errors.report(error)
                reason = reason_of_bus(error)
                who = "systemd refuses" if isinstance(error, DBusFastError) else "cannot reach systemd"
                self._log(Level.ERROR, f"{who}: {reason}")
                self._report(f"cannot be started or stopped: {reason}", is_well=False)
                self._asked, self._was_up, delay = False, False, _BUSY_POLL_SECONDS
            with suppress(TimeoutError):
                async with asyncio.timeout(delay):
                    await self.changed.wait()

    async def _compare(self) -> float:
        """Start or stop the unit if necessary. Returns the seconds until the next poll."""
        desired = self._desired
        if desired is None or desired.runs is None:
            if desired is not None and desired.state == "MASTER" and not self._should_run:
                self._report("waits until all virtual addresses are there", is_well=False)
            return _IDLE_POLL_SECONDS
        state, job = await self._systemd.state(self._unit)
        if desired is not self._desired:  # it has changed meanwhile
            return 0
        if desired.runs:
            is_reached, is_under_way = state in _RUNS and job != "stop", job in _STARTS
        else:
            is_reached, is_under_way = state in _ENDED and job not in _STARTS, job == "stop"
        if is_reached:
            if self._asked:
                self._log(Level.NOTICE, f"{'started' if desired.runs else 'stopped'} because of {desired.state}")
            self._asked, self._was_up, self.must_stop, self._has_failed = False, desired.runs, False, False
            if monotonic() > self._start_at + _BACKOFF_MAX_SECONDS:
                self._backoff = 1.0
            if desired.runs:
                self._report(RUNS, UnitPhase.STARTED)
            else:
                self._report(STOPPED, UnitPhase.STOPPED)
            return _IDLE_POLL_SECONDS
        if desired.runs and state == _RESTARTS:
            self._asked = self._was_up = True
            self._note_failure("has ended", "it has ended, and systemd starts it again")
            return _BUSY_POLL_SECONDS
        if is_under_way:
            if self._has_failed:
                self._report("has failed, and starts again", is_well=False)
            else:
                self._report("starts" if desired.runs else "stops")  # a oneshot job can be starting for hours
            return _BUSY_POLL_SECONDS
        if not desired.runs:
            self._asked = True
            await self._systemd.stop(self._unit)
            return _BUSY_POLL_SECONDS
        if self._was_up and state not in _ENDED:  # it is about to end
            return _BUSY_POLL_SECONDS
        if self._was_up and state == "inactive" and await self._systemd.runs_once(self._unit):
            if self._asked:
                self._log(Level.NOTICE, f"ran because of {desired.state}")
            self._asked = self._has_failed = False
            self._report(FINISHED, UnitPhase.STARTED)
            return _IDLE_POLL_SECONDS
        pause = max(0.0, self._start_at - monotonic())
        if self._was_up:
            self._was_up = False
            again = f"it is started again in {ceil(pause)} s" if pause else "it is started again"
            self._note_failure(f"is {state}", f"systemd says {state}; {again}")
        if pause:
            return pause
        self._start_at = monotonic() + self._backoff
        self._backoff = min(2 * self._backoff, _BACKOFF_MAX_SECONDS)
        self._asked = self._was_up = True
        await self._systemd.start(self._unit)
        return _BUSY_POLL_SECONDS

    def _note_failure(self, state: str, reason: str) -> None:
        self._has_failed = True
        self._log(Level.ERROR, f"does not run: {reason}")
        self._report(f"{SHOULD_RUN} {state}", UnitPhase.FAILED, is_well=False)

    def _report(self, text: str, phase: UnitPhase = UnitPhase.PENDING, *, is_well: bool = True) -> None:
        owner = "" if self._desired is None else self._desired.owner
        state = UnitSnapshot(owner=owner, unit=self._unit, is_well=is_well, text=text, phase=phase)
        if state != self._reported:
            self._reported = state
            tell_state(state)

    def _log(self, level: Level, text: str) -> None:
        if text != self._logged:
            self._logged = text
            owner = "" if self._desired is None else self._desired.owner
            tell_event(level, owner, f"{self._unit}: {text}", self._unit)


class Systemd:
    """systemd on the system bus. The connection is made again when it ends."""

    def __init__(self) -> None:
        self._bus: MessageBus | None = None
        self._connecting = asyncio.Lock()
        self._paths: dict[str, str] = {}
        """The object of each unit on the bus."""
        self.runners: dict[str, Runner] = {}

    async def state(self, unit: str) -> tuple[str, str]:
        """The state of the unit, and the kind of its waiting job, such as start; empty if there is none."""
        found = await self._call("ListUnitsByNames", [unit])
        if not found:
            raise DBusFastError(f"{unit} is not the name of a unit")
        _, _, _, state, detail, _, self._paths[unit], _, job, _ = found[0]
        return _RESTARTS if detail.startswith(_RESTARTS) else state, job

    async def runs_once(self, unit: str) -> bool:
        """Whether the unit is a job: it has done its work when it ends without an error."""
        return unit.endswith(".service") and await self._property(unit, "Service", "Type") == "oneshot"

    async def start(self, unit: str) -> None:
        with suppress(DBusFastError):  # it is not loaded
            await self._call("ResetFailedUnit", unit)  # systemd refuses a unit that was started too often
        if unit.endswith(".timer"):
            with suppress(DBusFastError):  # it has no time of its last run
                await self._call("CleanUnit", unit, ["state"])  # the other director has done the jobs until now
        await self._call("StartUnit", unit, "replace")

    async def stop(self, unit: str) -> None:
        await self._call("StopUnit", unit, "replace")
        for started in await self._property(unit, "Unit", "Triggers"):
            await self._call("StopUnit", started, "replace")

    async def _property(self, unit: str, kind: str, name: str) -> Any:
        if unit not in self._paths:
            await self.state(unit)
        found = await self._call("Get", f"{SYSTEMD}.{kind}", name, path=self._paths[unit], interface=PROPERTIES)
        return found.value

    async def _call(
        self, member: str, *arguments: str | list[str], path: str = MANAGER, interface: str = f"{SYSTEMD}.Manager"
    ) -> Any:
        bus = await self._connected()
        async with asyncio.timeout(_BUS_TIMEOUT_SECONDS):
            return await call(bus, SYSTEMD, path, interface, member, *arguments)

    async def _connected(self) -> MessageBus:
        """A cancelled caller leaves the attempt running: an aborted one would disturb the next one."""
        return await shielded(asyncio.create_task(self._connect()))

    async def _connect(self) -> MessageBus:
        async with self._connecting:
            if self._bus is None or not self._bus.connected:
                bus = MessageBus(bus_type=BusType.SYSTEM)
                async with asyncio.timeout(_BUS_TIMEOUT_SECONDS):
                    await log_in(bus, self._received)
                self._bus = bus
            return self._bus

    def _received(self, message: Message) -> None:
        """A unit has changed, or systemd has read its files again. A query makes systemd load a stopped unit, and
        report changes of others: a poll after each report would never end."""
        for unit, runner in self.runners.items():
            if message.path in (self._paths.get(unit), MANAGER):
                runner.changed.set()


async def _main() -> None:
    with suppress(KernelError):
        give_up_all()  # it stays root, because systemd obeys only root
    systemd = Systemd()
    runners = systemd.runners
    async for frame in frames():
        state = from_json(DesiredUnits, json.loads(frame))
        wanted = {desired.unit: desired for desired in state.units}
        for unit in runners.keys() - wanted.keys():
            if not runners[unit].must_stop:
                runners.pop(unit).stop()
        for unit, desired in wanted.items():
            if unit not in runners:
                runners[unit] = Runner(unit, systemd)
            runners[unit].update(desired)
    for runner in runners.values():
        runner.stop()
    await asyncio.gather(*(_stop(systemd, unit) for unit in runners))


async def _stop(systemd: Systemd, unit: str) -> None:
    try:
        async with asyncio.timeout(_STOP_TIMEOUT_SECONDS):
            await systemd.stop(unit)
    except Exception as error:  # the others must be stopped, too
        log(Level.ERROR, f"{unit} may still run: {reason_of_bus(error)}")


if __name__ == "__main__":
    run(_main())

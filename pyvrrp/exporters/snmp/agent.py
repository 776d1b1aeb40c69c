"""The process that provides the daemon's status over SNMP: python -m pyvrrp.exporters.snmp.agent

The supervisor sends frames (`helper_process`) with pickled `Settings`, or NEWS if the daemon's status has changed. An
output line that begins with CHANGE has a change of the configuration as JSON. It is ACCEPTED or REFUSED.
"""

from __future__ import annotations

import asyncio
import pickle
import time
from collections.abc import Awaitable, Callable, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import reduce
from typing import TYPE_CHECKING, Final

from pyvrrp import __version__
from pyvrrp.core.notes import Level
from pyvrrp.errors import WireError, reason_of
from pyvrrp.exporters.snmp import ACCEPTED, CHANGE, NEWS, REFUSED, Settings, changed
from pyvrrp.exporters.snmp.agentx import (
    HEADER_LENGTH,
    Error,
    Kind,
    Message,
    Oid,
    VarBind,
    decode,
    encode,
    payload_length,
)
from pyvrrp.exporters.snmp.mibs import view
from pyvrrp.exporters.snmp.mibs.mib import END_OF_MIB_VIEW, Change, View
from pyvrrp.exporters.snmp.mibs.source import Source, subtrees
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.control import ControlError, read_status
from pyvrrp.observe.layout import Rates
from pyvrrp.observe.status import Status
from pyvrrp.runtime.helper_process import frames, log, run, send, start_task
from pyvrrp.runtime.process_settings import SNMP, limit
from pyvrrp.time_units import SECOND, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.exporters.snmp.mibs.notifications import Changes
    from pyvrrp.model.config import Config


DEFAULT_SOCKET: Final = "/var/agentx/master"
_PORT: Final = 705
_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to connect."""
_RESPONSE_TIMEOUT_SECONDS: Final = 10.0
"""Maximum time for an answer of the master agent, in seconds."""
_PING_SECONDS: Final = 60.0
"""Seconds between pings, which check that the session is still open."""
_SESSION_TIMEOUT_SECONDS: Final = 10
"""Maximum time for our answers, in seconds. The master agent gets this value."""
_LARGEST_ANSWER: Final = 500
"""Maximum number of values in the answer to a GetBulk request. The master agent then sends another request."""
_SHUTDOWN: Final = 5
"""Reason of a Close message."""


class AddressError(ValueError):
    """A value of snmp_socket is not valid."""


def parse_address(text: str) -> str | tuple[str, int]:
    """Parse an address in the notation of net-snmp: a path, or a host and a port. Raises AddressError.

    ``/PATH``, ``unix:/PATH``, ``tcp:HOST:PORT``, ``tcp6:[HOST]:PORT``, ``HOST:PORT`` and ``PORT`` are allowed.
    """
    kind, colon, rest = text.partition(":")
    if text.startswith("/"):
        return text
    if colon and kind == "unix":
        return rest
    if colon and kind in ("tcp", "tcp6", "tcpipv6"):
        text = rest
    elif colon and kind in ("udp", "udp6", "ssh", "dtlsudp", "tlstcp"):
        raise AddressError(f"snmp_socket {text}: AgentX does not support {kind}; use unix:PATH or tcp:HOST:PORT")
    host, colon, port = ("", ":", text) if text.isdecimal() else text.rpartition(":")
    if (text.startswith("[") and text.endswith("]")) or not colon:
        host, port = text, str(_PORT)
    if not port.isdecimal() or not 0 < int(port) < 65536:
        raise AddressError(f"snmp_socket {text}: {port!r} is not a port")
    return host.strip("[]") or "localhost", int(port)


class Session:
    """Keeps a session with the master agent and answers its requests."""

    def __init__(
        self,
        address: str,
        subtrees: Sequence[Oid],
        view: Callable[[], Awaitable[View]],
        log: Callable[[Level, str], None],
        connected: Callable[[], None],
        write: Callable[[Change], Awaitable[bool]],
    ) -> None:
        """`view` returns all objects. `connected` is called each time the session is open. `write` changes the
        configuration of the daemon, and returns whether that is possible now."""
        self._write = write
        self._writes: dict[int, tuple[list[Change], list[Change]]] = {}
        """For each transaction of a Set request, the changes, and those that undo them."""
        self._address = address
        self._subtrees = subtrees
        self._view = view
        self._log = log
        self._connected = connected
        self._writer: asyncio.StreamWriter | None = None
        self._id = 0
        self._packet = 0
        self._waiting: dict[int, asyncio.Future[Message]] = {}
        """Our requests that have no answer yet, by packet number."""
        self._open = False
        self._problem: str | None = None

    @property
    def is_open(self) -> bool:
        return self._open

    async def run(self) -> None:
        """Connect, and connect again after each end of the session, until this is cancelled."""
        while True:
            try:
                await self._run_session()
            except (OSError, EOFError, TimeoutError, WireError, _RefusedError) as error:
                self._report(error)
            finally:
                self._close()
            await asyncio.sleep(_RETRY_SECONDS)

    def notify(self, varbinds: Sequence[VarBind]) -> None:
        """Send a notification. Its answer is ignored."""
        if self._writer is not None and self._open:
            self._send(Message(kind=Kind.NOTIFY, varbinds=tuple(varbinds)))

    def _report(self, error: Exception) -> None:
        """Log a problem once, not at each attempt."""
        if isinstance(error, asyncio.IncompleteReadError):
            text = "snmpd closed the connection"
        else:
            text = reason_of(error, "no answer")
        problem = f"SNMP: no session with snmpd at {self._address}: {text}; trying again every {_RETRY_SECONDS:.0f} s"
        if problem != self._problem:
            self._problem = problem
            self._log(Level.WARNING, problem)

    # The connection

    async def _run_session(self) -> None:
        address = parse_address(self._address)
        async with asyncio.timeout(_RESPONSE_TIMEOUT_SECONDS):
            if isinstance(address, str):
                reader, self._writer = await asyncio.open_unix_connection(address)
            else:
                reader, self._writer = await asyncio.open_connection(*address)
        receiver = asyncio.create_task(self._receive(reader))
        upkeep = asyncio.create_task(self._keep_open())
        try:
            done, _ = await asyncio.wait({receiver, upkeep}, return_when=asyncio.FIRST_COMPLETED)
            for task in done:
                task.result()
        finally:
            for task in (receiver, upkeep):
                task.cancel()
            await asyncio.gather(receiver, upkeep, return_exceptions=True)

    async def _keep_open(self) -> None:
        """Open the session, register the subtrees, and ping."""
        description = f"pyvrrp {__version__}".encode()
        answer = await self._ask(Message(kind=Kind.OPEN, timeout=_SESSION_TIMEOUT_SECONDS, description=description))
        self._id = answer.session
        for subtree in self._subtrees:
            await self._ask(Message(kind=Kind.REGISTER, timeout=_SESSION_TIMEOUT_SECONDS, subtree=subtree))
        self._open = True
        self._problem = None
        self._log(Level.INFO, f"SNMP: the session with snmpd at {self._address} is open")
        self._connected()
        while True:
            await asyncio.sleep(_PING_SECONDS)
            await self._ask(Message(kind=Kind.PING))

    async def _ask(self, message: Message) -> Message:
        """Send a request and wait for the answer. Raises _RefusedError if the request failed."""
        packet = self._send(message)
        self._waiting[packet] = future = asyncio.get_running_loop().create_future()
        async with asyncio.timeout(_RESPONSE_TIMEOUT_SECONDS):
            answer: Message = await future
        if answer.error:
            raise _RefusedError(f"it refuses the request {message.kind.name.lower()} with error {answer.error}")
        return answer

    def _send(self, message: Message) -> int:
        """Send a message. Returns its packet number."""
        assert self._writer is not None
        self._packet += 1
        self._writer.write(encode(replace(message, session=self._id, packet=self._packet)))
        return self._packet

    def _close(self) -> None:
        if self._writer is not None:
            if self._open:
                self._send(Message(kind=Kind.CLOSE, reason=_SHUTDOWN))
            self._writer.close()
        self._writer, self._open, self._id = None, False, 0
        self._waiting.clear()
        self._writes.clear()

    # Requests of the master agent

    async def _receive(self, reader: asyncio.StreamReader) -> None:
        assert self._writer is not None
        while True:
            header = await reader.readexactly(HEADER_LENGTH)
            data = header + await reader.readexactly(payload_length(header))
            try:
                message = decode(data)
            except WireError as error:
                # The next message can be read, because the length is correct.
                self._log(Level.WARNING, f"SNMP: snmpd sent a message that cannot be read: {error}")
                continue
            if message.kind is Kind.RESPONSE:
                waiting = self._waiting.pop(message.packet, None)
                if waiting is not None and not waiting.done():
                    waiting.set_result(message)
            elif message.kind is Kind.CLOSE:
                raise EOFError("snmpd closed the session")
            elif message.kind is Kind.CLEANUP_SET:  # which has no answer
                self._writes.pop(message.transaction, None)
            else:
                self._writer.write(encode(await self._answer(message)))
                await self._writer.drain()

    async def _answer(self, request: Message) -> Message:
        error, index, varbinds = Error.NONE, 0, list[VarBind]()
        if request.context:
            error = Error.UNSUPPORTED_CONTEXT
        elif request.kind in (Kind.GET, Kind.GET_NEXT, Kind.GET_BULK):
            varbinds = read(await self._view(), request)
        elif request.kind is Kind.TEST_SET:
            error, index = self._test(await self._view(), request)
        elif request.kind is Kind.COMMIT_SET:
            changes, _ = self._writes.get(request.transaction, ([], []))
            if not all([await self._write(change) for change in changes]):
                error = Error.COMMIT_FAILED
        elif request.kind is Kind.UNDO_SET:
            for change in self._writes.get(request.transaction, ([], []))[1]:
                await self._write(change)
        else:
            error = Error.PARSE
        return Message(
            kind=Kind.RESPONSE,
            session=request.session,
            transaction=request.transaction,
            packet=request.packet,
            error=error,
            index=index,
            varbinds=tuple(varbinds),
        )

    def _test(self, view: View, request: Message) -> tuple[Error, int]:
        """Prepare a Set request. Returns an error, and the number of the wrong variable."""
        changes, undo = [], []
        for number, varbind in enumerate(request.varbinds, 1):
            change = view.change(varbind.name, varbind.value)
            if isinstance(change, Error):
                return change, number
            changes.append(change)
            former = view.change(varbind.name, view.get(varbind.name).value)
            if not isinstance(former, Error):
                undo.append(former)
        self._writes[request.transaction] = changes, undo
        return Error.NONE, 0


class _RefusedError(Exception):
    """The master agent refuses a request."""


def read(view: View, request: Message) -> list[VarBind]:
    """The objects for a Get, GetNext or GetBulk request."""
    if request.kind is Kind.GET:
        return [view.get(search.start) for search in request.ranges]
    if request.kind is Kind.GET_NEXT:
        return [view.next(search) for search in request.ranges]
    found = [view.next(search) for search in request.ranges[: request.non_repeaters]]
    repeated = list(request.ranges[request.non_repeaters :])
    for _ in range(min(request.max_repetitions, _LARGEST_ANSWER // max(1, len(repeated))) or 1):
        row = [view.next(search) for search in repeated]
        found += row
        if all(varbind.value == END_OF_MIB_VIEW for varbind in row):
            break
        repeated = [
            replace(search, start=object_.name, include=False) for search, object_ in zip(repeated, row, strict=True)
        ]
    return found


_THROTTLE: Final = Throttle(factor=10, minimum=1.0, maximum=30.0)
"""The pause between two requests for the status. With 20,000 real servers, one takes a second of CPU time."""
_COUNTER_INTERVAL_SECONDS: Final = 5.0
"""Seconds between comparisons of the error counters, if there are notifications about them."""
_BEGINNING: Final[Micros] = 30 * SECOND
"""Changes of state in this time before the start of the process are reported too: the daemon starts it last."""
_CONFIRM_TIMEOUT_SECONDS: Final = 2.0
"""Seconds for which a request waits until the daemon uses a value that was written."""
_STATUS_TIMEOUT_SECONDS: Final = 10.0
"""Maximum duration of a request for the status, in seconds."""


def write(change: Change) -> None:
    send(CHANGE, to_json_text(change))


class Agent:
    """Reads the daemon's status when it is needed, and provides it over SNMP."""

    def __init__(self) -> None:
        self._settings: Settings | None = None
        self._source: Source | None = None
        self._view = View()
        self._read_at = 0.0
        self._interval = _THROTTLE.minimum
        self._outdated = True
        """Whether the status has changed since it was read."""
        self._reading = asyncio.Lock()
        self._written: list[Change] = []
        """Changes that the daemon does not use yet."""
        self._confirmed = asyncio.Event()
        """Not set while a request waits for them."""
        self._confirmed.set()
        self._answer: asyncio.Future[bool] | None = None
        """Whether the daemon accepts the last change."""
        self._status_changed = asyncio.Event()
        self._changes: Changes | None = None
        self._since = int(time.monotonic() * SECOND) - _BEGINNING
        """Earlier changes have been reported by another process, or happened before a reload enabled SNMP."""
        self._tasks: list[asyncio.Task[None]] = []
        self._session: Session | None = None

    async def configure(self, settings: Settings) -> None:
        before, self._settings = self._settings, settings
        self.changed()
        if self._written:
            waiting = not self._confirmed.is_set()  # otherwise the daemon may have refused a change
            self._written = [
                change for change in self._written if waiting and changed(settings.config, change) != settings.config
            ]
            if not self._written:
                self._read_at = 0.0  # the next request gets the new values
                self._confirmed.set()
        if self._source is not None:
            self._source = replace(self._source, config=self._config(settings), observers=settings.observers)
            self._view = view(self._source)
        if before is not None and before.observers == settings.observers:
            return
        await self.close()
        address = settings.observers.snmp_socket or DEFAULT_SOCKET
        try:
            parse_address(address)
        except AddressError as error:
            log(Level.ERROR, f"SNMP is not available: {error}")
            return
        self._session = Session(address, subtrees(settings.observers), self.view, log, self.changed, self.write)
        self._tasks.append(start_task(self._session.run()))
        if settings.observers.enable_traps:
            self._tasks.append(start_task(self._notify()))

    async def close(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.gather(*self._tasks, return_exceptions=True)
        self._tasks = []

    def changed(self) -> None:
        """Note that the status was changed after it was read."""
        self._outdated = True
        self._status_changed.set()

    def _config(self, settings: Settings) -> Config:
        """The configuration with the changes that the daemon does not use yet."""
        return reduce(changed, self._written, settings.config)

    async def write(self, change: Change) -> bool:
        """Have the daemon change its configuration. Returns whether it does. The next request waits until it has."""
        self._answer = asyncio.get_running_loop().create_future()
        write(change)
        try:
            async with asyncio.timeout(_SESSION_TIMEOUT_SECONDS):
                if not await self._answer:
                    return False
        except TimeoutError:
            return False
        assert self._settings is not None
        config = self._config(self._settings)
        if changed(config, change) != config:
            self._written.append(change)
            self._confirmed.clear()
            if self._source is not None:
                self._source = replace(self._source, config=self._config(self._settings))
                self._view = view(self._source)
        return True

    def answered(self, *, accepted: bool) -> None:
        if self._answer is not None and not self._answer.done():
            self._answer.set_result(accepted)

    async def view(self) -> View:
        """All objects. They are not older than the update intervals in the configuration."""
        assert self._settings is not None
        with suppress(TimeoutError):
            async with asyncio.timeout(_CONFIRM_TIMEOUT_SECONDS):
                await self._confirmed.wait()
        self._confirmed.set()
        observers = self._settings.observers
        intervals = observers.snmp_vs_stats_update_interval, observers.snmp_rs_stats_update_interval
        limit = min(seconds(interval) for interval in intervals if interval is not None)
        age = time.monotonic() - self._read_at
        if self._source is None or (age >= self._interval and (self._outdated or age >= limit)):
            await self._read()
        return self._view

    async def _read(self) -> None:
        """Read the daemon's status. If that fails, the last one is kept."""
        settings = self._settings
        assert settings is not None
        requested = time.monotonic()
        async with self._reading:
            if self._read_at >= requested and self._source is not None:
                return  # another request has read it meanwhile
            self._outdated = False
            timer = CpuTimer(() if self._source is None else self._source.status.daemon.pids)
            with suppress(ControlError):
                status = await asyncio.to_thread(read_status, settings.control_socket, _STATUS_TIMEOUT_SECONDS)
                self._use(self._settings or settings, status)  # they may be newer
            self._read_at = time.monotonic()
            self._interval = _THROTTLE.pause(timer.seconds())

    def _use(self, settings: Settings, status: Status) -> None:
        with closing(LinuxLinks()) as links:
            devices = links.dump()
        earlier = self._source.status if self._source is not None else None
        errors = {} if self._source is None else dict(self._source.protocol_errors)
        if settings.observers.vrrpv3_mib:
            from pyvrrp.exporters.snmp.mibs.rfc import protocol_errors

            errors = protocol_errors(errors, earlier, status)
        rates = Rates(status, None if self._source is None else self._source.rates)
        self._source = Source(self._config(settings), status, devices, settings.observers, rates, errors)
        self._view = view(self._source)

    def stop(self) -> None:
        """Send notifications about the daemon's end."""
        if self._changes is not None and self._source is not None and self._session is not None:
            for notification in self._changes.stop(self._source):
                self._session.notify(notification)

    async def _notify(self) -> None:
        """Send notifications about changes of the status, while there is a session."""
        from pyvrrp.exporters.snmp.mibs.notifications import Changes

        self._changes = self._changes or Changes(self._since)
        while True:
            assert self._settings is not None
            # The supervisor does not report a refused advertisement: the counters show it.
            observers = self._settings.observers
            wait = _COUNTER_INTERVAL_SECONDS if observers.vrrp_mib or observers.vrrpv3_mib else None
            with suppress(TimeoutError):
                async with asyncio.timeout(wait):
                    await self._status_changed.wait()
            self._status_changed.clear()
            if self._session is None or not self._session.is_open:
                continue  # `changed` is called as soon as there is one
            await asyncio.sleep(max(0.0, self._read_at + self._interval - time.monotonic()))
            await self._read()
            if self._source is not None:
                for notification in self._changes.find(self._source):
                    self._session.notify(notification)


async def _run() -> None:
    limit(SNMP, log, core_files=False)
    agent = Agent()
    async for frame in frames():
        if frame == NEWS:
            agent.changed()
        elif frame in (ACCEPTED, REFUSED):
            agent.answered(accepted=frame == ACCEPTED)
        else:
            await agent.configure(pickle.loads(frame))
    agent.stop()
    await agent.close()


if __name__ == "__main__":
    run(_run())

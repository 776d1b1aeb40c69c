"""The helper's task for `reset_broken_connections`: it feeds `extensions.resets.core`, and does what that decides."""

from __future__ import annotations

import asyncio
import errno
from collections.abc import Iterable
from contextlib import closing, suppress
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.extensions.link.director_link import PORT
from pyvrrp.extensions.link.helper_settings import ResetSettings
from pyvrrp.extensions.link.messages import RESET_LISTS, RESET_REPORT, Messages
from pyvrrp.extensions.link.supervisor_reports import RESET_STATE, SupervisorReports
from pyvrrp.extensions.resets.core.connection_list import ConnectionList
from pyvrrp.extensions.resets.core.machine import Resets
from pyvrrp.extensions.resets.core.messages import Report
from pyvrrp.extensions.resets.core.schedule import BATCH_INTERVAL, BATCH_SIZE
from pyvrrp.extensions.resets.core.situation import Situation
from pyvrrp.extensions.resets.problems import NEWS_TIME, Problems
from pyvrrp.extensions.resets.sender import Sender, send_probes, stopped_by_full_table
from pyvrrp.kernel.devices.rtnetlink import dump_addresses
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.sockets import tcp_sockets
from pyvrrp.kernel.timer import monotonic
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.reset_servers import describe_told
from pyvrrp.observe.status import ResetsSnapshot
from pyvrrp.runtime.helper_process import send, start_task
from pyvrrp.time_units import MINUTE, SECOND, Micros, seconds
from pyvrrp.wire.connections import FourTuple

_HEARTBEAT: Final[Micros] = SECOND
_LISTING: Final = Throttle(factor=30, minimum=1.0, maximum=60.0)
_LIST_BYTES_PER_SECOND: Final = 400_000
"""The link carries 1 MB of messages a second. Those of a drain must not wait behind the lists."""
_STOP_TIME: Final[Micros] = 3 * SECOND
"""How long a master that stops waits for the report of its successor."""
_CLOSE_RETRY_TIME: Final[Micros] = MINUTE
"""Each attempt lists all sockets, and a kernel without CONFIG_INET_DIAG_DESTROY always refuses."""
_POLL_SECONDS: Final = 0.05
_SAME_TAKEOVER: Final[Micros] = 15 * SECOND
"""The newest connections of the old master can arrive this much later than the others."""
_READ, _LIST, _CLOSE, _SEND, _PROBE = "read", "list", "close", "send", "probe"
"""The operations that the kernel can refuse."""


class ResetRunner:
    def __init__(self, supervisor: SupervisorReports, messages: Messages) -> None:
        self._supervisor, self._messages = supervisor, messages
        self._pass_on, messages.heard = messages.heard, self._receive
        self._settings: ResetSettings | None = None
        self._devices: dict[bytes, str] = {}
        """The device of each VIP."""
        self._machine = Resets()
        self._sender = Sender()
        self._socket_ids: dict[FourTuple, tcp_sockets.SocketId] | None = None
        """They are read only to close sockets, and are kept until the next survey."""
        self._changed = asyncio.Event()
        self._task: asyncio.Task[None] | None = None
        self._survey_at = self._list_at = self._close_at = 0
        """When the addresses must be read, when the sockets must be listed, and when the next ones may be closed."""
        self._retry_close_at: Micros = 0
        self._closing: list[FourTuple] = []
        """The sockets that wait for their turn."""
        self._closes_as_master = False
        """Whether the last sockets were closed because of a pause."""
        self._newly_told = self._newly_closed = 0
        """The numbers of connections that are not in the log yet."""
        self._told = 0
        self._told_at: Micros | None = None
        self._problems = Problems(supervisor)
        self._snapshot: ResetsSnapshot | None = None

    def configure(self, settings: ResetSettings | None) -> None:
        """Use these settings, and inform the other directors at once. None: a reload has removed the keyword."""
        if settings == self._settings:
            return
        self._settings = settings
        self._devices = {ip_address(vip).packed: device for vip, device in (settings.devices if settings else ())}
        self._survey(monotonic())
        self._changed.set()
        if settings is None:
            self._end()
            self._machine, self._snapshot = Resets(), None
        elif self._task is None:
            self._task = start_task(self._run())

    async def stop(self) -> None:
        """Send the last list. Close the sockets if another director takes over, because nobody could do it later."""
        if self._settings is None:
            return
        self._end()
        self._settings = replace(self._settings, is_testing=False)  # after a stop, the VIPs stay where they are
        self._list_at = 0
        end = monotonic() + _STOP_TIME
        while True:
            at = monotonic()
            self._survey(at)
            if broken := self._machine.broken_sockets(at, is_stopping=True):
                self._close(at, broken)
            has_successor = self._machine.others.may_take_over(at, self._machine.own.vips_in_use)
            if not has_successor or _CLOSE in self._problems or at >= end:
                break
            await asyncio.sleep(_POLL_SECONDS)
        self._close_local_clients()
        self._log_closed()

    def _end(self) -> None:
        if self._task is not None:
            self._task.cancel()
            self._task = None
        self._sender.remove_entries(None, self._machine.own.open)

    def _receive(self, peer: str, topic: str, text: str) -> None:
        if topic != RESET_REPORT and topic not in RESET_LISTS:
            self._pass_on(peer, topic, text)
        elif self._settings is None or peer in dict(self._settings.devices):
            pass  # a director in FAULT has connected to a VIP, and connects again when it knows the master's address
        elif topic != RESET_REPORT:
            self._machine.others.receive_part(monotonic(), peer, RESET_LISTS.index(topic), text)
        elif (report := Report.decode(text)) and self._machine.others.receive_report(monotonic(), peer, report):
            self._survey_at = 0  # a new master waits for the answer
            self._changed.set()

    async def _run(self) -> None:
        while True:
            self._changed.clear()
            due_at = self._step(monotonic())
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds(max(due_at - monotonic(), 0))):
                    await self._changed.wait()

    def _step(self, at: Micros) -> Micros:
        """Do what is due, and return the time of the next step."""
        machine = self._machine
        if at >= self._survey_at or at >= (machine.settles_at or self._survey_at):
            self._survey(at)
            if at >= self._retry_close_at:
                self._closing = machine.broken_sockets(at)
        if self._closing and at >= self._close_at:
            self._close(at, self._closing[:BATCH_SIZE])
            self._closing, self._close_at = self._closing[BATCH_SIZE:], at + BATCH_INTERVAL
            if _CLOSE in self._problems:
                self._closing, self._retry_close_at = [], at + _CLOSE_RETRY_TIME
            elif not self._closing and self._closes_as_master:  # a client gets no tickle while its socket is listed
                self._survey_at = self._list_at = at
        if not self._closing:
            self._close_local_clients()
            self._log_closed()
        self._send_tickles(at)
        if probes := machine.take_probes(at):
            with self._problems.attempt(_PROBE):
                send_probes(probes, self._devices)
        self._report_state(at)
        times = (
            self._survey_at,
            machine.settles_at,
            machine.schedule.due_at,
            machine.probes.due_at,
            self._close_at if self._closing else None,
        )
        return min(time for time in times if time is not None)

    # The list and the report

    def _survey(self, at: Micros) -> None:
        """Read the kernel, let the machine decide, and inform the other directors."""
        machine, before = self._machine, self._machine.situation
        self._survey_at = at + _HEARTBEAT
        self._closing, self._socket_ids = [], None
        situation = Situation()  # nothing is reset without facts
        with self._problems.attempt(_READ):
            situation = self._read_situation()
        machine.update(at, situation)
        if situation.has_moved_since(before) or (at >= self._list_at and machine.may_have_sockets):
            with self._problems.attempt(_LIST):
                self._list_sockets(at)
        if self._settings is not None and len(situation.held) < len(self._settings.held):
            self._survey_at = at + _HEARTBEAT // 5  # the VRRP worker is still adding the VIPs
        self._messages.publish({RESET_REPORT: machine.report.encode(at)})

    def _read_situation(self) -> Situation:
        if (settings := self._settings) is None:
            return Situation()
        with closing(Netlink(NETLINK_ROUTE)) as netlink:
            present = {(entry.address.packed, entry.index) for entry in dump_addresses(netlink)}
            indexes = {device: netlink.device_index(device) for device in set(self._devices.values())}
        as_master = present & {(vip, indexes[self._devices[vip]]) for vip in _packed(settings.held)}
        vips = frozenset(self._devices)
        return Situation(
            vips=vips,
            held=frozenset(vip for vip, _ in as_master),
            followed=_packed(settings.followed),
            in_fault=_packed(settings.in_fault),
            drained=_packed(settings.drained),
            permanent=vips.intersection(address for address, _ in present - as_master),
            addresses=frozenset(address for address, _ in present),
            balanced_ports=frozenset((ip_address(vip).packed, port) for vip, port in settings.balanced_ports),
            balances_marks=settings.balances_marks,
            is_testing=settings.is_testing,
        )

    def _list_sockets(self, at: Micros) -> None:
        timer = CpuTimer()
        sockets = ConnectionList()
        for inode, flow, _ in tcp_sockets.read_waiting_clients(list(map(ip_address, self._devices))):
            if PORT not in (flow.source_port, flow.destination_port):  # the link looks after itself
                sockets.add(inode, flow)
        parts = self._machine.list_sockets(at, sockets)
        self._messages.publish({RESET_LISTS[number]: text for number, text in parts.items()})
        pause = max(_LISTING.pause(timer.seconds()), sum(map(len, parts.values())) / _LIST_BYTES_PER_SECOND)
        self._list_at = at + round(pause * SECOND)
        # A backup stops listing, and needs no entries.
        self._sender.remove_entries(at if self._machine.situation.held else None, sockets)

    # The resets

    def _close(self, at: Micros, connections: list[FourTuple]) -> None:
        with self._problems.attempt(_CLOSE):
            if self._socket_ids is None:
                self._socket_ids = _read_socket_ids(self._devices)
            tcp_sockets.destroy([self._socket_ids[flow] for flow in connections if flow in self._socket_ids])
            self._machine.note_closed(at, connections)
            self._newly_closed += len(connections)
            self._closes_as_master = connections[-1].destination in self._machine.situation.held

    def _close_local_clients(self) -> None:
        if connections := self._machine.take_local_clients():
            with self._problems.attempt(_CLOSE):
                addresses = {address for flow in connections for address in (flow.source, flow.destination)}
                sockets = _read_socket_ids(addresses)
                # If the server's end is here too, the client has connected again from the same port.
                clients = [flow.reverse() for flow in connections if flow not in sockets]
                tcp_sockets.destroy([sockets[client] for client in clients if client in sockets])

    def _log_closed(self) -> None:
        if count := self._newly_closed:
            self._newly_closed = 0
            reason = "another director had the VIP" if self._closes_as_master else "the VIP is gone"
            text = f"closed {count:,} socket{'' if count == 1 else 's'} of local programs, because {reason}"
            self._supervisor.event(Level.INFO, text)

    def _send_tickles(self, at: Micros) -> None:
        if tickles := self._machine.take_tickles(at):
            errors = self._sender.send(at, tickles, self._devices)
            self._machine.schedule.retry(at, stopped_by_full_table(tickles, errors))
            firsts = [tickle.connection for tickle in tickles if tickle.is_first]
            self._newly_told += sum(flow not in errors for flow in firsts)
            if failed := next((flow for flow in firsts if flow in errors), None):
                if errors[failed].errno == errno.EADDRNOTAVAIL:  # the VIP may just have moved on
                    self._survey(at)
                if failed.destination in self._machine.situation.held:
                    self._problems.fail(_SEND, errors[failed])
        if self._newly_told and not self._machine.schedule.has_untold:
            self._supervisor.event(Level.INFO, describe_told(self._newly_told))
            is_same_takeover = self._told_at is not None and at - self._told_at < _SAME_TAKEOVER
            self._told = self._newly_told + (self._told if is_same_takeover else 0)
            self._newly_told, self._told_at = 0, at

    def _report_state(self, at: Micros) -> None:
        snapshot = ResetsSnapshot(
            instance=self._supervisor.instance,
            listed=len(self._machine.shared),
            left_out=self._machine.shared.left_out,
            has_partner=self._machine.others.has_connected(at),
            told=self._told,
            told_at=self._told_at,
            is_recent=self._told_at is not None and at - self._told_at < NEWS_TIME,
            problem=self._problems.describe(at),
        )
        if snapshot != self._snapshot:
            self._snapshot = snapshot
            send(RESET_STATE, to_json_text(snapshot))


def _read_socket_ids(addresses: Iterable[bytes]) -> dict[FourTuple, tcp_sockets.SocketId]:
    sockets = tcp_sockets.read_waiting_clients(list(map(ip_address, addresses)))
    return {flow: socket_id for _, flow, socket_id in sockets}


def _packed(addresses: Iterable[str]) -> frozenset[bytes]:
    return frozenset(ip_address(address).packed for address in addresses)

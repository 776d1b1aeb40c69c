"""The master's task for the connections of pools: it feeds the decisions in `core`, and obeys them."""

from __future__ import annotations

import asyncio
import errno
import json
import math
from collections import Counter, deque
from collections.abc import Mapping
from contextlib import closing, suppress
from ipaddress import ip_address
from socket import IPPROTO_TCP
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError
from pyvrrp.extensions.connection_copies.ipvs_tracker import IpvsTracker
from pyvrrp.extensions.link.helper_settings import PoolSettings
from pyvrrp.extensions.link.supervisor_reports import POOL_STATE, PoolState, SupervisorReports
from pyvrrp.extensions.resets.core.dead_servers import LOOK_INTERVAL, DeadServers
from pyvrrp.extensions.resets.core.pools import Server, Service, Standing, Table
from pyvrrp.extensions.resets.core.recount import Recount
from pyvrrp.extensions.resets.core.schedule import BATCH_INTERVAL, Schedule
from pyvrrp.extensions.resets.core.stale_sessions import LIMIT, StaleSessions, flow_of
from pyvrrp.extensions.resets.problems import NEWS_TIME, Problems
from pyvrrp.extensions.resets.sender import Sender, send_probes, send_tickles, stopped_by_full_table
from pyvrrp.kernel.devices.question_rate import RATE
from pyvrrp.kernel.devices.silent_neighbors import SignsOfLife
from pyvrrp.kernel.lvs import ipvs_connections
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.netfilter.tables import TABLE_IS_FULL
from pyvrrp.kernel.routes.ipsec import Policies
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.arp_limits import ArpLimits
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.reset_servers import ResetServer, describe_probes
from pyvrrp.runtime.helper_process import send, start_task
from pyvrrp.time_units import MILLISECOND, MINUTE, SECOND, Micros, seconds
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import FourTuple

_PAUSE_PER_SERVER: Final[Micros] = MILLISECOND
"""Between two readings of the table. The pauses depend on sizes, because those from CPU time delay a busy machine."""
_PAUSE_PER_POLICY: Final[Micros] = MILLISECOND
"""Between two listings of the IPsec policies."""
_AWAIT_INTERVAL, _PAUSE_PER_AWAITED = SECOND, 10 * MILLISECOND
"""Between two looks at the servers with stale sessions. Some never return."""
_PAUSE_PER_CONNECTION, _URGENT_PAUSE_PER_CONNECTION = 100, 5
"""Microseconds between two listings of the connections, usually and after a change of the table."""
_MIN_LISTING_PAUSE: Final[Micros] = 2 * SECOND
_REFUSALS_AT_ONCE: Final = 1000
_REFUSAL_TIME: Final[Micros] = 100 * MILLISECOND
"""A thread of the kernel replaces the entries. The answer to an earlier tickle would go to the dead server."""
_RECEIVER_TIME: Final[Micros] = 2 * SECOND
"""That thread stays for this long after its last record."""
_MAX_NAMED: Final = 10
"""The number of servers in `pyvrrp show`."""
_READ, _ASK, _REFUSE, _SEND, _PROBE, _COUNT = "read", "ask", "refuse", "send", "probe", "count"
_AWAIT, _RESTORE, _TELL = "await", "restore", "tell"
"""The operations that the kernel can refuse."""

_Cause = tuple[str, str]
"""A real server, and why its connections are broken."""


class PoolRunner:
    """It exists as long as the tracker of the master."""

    def __init__(self, supervisor: SupervisorReports, tracker: IpvsTracker, settings: PoolSettings) -> None:
        self._supervisor, self._tracker = supervisor, tracker
        self._problems = Problems(supervisor)
        self._servers = DeadServers()
        self._stale = StaleSessions(tracker.connections)
        self._has_forgotten = False
        """Whether the log has said that the list of stale sessions is full."""
        self._recount = Recount(monotonic() if tracker.has_uncounted_connections else None)
        self._look_at = self._table_at = self._listed_at = self._await_at = self._policies_at = 0
        self._must_list = True
        self._table: Table = {}
        self._is_table_new = False
        self._weightless: set[Server] | None = None
        """The servers whose weight 0 concerns their open connections. None means all."""
        self._policies: Policies | None = None
        self._neighbors: set[bytes] = set()
        """The watched servers and witnesses whose MAC address was known at some time."""
        self._condemned: deque[tuple[bytes, _Cause]] = deque()
        """The records whose entries must be replaced."""
        self._receiver: ipvs_connections.Receiver | None = None
        self._written_at: Micros = 0
        self._broken, self._doubtful = Schedule(), Schedule()
        self._seen_by_ipvs: set[FourTuple] = set()
        """The doubtful connections with IPv6 and without NAT. IPVS takes their tickles for answers of the server."""
        self._sender = Sender()
        self._untold: dict[FourTuple, _Cause] = {}
        self._newly_told: Counter[_Cause] = Counter()
        self._told: list[ResetServer] = []
        self._state: PoolState | None = None
        """The first report replaces that of a helper that has crashed."""
        self._changed = asyncio.Event()
        self._settings = PoolSettings()
        self._devices: dict[bytes, str] = {}
        """The device of each VIP of which this director is the master."""
        self.configure(settings)
        self._task = start_task(self._run())

    def configure(self, settings: PoolSettings) -> None:
        if settings == self._settings:
            return
        if not settings.resets:
            self._servers = DeadServers()
        if settings.weightless != self._settings.weightless:
            self._look_at = 0
        self._settings, self._must_list = settings, True
        self._devices = {ip_address(vip).packed: device for vip, device in settings.devices}
        self._servers.drained = {ip_address(address).packed for address in settings.drained}
        self._servers.sorry_servers = {Server(ip_address(host).packed, port) for host, port in settings.sorry_servers}
        RATE.limits = ArpLimits(**json.loads(settings.arp_limits))
        self._weightless = None
        if settings.weightless is not None:
            self._weightless = {*map(_server_named, settings.weightless), *self._servers.sorry_servers}
        self._is_table_new = True
        self._stale.keep(self._devices if settings.resets else {})
        for schedule in (self._broken, self._doubtful):
            schedule.keep(lambda flow: flow.destination in self._devices)
        self._changed.set()

    def close(self) -> None:
        self._task.cancel()
        self._close_receiver()
        self._sender.remove_entries(None, _KnownFlows(self._tracker))
        self._sender.close()
        self._publish(PoolState())

    async def _run(self) -> None:
        while True:
            self._changed.clear()
            due_at = self._step(monotonic())
            with suppress(TimeoutError):
                async with asyncio.timeout(seconds(max(due_at - monotonic(), 0))):
                    await self._changed.wait()

    def _step(self, at: Micros) -> Micros:
        """Do what is due, and return the time of the next step."""
        self._count_for_drains(at)
        if at >= self._look_at:
            self._look_at = at + LOOK_INTERVAL
            if self._settings.resets and not self._tracker.is_taking_over:
                self._look(at)
            self._sender.remove_entries(at, _KnownFlows(self._tracker))
        self._refuse(at)
        self._tell_servers(at)
        self._tickle_broken(at)
        self._tickle_doubtful(at)
        self._report_state(at)
        is_idle = not self._settings.resets and self._recount.is_done(at)
        times = (
            at + MINUTE if is_idle and self._receiver is None else self._look_at,
            at + BATCH_INTERVAL if self._condemned else None,
            self._broken.due_at,
            self._doubtful.due_at,
            self._stale.due_at,
        )
        return min(time for time in times if time is not None)

    def _list_connections(self, at: Micros) -> dict[ipvs.Route, list[bytes]]:
        """Return the records of the TCP connections to the VIPs of this master."""
        routes = ipvs.by_route(entry.record for entry in self._tracker.connections.established_entries)
        self._listed_at = at
        return {
            route: records
            for route, records in routes.items()
            if route.protocol == IPPROTO_TCP and route.vip in self._devices
        }

    def _count_for_drains(self, at: Micros) -> None:
        if self._recount.needs_connections(at):
            self._recount.note_connections(self._list_connections(at))
        if not self._tracker.has_uncounted_connections:
            self._recount.forget()
        if not self._tracker.is_taking_over:  # that makes the entries inactive
            records = self._recount.take_doubtful(at, self._servers.drained, is_sending=self._doubtful.has_untold)
            self._doubt(at, list(filter(self._tracker.connections.knows, records)))
            if self._recount.must_find_handshakes(at, self._servers.drained):
                with self._problems.attempt(_COUNT, "pyvrrp drain"):
                    self._write(at, ipvs_connections.read_stalled_handshakes(self._servers.drained))

    def _write(self, at: Micros, records: list[bytes]) -> None:
        """Change entries of IPVS. Raises KernelError."""
        if records:
            self._receiver, self._written_at = self._receiver or ipvs_connections.Receiver(), at
            self._receiver.add(records)

    def _doubt(self, at: Micros, records: list[bytes]) -> None:
        if self._doubtful.due_at is None:
            self._seen_by_ipvs.clear()
        self._seen_by_ipvs.update(flow_of(each) for each in records if each[0] == ipvs.IPV6 and not ipvs.has_nat(each))
        self._doubtful.add(at, (flow for flow in map(flow_of, records) if flow.destination in self._devices))

    # Dead servers

    def _look(self, at: Micros) -> None:
        servers = self._servers
        if at >= self._table_at:
            with self._problems.attempt(_READ):
                (self._table, size), self._is_table_new = _read_table(), True
                self._table_at = at + size * _PAUSE_PER_SERVER
        if self._is_table_new:
            self._note_table(at)
        if _READ in self._problems:  # nothing is reset without facts
            return
        may_find_more = not servers.is_all_well or not self._tracker.is_complete
        count = self._tracker.connections.established
        pause = max(count * _PAUSE_PER_CONNECTION, _MIN_LISTING_PAUSE)
        if self._must_list:
            pause = count * _URGENT_PAUSE_PER_CONNECTION
        if (self._must_list or may_find_more) and at - self._listed_at >= pause:
            servers.note_connections(self._list_connections(at))
            self._must_list = False
        with self._problems.attempt(_ASK):
            signs = SignsOfLife(servers.addresses)
            ages = self._without_distant(at, signs.ages)
            asked = signs.ask(first=servers.best_witnesses(ages), without=signs.ages.keys() - ages.keys())
            decisions = servers.look(at, ages, asked)
            self._doubt(at, decisions.doubtful)
            if decisions.broken:
                self._condemn(at, decisions.broken)
        if self._stale and at >= self._await_at:
            with self._problems.attempt(_AWAIT):
                self._await_servers(at)

    def _note_table(self, at: Micros) -> None:
        self._is_table_new = False
        self._must_list |= self._servers.note_table(at, self._without_withholding(self._table))
        if self._stale:
            self._stale.note_table(at, self._table)

    def _without_withholding(self, table: Table) -> Table:
        """Give the withheld servers their weights. Their open connections wait for the retries of their checks."""
        weightless, drained = self._weightless, self._servers.drained
        if weightless is None:
            return table

        def restored(servers: Mapping[Server, bool]) -> Mapping[Server, bool]:
            if all(servers.values()):
                return servers
            return {
                server: has_weight or not (server in weightless or server.address in drained)
                for server, has_weight in servers.items()
            }

        return {service: restored(servers) for service, servers in table.items()}

    def _without_distant(self, at: Micros, ages: dict[bytes, float]) -> dict[bytes, float]:
        """A server in an IPsec tunnel can have a route without a gateway, but it answers no ARP request."""
        self._neighbors &= self._servers.addresses
        self._neighbors.update(address for address, age in ages.items() if age < math.inf)
        return {address: age for address, age in ages.items() if not self._is_distant(at, address)}

    def _is_distant(self, at: Micros, address: bytes) -> bool:
        if address in self._neighbors:
            return False
        if self._policies is None or at > self._policies_at:
            self._policies = Policies()
            self._policies_at = at + self._policies.count * _PAUSE_PER_POLICY
        return self._policies.covers(address)

    def _condemn(self, at: Micros, broken: dict[ipvs.Route, Standing]) -> None:
        """The table and the policies may be old. A server that has returned to the table gets new connections."""
        (self._table, _), routes = _read_table(), self._list_connections(at)
        self._note_table(at)
        self._must_list, self._policies = True, None
        for route, standing in broken.items():
            is_proven = standing is Standing.REMOVED or not self._is_distant(at, route.server)
            if is_proven and self._servers.standing(route) is standing:
                protocol = "ARP" if len(route.server) == 4 else "neighbor discovery"
                reason = "it has left the pool" if standing is Standing.REMOVED else f"it does not answer {protocol}"
                cause = _name_of(Server(route.server, route.server_port)), reason
                self._condemned.extend((record, cause) for record in routes.get(route, ()))

    def _refuse(self, at: Micros) -> None:
        """Replace the next entries, so that this kernel gets the packets of their clients, and resets them."""
        if not self._condemned:
            if at - self._written_at >= _RECEIVER_TIME:
                self._close_receiver()
            return
        connections = self._tracker.connections
        batch = (self._condemned.popleft() for _ in range(min(len(self._condemned), _REFUSALS_AT_ONCE)))
        # A client may have connected to another server from the same port meanwhile.
        causes = {
            record: cause
            for record, cause in batch
            if record in connections and ipvs.virtual_address(record) in self._devices
        }
        with self._problems.attempt(_REFUSE):
            self._write_refusals(at, list(map(flow_of, causes)))
            for record, cause in causes.items():
                connections.end(record)
                self._untold[flow_of(record)] = cause
            self._broken.add(at + _REFUSAL_TIME, map(flow_of, causes))
            self._keep_stale(at, list(causes))
        if _REFUSE in self._problems:  # the next verdict tries again
            self._condemned.clear()

    def _write_refusals(self, at: Micros, flows: list[FourTuple]) -> None:
        """The datagram with the records needs an entry in conntrack. Raises KernelError."""
        records = [ipvs.refusing(*flow) for flow in flows]
        try:
            self._write(at, records)
        except KernelError as error:
            if error.errno != TABLE_IS_FULL:
                raise
            self._sender.make_room(flows)
            self._write(at, records)

    def _close_receiver(self) -> None:
        if self._receiver is not None:
            self._receiver.close()
            self._receiver = None

    # Servers that return

    def _keep_stale(self, at: Micros, records: list[bytes]) -> None:
        if not self._stale:
            self._has_forgotten, self._is_table_new = False, True
        if self._stale.add(at, records) and not self._has_forgotten:
            self._has_forgotten = True
            text = f"remembers only the last {LIMIT:,} broken connections. A real server that returns keeps the others"
            self._supervisor.event(Level.WARNING, f"reset_broken_connections {text}")

    def _await_servers(self, at: Micros) -> None:
        awaited = self._stale.awaited(at)
        self._await_at = at + _AWAIT_INTERVAL + len(awaited) * _PAUSE_PER_AWAITED
        if awaited:
            signs = SignsOfLife(awaited)
            ages = signs.ages
            distant = {address for address, age in ages.items() if age == math.inf and self._is_distant(at, address)}
            self._stale.note_answers(at, {address: age for address, age in ages.items() if address not in distant})
            signs.ask(without=distant)

    def _tell_servers(self, at: Micros) -> None:
        work = self._stale.take_work(at)
        if work.records:
            with self._problems.attempt(_RESTORE):
                self._sender.release(work.refused)
                self._write(at, work.records)
        if work.acks or work.syns:
            with self._problems.attempt(_TELL):
                send_probes(work.acks, self._devices, has_syn=False, is_balanced=True)
                send_probes(work.syns, self._devices, is_balanced=True)
        if _RESTORE not in self._problems and _TELL not in self._problems:
            for server, count in work.told.items():
                self._supervisor.event(Level.INFO, describe_probes(_name_of(server), count))

    # The tickles

    def _tickle_broken(self, at: Micros) -> None:
        known, restored = _KnownFlows(self._tracker), self._stale.being_told
        due = (tickle for tickle in self._broken.take_batch(at) if tickle.connection not in restored)
        if tickles := [tickle for tickle in due if tickle.connection not in known]:
            errors = self._sender.send(at, tickles, self._devices)
            self._broken.retry(at, stopped_by_full_table(tickles, errors))
            sent = (tickle.connection for tickle in tickles if tickle.connection not in errors)
            self._newly_told.update(self._untold.pop(flow) for flow in sent if flow in self._untold)
            self._note_errors(_SEND, errors, "reset_broken_connections")
        if not self._condemned and not self._broken.has_untold:
            for (address, reason), count in self._newly_told.items():
                told = ResetServer(address=address, reason=reason, connections=count, at=at)
                self._supervisor.event(Level.INFO, told.text)
                self._told = [*self._told, told][-_MAX_NAMED:]
            self._newly_told, self._untold = Counter(), {}

    def _tickle_doubtful(self, at: Micros) -> None:
        """These connections may work. A plain ACK would create an entry in conntrack that lacks the real server.

        But a SYN that IPVS sees would put its entry into SYN_SENT, which has a short timeout, and which no FIN ends.
        """
        due = (tickle for tickle in self._doubtful.take_batch(at) if tickle.has_syn)
        if tickles := [tickle._replace(has_syn=tickle.connection not in self._seen_by_ipvs) for tickle in due]:
            errors = send_tickles(tickles, self._devices)
            self._doubtful.retry(at, stopped_by_full_table(tickles, errors))
            self._note_errors(_PROBE, errors, "this director")

    def _note_errors(self, operation: str, errors: dict[FourTuple, KernelError], subject: str) -> None:
        """With EADDRNOTAVAIL, the VIP has just moved on."""
        if error := next((error for error in errors.values() if error.errno != errno.EADDRNOTAVAIL), None):
            self._problems.fail(operation, error, subject)

    def _report_state(self, at: Micros) -> None:
        self._told = [told for told in self._told if at - told.at < NEWS_TIME]
        uncounted = tuple(str(ip_address(address)) for address in sorted(self._recount.uncounted))
        self._publish(PoolState(told=tuple(self._told), uncounted=uncounted, problem=self._problems.describe(at)))

    def _publish(self, state: PoolState) -> None:
        if state != self._state:
            self._state = state
            send(POOL_STATE, to_json_text(state))


class _KnownFlows:
    """The connections that IPVS balances now. A client that was reset can return from the same port."""

    def __init__(self, tracker: IpvsTracker) -> None:
        self._connections = tracker.connections

    def __contains__(self, flow: object) -> bool:
        return isinstance(flow, FourTuple) and self._connections.knows(ipvs.refusing(*flow))


def _name_of(server: Server) -> str:
    return str(Endpoint(ip_address(server.address), server.port))


def _server_named(name: str) -> Server:
    endpoint = Endpoint.parse(name)
    return Server(endpoint.address.packed, endpoint.port)


def _read_table() -> tuple[Table, int]:
    """Return the TCP pools, and the number of all entries that were read. Raises KernelError."""
    if not ipvs_connections.is_loaded():
        return {}, 0
    table: dict[Service, dict[Server, bool]] = {}
    size = 0
    with closing(LinuxIpvs()) as kernel:
        for key, (_, servers) in kernel.table().items():
            size += 1 + len(servers)
            if key.endpoint is None:
                service = Service(mark=key.fwmark)
            elif key.protocol == IPPROTO_TCP:
                service = Service(key.endpoint.address.packed, key.endpoint.port)
            else:
                continue
            weights = {Server(real.address.packed, real.port): entry.weight > 0 for real, entry in servers.items()}
            table.setdefault(service, {}).update(weights)  # a mark can have a service for each IP version
    return table, size

"""Sends the connections of a MASTER to the other directors."""

from __future__ import annotations

import asyncio
import socket
from collections.abc import Mapping
from contextlib import suppress
from ipaddress import ip_address
from struct import Struct
from time import monotonic, process_time
from typing import Final, NamedTuple

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, KernelFault, reason_of
from pyvrrp.extensions.connection_copies.feed import Feed
from pyvrrp.extensions.connection_copies.ipvs_stream import Stream
from pyvrrp.extensions.connection_copies.ipvs_tracker import IpvsTracker
from pyvrrp.extensions.connection_copies.moving import COPY_TIMEOUT_SECONDS, MAX_CONNECTIONS, STAYS, OwnAddresses
from pyvrrp.extensions.connection_copies.open_connections import OpenConnections
from pyvrrp.extensions.link.director_link import HANDSHAKE_TIMEOUT_SECONDS, UNREAD, DirectorLink, RefusedError
from pyvrrp.extensions.link.helper_settings import HelperSettings
from pyvrrp.extensions.link.link_sockets import has_lost_device, listen
from pyvrrp.extensions.link.messages import MAX_DIRECTORS, Messages
from pyvrrp.extensions.link.supervisor_reports import SupervisorReports
from pyvrrp.kernel.lvs.ipvs_connections import ConnectionTable
from pyvrrp.kernel.netfilter import conntrack
from pyvrrp.kernel.saved_settings import SYNC, SavedSettings
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.observe.status import ConnectionsSnapshot
from pyvrrp.runtime.helper_process import start_task
from pyvrrp.time_units import SECOND, Instant
from pyvrrp.wire.connections import decode, encode, is_balanced, key

_POLL_MIN_SECONDS: Final = 1.0
"""Seconds between polls of conntrack. With many connections the interval grows."""
_POLL_MAX_SECONDS: Final = 20.0
_CPU_SHARE: Final = 0.01
"""Share of one CPU for comparing connections with the last poll."""
_BURST_CPU_SHARE: Final = 0.1
"""Share of one CPU for all work, while many connections are new."""
_HEARTBEAT_SECONDS: Final = 1.0
"""Seconds between frames to a waiting director. Others that connect meanwhile wait for the next one."""
_BACKLOG_INTERVAL_SECONDS: Final = 0.2
"""Seconds between the parts of a long first list."""
_SLICE_SECONDS: Final = 0.05
"""How long a poll works without a pause. A message needs several turns of the event loop."""
_MAX_LINKS_PER_ADDRESS: Final = 2
"""Maximum number of connections from one address. One can be of a director that has lost its power."""
_MAX_HANDSHAKES: Final = 16
"""Maximum number of concurrent handshakes. The oldest one ends if there are more."""
_DRAIN_SECONDS: Final = 0.5
"""Seconds for sending the last changes at a stop."""
_MAX_WARNINGS: Final = 20
"""Maximum number of different warnings."""
_LOG_INTERVAL_SECONDS: Final = 600.0
"""Rate limit for the log: seconds between lines about a director that keeps reconnecting."""
_TCP_TIMEOUT: Final = "net/netfilter/nf_conntrack_tcp_timeout_established"
_USUAL_TCP_TIMEOUT: Final = 432_000
"""Its default, because some containers do not have this setting."""
_OPEN_TCP: Final = conntrack.TCP, conntrack.OPEN
_GRE_TIMEOUT_SECONDS: Final = 86_400
"""Seconds that a copied GRE connection remains. Its packets do not change that."""
_SETTLE_SECONDS: Final = 30.0
"""Seconds after a takeover in which scripts can add the addresses that the configuration does not name."""
_RETRY_SECONDS: Final = 1.0
_OVERFLOW: Final = f"only {MAX_CONNECTIONS:,} are copied, because more exist; use conntrackd for so many"


class _Seen(NamedTuple):
    """A connection at the last poll."""

    record: bytes
    """Empty: it is not copied."""
    lasting: Struct | None = None
    """Extracts the attributes that packets do not change."""
    content: int = 0
    """The hash of that."""

    def is_same(self, body: bytes) -> bool:
        lasting = self.lasting
        return lasting is not None and lasting.size == len(body) and hash(lasting.unpack(body)) == self.content


def create_tracker(saved: SavedSettings, copies: Mapping[bytes, bytes] | None = None) -> IpvsTracker:
    balanced = None if copies is None else list(filter(is_balanced, copies.values()))
    return IpvsTracker(ConnectionTable(), lambda: Stream(saved), monotonic(), balanced)


class Master:
    """The connections of this director, and the directors that copy them."""

    was_master = True

    def __init__(
        self,
        settings: HelperSettings,
        table: conntrack.Conntrack,
        tell: SupervisorReports,
        messages: Messages | None = None,
        copies: Mapping[bytes, bytes] | None = None,
        tracker: IpvsTracker | None = None,
    ) -> None:
        """`copies`: until now, another director was MASTER, and this one has copied these records. The caller can
        pass its own `tracker`, and use it again after a reload."""
        self._owns_tracker = tracker is None and settings.is_balancer
        self._tracker = create_tracker(SavedSettings(suffix=SYNC)) if self._owns_tracker else tracker
        self._balanced = OpenConnections() if self._tracker is None else self._tracker.connections
        self._settings = settings
        self._table = table
        self._supervisor = tell
        self._messages = messages
        self._known: dict[bytes, _Seen] = {}
        """The conntrack entries of forwarded connections, by their names in the kernel."""
        self._own: OwnAddresses | None = None
        self._directors: dict[DirectorLink, Feed] = {}
        """Links to directors that get the changes."""
        self._arrived: list[DirectorLink] = []
        """Links to directors that have none yet."""
        self._serving: set[asyncio.Task[None]] = set()
        """One task for each link."""
        self._handshakes: dict[DirectorLink, None] = {}
        """Handshakes in progress, the oldest first."""
        self._count = 0
        """Number of copied conntrack entries."""
        self._is_full = False
        self._denial = ""
        """Why the last poll was not allowed to read conntrack."""
        self._at: Instant | None = None
        """Time of the last poll."""
        self._compared = 0.0
        """The CPU time after that poll had found the new connections."""
        self._pause_at = 0.0
        """When the running poll must let other tasks run."""
        self._sent_at = 0.0
        """When the last heartbeat was sent."""
        self._warned: set[str] = set()
        self._named: dict[str, float] = {}
        """When the log has named a director."""
        self._must_renew = copies is not None
        self._copied = {name: record for name, record in (copies or {}).items() if not is_balanced(record)}
        """The connections of the former master, until it is clear which of its addresses this director has."""
        self._settled = monotonic() + _SETTLE_SECONDS
        self._work = start_task(self._run())
        self._tracking = (
            None if self._tracker is None else start_task(self._tracker.run(monotonic, self._send_balanced))
        )

    async def stop(self, *, taken_over: bool) -> dict[bytes, bytes]:
        """Send the last changes, and close the links. Returns the records of the connections by their keys."""
        await self.send_last_changes()
        for link in (*self._directors, *self._arrived):
            link.close()
        return {key(record): record for record in (*self._tracked(), *(entry.record for entry in self._balanced))}

    async def send_last_changes(self) -> None:
        """From then on, the links carry only messages. A second call does nothing."""
        if self._work.done():
            return
        self._work.cancel()
        if self._tracking is not None:
            self._tracking.cancel()
        await asyncio.wait({self._work})
        for link in self._handshakes:
            link.abort()
        await asyncio.gather(self._flush_balanced(), self._flush_tracked())
        self._sync_new_directors()
        for feed in self._directors.values():
            while feed.backlog:
                feed.send_backlog()
        self._send_heartbeat()
        if self._directors:
            await asyncio.wait([asyncio.create_task(link.drain()) for link in self._directors], timeout=_DRAIN_SECONDS)

    async def _flush_balanced(self) -> None:
        if self._tracker is not None:
            await self._tracker.flush(monotonic, self._send_balanced)
            if self._owns_tracker:
                self._tracker.close()

    async def _flush_tracked(self) -> None:
        with suppress(KernelError):
            self._send(*await self._poll())

    async def _run(self) -> None:
        """Send the connections to all directors that ask for them."""
        while True:
            try:
                if self._must_renew:
                    self._must_renew = False
                    with suppress(KernelError):  # reported later
                        self._renew()
                listener = listen(self._settings)
                server = await asyncio.start_server(self._connected, sock=listener, start_serving=False)
                try:
                    await server.start_serving()  # the task can be canceled here
                    await self._send_all(listener)
                finally:
                    server.close()  # without a wait for the other directors, which get the last changes later
            except (OSError, KernelError) as error:
                self._warn(f"cannot be sent to other directors: {reason_of(error)}")
                self._report_state(reason_of(error))
            await asyncio.sleep(_RETRY_SECONDS)

    async def _send_all(self, listener: socket.socket) -> None:
        """Poll conntrack, and send the changes, until a new listener is needed. One poll serves all directors."""
        due = 0.0
        while not has_lost_device(listener):
            if monotonic() >= due and (self._directors or self._arrived or self._copied):
                began, self._at = process_time(), round(monotonic() * SECOND)
                self._send(*await self._poll())
                delay = max((self._compared - began) / _CPU_SHARE, (process_time() - began) / _BURST_CPU_SHARE)
                due = monotonic() + min(max(delay, _POLL_MIN_SECONDS), _POLL_MAX_SECONDS)
            self._sync_new_directors()
            self._send_heartbeat()
            self._report_state("; ".join(self._check_problems()))
            await self._send_backlogs(until=monotonic() + _HEARTBEAT_SECONDS)

    async def _send_backlogs(self, until: float) -> None:
        while monotonic() < until and any(feed.backlog for feed in self._directors.values()):
            await asyncio.sleep(_BACKLOG_INTERVAL_SECONDS)
            for link, feed in self._directors.items():
                if not link.unread:
                    feed.send_backlog()
        await asyncio.sleep(until - monotonic())

    def _check_problems(self) -> list[str]:
        """Return what is not copied, and log what needs an operator."""
        problems = [_OVERFLOW] if self._is_full else []
        if self._denial:
            problems.append(self._denial)
        if self._tracker is not None:
            problems += self._tracker.warnings
        for problem in problems:
            self._warn(problem)
        if self._tracker is not None:
            problems += self._tracker.remarks(monotonic())
        if self._messages is not None:
            refusing = [link.peer for link in self._directors if link in self._messages.refusing]
            problems += [f"the kernel of {peer} refuses copies, and the log there says why" for peer in refusing]
        return problems if self._directors else []

    def _report_state(self, problem: str = "") -> None:
        unsent = max((len(feed.backlog) for feed in self._directors.values()), default=0)
        state = ConnectionsSnapshot(
            instance=self._settings.instance,
            copied=self._count + max(len(self._balanced) - unsent, 0),
            sent=True,
            directors=tuple(link.peer for link in self._directors),
            at=self._at,
            problem=problem,
        )
        self._supervisor.state(state)

    def _sync_new_directors(self) -> None:
        """Start to send all connections to the directors that have connected since the last time."""
        arrived, self._arrived = self._arrived, []
        for link in arrived:
            self._directors[link] = feed = Feed(link, self._tracked(), self._balanced)
            feed.send_backlog()

    def _send(self, ended: list[bytes], present: list[bytes]) -> None:
        for link, feed in self._directors.items():
            feed.send(ended, present)
            if link.unread > UNREAD:
                self._warn(f"{link.peer} does not receive them fast enough")
                link.abort()

    def _send_balanced(self) -> None:
        self._send(*self._balanced.take_changes())

    def _send_heartbeat(self) -> None:
        self._sent_at, tracker = monotonic(), self._tracker
        for feed in self._directors.values():
            feed.send_heartbeat(is_complete=tracker is None or tracker.is_complete)

    def _tracked(self) -> list[bytes]:
        return [entry.record for entry in self._known.values() if entry.record]

    # Conntrack

    async def _poll(self) -> tuple[list[bytes], list[bytes]]:
        """Read the table of the kernel. Returns the records that have ended, and those that are new or have changed."""
        self._pause_at = monotonic() + _SLICE_SECONDS
        own = OwnAddresses.read(self._settings)
        has_moved = own != self._own
        if has_moved:
            self._own = own
            self._known = {name: entry._replace(lasting=None) for name, entry in self._known.items()}
        if self._copied and (has_moved or monotonic() >= self._settled):
            self._settle(own)
        before = self._known
        known, new = await self._forwarded(own)
        self._compared = process_time()
        count = sum(1 for entry in known.values() if entry.record)
        new.sort(key=lambda entry: entry[0] not in before)  # for the limit, known ones are the first
        present: dict[bytes, bytes] = {}
        ended = []
        self._is_full = False
        for name, body in new:
            if monotonic() >= self._pause_at:
                await self._pause()
            seen, old = self._see(body, own), before.get(name)
            if seen.record and count == MAX_CONNECTIONS:  # the next poll retries it
                self._is_full = True
                self._warn(_OVERFLOW)
                break
            known[name] = seen
            count += bool(seen.record)
            if seen.record and (old is None or seen.record != old.record):
                present[key(seen.record)] = seen.record
            elif old is not None and old.record and not seen.record:
                ended.append(old.record)
        ended += [before[name].record for name in before.keys() - known.keys()]
        self._known, self._count = known, count
        return [record for record in ended if record and key(record) not in present], list(present.values())

    async def _pause(self) -> None:
        """Interrupt a long poll to send a heartbeat, answer the supervisor, and pass on the messages of drains."""
        if monotonic() >= self._sent_at + _HEARTBEAT_SECONDS:
            self._send_heartbeat()
        await asyncio.sleep(0)
        self._pause_at = monotonic() + _SLICE_SECONDS

    async def _forwarded(self, own: OwnAddresses) -> tuple[dict[bytes, _Seen], list[tuple[bytes, bytes]]]:
        """List the forwarded connections by their names: the unchanged ones, and the bodies of the others.

        Local connections are never copied, so they need no memory. A busy machine needs seconds to list a large table.
        """
        unchanged: dict[bytes, _Seen] = {}
        others: list[tuple[bytes, bytes]] = []
        try:
            for part in self._table.read_in_parts():
                for body in part:
                    name = conntrack.name(body)
                    seen = self._known.get(name)
                    if seen is not None and seen.is_same(body):
                        unchanged[name] = seen
                        continue
                    _, there, back = conntrack.directions(body)
                    if not own.is_local(there, back):
                        others.append((name, body))
                if monotonic() >= self._pause_at:
                    await self._pause()
        except KernelError as error:  # IPVS does not need it
            if error.fault is KernelFault.DENIED:
                self._denial = str(error)
            else:
                self._warn(f"{error}; load it with `modprobe nf_conntrack_netlink` (in a container: on the host)")
            return {}, []
        self._denial = ""
        return unchanged, others

    def _see(self, body: bytes, own: OwnAddresses) -> _Seen:
        lasting = conntrack.lasting(body)
        return _Seen(self._record(body, own), lasting, hash(lasting.unpack(body)))

    def _record(self, body: bytes, own: OwnAddresses) -> bytes:
        """The record of a forwarded connection; empty if it cannot continue on another director."""
        connection = conntrack.parse(body)
        if connection is None:
            return b""
        if (address := own.bind(connection)) is None:
            return encode(connection)
        if address == connection.back.destination:
            text = f"those with the address {ip_address(address)} continue only if the other director gets it, too"
            self._warn(f"{text}: use a virtual address (snat instead of masquerade), or move it with a notify script")
        return encode(connection) + STAYS

    # After a takeover

    def _renew(self) -> None:
        """The connections were copies, which end soon. Give them the time that this kernel gives to others."""
        seconds = int(LinuxSysctls().read(_TCP_TIMEOUT) or _USUAL_TCP_TIMEOUT)
        bodies = [body for body in self._table.read() if conntrack.remaining(body) <= COPY_TIMEOUT_SECONDS]
        copied = [connection for connection in map(conntrack.parse, bodies) if connection is not None]
        self._table.keep(
            [connection for connection in copied if (connection.protocol, connection.state) == _OPEN_TCP], seconds
        )
        fixed = map(conntrack.parse, filter(conntrack.is_fixed, bodies))
        self._table.replace([connection for connection in fixed if connection is not None], _GRE_TIMEOUT_SECONDS)

    def _settle(self, own: OwnAddresses) -> None:
        """Remove copies that cannot continue here, now that this director has the addresses of the former master."""
        connections = {name: decode(record) for name, record in self._copied.items()}
        # Only a forged copy belongs to a program of this machine. The firewall would let its packets pass.
        ending = [name for name, connection in connections.items() if own.end(connection)]
        if monotonic() >= self._settled:
            lost = [
                name for name, record in self._copied.items() if record.endswith(STAYS) and own.lack(connections[name])
            ]
            if lost:
                fix = "let the firewall use a virtual address: snat instead of masquerade"
                self._warn(f"{len(lost):,} have ended, because their address has stayed with the former master; {fix}")
            ending += lost
            self._copied = {}
        self._table.remove([connections[name] for name in ending])

    # The other directors

    def _connected(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve another director. Python 3.11 and 3.12 log a traceback if a task of `start_server` is cancelled."""
        if self._work.done():  # it connected during the stop
            writer.transport.abort()
            return
        task = asyncio.create_task(self._serve(DirectorLink(reader, writer, self._messages)))
        self._serving.add(task)
        task.add_done_callback(self._serving.discard)

    async def _serve(self, link: DirectorLink) -> None:
        self._handshakes[link] = None
        try:
            if self._settings.peers and link.peer not in self._settings.peers:
                raise RefusedError("it is not in unicast_peer")
            if len(self._handshakes) > _MAX_HANDSHAKES:
                next(iter(self._handshakes)).abort()
            async with asyncio.timeout(HANDSHAKE_TIMEOUT_SECONDS):
                await link.admit(self._settings.keys)
            self._admit(link)
            await link.receive()  # until it closes the connection
            raise RefusedError("it has sent connections, which only a master does")
        except RefusedError as error:
            self._warn(f"refused to {link.peer}: {error}", limit=_MAX_WARNINGS // 2)  # others can cause them
        except (OSError, EOFError, TimeoutError):  # it is gone
            pass
        finally:
            self._handshakes.pop(link, None)
            self._directors.pop(link, None)
            self._arrived = [arrived for arrived in self._arrived if arrived is not link]
            link.abort()

    def _admit(self, link: DirectorLink) -> None:
        """Let another director copy the connections. Raises RefusedError if there are too many."""
        del self._handshakes[link]
        others = [link.peer for link in (*self._directors, *self._arrived)]
        if len(others) >= MAX_DIRECTORS or others.count(link.peer) >= _MAX_LINKS_PER_ADDRESS:
            raise RefusedError(f"{len(others)} others have connected already")
        if link.was_master:
            with suppress(KernelError):  # reported later
                self._table.accept_any_sequence()
        self._arrived.append(link)
        now = monotonic()
        self._named = {peer: at for peer, at in self._named.items() if now - at < _LOG_INTERVAL_SECONDS}
        if link.peer not in self._named and len(self._named) < _MAX_WARNINGS:
            self._named[link.peer] = now
            self._supervisor.event(Level.INFO, f"copied to {link.peer}")

    def _warn(self, text: str, limit: int = _MAX_WARNINGS) -> None:
        """Log a problem, but only once, and only if the log has fewer than `limit`."""
        if text not in self._warned and len(self._warned) < limit:
            self._warned.add(text)
            self._supervisor.event(Level.WARNING, text)

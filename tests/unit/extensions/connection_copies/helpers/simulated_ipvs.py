"""A simulated IPVS for `IpvsTracker`: its table, its sync daemon, the clock and the CPU time."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterable
from functools import cache
from types import SimpleNamespace

import pytest

from pyvrrp.extensions.connection_copies import ipvs_polls
from pyvrrp.extensions.connection_copies.ipvs_tracker import IpvsTracker
from pyvrrp.kernel.lvs.ipvs_connections import Counters
from pyvrrp.wire import ipvs_connections as ipvs

PAGE_ROWS = 50
IPV4, IPV6 = "", "fd00:0000:0000:0000:0000:0000:"
ACTIVE = {b"ESTABLISHED", b"SYN_RECV"}
REPORTED = {"UDP": 0, "ESTABLISHED": 1, "FIN_WAIT": 4, "TIME_WAIT": 5, "CLOSE": 6, "CLOSE_WAIT": 7}
"""The states that the sync daemon reports, with their numbers."""
MIN_REPORTED_TIMEOUT = 10


def row(
    client: int,
    state: str = "ESTABLISHED",
    *,
    server: int = 21,
    port: int = 1024,
    prefix: str = IPV4,
    timeout: int = 900,
) -> bytes:
    """A row of /proc/net/ip_vs_conn. With port 0, it is a persistence template."""
    protocol = "UDP" if state == "UDP" else "TCP"
    addresses = f"{prefix}{client:08X} {port:04X} {prefix}C000020A 0050 {prefix}C00002{server:02X} 0050"
    return f"{protocol} {addresses} {state} {timeout}".encode()


def record(client: int, state: str = "ESTABLISHED", **options) -> bytes:
    return ipvs.read_row(row(client, state, **options).split(), {})[0]


def mark_template(server: int = 21, prefix: str = IPV4) -> bytes:
    """The template of client 1 for the firewall mark 7. It has no ports."""
    fields = row(1, port=0, server=server, prefix=prefix).replace(b" 0050", b" 0000").split()
    fields[0] = b"IP"
    fields[3] = b"00000007".ljust(32 if prefix else 8, b"0")
    return ipvs.encode(fields, {})


@cache
def _describe(line: bytes) -> tuple[int, bytes | None]:
    """Return the server of a row, and its state. A template has no state."""
    fields = line.split()
    return int(fields[5][-2:], 16), None if fields[2] == b"0000" else fields[7]


class BackupTable:
    """The table of a kernel that receives copies."""

    def __init__(self) -> None:
        self._entries: dict[bytes, tuple[bytes, float]] = {}

    def add(self, records: Iterable[bytes], now: float) -> None:
        for new in records:
            old, expires_at = self._entries.get(ipvs.flow(new), (new, now))
            kept = new
            if expires_at > now and not ipvs.has_same_server(old, new):
                if ipvs.is_template(new):
                    kept = old  # only its timer changes
                elif new == ipvs.inactive(new):
                    continue
            elif expires_at > now:
                kept = ipvs.with_mark(new, ipvs.mark(old))  # an entry keeps its first mark
            self._entries[ipvs.flow(new)] = kept, now + ipvs.timeout(new) * 9 / 8  # a timer can be late

    def records(self, now: float) -> list[bytes]:
        return [copy for copy, expires_at in self._entries.values() if expires_at > now]

    def count_bound(self, mark: int, server_port: int, now: float) -> int:
        """Count the entries that find their server in the pool of this mark."""
        marked = [copy for copy in self.records(now) if ipvs.mark(copy) == mark]
        return sum(server_port in (0, ipvs.destination(copy)[2]) for copy in marked)


class Kernel:
    """The kernel of a master. A row stays until the test deletes it."""

    def __init__(self, monkeypatch: pytest.MonkeyPatch) -> None:
        self.now = self.cpu = 0.0
        self.page_seconds = 0.001
        self.rows: dict[int, bytes] = {}
        self.removed: set[int] = set()
        """The real servers that have left the pool."""
        self.skipped: set[int] = set()
        """The next listing misses these clients."""
        self.is_hashed = False
        """Whether a listing has the order of a hash, with new rows too. Otherwise the newest rows come last."""
        self.churns = False
        """Whether entries expire all the time."""
        self.bucket_count = 4096
        self.resizes = 0
        """A resize ends this many listings before their first row."""
        self.expire_nodest = "0"
        self.stream: SimpleNamespace | None = None
        self.stream_error: Exception | None = None
        self.is_silent = False
        """Whether a firewall drops the reports."""
        self.starts: list[float] = []
        """When the stream was started."""
        self._counted: dict[int, bytes] = {}
        self._counts = Counter[tuple[int, bytes | None]]()
        self._datagrams: list[bytes] = []
        self.copies: set[bytes] = set()
        """What a backup has, after it has applied all changes."""
        self.longest_step = 0.0
        monkeypatch.setattr(ipvs_polls, "_LARGE_ROWS", 100)
        self.start_tracker()

    def start_tracker(self, copies: list[bytes] | None = None) -> None:
        table = SimpleNamespace(
            counters=self.counters,
            scheduled=lambda: len(self.rows),
            services=ipvs.Services,
            take_over=lambda _: iter([True] if self.rows else []),
            buckets=lambda: self.bucket_count,
            cpu_seconds=lambda: self.cpu,
            open=lambda: _Reader(self),
            expires_without_server=lambda: self.expire_nodest == "1",
            destinations=self.destinations,
        )
        self.tracker = IpvsTracker(table, self._start_stream, self.now, copies)

    def destinations(self) -> set[tuple]:
        servers = {21, 22} - self.removed
        return {ipvs.destination(record(1, server=server, prefix=ip)) for server in servers for ip in (IPV4, IPV6)}

    def set(self, client: int, state: str = "ESTABLISHED", *, is_reported: bool = True, **options) -> None:
        """A packet puts a connection into this state. For a packet of the server, `is_reported` must be False."""
        self.rows[client] = row(client, state, **options)
        number = 0 if options.get("port") == 0 else REPORTED.get(state)
        if number is None or (number <= 1 and options.get("timeout", 900) < MIN_REPORTED_TIMEOUT):
            return
        if is_reported and self.stream is not None and self.stream.has_source and not self.is_silent:
            report = bytearray(record(client, state, **options))
            report[10] = number
            self._datagrams.append(ipvs.message([bytes(report)]))

    def remove_server(self, server: int = 21) -> None:
        """Its entries are no longer counted. With expire_nodest_conn, they end without a report."""
        self.removed.add(server)
        if self.expire_nodest == "1":
            self.rows = {client: line for client, line in self.rows.items() if _describe(line)[0] != server}

    def fill(self, *, is_slow: bool = False) -> None:
        """Make the table large. A slow one takes 4 s of CPU time to list."""
        for client in range(1000, 3000 if is_slow else 1200):
            self.set(client, "FIN_WAIT", is_reported=False)
        self.page_seconds = 0.1 if is_slow else 0.001

    def run(self, seconds: float) -> None:
        end = self.now + seconds
        while self.now < end:
            began = self.now
            due_at = self.tracker.step(self.now)
            self.longest_step = max(self.longest_step, self.now - began)
            self.now = max(self.now, due_at) + 0.0001
            self.apply_changes()

    def apply_changes(self) -> None:
        ended, present = self.tracker.connections.take_changes()
        keys = set(map(ipvs.key, ended))
        self.copies = {copy for copy in self.copies if ipvs.key(copy) not in keys} | set(present)

    def counters(self) -> Counters:
        if self._counted != self.rows:
            self._counted, self._counts = dict(self.rows), Counter(map(_describe, self.rows.values()))
        states = Counter[bytes]()
        for (server, state), count in self._counts.items():
            if state is not None and server not in self.removed:
                states[state] += count
        entries = states.total() - self.churns * (int(self.now) % 2)
        return Counters(entries=entries, active=sum(states[state] for state in ACTIVE), udp=states[b"UDP"])

    def _start_stream(self, _saved: object = None) -> SimpleNamespace:
        if self.stream_error is not None:
            raise self.stream_error
        self.starts.append(self.now)
        self._datagrams = []
        self.stream = SimpleNamespace(
            read=self._read,
            is_full=bool,
            has_source=True,
            can_send=lambda: self.stream.has_source,
            close=lambda: setattr(self, "stream", None),
        )
        return self.stream

    def _read(self, limit: int) -> list[bytes]:
        first, self._datagrams = self._datagrams[:limit], self._datagrams[limit:]
        return first


def _hash(client: int) -> int:
    return client * 40503 % 65536


class _Reader:
    def __init__(self, kernel: Kernel) -> None:
        self._kernel = kernel
        self._clients = [client for client in kernel.rows if client not in kernel.skipped]
        self._position = -1
        self.has_ended, kernel.skipped = False, set()

    def read(self, _seconds: float) -> list[bytes]:
        kernel = self._kernel
        kernel.now += kernel.page_seconds
        kernel.cpu += kernel.page_seconds
        if kernel.is_hashed:
            self._clients = sorted((client for client in kernel.rows if _hash(client) > self._position), key=_hash)
        if kernel.resizes:
            kernel.resizes, kernel.bucket_count, self._clients = kernel.resizes - 1, 2 * kernel.bucket_count, []
        page, self._clients = self._clients[:PAGE_ROWS], self._clients[PAGE_ROWS:]
        self._position = max(map(_hash, page), default=0)
        self.has_ended = not self._clients
        return [kernel.rows[client] for client in page if client in kernel.rows]

    def close(self) -> None:
        self.has_ended = True

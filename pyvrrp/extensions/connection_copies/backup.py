"""Copies the connections of the MASTER into the kernel of another director."""

from __future__ import annotations

import asyncio
import os
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager, suppress
from errno import EACCES, EHOSTUNREACH, ENOMEM
from itertools import filterfalse, islice
from time import monotonic, process_time
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, KernelFault, WireError, reason_of
from pyvrrp.extensions.connection_copies.binding import Binder
from pyvrrp.extensions.connection_copies.held_vips import HeldVips
from pyvrrp.extensions.connection_copies.moving import (
    COPY_TIMEOUT_SECONDS,
    MAX_CONNECTIONS,
    MAX_IPVS_CONNECTIONS,
    OwnAddresses,
)
from pyvrrp.extensions.connection_copies.templates import Templates
from pyvrrp.extensions.link.director_link import HANDSHAKE_TIMEOUT_SECONDS, PORT, UNREAD, RefusedError
from pyvrrp.extensions.link.helper_settings import BindingPool, HelperSettings
from pyvrrp.extensions.link.link_sockets import connect
from pyvrrp.extensions.link.messages import Messages
from pyvrrp.extensions.link.supervisor_reports import SupervisorReports
from pyvrrp.kernel.lvs import ipvs_connections
from pyvrrp.kernel.netfilter.conntrack import Conntrack
from pyvrrp.observe.status import ConnectionsSnapshot
from pyvrrp.runtime.helper_process import start_task
from pyvrrp.time_units import SECOND, Instant
from pyvrrp.wire import ipvs_connections as ipvs
from pyvrrp.wire.connections import Connection, Kind, decode, is_balanced, key, records

_RETRY_SECONDS: Final = 1.0
_LASTING: Final = 5
"""Number of failed attempts until this is logged. A master that has just started does not answer yet."""
_FRAME_TIMEOUT_SECONDS: Final = 5.0
"""Seconds without a frame, after which another director may be MASTER. The master sends one each second."""
_RENEWAL_SECONDS: Final = COPY_TIMEOUT_SECONDS / 3
"""Seconds between refreshes of the copies in the kernel."""
_DRAIN_SECONDS: Final = 1.0
"""Seconds to wait for the last changes of a former master."""
_AT_ONCE: Final = 1000
_RENEWALS_PER_HEARTBEAT: Final = 5000
"""IPVS takes this many copies in about 0.1 s. The largest list must fit into `_RENEWAL_SECONDS`."""
_COMPARE_SECONDS, _COMPARE_CPU_SHARE = 3.0, 0.01
"""The shortest interval for comparing the kernel's templates with the copies, and the share of one CPU for that."""
_KERNEL_READ_SECONDS: Final = 0.1
_PARTIAL: Final = "the master has not sent all IPVS connections yet"
_FIREWALL: Final = f"its firewall must accept TCP port {PORT}"


class Backup:
    """The copies of the master's connections."""

    def __init__(
        self,
        settings: HelperSettings,
        table: Conntrack,
        copies: dict[bytes, bytes],
        tell: SupervisorReports,
        messages: Messages | None = None,
        *,
        was_master: bool = False,
    ) -> None:
        """`copies`: the records that are in the kernel, by their keys. `was_master`: no other director knows yet that
        this one was MASTER."""
        self.was_master = was_master
        self._copies = copies
        self._balanced_count = sum(map(is_balanced, copies))
        self._templates = Templates(filter(is_balanced, copies.values()))
        self._compare_at = 0.0
        self._unconfirmed: set[bytes] = set()
        """The keys of the copies that the master has not sent on the present link."""
        self._renewals: list[bytes] = []
        """The keys of the IPVS copies that wait for their renewal, the next one last."""
        self._refused: set[bytes] = set()
        """The keys of those that the kernel has refused. `_renew` retries."""
        self._settings = settings
        self._table = table
        self._supervisor = tell
        self._messages = messages
        self._ipvs: ipvs_connections.Receiver | None = None
        self._has_taken_over = False
        self._problem = ""
        self._logged: set[str] = set()
        """Problems that were already logged."""
        self._must_balance = False
        """Whether IPVS does not have the copies yet."""
        self._failures = 0
        self._at: Instant | None = None
        """Last time when the copies were complete."""
        self._due = 0.0
        """When the copies must be refreshed in the kernel."""
        self._binder = Binder(settings.binding_pools)
        self._held = HeldVips(ipvs_connections.used_marks)
        self._has_released_vip = False
        """Whether IPVS still has its own entries for a VIP that another director has taken over."""
        self.hold(settings.held_addresses)
        self._work = start_task(self._run())

    def hold(self, vips: tuple[str, ...]) -> None:
        """Set the VIPs of the other instances that are MASTER here."""
        if self._held.update(vips):
            self._has_released_vip = True

    def use_pools(self, pools: tuple[BindingPool, ...]) -> None:
        """Follow a reload. `_compare_templates` replaces the templates that have a former port."""
        if pools != self._binder.pools:
            self._binder = Binder(pools)

    async def stop(self, *, taken_over: bool) -> dict[bytes, bytes]:
        """Stop following the master. Returns the records of the copies by their keys.

        `taken_over`: this director has become MASTER. The former one may still send its last changes.
        """
        self._has_taken_over = taken_over
        if taken_over:
            await asyncio.wait({self._work}, timeout=_DRAIN_SECONDS)
        self._work.cancel()
        await asyncio.wait({self._work})
        await self._finish_replacements()
        if self._ipvs is not None:
            self._ipvs.close()
        return {key: record for key, record in self._copies.items() if key not in self._refused}

    async def _run(self) -> None:
        """Follow the master, whichever it is."""
        master, peers = self._settings.master_address, self._settings.peers
        while not self._has_taken_over:
            candidates = self._settings.others if master is None else (master,)
            for address in candidates:
                if peers and address not in peers:  # any machine can advertise a higher priority to a unicast peer
                    continue
                try:
                    await self._follow(address)
                except (OSError, EOFError, TimeoutError, RefusedError, WireError, KernelError) as error:
                    self._fail(error)
            await self._finish_replacements()
            if master is None:
                self._problem = "no other director is master"
            self._supervisor.state(self._state(()))
            self._supervisor.ask()
            await asyncio.sleep(_RETRY_SECONDS)

    async def _finish_replacements(self) -> None:
        """Write the templates that still wait, because no heartbeat of the master will do that."""
        while self._templates.is_waiting:
            self._balance(self._templates.take_replacements(monotonic()))
            await asyncio.sleep(_KERNEL_READ_SECONDS)

    def _fail(self, error: Exception) -> None:
        """Remember why nothing is copied, and log it once if this lasts."""
        text = reason_of(error)
        if isinstance(error, EOFError):
            text = "it has closed the connection; its log says why, or it has stopped"
        elif isinstance(error, ConnectionRefusedError):
            text = f"it refuses the connection: it needs keep_connections, too, and {_FIREWALL}"
        elif isinstance(error, TimeoutError):
            text = f"it does not answer: {_FIREWALL}"
        elif isinstance(error, OSError) and error.errno:  # the text of asyncio has no reason
            text = os.strerror(error.errno)
            if error.errno in (EACCES, EHOSTUNREACH):
                text += f": {_FIREWALL}"
        self._problem = text
        self._failures += 1
        if self._failures == _LASTING and self._settings.master_address is not None:
            self._supervisor.event(Level.WARNING, f"not copied from {self._settings.master_address}: {text}")

    def _state(self, directors: tuple[str, ...], remark: str = "") -> ConnectionsSnapshot:
        return ConnectionsSnapshot(
            instance=self._settings.instance,
            copied=len(self._copies) - len(self._refused),
            sent=False,
            directors=directors,
            at=self._at,
            problem=self._problem or remark,
        )

    async def _follow(self, master: str) -> None:
        """Copy the connections of the master until it stops."""
        async with asyncio.timeout(HANDSHAKE_TIMEOUT_SECONDS):
            link = await connect(self._settings, master, self._messages)
        try:
            async with _timeout(HANDSHAKE_TIMEOUT_SECONDS):
                await link.introduce(self._settings.keys, was_master=self.was_master)
            self.was_master = False
            self._due, self._problem = 0.0, ""
            self._unconfirmed, last_heartbeat = set(self._copies), None
            # Each user of a machine in the network could have connected to become one of the known directors.
            is_trusted = self._settings.master_address is not None or bool(self._settings.peers) or link.is_known
            while True:
                async with _timeout(_FRAME_TIMEOUT_SECONDS):
                    kind, found = records(await link.receive())
                if link.unread > UNREAD:
                    raise RefusedError("it does not read the status messages of this director")
                if not is_trusted:
                    self._supervisor.state(self._state((link.peer,)))
                elif kind is Kind.PRESENT:
                    self._add(found)
                elif kind is Kind.ENDED:
                    self._remove(map(key, found))
                elif not self._has_taken_over:
                    if kind is not last_heartbeat:
                        last_heartbeat = kind
                        await self._end_list(link.peer, is_complete=kind is Kind.COMPLETE)
                    self._renew()
                    self._report_refusals()
                    if kind is Kind.COMPLETE:
                        self._at = round(monotonic() * SECOND)
                    self._supervisor.state(self._state((link.peer,), _PARTIAL if kind is Kind.PARTIAL else ""))
        finally:
            link.abort()

    def _report_refusals(self) -> None:
        """Otherwise `pyvrrp show` on the master would promise a takeover without a loss."""
        if self._messages is not None:
            self._messages.report_refusals(refuses_copies=bool(self._refused) or self._must_balance)

    async def _end_list(self, master: str, *, is_complete: bool) -> None:
        """Remove the copies that the list lacks. They have ended since this director was connected or master.

        A partial list proves that only for conntrack.
        """
        ended = [name for name in self._unconfirmed if is_complete or not is_balanced(name)]
        for start in range(0, len(ended), _AT_ONCE):
            self._remove(ended[start : start + _AT_ONCE])
            await asyncio.sleep(0)
        if is_complete:
            self._unconfirmed = set()  # an emptied set keeps its memory
            if self._at is None or self._failures >= _LASTING:
                self._supervisor.event(Level.INFO, f"copied from {master}")
            self._failures = 0

    def _receiver(self) -> ipvs_connections.Receiver:
        """What adds connections to IPVS. Those that are there are from the time when this director was MASTER."""
        if self._ipvs is None:
            self._ipvs = ipvs_connections.Receiver()
            self._ipvs.doubt(self._held.addresses)
        return self._ipvs

    def _write(self, balanced: list[bytes]) -> None:
        """Send records to IPVS. Raises KernelError."""
        self._receiver().add(self._binder.prepare(balanced))

    def _balance(self, balanced: list[bytes]) -> None:
        """Add copies to IPVS, or let them exist longer. If that is not possible yet, `_renew` retries."""
        if balanced and self._settings.is_balancer:
            try:
                self._write(self._held.protect(balanced))
            except KernelError as error:
                self._must_balance = True
                self._report(str(error))

    def _report(self, problem: str) -> None:
        """Some connections are not copied. Log each reason once."""
        self._problem = problem
        if problem not in self._logged:
            self._logged.add(problem)
            self._supervisor.event(Level.WARNING, f"not all are copied: {problem}")

    def _add(self, found: list[bytes]) -> None:
        """Add copies to the kernel, but none of connections to this machine or its VIPs."""
        own = OwnAddresses.read(self._settings)
        balanced = [record for record in filter(is_balanced, found) if not own.stay(ipvs.virtual_address(record))]
        decoded = ((record, decode(record)) for record in found if not is_balanced(record))
        forwarded = {record: connection for record, connection in decoded if not own.end(connection)}
        new = {key(record): record for record in (*balanced, *forwarded)}
        self._unconfirmed.difference_update(new)
        added = [name for name in new if name not in self._copies]
        added_balanced = sum(map(is_balanced, added))
        self._make_room(len(added) - added_balanced, added_balanced)
        due = self._templates.add(balanced, monotonic())
        self._balance([record for record in due if self._held.may_add(record, self._copies)])
        self._forward(forwarded)
        self._copies |= new
        self._balanced_count += added_balanced

    def _make_room(self, tracked: int, balanced: int) -> None:
        """Raise RefusedError if so many new copies do not fit. The limits are doubled for the unconfirmed copies."""
        if len(self._copies) - self._balanced_count + tracked > 2 * MAX_CONNECTIONS:
            raise RefusedError(f"it has sent more than {MAX_CONNECTIONS:,} connections")
        limit = 2 * MAX_IPVS_CONNECTIONS - balanced
        if self._balanced_count > limit:  # several lists in a row were partial
            self._remove(list(islice(filter(is_balanced, self._unconfirmed), self._balanced_count - limit)))
        if self._balanced_count > limit:
            raise RefusedError(f"it has sent more than {MAX_IPVS_CONNECTIONS:,} IPVS connections")

    def _forward(self, found: dict[bytes, Connection]) -> None:
        """Add copies to the firewall, by their records."""
        keys, connections = list(map(key, found)), list(found.values())
        refused = self._table.add(connections, COPY_TIMEOUT_SECONDS)
        if self._has_taken_over:
            return
        # This kernel knows them from the time when this director was MASTER, with old sequence numbers.
        present = [index for index, error in refused if error.fault is KernelFault.PRESENT]
        again = self._table.replace([connections[index] for index in present], COPY_TIMEOUT_SECONDS)
        refused = [refusal for refusal in refused if refusal[1].fault is not KernelFault.PRESENT]
        refused += [(present[index], error) for index, error in again]
        self._refused.difference_update(keys)
        self._refused.update(keys[index] for index, _ in refused)
        if refused:
            error = refused[0][1]
            full = "; its table is full: increase net.netfilter.nf_conntrack_max" if error.errno == ENOMEM else ""
            self._report(f"{error}{full}")

    def _remove(self, keys: Iterable[bytes]) -> None:
        ended = [record for name in keys if (record := self._copies.pop(name, None)) is not None]
        for names in (self._refused, self._unconfirmed):
            if names:
                names.difference_update(map(key, ended))
        self._balanced_count -= sum(map(is_balanced, ended))
        if not self._has_taken_over:
            self._table.remove([decode(record) for record in ended if not is_balanced(record)])
            ends = self._templates.end(filter(is_balanced, ended), monotonic())
            if self._ipvs is not None:
                self._write(self._held.protect(ends))
        elif self._ipvs is not None:  # they may continue here, but must not count as active until then
            balanced = filterfalse(ipvs.is_template, filter(is_balanced, ended))
            self._write(list(map(ipvs.inactive, balanced)))

    def _renew(self) -> None:
        """Refresh the copies before they expire in the kernel."""
        if self._has_released_vip and self._ipvs is not None:
            # The master now knows its connections better, so IPVS gets all copies again.
            self._has_released_vip = False
            self._must_balance = True
            self._ipvs.doubt(self._held.addresses)
        is_due = monotonic() >= self._due
        if is_due:
            self._start_renewal()
        if self._must_balance or (is_due and not self._renewals):
            self._must_balance = False
            self._renewals = list(filter(is_balanced, reversed(self._copies)))
        names = self._renewals[-_RENEWALS_PER_HEARTBEAT:]
        del self._renewals[-_RENEWALS_PER_HEARTBEAT:]
        due = self._templates.renew(filter(None, map(self._copies.get, reversed(names))))
        self._balance([record for record in due if self._held.may_renew(record)])
        self._balance(self._templates.take_replacements(monotonic()))
        if self._ipvs is not None and self._templates.wanted and monotonic() >= self._compare_at:
            self._compare_templates()

    def _compare_templates(self) -> None:
        """Replace the kernel's templates from before a restart or reload, or from its time as master."""
        began = process_time()
        complete = self._binder.complete
        with suppress(OSError, KernelError):  # the next comparison retries
            present = filter(self._held.may_replace, ipvs_connections.templates(complete))
            if stale := self._templates.correct(present, monotonic(), complete):
                self._receiver().detach(stale, self._held.addresses, complete)
                # That can take long, so the wait for their expiry begins again.
                self._balance(self._templates.correct(stale, monotonic(), complete))
        self._compare_at = monotonic() + max(_COMPARE_SECONDS, (process_time() - began) / _COMPARE_CPU_SHARE)

    def _start_renewal(self) -> None:
        """Check that IPVS gets its copies, and refresh those of conntrack."""
        before, self._due = self._due, monotonic() + _RENEWAL_SECONDS
        self._problem = ""
        if before and self._ipvs is not None and self._balanced_count and ipvs_connections.is_empty():
            self._report(
                "IPVS has not received them; the firewall must accept packets on lo, and not change their marks"
            )
        everything = list(filterfalse(is_balanced, self._copies.values()))
        for start in range(0, len(everything), _AT_ONCE):
            found = [(record, decode(record)) for record in everything[start : start + _AT_ONCE]]
            missing = self._table.keep([connection for _, connection in found], COPY_TIMEOUT_SECONDS)
            self._forward(dict(found[index] for index in missing))


@asynccontextmanager
async def _timeout(seconds: float) -> AsyncIterator[None]:
    """A timeout for the master, after it has accepted the connection."""
    try:
        async with asyncio.timeout(seconds):
            yield
    except TimeoutError:
        raise RefusedError(f"it has accepted the connection, but sent nothing for {seconds:.0f} s") from None

"""Keeps one record for each drain, makes the kernel match the records, and counts their connections."""

from __future__ import annotations

import asyncio
import errno
import gc
import math
from collections.abc import Callable, Collection, Coroutine, Iterator
from contextlib import closing, contextmanager
from dataclasses import field
from typing import TYPE_CHECKING, Any, Final, TypeVar

from pyvrrp.core.drain.accounting import Count
from pyvrrp.core.drain.machines import ANSWER_TIMEOUT, Drain, OldMaster
from pyvrrp.core.drain.messages import Phase, Result
from pyvrrp.core.drain.rules import ForwardingTable, VmacAddress
from pyvrrp.core.notes import Level
from pyvrrp.data_classes import mutable
from pyvrrp.errors import KernelError, reason_of
from pyvrrp.extensions.director_drain import clients
from pyvrrp.extensions.director_drain.network import Link, Network
from pyvrrp.extensions.director_drain.probes import Receiver
from pyvrrp.extensions.director_drain.requirements import unmet_requirement
from pyvrrp.kernel.process.child import Call
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.kernel.routes.drain_changes import KernelChanges
from pyvrrp.kernel.timer import monotonic
from pyvrrp.net import Address
from pyvrrp.observe.control import BadRequestError
from pyvrrp.time_units import SECOND, Micros, seconds

if TYPE_CHECKING:
    from pyvrrp.runtime.log import Log

_T = TypeVar("_T")
_COUNTING: Final = Throttle(factor=10, minimum=0.4, maximum=3.0)
_POLL_SECONDS: Final = 0.02


@mutable
class Record:
    """A state machine, and what it has on this machine."""

    drain: Drain
    network: Network = field(default_factory=Network)
    offer: clients.Offer | None = None
    """The ports and networks offered to the backup. It is None on a new master, and after the drain."""
    receiver: Receiver | None = None
    """The sockets on which an old master receives probes. They exist only during the path test."""
    table: ForwardingTable | None = None
    """The nftables table that forwards packets. It is None on an old master, and after the drain."""
    deprecated: frozenset[Address] = frozenset()
    """The IPv6 VIPs that an old master deprecates until the drain ends."""
    is_reading: bool = False
    """Whether a child process reads the connections, for the table or for a count."""
    count_at: Micros = 0
    counted_phase: Phase | None = None

    @property
    def lifetime(self) -> int:
        """Seconds until its changes in the kernel expire."""
        return math.ceil(seconds(self.drain.terms.timeout))

    @property
    def kept_links(self) -> dict[Address, Link]:
        """The VIPs that must be on lo."""
        return dict(self.network.links) if isinstance(self.drain, OldMaster) and self.drain.keeps_addresses else {}


class Records:
    def __init__(self, log: Log, update: Callable[[], None]) -> None:
        """`update` is called when a state machine may have changed."""
        self._log, self._update = log, update
        self._logged_requirement = ""
        self._kernel = KernelChanges()
        self._by_id: dict[str, Record] = {}
        self._tasks: set[asyncio.Task[None]] = set()
        self._kept: tuple[dict[Address, frozenset[str]], set[Address]] = {}, set()
        """The last VIPs for `KernelChanges.keep_addresses`."""
        self._filtered: frozenset[VmacAddress] = frozenset()

    def __iter__(self) -> Iterator[Record]:
        """Iterate over the records, from the oldest to the newest."""
        return iter(self._by_id.values())

    def __len__(self) -> int:
        return len(self._by_id)

    def add(self, drain: Drain) -> None:
        self._by_id[drain.id] = Record(drain)

    def remove(self, drain: Drain) -> None:
        del self._by_id[drain.id]

    def of(self, drain: Drain) -> Record:
        return self._by_id[drain.id]

    def find(self, drain_id: str) -> Drain | None:
        return self._by_id[drain_id].drain if drain_id in self._by_id else None

    def start(self, work: Coroutine[Any, Any, None]) -> None:
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)

    @contextmanager
    def aborting(self, drain: Drain) -> Iterator[None]:
        """Run a step of a drain. An error ends the drain with its cause."""
        try:
            yield
        except (BadRequestError, KernelError, OSError) as error:
            drain.end(monotonic(), Result.ABORTED, reason_of(error))
        except asyncio.CancelledError:
            drain.end(monotonic(), Result.ABORTED, "the preparation was canceled")
            raise
        except BaseException as error:
            drain.end(monotonic(), Result.ABORTED, f"pyvrrp had an unexpected error: {error!r}")
            raise
        finally:
            self._update()

    def read_probes(self) -> None:
        for record in self:
            if record.receiver is not None and isinstance(record.drain, OldMaster):
                record.drain.receive_probes(record.receiver.read())

    def reconcile(self, own_vips: Collection[str], foreign_vips: Collection[str] = (), *, renew: bool) -> None:
        """Make the kernel match the records.

        This director is the master of `own_vips`, and another one of `foreign_vips`. With `renew`, addresses and
        tables get their full lifetime again.
        """
        for record in self:
            if isinstance(record.drain, OldMaster):
                self._serve(record, record.drain)  # first, because a reset is sent from the VIP
        self._keep_addresses(own_vips, renew=renew)
        self._filter_vmacs(own_vips, foreign_vips, renew=renew)
        if ended := [record for record in self if record.table and record.drain.has_ended]:
            for record in ended:
                record.table = None
            with self._logging("drain"):
                self._kernel.keep_tables([record.table.name for record in self if record.table])
        for record in self:
            if renew and record.table and not record.is_reading:
                self._renew_table(record, record.table)

    # The old master

    def _serve(self, record: Record, drain: OldMaster) -> None:
        if record.receiver is not None and (drain.forwarding or drain.has_ended):
            record.receiver.close()
            record.receiver = None
        if (offer := record.offer) is None:
            return
        is_due = monotonic() >= record.count_at or (
            drain.phase is Phase.ACTIVE and record.counted_phase is not Phase.ACTIVE
        )
        if drain.has_ended:
            record.offer = None
            if drain.must_reset:
                with self._logging(drain.name):
                    clients.reset(record.network, offer, drain.account.lost_flows, with_nat=drain.account.has_nat)
        elif drain.forwarding and is_due and not record.is_reading:
            record.is_reading, record.counted_phase = True, drain.phase
            self.start(self._count(record, drain, offer))

    async def _count(self, record: Record, drain: OldMaster, offer: clients.Offer) -> None:
        def read() -> tuple[Count, float]:
            timer, account = CpuTimer(), drain.account
            lost = {} if drain.moved_at is None else account.lost_flows
            forwarding = None if drain.knows_losses else drain.forwarding
            with_nat = account.has_nat or (offer.needs_conntrack if drain.moved_at is None else not drain.knows_losses)
            return clients.count(record.network, offer, forwarding, lost, with_nat=with_nat), timer.seconds()

        began, cpu_seconds = monotonic(), 0.0
        try:
            count, cpu_seconds = await read_in_child(drain, read)
        except (BadRequestError, OSError) as error:
            if not drain.is_checked:  # later, the last number stays
                drain.end(monotonic(), Result.ABORTED, reason_of(error))
        else:
            drain.count(monotonic(), count, began=began)
        finally:
            pause = _COUNTING.pause(cpu_seconds * sum(other.offer is not None for other in self))
            record.is_reading, record.count_at = False, monotonic() + round(SECOND * pause)
        self._update()

    def _keep_addresses(self, own_vips: Collection[str], *, renew: bool) -> None:
        keepers = [record for record in self if record.kept_links]
        wanted = {vip: link.arp_devices for record in keepers for vip, link in record.kept_links.items()}
        held = {vip for vip in wanted if str(vip) in own_vips}
        if (wanted, held) == self._kept and not (renew and wanted):
            return
        self._kept = wanted, held
        try:
            self._kernel.keep_addresses(wanted, max((record.lifetime for record in keepers), default=0), held)
        except KernelError as error:
            self._log(Level.ERROR, f"drain: {error}")
            for record in keepers:
                record.drain.end(monotonic(), Result.ABORTED, str(error))

    def _filter_vmacs(self, own_vips: Collection[str], foreign_vips: Collection[str], *, renew: bool) -> None:
        addresses = frozenset(
            VmacAddress(vip, link.device, link.virtual_mac, record.drain.is_forwarded or str(vip) in foreign_vips)
            for record in self
            if isinstance(record.drain, OldMaster)
            for vip, link in record.kept_links.items()
            if link.virtual_mac and str(vip) not in own_vips
        )
        if not (addresses or self._filtered):
            return
        self._filtered = addresses
        try:
            self._kernel.filter_vmacs(addresses, max((record.lifetime for record in self), default=0), renew=renew)
        except KernelError as error:
            effect = "new connections fail if the switch sends frames for the virtual MAC address to both directors"
            self._log(Level.WARNING, f"drain: {effect}: {error}")

    # The new master

    async def load(self, record: Record, table: ForwardingTable) -> None:
        """Create the table, add the connections of this director, and then let it forward."""
        if record.drain.has_ended:
            return
        record.table, record.is_reading = table, True
        with self.aborting(record.drain):
            try:
                self._kernel.create_table(table)
            except KernelError as error:
                requirement = unmet_requirement(error)
                if requirement != self._logged_requirement:
                    self._logged_requirement = requirement
                    self._log(Level.WARNING, f"to take over with a drain, this director needs {requirement}")
                raise BadRequestError(f"it needs {requirement}") from error
            additions = await read_in_child(record.drain, lambda: table.additions(clients.read_flows(table.ports)))
            if not record.drain.has_ended:
                self._kernel.run(additions + table.renewal(record.lifetime))
        record.is_reading = False

    def _renew_table(self, record: Record, table: ForwardingTable) -> None:
        try:
            self._kernel.run(table.renewal(record.lifetime))
        except KernelError as error:
            if error.errno == errno.ENOENT:
                text = f"another program has removed the nftables table {table.name}: creating it again"
            else:
                text = f"creating the nftables table {table.name} again, because it could not be renewed: {error}"
            self._log(Level.WARNING, f"({record.drain.name}) {text}")
            record.is_reading = True
            self.start(self.load(record, table))

    @contextmanager
    def _logging(self, subject: str) -> Iterator[None]:
        try:
            yield
        except KernelError as error:
            self._log(Level.ERROR, f"({subject}) {error}")


async def read_in_child(drain: Drain, read: Callable[[], _T]) -> _T:
    """Call `read` in a child process, which may work until the drain ends. Raises BadRequestError or OSError."""

    def run() -> _T:
        gc.disable()  # it would search the objects of all connections many times, and the process ends soon
        try:
            return read()
        except KernelError as error:  # it cannot be pickled
            raise BadRequestError(str(error)) from None

    with closing(Call(run)) as call:
        busy_at = now = monotonic()
        while not call.has_result():
            if drain.has_ended:
                raise BadRequestError(drain.reason)
            if now - busy_at >= ANSWER_TIMEOUT:
                blocked = f"was blocked for {seconds(ANSWER_TIMEOUT):g} s"
                raise BadRequestError(f"the process that reads ports and connections {blocked}")
            await asyncio.sleep(_POLL_SECONDS)
            now = monotonic()
            if call.is_busy:
                busy_at = now
        return call.result()

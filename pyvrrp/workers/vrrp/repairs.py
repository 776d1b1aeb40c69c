"""Restores what the kernel lacks: all resources after a reload, and routes after a change of their network."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Sequence
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Kind, Level, Note
from pyvrrp.core.vrrp.messages import Action, AddRouting, KernelRefused, NetworkAppeared, RemoveRouting
from pyvrrp.core.vrrp.resources import actions_to_add, routing_of, text_of
from pyvrrp.core.vrrp.snapshot import ReloadRepairs
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.time_units import Micros
from pyvrrp.workers.vrrp.reconciler import Audit

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.resources import Resource
    from pyvrrp.kernel.routes.routing import LinuxRouting
    from pyvrrp.model.routing import Route
    from pyvrrp.workers.vrrp.network_watch import NetworkWatch
    from pyvrrp.workers.worker import Worker

_MAX_LISTED: Final = 50
"""Maximum number of restored resources that are named in the status, and in the log at a time."""


class Repairs:
    def __init__(
        self,
        worker: Worker,
        addresses: LinuxAddresses,
        routing: Callable[[], LinuxRouting],
        wanted: Callable[[], Sequence[tuple[str, Sequence[Resource]]]],
        perform: Callable[[list[Action], bool], list[KernelRefused]],
        handle_event: Callable[[KernelRefused | NetworkAppeared], None],
        is_deadline_due: Callable[[], bool],
    ) -> None:
        """`wanted` returns the resources that must be in the kernel now, by owner.

        `perform` gets the actions of a repair, and whether the repair is part of a reload.
        """
        self._worker = worker
        self._routing = routing
        self._wanted = wanted
        self._perform = perform
        self._handle_event = handle_event
        self._is_deadline_due = is_deadline_due
        self._reload_audit = Audit(addresses, routing, is_deadline_due, self._restore_after_reload, worker.log)
        self._network_audit = Audit(
            addresses, routing, is_deadline_due, self._restore_routes, worker.log, is_reload=False
        )
        self._watch: NetworkWatch | None = None
        """Set if the configuration has routes."""
        self._refused: set[Resource] = set()
        """Routes and rules that the kernel refused. Unlike those that others removed, they return despite no_track."""
        self.requested: set[Resource] = set()
        """Routes and rules that a start, a takeover or a reload has added or tried to add. A repetition is a repair."""
        self._reloaded_at: Micros | None = None
        self._restored: list[str] = []

    def configure(self, config: Config) -> None:
        routes = [*config.static_routes, *(route for i in config.vrrp_instances for route in i.virtual_routes)]
        self.requested.intersection_update(routes)
        if routes and self._watch is None:
            from pyvrrp.workers.vrrp.network_watch import NetworkWatch

            self._watch = NetworkWatch(self._networks_changed, self._is_busy)
        if self._watch is not None:
            self._watch.configure(routes)

    def stop(self) -> None:
        self._reload_audit.stop()
        self._network_audit.stop()
        if self._watch is not None:
            self._watch.close()
            self._watch = None

    def note(self, changes: Sequence[AddRouting | RemoveRouting], refusals: Iterable[KernelRefused]) -> None:
        """Note the result of actions."""
        self.requested.difference_update(*(change.entries for change in changes if isinstance(change, RemoveRouting)))
        self.requested.update(*(change.entries for change in changes if isinstance(change, AddRouting)))
        if self._refused:
            self._refused.difference_update(entry for change in changes for entry in change.entries)
        self._refused.update(entry for refusal in refusals for entry in routing_of(refusal.entries))

    # After a reload.

    def reloaded(self, absent: Iterable[Resource]) -> None:
        """Start to compare all resources with the kernel. `absent`: those that were known to be missing before."""
        self._reloaded_at, self._restored = monotonic(), []
        self._restored += self._report(absent, is_reload=True)
        self._reload_audit.start([resource for _, resources in self._wanted() for resource in resources])

    def snapshot(self) -> ReloadRepairs | None:
        if self._reloaded_at is None:
            return None
        listed, more = self._restored[:_MAX_LISTED], len(self._restored) - _MAX_LISTED
        restored = (*listed, f"... and {more} more") if more > 0 else tuple(listed)
        return ReloadRepairs(began=self._reloaded_at, is_running=self._reload_audit.is_running, restored=restored)

    def _restore_after_reload(self, differing: Collection[Resource]) -> None:
        self._restored += self._restore(differing, is_reload=True)

    # After a change of a network.

    def _is_busy(self) -> bool:
        return self._network_audit.is_running or self._is_deadline_due()

    def _networks_changed(self, affected: Collection[Route], reachable: Collection[Route]) -> None:
        if refused := frozenset(route for route in reachable if route in self._refused):
            self._handle_event(NetworkAppeared(monotonic(), refused))
            self._report(refused, is_reload=False)
        routes = [entry for _, resources in self._wanted() for entry in routing_of(resources) if entry in affected]
        self._network_audit.start(routes)

    def _restore_routes(self, differing: Collection[Resource]) -> None:
        self._restore(set(differing) - self._routing().overwritten, is_reload=False)

    # Both.

    def _restore(self, differing: Collection[Resource], *, is_reload: bool) -> list[str]:
        actions: list[Action] = []
        for owner, resources in self._wanted():
            actions += actions_to_add(owner, [resource for resource in resources if resource in differing])
        for refusal in self._perform(actions, is_reload):
            self._handle_event(refusal)
        return self._report(differing, is_reload=is_reload)

    def _report(self, missing: Iterable[Resource], *, is_reload: bool) -> list[str]:
        """Log those of the missing resources that the kernel has now. Returns them as text, with their owners."""
        if not (found := set(missing)):
            return []
        added = [
            (owner, resource) for owner, resources in self._wanted() for resource in resources if resource in found
        ]
        # The kernel also answers "exists" if another program's route is in the way. To check all would take too long.
        if entries := routing_of(resource for _, resource in added[:_MAX_LISTED]):
            results = self._routing().compare(entries, with_gateways=True, is_repair=not is_reload)
            found -= {entry for entry, is_there in results if not is_there}
        when = "at the reload" if is_reload else "after a change of its network"
        restored = [(owner, text_of(resource)) for owner, resource in added if resource in found]
        for owner, text in restored[:_MAX_LISTED]:
            note = Note(kind=Kind.REPAIR, subject=owner, text=f"restored {text} {when}")
            self._worker.log(Level.NOTICE, f"({owner}) {note.text}")
            self._worker.happened(note)
        if len(restored) > _MAX_LISTED:
            self._worker.log(Level.NOTICE, f"restored {len(restored) - _MAX_LISTED} more addresses, routes or rules")
        return [f"{owner}: {text}" for owner, text in restored]

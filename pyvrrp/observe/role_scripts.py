"""Finds the weighted scripts that only choose a director, as those of a reader VIP beside a writer VIP do.

A role script has no weight in one instance (the writer), and a weight in another one (the reader). It keeps the writer
away from a director on which the reader may well serve. The summary and the metrics both use the result.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, InstanceTracker
from pyvrrp.model.tracked import Tracker


class RoleScripts:
    def __init__(self, instances: Iterable[InstanceSnapshot]) -> None:
        """`instances`: all of this director."""
        self._unweighted = {script.name for instance in instances for script in _scripts(instance) if not script.weight}

    def is_role(self, tracker: InstanceTracker) -> bool:
        """Whether it is a weighted script that another instance tracks without a weight."""
        return tracker.kind == Tracker.SCRIPT and bool(tracker.weight) and tracker.name in self._unweighted

    def harmless(self, instance: InstanceSnapshot, failed: Collection[InstanceTracker]) -> list[InstanceTracker]:
        """The failed trackers of an instance that do not show an outage. They may be those of another director."""
        scripts = _scripts(instance)
        if not any(map(self.is_role, scripts)):
            return []
        weighted = [tracker for tracker in failed if tracker.kind == Tracker.SCRIPT and tracker.weight]
        failed_titles = {tracker.title for tracker in failed}
        succeeding = [script for script in scripts if script.title not in failed_titles]
        if any(not script.weight for script in succeeding):  # this one checks the service
            return weighted
        # The weights can also say that a director without the role is the better one.
        best = max((script.weight for script in succeeding), default=0)
        return [tracker for tracker in weighted if self.is_role(tracker) and tracker.weight < best]

    def all_harmless(self, instance: InstanceSnapshot, failed: Collection[InstanceTracker]) -> bool:
        return len(self.harmless(instance, failed)) == len(failed)

    def are_usual(self, instance: InstanceSnapshot, failed: Collection[InstanceTracker]) -> bool:
        """Whether these trackers fail on each healthy replica."""
        return all(map(self.is_role, failed)) and self.all_harmless(instance, failed)


def _scripts(instance: InstanceSnapshot) -> list[InstanceTracker]:
    return [tracker for tracker in instance.trackers if tracker.kind == Tracker.SCRIPT]

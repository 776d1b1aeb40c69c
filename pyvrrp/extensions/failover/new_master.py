"""What the new master reports about itself after a handover, if the directors have `keep_connections`."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING

from pyvrrp.observe.others import OtherDirector, OtherInstance, OtherUnit

if TYPE_CHECKING:
    from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
    from pyvrrp.model.vrrp import VrrpInstance


class NewMaster:
    """Create it before the handover. Only reports from after the takeover count."""

    def __init__(self, link: ConnectionsProcess | None, instances: Sequence[VrrpInstance]) -> None:
        self._link = link
        self._addresses = {instance.name: [str(vip.address) for vip in instance.addresses] for instance in instances}
        self.will_report = link is not None and any(other.units is not None for other in link.other_directors)
        """Whether a connected director reports its units and what it forwards."""

    def _find(self) -> tuple[OtherDirector, list[OtherInstance]] | None:
        for other in () if self._link is None else self._link.other_directors:
            instances = list(other.counterparts(self._addresses).values())
            if instances and all(instance.state == "MASTER" for instance in instances):
                return other, instances
        return None

    @property
    def units(self) -> list[OtherUnit] | None:
        """Its units for the tested instances; None if it has not reported."""
        found = self._find()
        if found is None or found[0].units is None:
            return None
        owners = {name for instance in found[1] for name in (instance.name, instance.sync_group)}
        return [unit for unit in found[0].units if unit.owner in owners]

    def forwards(self, version: int) -> bool | None:
        """Whether its kernel forwards this IP version; None if it has not reported."""
        found = self._find()
        if found is None or any(instance.forwards is None for instance in found[1]):
            return None
        is_ipv6 = version == 6
        relevant = [instance for instance in found[1] if any((":" in vip) == is_ipv6 for vip in instance.addresses)]
        return all(version in (instance.forwards or ()) for instance in relevant)

"""What automatic handovers set in the running configuration. It is not saved, so the next start knows nothing."""

from __future__ import annotations

from dataclasses import replace

from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import Failover, VrrpInstance


class DrainFlags:
    def __init__(self, first: Config) -> None:
        """`first`: the configuration at the start."""
        self.awaiting = {i.name for i in first.vrrp_instances if i.drain_timeout and i.preempt}
        """The instances that do not preempt until a drain is prepared."""
        self.progressing: set[str] = set()
        """Those of them that may wait longer, because a slow preparation makes progress."""
        self.is_stopping = False
        """Whether all instances give up mastership, because the daemon stops after its drains."""
        self.resigning: set[str] = set()
        """The instances for which `failover.resign_again` turns `pyvrrp failover` off for a moment."""

    def apply(self, config: Config) -> Config:
        if not (self.awaiting or self.is_stopping or self.resigning):
            return config
        return replace(config, vrrp_instances=tuple(map(self._flagged, config.vrrp_instances)))

    def _flagged(self, instance: VrrpInstance) -> VrrpInstance:
        if self.is_stopping:
            return replace(instance, failover=Failover.FORCED, is_stopping=True)
        if instance.name in self.resigning and instance.failover is Failover.ON:
            return replace(instance, failover=Failover.OFF)
        if instance.name in self.awaiting:
            return replace(instance, awaits_drain=True, is_drain_progressing=instance.name in self.progressing)
        return instance

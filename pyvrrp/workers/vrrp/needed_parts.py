"""Finds out which optional parts of the vrrp worker a configuration needs. Only these are imported."""

from __future__ import annotations

from pyvrrp.model.config import Config
from pyvrrp.model.tracked import Tracker


def needs_trackers(config: Config) -> bool:
    """Whether anything is tracked that netlink does not report."""
    polls = config.global_defs.vrrp is not None and config.global_defs.vrrp.linkbeat_use_polling
    return (
        polls
        or bool(config.linkbeat_interfaces)
        or any(
            i.linkbeat_use_polling or any(kind is not Tracker.INTERFACE for kind, _ in i.tracked)
            for i in config.vrrp_instances
        )
    )


def needs_devices(config: Config) -> bool:
    """Whether it has VMACs, or settings of the kernel that are to be changed."""
    without_igmp = config.global_defs.vrrp is not None and config.global_defs.vrrp.disable_local_igmp
    return without_igmp or any(i.vmacs or i.promote_secondaries for i in config.vrrp_instances)


def needs_notifications(config: Config) -> bool:
    """Whether it has notify scripts, FIFOs or mail."""
    definitions = config.global_defs
    scripts = (block.notify for block in config.blocks)
    return definitions.fifos is not None or definitions.mail is not None or any(scripts)

"""The commands that run when an instance or a sync group changes its state."""

from __future__ import annotations

from pyvrrp.data_classes import frozen
from pyvrrp.model.scripts import Command


@frozen(kw_only=True)
class Notify:
    """The notify keywords of an instance or a sync group."""

    notify_master: Command | None = None
    notify_backup: Command | None = None
    notify_fault: Command | None = None
    notify_stop: Command | None = None
    notify_deleted: Command | None = None
    reports_deleted: bool = False
    """notify_deleted is set, with or without a command. Otherwise, a deleted instance is reported as FAULT."""
    notify_master_rx_lower_pri: Command | None = None
    """Runs when a MASTER receives an advertisement with a lower priority."""
    notify: Command | None = None
    """Runs at every change of state. Its additional arguments are INSTANCE or GROUP, name, state and priority."""

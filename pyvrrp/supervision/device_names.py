"""Gives a configuration the names that its VMAC and ipvlan devices have on this machine.

The names in a file depend on the order of the instances, but a running device keeps its name.
"""

from __future__ import annotations

from contextlib import closing, suppress

from pyvrrp.errors import KernelError
from pyvrrp.model.config import Config


def with_device_names(config: Config, running: Config | None = None) -> Config:
    """`running`: the configuration that the workers use. Without it, the names come from what a worker has saved."""
    if not any(instance.vmacs for instance in config.vrrp_instances):
        return config
    from pyvrrp.core.vrrp.vmacs import choose_names, purposes, saved_purposes
    from pyvrrp.kernel.devices.vmacs import LinuxVmacs
    from pyvrrp.kernel.saved_settings import SUFFIX, read_saved
    from pyvrrp.model.found_device import FoundDevice

    present: dict[str, FoundDevice] = {}
    with suppress(KernelError), closing(LinuxVmacs()) as vmacs:  # the worker looks again, and reports errors
        present.update(vmacs.dump())
    if running is not None:
        return choose_names(config, present, purposes(running))
    saved: dict[str, str] = {}
    with suppress(OSError, KernelError):  # the MAC addresses are enough for all devices but ipvlans
        saved = read_saved(SUFFIX)
    return choose_names(config, present, saved_purposes(saved, config))

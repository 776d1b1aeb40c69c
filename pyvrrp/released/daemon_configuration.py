"""What `pyvrrp.daemon.configuration` had in version 0.13.0."""

from __future__ import annotations

from pyvrrp.kernel.confinement import read_confinement


def may_be_confined() -> bool:
    """Return False for root on a host, which has all rights."""
    found = read_confinement()
    return found is None or bool(found.lacking) or found.has_read_only_sysctls

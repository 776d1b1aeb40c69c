"""Reads what a container or a service allows a process."""

from __future__ import annotations

import re
from pathlib import Path
from typing import Final, NamedTuple

from pyvrrp.kernel.errors import has_mapped_users
from pyvrrp.kernel.process.rights import NUMBERS
from pyvrrp.kernel.process.system import permitted_capabilities
from pyvrrp.kernel.sysctl import has_read_only_sysctls

_FOR_THE_HOST: Final = frozenset({"CAP_SYS_NICE", "CAP_IPC_LOCK"})
"""These capabilities have no effect in a user namespace."""
_LIMITS: Final = ("nice priority", "realtime priority", "locked memory")
_USUAL_LOCKED_BYTES: Final = 8 << 20
"""The default limit, which is too small for a worker."""


class Confinement(NamedTuple):
    """The defaults are those of root on a host."""

    lacking: frozenset[str] = frozenset()
    """The capabilities that it does not have, or that have no effect."""
    has_read_only_sysctls: bool = False
    is_root: bool = True
    is_in_user_namespace: bool = False
    raised_limits: frozenset[str] = frozenset()
    """The resource limits that can replace a capability, by their names in /proc/PID/limits."""


def read_confinement(pid: int | None = None) -> Confinement | None:
    """Examine a process, by default this one. Returns None if it cannot be seen."""

    def read(name: str) -> str:
        return Path(f"/proc/{pid or 'self'}/{name}").read_text(errors="replace")

    try:
        permitted = permitted_capabilities(pid)
        status, mounts, limits = read("status"), read("mounts"), read("limits")
    except OSError:
        return None
    is_in_user_namespace = has_mapped_users(pid)
    lacking = frozenset(name for name, number in NUMBERS.items() if not permitted >> number & 1)
    return Confinement(
        lacking=lacking | _FOR_THE_HOST if is_in_user_namespace else lacking,
        has_read_only_sysctls=has_read_only_sysctls(mounts),
        is_root="\nUid:\t0\t" in status,
        is_in_user_namespace=is_in_user_namespace,
        raised_limits=frozenset(name for name in _LIMITS if _is_raised(limits, name)),
    )


def _is_raised(limits: str, name: str) -> bool:
    found = re.search(rf"Max {name} +(\d+)", limits)
    if found is None:  # it is unlimited
        return True
    return int(found[1]) > (_USUAL_LOCKED_BYTES if name == "locked memory" else 0)

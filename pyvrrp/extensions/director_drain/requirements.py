"""Says what a director needs if its kernel refuses the table that forwards connections."""

from __future__ import annotations

import errno
from typing import Final

from pyvrrp.core.drain.rules import REQUIREMENTS
from pyvrrp.errors import KernelError
from pyvrrp.kernel.errors import in_user_namespace

PRIVILEGED_CONTAINER: Final = "a privileged container (LXC: no lxc.idmap; Docker: --userns host)"
NO_PACKET_CHANGES: Final = "this kernel does not let nftables change packets in a user namespace"


def is_due_to_user_namespace(error: KernelError) -> bool:
    return error.errno == errno.EPERM and in_user_namespace()


def unmet_requirement(error: KernelError) -> str:
    """Return the words that follow "needs"."""
    if is_due_to_user_namespace(error):
        return f"{PRIVILEGED_CONTAINER}: {NO_PACKET_CHANGES}"
    return f"{REQUIREMENTS}: {error}"

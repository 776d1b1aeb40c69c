"""Converts error numbers (errno) to `KernelError`, with a meaning and a text."""

from __future__ import annotations

import errno
import os
from collections.abc import Iterator, Sequence
from contextlib import contextmanager
from typing import Final

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.process.selinux import denial_hint

_FAULTS: Final = {
    errno.ENOENT: KernelFault.ABSENT,
    errno.ESRCH: KernelFault.ABSENT,
    errno.ENODEV: KernelFault.ABSENT,
    errno.ENXIO: KernelFault.ABSENT,
    errno.EADDRNOTAVAIL: KernelFault.ABSENT,
    errno.EEXIST: KernelFault.PRESENT,
    errno.EPERM: KernelFault.DENIED,
    errno.EACCES: KernelFault.DENIED,
    errno.EOPNOTSUPP: KernelFault.UNSUPPORTED,
    errno.EAFNOSUPPORT: KernelFault.UNSUPPORTED,
    errno.EPROTONOSUPPORT: KernelFault.UNSUPPORTED,
}

_CAPABILITIES: Final = "root or the capabilities CAP_NET_ADMIN and CAP_NET_RAW are needed"
_ROOTLESS: Final = (
    "this container is rootless, and its root may not do that: let the host's root start the container, with the "
    "capabilities NET_ADMIN and NET_RAW (LXC: no lxc.idmap)"
)
_ALL_USERS: Final = [b"0", b"0", b"4294967295"]


def kernel_error(number: int, operation: str, detail: str = "", *, needs: Sequence[str] = ()) -> KernelError:
    """Create the error for a failed `operation`. `number` is the positive errno, `detail` an additional text of the
    kernel. `needs` has the capabilities for the operation, if they are not those for the network."""
    fault = _FAULTS.get(number, KernelFault.OTHER)
    text = os.strerror(number)
    if detail:
        text = f"{text} ({detail})"
    if number == errno.EPERM and needs:
        text = f"{text}: this needs {' and '.join(needs)} ({_granting_options(needs)})"
    elif number == errno.EPERM:
        text = f"{text}: {_ROOTLESS if in_user_namespace() else _CAPABILITIES}"
    if fault is KernelFault.DENIED:
        text += denial_hint()
    return KernelError(number, operation, fault, text)


def how_to_grant(*capabilities: str) -> str:
    """Return the advice for missing capabilities, such as CAP_KILL."""
    return f"grant {' and '.join(capabilities)} ({_granting_options(capabilities)})"


def _granting_options(capabilities: Sequence[str]) -> str:
    docker = " ".join(f"--cap-add {name.removeprefix('CAP_')}" for name in capabilities)
    systemd = "AmbientCapabilities" if os.getuid() else "CapabilityBoundingSet"
    return f"Docker: {docker}; Kubernetes: capabilities.add; systemd: {systemd}="


def sending_error(error: OSError, operation: str) -> KernelError:
    """Create the error for a packet that was not sent. With an open socket, only a firewall can forbid it."""
    if error.errno == errno.EPERM:
        text = "a firewall of this machine drops it: pyvrrp doctor finds the rule"
        return KernelError(error.errno, operation, KernelFault.DENIED, text)
    return kernel_error(error.errno or 0, operation)


def in_user_namespace() -> bool:
    """Whether root has no privileges on the host, as in a rootless container."""
    return os.geteuid() == 0 and has_mapped_users()


def has_mapped_users(pid: int | None = None) -> bool:
    """Whether a process, by default this one, has other user IDs than the host."""
    try:
        with open(f"/proc/{pid or 'self'}/uid_map", "rb") as file:  # the user nobody may be unable to import a codec
            return file.read().split() != _ALL_USERS
    except OSError:  # this kernel has no user namespaces
        return False


@contextmanager
def translated(operation: str, *, needs: Sequence[str] = ()) -> Iterator[None]:
    """Convert an OSError of the body to a KernelError."""
    try:
        yield
    except OSError as error:
        if error.errno is None:  # raised by Python itself, for example in socket.if_nametoindex
            raise KernelError(0, operation, KernelFault.OTHER, str(error)) from error
        raise kernel_error(error.errno, operation, needs=needs) from error

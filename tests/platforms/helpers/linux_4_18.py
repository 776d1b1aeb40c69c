"""Run a command on x86-64 as if the kernel were Linux 4.18, on which RHEL 8 is based.

    python linux_4_18.py COMMAND...

A seccomp filter refuses the newer system calls, and the newer options that pyvrrp knows. The rest of the kernel,
including its netlink messages, stays as it is. This file uses the standard library only.
"""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
import sys

SETSOCKOPT, GETSOCKOPT, MEMFD_CREATE, FIRST_NEW_CALL = 54, 55, 319, 335
NUMBER, SECOND_ARGUMENT, THIRD_ARGUMENT = 0, 24, 32
"""Offsets in struct seccomp_data."""
LOAD, EQUALS, AT_LEAST, HAS_BITS, RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
FAIL, ALLOW = 0x0005_0000, 0x7FFF_0000
PR_SET_SECCOMP, MODE_FILTER = 22, 2

Condition = tuple[int, int, int]
"""Offset of a field, comparison, value."""
Rule = tuple[list[Condition], int]
"""If all conditions hold, the call does nothing, and has this errno."""


def option(call: int, level: int, name: int, error: int = errno.ENOPROTOOPT) -> Rule:
    return [(NUMBER, EQUALS, call), (SECOND_ARGUMENT, EQUALS, level), (THIRD_ARGUMENT, EQUALS, name)], error


RULES: list[Rule] = [
    ([(NUMBER, AT_LEAST, FIRST_NEW_CALL)], errno.ENOSYS),  # pidfd_open, clone3, close_range, faccessat2 and others
    ([(NUMBER, EQUALS, MEMFD_CREATE), (SECOND_ARGUMENT, HAS_BITS, 0x18)], errno.EINVAL),  # MFD_NOEXEC_SEAL, MFD_EXEC
    option(SETSOCKOPT, socket.IPPROTO_IPV6, 29),  # IPV6_MULTICAST_ALL
    option(SETSOCKOPT, 270, 12),  # NETLINK_GET_STRICT_CHK: dumps are not filtered
    option(GETSOCKOPT, socket.SOL_SOCKET, 71),  # SO_NETNS_COOKIE
]


def refuse(rules: list[Rule]) -> None:
    """Apply the rules to this thread, and to the programs that it starts."""
    steps = []
    for conditions, error in rules:
        for place, (offset, comparison, value) in enumerate(conditions, 1):
            steps += [(LOAD, 0, 0, offset), (comparison, 0, 2 * (len(conditions) - place) + 1, value)]
        steps.append((RETURN, 0, 0, FAIL | error))
    steps.append((RETURN, 0, 0, ALLOW))
    code = ctypes.create_string_buffer(b"".join(struct.pack("=HBBI", *step) for step in steps))
    program = struct.pack("@HP", len(steps), ctypes.addressof(code))
    if ctypes.CDLL(None, use_errno=True).prctl(PR_SET_SECCOMP, MODE_FILTER, program, 0, 0):
        raise OSError(ctypes.get_errno(), "cannot install the seccomp filter")


if __name__ == "__main__":
    refuse(RULES)
    os.execvp(sys.argv[1], sys.argv[1:])

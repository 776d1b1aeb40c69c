"""Receive buffers of the sockets of a running worker, with pyvrrpd and with keepalived."""

from __future__ import annotations

import contextlib
import ctypes
import os
import socket

import pytest

from tests.topology.helpers.daemons import pidfd_open
from tests.topology.helpers.lab import Lab, instance

pytestmark = pytest.mark.root

PIDFD_GETFD = 438


def receive_buffers(pid: int) -> set[int]:
    """The buffer sizes of its raw sockets. The kernel reports twice the requested size."""
    libc = ctypes.CDLL(None, use_errno=True)
    sizes: set[int] = set()
    process = pidfd_open(pid)
    for name in os.listdir(f"/proc/{pid}/fd"):
        copy = libc.syscall(PIDFD_GETFD, process, int(name), 0)
        if copy < 0:
            continue
        with contextlib.suppress(OSError), socket.socket(fileno=copy) as one:
            copy = -1
            if one.family == socket.AF_INET and one.type == socket.SOCK_RAW:
                sizes.add(one.getsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF))
        if copy >= 0:
            os.close(copy)
    os.close(process)
    return sizes


@pytest.mark.parametrize(
    ("definitions", "more", "size"),
    [
        ("", "kernel_rx_buf_size 20000", 40000),
        ("vrrp_rx_bufs_policy 30000", "", 60000),
        ("vrrp_rx_bufs_policy MTU\nvrrp_rx_bufs_multiplier 5", "", 15000),
    ],
    ids=["instance", "number", "mtu"],
)
def test_receive_buffers(lab: Lab, program: str, definitions: str, more: str, size: int) -> None:
    lab.start("d1", program, f"global_defs {{\n{definitions}\n}}\n", instance(priority=150, more=more))
    lab.until_master("d1")
    assert size in receive_buffers(lab.daemons["d1"].vrrp_worker())

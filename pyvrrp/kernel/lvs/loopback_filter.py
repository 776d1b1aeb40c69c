"""Lets only processes that may set marks send to a multicast address on the loopback device.

It is a filter for received packets (tc), because some kernels with IPVS have no nftables for IPv4.
"""

from __future__ import annotations

import socket
from contextlib import closing
from ipaddress import IPv4Address
from struct import Struct
from typing import Final

from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.netlink import NETLINK_ROUTE, NLM_F_CREATE, NLM_F_EXCL, Message, Netlink, attribute
from pyvrrp.kernel.sockets import bpf

_MARK: Final = 0x70767272
"""The mark of permitted packets (SO_MARK). It needs CAP_NET_ADMIN, or since Linux 5.17 CAP_NET_RAW."""
_NEW_QDISC, _DELETE_QDISC, _NEW_FILTER, _DELETE_FILTER, _GET_FILTER = 36, 37, 44, 45, 46
_HEADER: Final = Struct("=BxHiIII")
"""struct tcmsg: address family, device, handle, parent, and the priority and protocol of a filter."""
_LOOPBACK: Final = 1
_HANDLE, _ROOT, _PARENT = 0xFFFF0000, 0xFFFFFFF1, 0xFFFFFFF2
_PRIORITY: Final = 3780
_IP: Final = socket.htons(0x0800)
_KIND, _OPTIONS = 1, 2
_LENGTH, _PROGRAM, _FLAGS = 4, 5, 8
_DECIDES: Final = 1
"""The result of the program says what happens to a packet."""
_U16, _U32 = Struct("=H"), Struct("=I")
_QDISC: Final = _HEADER.pack(0, 0, _LOOPBACK, _HANDLE, _ROOT, 0) + attribute(_KIND, b"ingress\0")
_ACTION: Final = "protect the copies of IPVS connections from other users (kernel modules sch_ingress and cls_bpf)"


class LoopbackFilter:
    """Create the filter. Raises KernelError if the kernel does not support it."""

    def __init__(self, group: IPv4Address) -> None:
        self._netlink = Netlink(NETLINK_ROUTE)
        self._is_ours = True
        for error in self._change((_NEW_QDISC, NLM_F_CREATE | NLM_F_EXCL, _QDISC)):
            if error.fault is not KernelFault.PRESENT:
                self._netlink.close()
                raise error.copy()
            self._is_ours = False
        program = bpf.pack(bpf.unmarked_filter(group, _MARK))
        options = attribute(_LENGTH, _U16.pack(len(program) // 8)) + attribute(_PROGRAM, program)
        options += attribute(_FLAGS, _U32.pack(_DECIDES))
        rule = _rule(1) + attribute(_KIND, b"bpf\0") + attribute(_OPTIONS, options)
        for error in self._change((_NEW_FILTER, NLM_F_CREATE, rule)):
            self.close()
            raise error.copy()

    def permit(self, sender: socket.socket) -> None:
        """Let the packets of this socket pass."""
        sender.setsockopt(socket.SOL_SOCKET, socket.SO_MARK, _MARK)

    def close(self) -> None:
        self._change((_DELETE_FILTER, 0, _rule(0)))
        if self._is_ours:
            self._change((_DELETE_QDISC, 0, _QDISC))
        self._netlink.close()

    def _change(self, message: Message) -> list[KernelError]:
        return [error for _, error in self._netlink.transact([message], _ACTION)]


def remove_left_filter() -> None:
    """Remove the filter of a killed process, and its qdisc unless that has other filters. Raises KernelError."""
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        was_there = not netlink.transact([(_DELETE_FILTER, 0, _rule(0))], _ACTION)
        if was_there and not netlink.dump(_GET_FILTER, 0, _HEADER.pack(0, 0, _LOOPBACK, 0, _PARENT, 0), _ACTION):
            netlink.transact([(_DELETE_QDISC, 0, _QDISC)], _ACTION)


def _rule(handle: int) -> bytes:
    return _HEADER.pack(0, 0, _LOOPBACK, handle, _PARENT, _PRIORITY << 16 | _IP)

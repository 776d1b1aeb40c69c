"""PING_CHECK: the host must answer an echo request."""

from __future__ import annotations

import os
import socket
from dataclasses import replace
from typing import Final

from pyvrrp.checkers.connection import connect, datagram_error
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.checkers.waiting import Socket
from pyvrrp.model.checkers import ConnectOptions, PingCheck
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.wire.icmp import echo_reply, echo_request

PROTOCOL: Final = {4: socket.IPPROTO_ICMP, 6: socket.IPPROTO_ICMPV6}
DATA_LENGTH: Final = 128
SEQUENCE: Final = 1
REPLIES_MAX: Final = 1000
"""Maximum number of messages that are read to find the reply. A raw socket also gets those for other programs."""


async def check(checker: PingCheck) -> None:
    """Send an echo request and wait for the reply with the same random data. Raises CheckFailed or CannotCheck."""
    options = replace(checker.connect, target=Endpoint(checker.connect.target.address, 0))
    version = options.target.address.version
    data = os.urandom(DATA_LENGTH)
    with await _connect(options, version) as connected:
        has_ip_header = connected.type == socket.SOCK_RAW and version == 4
        try:
            await connected.send_all(echo_request(version, os.getpid() & 0xFFFF, SEQUENCE, data))
            for _ in range(REPLIES_MAX):
                message = await connected.receive(4096)
                found = echo_reply(version, message[(message[0] & 0x0F) * 4 :] if has_ip_header else message)
                if found is not None and found[1:] == (SEQUENCE, data):
                    return
            raise CheckFailed(f"sent {REPLIES_MAX} messages that do not answer the request")
        except OSError as error:
            raise datagram_error(error, options) from error


async def _connect(options: ConnectOptions, version: int) -> Socket:
    """Use an ICMP datagram socket, or a raw socket if net.ipv4.ping_group_range does not allow it."""
    try:
        return await connect(options, socket.SOCK_DGRAM, PROTOCOL[version])
    except CannotCheck as error:
        if not isinstance(error.__cause__, PermissionError):
            raise
        return await connect(options, socket.SOCK_RAW, PROTOCOL[version])

"""Asks one port with the sockets of health checks."""

from __future__ import annotations

import errno
import os
import socket
import struct
from collections.abc import Iterator
from ipaddress import ip_address
from typing import Final

from pyvrrp.checkers.connection import connect, connection_error, open_socket, target_address
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed
from pyvrrp.checkers.waiting import Socket
from pyvrrp.model.checkers import ConnectOptions
from pyvrrp.net import Address
from pyvrrp.reachability.answers import Port, PortAnswer, Reaction, Result
from pyvrrp.time_units import seconds
from pyvrrp.wire import dns, sip

NO_QUESTION: Final = "its protocol is unknown"
"""Why a UDP port other than those of DNS and SIP cannot be asked."""
_NO_SIP_RESPONSE: Final = "a SIP server may ignore OPTIONS from an unknown sender"
_WATCH_SECONDS: Final = 0.3
_RESET_AT_CLOSE: Final = struct.pack("ii", 1, 0)


async def ask_port(port: Port, options: ConnectOptions, *, watch: bool) -> PortAnswer:
    """Test one port. With `watch`, complete a TCP connection and watch how the program reacts."""
    try:
        if port.protocol == "udp":
            return await _ask_udp(port, options)
        if not watch:
            await _connect_halfway(options)
            return PortAnswer(port, Result.ANSWERED)
        with await connect(options) as connected:  # as TCP_CHECK
            reaction = await _watch(connected, seconds(options.connect_timeout))
    except CannotCheck as error:
        return PortAnswer(port, Result.NOT_ASKED, str(error))
    except CheckFailed as error:
        number = error.__cause__.errno if isinstance(error.__cause__, OSError) else None
        if number == errno.ECONNREFUSED:
            return PortAnswer(port, Result.REFUSED)
        return PortAnswer(port, Result.SILENT, str(error) if number else "")
    return PortAnswer(port, Result.ANSWERED, reaction=reaction)


async def _connect_halfway(options: ConnectOptions) -> None:
    """Answer the SYN of the server with a reset, so that its program sees no connection. Raises as `connect`.

    Without TCP_QUICKACK, the kernel delays the last packet of the handshake.
    """
    with open_socket(options, socket.SOCK_STREAM) as opened:
        try:
            opened.setsockopt(socket.IPPROTO_TCP, socket.TCP_QUICKACK, 0)
            opened.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_AT_CLOSE)
            opened.limit(seconds(options.connect_timeout))
            await opened.reach(target_address(options))
        except OSError as error:
            raise connection_error(error, options) from error


async def _watch(connected: Socket, limit: float) -> Reaction:
    try:
        connected.limit(_WATCH_SECONDS)
        return Reaction.NORMAL if await connected.receive(1) else Reaction.CLOSES
    except TimeoutError:
        pass
    except OSError:
        return Reaction.CLOSES
    try:
        connected.shutdown(socket.SHUT_WR)
        connected.limit(limit)
        await connected.receive(1)
    except TimeoutError:
        # Without a reset, the connection would stay on the server after the VIP has left it.
        connected.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, _RESET_AT_CLOSE)
        return Reaction.NONE
    except OSError:
        pass
    return Reaction.NORMAL


async def _ask_udp(port: Port, options: ConnectOptions) -> PortAnswer:
    """Unlike DNS_CHECK, it does not connect the socket, so that it gets an answer from another address too."""
    datagrams = Datagrams(port, options.target.address)
    with open_socket(options, socket.SOCK_DGRAM) as opened:
        try:
            for datagram in datagrams:
                opened.sendto(datagram, target_address(options))
                opened.limit(seconds(options.connect_timeout) / Datagrams.COUNT)
                while True:
                    try:
                        reply, (host, *_) = opened.recvfrom(4096)
                    except BlockingIOError:
                        try:
                            await opened
                        except TimeoutError:
                            break
                    else:
                        if answer := datagrams.judge(reply, ip_address(host.partition("%")[0])):
                            return answer
                        break
        except OSError as error:
            raise connection_error(error, options) from error
    return datagrams.silence


class Datagrams:
    """What is sent to a UDP port, and what the replies mean.

    A name server gets a query for localhost, then one for its version. Nearly all answer one of them without their
    upstream servers. A SIP server gets one OPTIONS request, which it may ignore. Other ports get an empty datagram,
    which shows only whether the port is closed.
    """

    COUNT: Final = 2

    def __init__(self, port: Port, vip: Address) -> None:
        self._port, self._vip = port, vip
        self._identifier = int.from_bytes(os.urandom(2), "big")
        self._token = os.urandom(8).hex()

    def __iter__(self) -> Iterator[bytes]:
        if self._port.is_dns:
            yield dns.query(self._identifier, "localhost", "A")
            yield dns.query(self._identifier ^ 1, "version.bind", "TXT", dns.CHAOS)
        elif self._port.is_sip:
            yield sip.options(self._vip, self._token)
        else:
            yield b""

    def judge(self, reply: bytes, sender: Address) -> PortAnswer | None:
        """Return what a datagram says about the port, or None if it is no reply."""
        code = dns.rcode(reply, self._identifier) if self._port.is_dns else None
        if self._port.is_dns and code is None and dns.rcode(reply, self._identifier ^ 1) is None:
            return None
        if self._port.is_sip and not sip.is_response(reply, self._token):
            return None
        if sender != self._vip:
            is_reply = self._port.has_request or sender in self._port.ops_servers
            return PortAnswer(self._port, Result.OTHER_ADDRESS, sender=sender) if is_reply else None
        return PortAnswer(self._port, Result.ANSWERED, rcode=code)

    @property
    def silence(self) -> PortAnswer:
        if self._port.is_dns:
            return PortAnswer(self._port, Result.SILENT)
        return PortAnswer(self._port, Result.NOT_ASKED, _NO_SIP_RESPONSE if self._port.is_sip else NO_QUESTION)

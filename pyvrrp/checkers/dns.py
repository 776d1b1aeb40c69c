"""DNS_CHECK: the name server must answer a query without an error. The content of the answer is ignored."""

from __future__ import annotations

import os
import socket
from typing import Final

from pyvrrp.checkers.connection import connect, connection_error, datagram_error
from pyvrrp.checkers.outcome import CheckFailed, WrongAnswer
from pyvrrp.model.checkers import DnsCheck
from pyvrrp.wire.dns import RCODES, query, rcode

REPLIES_MAX: Final = 100
"""Maximum number of datagrams that are read to find the reply to the query."""


async def check(checker: DnsCheck) -> None:
    """Send a query and wait for the reply. Raises CheckFailed or CannotCheck."""
    options = checker.connect
    identifier = int.from_bytes(os.urandom(2), "big")
    with await connect(options, socket.SOCK_DGRAM) as connected:
        try:
            await connected.send_all(query(identifier, checker.name, checker.type))
            for _ in range(REPLIES_MAX):
                code = rcode(await connected.receive(4096), identifier)
                if code is not None:
                    break
            else:
                raise WrongAnswer(f"sent {REPLIES_MAX} datagrams that do not answer the query")
        except TimeoutError as error:
            raise CheckFailed(f"{connection_error(error, options)} {_question(checker)}") from error
        except OSError as error:
            raise datagram_error(error, options) from error
    if code:
        answer = RCODES[code] if code < len(RCODES) else f"error {code}"
        raise WrongAnswer(f"answered with {answer} {_question(checker)}")


def _question(checker: DnsCheck) -> str:
    """A working server can refuse or ignore a query, and the file may not show the default one."""
    return f"(query: type {checker.type}, name {checker.name})"

"""The process that sends mails, so that a slow mail server does not delay the daemon.

    python -P -m pyvrrp.notify.smtp

It reads a `mail.Envelope` from each line of its standard input, and sends the mails one after the other. For each one,
it writes a line: empty, or which recipients did not get the mail, and why. It ends at the end of its input.
"""

from __future__ import annotations

import asyncio
import concurrent.futures.thread  # noqa: F401  # later its file may not be readable for this process
import encodings.idna  # the same
import encodings.punycode  # noqa: F401  # the same
import json
import os
import signal
import socket
import sys
from contextlib import suppress
from typing import Any

import aiosmtplib

from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.rights import change_to_nobody, give_up_all
from pyvrrp.notify.mime import ascii_domain, encode_message


async def send(line: str) -> str:
    """Send one mail. Returns an error message, or an empty text."""
    mail = json.loads(line)
    limit = 6 * mail["timeout"]
    refused: dict[str, str] = {}
    try:
        port = int(mail["port"]) if mail["port"].isdigit() else socket.getservbyname(mail["port"], "tcp")
        client = aiosmtplib.SMTP(
            hostname=mail["host"],
            port=port,
            local_hostname=mail["helo"],
            timeout=mail["timeout"],
            use_tls=False,
            start_tls=False,
        )
        async with asyncio.timeout(limit) as deadline:
            await client.connect()
            await _send_message(client, mail, refused)
    except TimeoutError as error:
        reason = f"it took more than {limit} s" if deadline.expired() else _reason(error)
    except Exception as error:  # any error is logged
        reason = _reason(error)
    else:
        # The server has the mail, or has refused it. Its answer to QUIT changes nothing, and some give none.
        with suppress(aiosmtplib.SMTPException, OSError, TimeoutError):
            await client.quit()
        return "; ".join(f"was not sent to {address}: {reason}" for address, reason in refused.items())
    return "; ".join((f"was not sent: {reason}", *(f"{address}: {why}" for address, why in refused.items())))


async def _send_message(client: aiosmtplib.SMTP, mail: dict[str, Any], refused: dict[str, str]) -> None:
    """Send a mail with the same commands as keepalived: HELO, MAIL, RCPT, DATA and QUIT, without TLS.

    EHLO is only used if an address needs SMTPUTF8. If the server refuses some recipients, the others get the mail.
    `refused` gets the reason for each of them.
    """
    sender, *recipients = (ascii_domain(address) for address in (mail["sender"], *mail["recipients"]))
    utf8 = False
    if all(address.isascii() for address in (sender, *recipients)):
        await client.helo()
    else:
        await client.ehlo()
        utf8 = client.supports_extension("smtputf8")
    encoding = "utf-8" if utf8 else "ascii"
    if not _fits(sender, utf8):
        raise ValueError(f"{sender} cannot be the sender, because the mail server does not support SMTPUTF8")
    refused |= {
        address: "the mail server does not support SMTPUTF8" for address in recipients if not _fits(address, utf8)
    }
    await client.mail(sender, options=["SMTPUTF8"] if utf8 else [], encoding=encoding)
    for recipient in recipients:
        if recipient not in refused:
            try:
                await client.rcpt(recipient, encoding=encoding)
            except aiosmtplib.SMTPRecipientRefused as error:
                refused[recipient] = _reason(error)
    if len(refused) < len(set(recipients)):
        await client.data(encode_message(mail["message"], utf8))


def _fits(address: str, utf8: bool) -> bool:
    return utf8 or address.isascii()


def _reason(error: Exception) -> str:
    """The text of an exception on one line."""
    cause = error.__cause__
    if isinstance(error, aiosmtplib.SMTPConnectError) and isinstance(cause, OSError) and cause.errno is not None:
        return os.strerror(cause.errno) if cause.errno > 0 else str(cause.strerror)  # negative: of getaddrinfo
    text = f"{error.code} {error.message}" if isinstance(error, aiosmtplib.SMTPResponseException) else str(error)
    return " ".join(text.split()) or type(error).__name__


def main() -> None:
    with suppress(OSError):  # as far as the service or the container allows it
        change_to_nobody()
    with suppress(KernelError):
        give_up_all()
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C ends the supervisor, whose last mails must be sent
    for line in sys.stdin:
        problem = asyncio.run(send(line))
        sys.stdout.buffer.write(f"{problem}\n".encode(errors="replace"))
        sys.stdout.flush()


if __name__ == "__main__":
    main()

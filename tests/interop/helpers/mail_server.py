"""A mail server for the tests of mails."""

from __future__ import annotations

import asyncio
import threading
from email import message_from_bytes

from aiosmtpd.smtp import SMTP, Envelope, Session

from tests.topology.helpers.net import Host, inside


class MailServer:
    """A mail server on the loopback address of a director."""

    def __init__(self, host: Host) -> None:
        self.mails: list[tuple[str, str, list[str], str]] = []
        self._loop = asyncio.new_event_loop()
        with inside(host.namespace):
            self._server = self._loop.run_until_complete(
                self._loop.create_server(lambda: SMTP(self, loop=self._loop), "127.0.0.1", 2525)
            )
        self._thread = threading.Thread(target=self._loop.run_forever)
        self._thread.start()

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:  # noqa: N802
        content = envelope.content
        message = message_from_bytes(content if isinstance(content, bytes) else (content or "").encode())
        to = " ".join(str(message["To"]).split())
        about = [f"{message['From']} > {to}", str(envelope.mail_from), *envelope.rcpt_tos]
        self.mails.append(
            (str(message["Subject"]), str(message.get_payload()).strip(), about, str(message["X-Mailer"]))
        )
        return "250 OK"

    def has(self, subject: str) -> bool:
        return any(mail[0].endswith(subject) for mail in self.mails)

    def close(self) -> None:
        self._loop.call_soon_threadsafe(self._server.close)
        self._loop.call_soon_threadsafe(self._loop.stop)
        self._thread.join()
        self._loop.close()

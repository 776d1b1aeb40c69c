"""The queue of mails."""

from __future__ import annotations

import asyncio
import socket
import sys
import time
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import AbstractAsyncContextManager
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import reason_of
from pyvrrp.kernel.user_scripts.users import default_sender

if TYPE_CHECKING:
    from pyvrrp.kernel.process.child import Program
from pyvrrp.model.config import GlobalDefs
from pyvrrp.notify.mail import Envelope, envelope

PROGRAM: Final = (sys.executable, "-P", "-m", "pyvrrp.notify.smtp")
WAITING: Final = 200
"""Maximum number of mails in the queue. If there are more, the oldest ones are dropped, with a line in the log."""
_MAX_REPLIES: Final = 20
"""Answers of a mail server to one mail, each with the timeout."""
IDLE_SECONDS: Final = 30.0
"""Seconds without mail after which the process ends."""


class MailQueue:
    def __init__(
        self,
        log: Callable[[Level, str], None],
        run_program: Callable[[Sequence[str]], AbstractAsyncContextManager[Program]],
    ) -> None:
        self._log = log
        self._run_program = run_program
        self._queue: deque[Envelope] = deque()
        self._lost = 0
        self._arrived = asyncio.Event()
        self._work: asyncio.Task[None] | None = None
        self._problem = ""
        """The problem of the last mail, or empty."""
        self._closing = False

    def add(self, definitions: GlobalDefs, subject: str, body: str) -> None:
        """Queue a mail, with the server and the addresses of these global_defs. Returns at once."""
        mail = definitions.mail
        if mail is None or not mail.smtp_server or not mail.notification_email:
            return
        host = socket.gethostname()
        router_id = definitions.router_id or host
        sender = mail.notification_email_from or default_sender()
        if len(self._queue) >= WAITING:
            self._queue.popleft()
            self._lost += 1
            if self._lost == 1:
                self._log(Level.WARNING, f"more than {WAITING} mails are waiting; dropping the oldest")
        self._queue.append(envelope(mail, router_id, host, sender, subject, body, time.time()))
        self._arrived.set()
        if self._work is None or self._work.done():
            self._work = asyncio.get_running_loop().create_task(self._deliver())

    async def close(self, wait_seconds: float) -> None:
        """Send the waiting mails, for `wait_seconds` at most."""
        if self._work is None:
            return
        self._closing = True
        self._arrived.set()
        await asyncio.wait({self._work}, timeout=wait_seconds)
        if self._queue:
            self._log(Level.WARNING, f"{len(self._queue)} mails were not sent")
        self._work.cancel()
        await asyncio.gather(self._work, return_exceptions=True)

    async def _deliver(self) -> None:
        """Send mails until none comes for a while. If the process ends before, another one sends the rest."""
        while self._queue:
            try:
                async with self._run_program(PROGRAM) as process:
                    await self._send_all(process)
            except (BrokenPipeError, ConnectionResetError, EOFError):
                self._log(Level.ERROR, "mail: the process that sends mail ended unexpectedly; one mail is lost")
            except (OSError, RuntimeError) as error:  # RuntimeError: no thread can be started
                text = f"cannot start the process that sends mail: {reason_of(error)}"
                self._log(Level.ERROR, f"{text}; mails lost: {len(self._queue)}")
                self._queue.clear()

    async def _send_all(self, process: Program) -> None:
        """Send the waiting mails, and those that come soon. Raises EOFError if the process ends."""
        while await self._has_mail():
            mail = self._queue[0]
            try:
                process.stdin.write(mail.line())
                async with asyncio.timeout(_MAX_REPLIES * mail.timeout):
                    answer = await process.stdout.readline()
            except TimeoutError:  # the process is suspended, for example
                answer = b""
            finally:
                if self._queue and self._queue[0] is mail:
                    self._queue.popleft()
            if not answer:
                raise EOFError
            self._note(mail, answer.decode(errors="replace").strip())

    async def _has_mail(self) -> bool:
        """Wait for a mail, for `IDLE_SECONDS` at most. Returns whether there is one."""
        if self._queue or self._closing:
            return bool(self._queue)
        self._arrived.clear()
        try:
            async with asyncio.timeout(IDLE_SECONDS):
                await self._arrived.wait()
        except TimeoutError:
            return False
        return bool(self._queue)

    def _note(self, mail: Envelope, problem: str) -> None:
        """Log a new problem with the mail server, or its end. `problem` comes from `pyvrrp.notify.smtp`."""
        if problem and problem != self._problem:
            self._log(Level.WARNING, f"mail through {mail.host} port {mail.port} {problem}")
        elif self._problem and not problem:
            self._log(Level.INFO, f"mail through {mail.host} works again")
        self._problem = problem

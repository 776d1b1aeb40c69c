"""A client of a database that writes all the time, and remembers which writes were acknowledged.

It runs the client program of the database, and keeps one connection open, as an application does.
"""

from __future__ import annotations

import os
import select
import signal
import subprocess
import threading
import time
from collections.abc import Callable
from contextlib import suppress
from itertools import count, pairwise
from typing import NamedTuple, Self

from tests.topology.helpers.databases import Database, MariaDB, PostgreSQL, Redis
from tests.topology.helpers.samba import SAVE_EACH_LINE, Samba
from tests.waiting import until

_PAUSE_SECONDS = 0.02
_RECONNECT_SECONDS = 0.3


class _Dialect(NamedTuple):
    program: str
    """It reads statements from its standard input."""
    statement: str
    is_acknowledged: Callable[[str, int], bool]
    """It gets the answer and the number."""


_INSERT = "insert into numbers values ({}) returning number;\n"
_DIALECTS: dict[type[Database], _Dialect] = {
    Redis: _Dialect("redis-cli -h {}", "sadd numbers {}\n", lambda answer, _: answer == "1"),
    PostgreSQL: _Dialect("psql -qAt -U postgres -h {}", _INSERT, lambda answer, number: answer == str(number)),
    MariaDB: _Dialect("mariadb -Nn -u shop -h {} shop", _INSERT, lambda answer, number: answer == str(number)),
    Samba: _Dialect(SAVE_EACH_LINE, "{}\n", lambda answer, number: answer == str(number)),
}


class Writer:
    def __init__(self, client: Database, address: str, patience: float = 15.0) -> None:
        """After `patience` seconds without an answer, the client connects again."""
        self._client, self._address, self._patience = client, address, patience
        self._dialect = next(dialect for kind, dialect in _DIALECTS.items() if isinstance(client, kind))
        self._command = client.machines.command(client.name, f"exec {self._dialect.program.format(address)}")
        self._numbers = count(1)
        self._stopped = threading.Event()
        self._thread = threading.Thread(target=self._run)
        self.acknowledged: list[int] = []
        self._times: list[float] = []

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, *_: object) -> None:
        self._stopped.set()
        self._thread.join()

    def until_writing(self) -> None:
        """Wait until some more writes are acknowledged."""
        wanted = len(self.acknowledged) + 10
        until(lambda: len(self.acknowledged) >= wanted, "the client writes", within=60)

    def missing(self) -> set[int]:
        """The acknowledged writes that a client does not find at the address."""
        acknowledged = set(self.acknowledged)
        return acknowledged - self._client.numbers(self._address)

    def longest_pause(self, since: float) -> float:
        """The longest time without an acknowledged write, from this `time.monotonic()` to the last write."""
        times = [since, *(at for at in self._times if at > since)]
        return max(later - earlier for earlier, later in pairwise(times))

    def open_idle_session(self) -> subprocess.Popen[bytes]:
        """Start another client, which only connects. It ends when its standard input is closed."""
        return subprocess.Popen(self._command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)

    def _run(self) -> None:
        while not self._stopped.wait(_RECONNECT_SECONDS):
            pipe = subprocess.PIPE
            with subprocess.Popen(
                self._command, stdin=pipe, stdout=pipe, stderr=subprocess.STDOUT, bufsize=0, start_new_session=True
            ) as process:
                with suppress(BrokenPipeError):
                    self._write_until_failure(process)
                with suppress(ProcessLookupError):
                    os.killpg(process.pid, signal.SIGKILL)

    def _write_until_failure(self, process: subprocess.Popen[bytes]) -> None:
        assert process.stdin is not None
        assert process.stdout is not None
        while not self._stopped.wait(_PAUSE_SECONDS):
            number = next(self._numbers)
            process.stdin.write(self._dialect.statement.format(number).encode())
            if not select.select([process.stdout], [], [], self._patience)[0]:
                return
            if not self._dialect.is_acknowledged(process.stdout.readline().decode().strip(), number):
                return
            self._times.append(time.monotonic())
            self.acknowledged.append(number)

"""The status line that a daemon sends to systemd.

It shows the state from which a new checkers worker would continue. `pyvrrp show` and `pyvrrp events` can be ahead of
that state, because a worker delays its snapshots.
"""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest


class StatusLine:
    def __init__(self, directory: Path) -> None:
        self.text = ""
        self._path = str(directory / "notify.sock")
        self._socket = socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM)
        self._socket.bind(self._path)
        self._thread = threading.Thread(target=self._read)
        self._thread.start()

    @contextlib.contextmanager
    def offered(self) -> Iterator[None]:
        """A daemon that starts in this context sends its status line here."""
        with pytest.MonkeyPatch.context() as patch:
            patch.setenv("NOTIFY_SOCKET", self._path)
            yield

    def _read(self) -> None:
        while message := self._socket.recv(4096).decode():
            if message.startswith("STATUS="):
                self.text = message.removeprefix("STATUS=").strip()

    def close(self) -> None:
        self._socket.shutdown(socket.SHUT_RD)
        self._thread.join()
        self._socket.close()

"""Differences between C libraries and CPUs that tests/platforms has no system for."""

from __future__ import annotations

import ctypes
import errno
import os
import socket
import struct
import threading
from unittest.mock import Mock

import pytest

from pyvrrp.kernel import libc
from pyvrrp.kernel.process.process_settings import ProcessSettings, apply, raise_priority
from pyvrrp.kernel.process.system import unsupported_platform
from pyvrrp.kernel.sockets.timestamps import read_timestamp


def pretend(monkeypatch: pytest.MonkeyPatch, machine: str, release: str = "6.1.0") -> None:
    monkeypatch.setattr(os, "uname", lambda: os.uname_result(("Linux", "d1", release, "", machine)))


def test_scheduling_with_musl(monkeypatch: pytest.MonkeyPatch) -> None:
    """It refuses the functions for processes."""
    for name in ("sched_getparam", "sched_setscheduler"):
        monkeypatch.setattr(os, name, Mock(side_effect=OSError(errno.ENOSYS, "")))
    seen: list[object] = []

    def change() -> None:
        libc.set_scheduler(os.SCHED_BATCH, 0)
        seen.extend((os.sched_getscheduler(0), raise_priority(0)))
        with pytest.raises(OSError, match="Invalid argument"):
            libc.set_scheduler(os.SCHED_BATCH, 5)
        seen.append("refused")

    thread = threading.Thread(target=change)
    thread.start()
    thread.join()
    assert seen == [os.SCHED_BATCH, None, "refused"]


def test_timestamps_have_no_sign() -> None:
    """With 32 bits, the highest bit of the seconds is set from the year 2038 on."""
    seconds, so_timestampns = 1 << 8 * struct.calcsize("@L") - 1, 35
    message = (socket.SOL_SOCKET, so_timestampns, struct.pack("@2L", seconds, 7))
    assert read_timestamp([message]) == seconds * 10**9 + 7


@pytest.mark.parametrize(("machine", "flags"), [("x86_64", 3), ("s390x", 3), ("ppc64le", 0x6000), ("ppc", 0x6000)])
def test_the_flags_of_mlockall(monkeypatch: pytest.MonkeyPatch, machine: str, flags: int) -> None:
    pretend(monkeypatch, machine)
    mlockall = Mock(return_value=0)
    monkeypatch.setattr(ctypes, "CDLL", Mock(return_value=Mock(mlockall=mlockall)))
    assert apply(ProcessSettings(no_swap=True), ProcessSettings()) == []
    mlockall.assert_called_once_with(flags)


@pytest.mark.parametrize(
    ("machine", "release", "reason"),
    [
        ("x86_64", "4.18.0-553.el8_10.x86_64", None),
        ("armv7l", "6.12.47+rpt-rpi-v7", None),
        ("x86_64", "3.10.0-1160.el7.x86_64", "needs Linux 4.18"),
        ("aarch64", "4.9.337", "needs Linux 4.18"),
        ("sparc64", "6.1.0", "does not support sparc64"),
    ],
)
def test_unsupported_platforms(monkeypatch: pytest.MonkeyPatch, machine: str, release: str, reason: str | None) -> None:
    pretend(monkeypatch, machine, release)
    found = unsupported_platform()
    assert found is None if reason is None else reason in str(found)

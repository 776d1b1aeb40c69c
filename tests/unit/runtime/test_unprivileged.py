"""Children that read data of other machines drop their privileges first, and the supervisor does not trust them."""

from __future__ import annotations

import os
import pickle
import signal
import socket
from collections.abc import Callable
from dataclasses import dataclass
from ipaddress import ip_interface
from pathlib import Path
from typing import Any

import pytest

from pyvrrp.extensions.local_services import port_survey as failover_ports
from pyvrrp.extensions.peers import port_watch
from pyvrrp.kernel.sockets.listeners import Sockets
from pyvrrp.model.config import Config
from pyvrrp.reachability.answers import Vip
from pyvrrp.runtime import unprivileged
from pyvrrp.runtime.unprivileged import in_unprivileged_child


@dataclass(frozen=True)
class Answer:
    text: str


async def test_a_long_answer() -> None:
    assert await in_unprivileged_child(lambda: Answer("x" * 1_000_000), Answer, 60) == Answer("x" * 1_000_000)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("function", "limit", "error"),
    [
        (lambda: os.stat("/nonexistent"), 60, "No such file"),
        (lambda: 1 / 0, 60, "internal error: ZeroDivisionError"),
        (lambda: os._exit(0), 60, "without a valid answer"),
        (lambda: Answer(1), 60, "without a valid answer"),  # type: ignore[arg-type]
        (lambda: Answer("x" * (17 << 20)), 60, "without a valid answer"),
        (signal.pause, 0.05, "did not answer in 0.05 s"),
    ],
)
async def test_each_failure_is_an_os_error(function: Callable[[], Any], limit: float, error: str) -> None:
    with pytest.raises(OSError, match=error):
        await in_unprivileged_child(function, Answer, limit)


async def test_a_pickled_answer_is_refused(monkeypatch: pytest.MonkeyPatch) -> None:
    def answer(function: object, line: socket.socket) -> None:
        line.sendall(pickle.dumps(Answer("x")))

    monkeypatch.setattr(unprivileged, "_answer", answer)
    with pytest.raises(OSError, match="without a valid answer"):
        await in_unprivileged_child(lambda: Answer("x"), Answer, 60)


def report_privileges(*arguments: object, **options: object) -> None:
    status = dict(line.split(":\t", 1) for line in Path("/proc/self/status").read_text().splitlines() if ":\t" in line)
    raise OSError(f"user {os.geteuid()}, capabilities {int(status['CapPrm'], 16):#x}, sealed {status['NoNewPrivs']}")


@pytest.mark.root
async def test_the_probes_keep_only_raw_sockets(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(failover_ports, "ask", report_privileges)
    vip = Vip(address=ip_interface("192.0.2.100/24"), device="eth0", interface="eth0", is_here=False)
    with pytest.raises(OSError, match="user 65534, capabilities 0x2000, sealed 1"):
        await failover_ports.ask_in_child([vip], (), thorough=True)


@pytest.mark.root
async def test_messages_about_ports_are_read_without_privileges(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(port_watch, "read_served_ports", report_privileges)
    with pytest.raises(OSError, match="user 65534, capabilities 0x0, sealed 1"):
        await in_unprivileged_child(
            lambda: port_watch._examine(Config(), Sockets({}, ()), {"192.0.2.2": ("[]",)}), port_watch._Result, 60
        )

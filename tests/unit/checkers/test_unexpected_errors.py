"""An unexpected error in a check is a failure of this check only."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.checkers import runner
from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, Outcome
from pyvrrp.checkers.runner import Runner
from pyvrrp.model.checkers import (
    BY_CLASS,
    Checker,
    CheckTiming,
    ConnectOptions,
    DnsCheck,
    HttpCheck,
    SmtpCheck,
    TcpCheck,
    UdpCheck,
    Url,
)
from pyvrrp.model.endpoint import Endpoint
from tests.unit.checkers.helpers.single_check import run_check, spawn
from tests.waiting import eventually

NO_PORT = ConnectOptions(target=Endpoint(ip_address("127.0.0.1"), 0))
TIMING = CheckTiming()


@pytest.mark.parametrize(
    "check",
    [
        TcpCheck(timing=TIMING, connect=NO_PORT),
        HttpCheck(timing=TIMING, connect=NO_PORT, urls=(Url(path="/"),)),
        SmtpCheck(timing=TIMING, connect=NO_PORT),
        DnsCheck(timing=TIMING, connect=NO_PORT),
        UdpCheck(timing=TIMING, connect=NO_PORT),
    ],
    ids=lambda check: BY_CLASS[type(check)].keyword,
)
async def test_a_check_without_a_port_names_connect_port(check: Checker) -> None:
    with pytest.raises(CheckFailed, match="connect_port"):
        await run_check(check)


@pytest.mark.parametrize("kind", BY_CLASS)
async def test_any_error_of_any_check_is_its_failure(kind: type[Checker], monkeypatch: pytest.MonkeyPatch) -> None:
    errors: list[Exception] = [TypeError("wrong"), OSError(5, "broken"), MemoryError()]

    async def check(*_: object) -> None:
        raise errors.pop(0)

    monkeypatch.setattr(runner, "_load_check", lambda _: check)
    results: list[tuple[int, Outcome]] = []
    together = Runner(results.extend, 10, spawn)
    for number in range(3):
        together.begin(number, object.__new__(kind))
    await eventually(lambda: len(results) == 3)
    await together.close()
    (_, first), (_, second), (_, third) = results
    assert isinstance(first, CheckFailed)
    assert "TypeError: wrong (test_unexpected_errors.py:" in str(first)
    assert isinstance(second, CheckFailed)
    assert isinstance(third, CannotCheck)

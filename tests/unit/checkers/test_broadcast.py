"""A broadcast address as real server: each check says so."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.checkers.outcome import CheckFailed
from pyvrrp.model.checkers import (
    Checker,
    CheckTiming,
    ConnectOptions,
    DnsCheck,
    HttpCheck,
    PingCheck,
    SmtpCheck,
    SslCheck,
    TcpCheck,
    UdpCheck,
    Url,
)
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import SECOND
from tests.unit.checkers.helpers.single_check import run_check

PAGES = {"urls": (Url(path="/"),)}


PING = pytest.param(PingCheck, marks=pytest.mark.root)
"""Some systems let only root send an echo request."""


@pytest.mark.parametrize("kind", [TcpCheck, UdpCheck, PING, DnsCheck, SmtpCheck, HttpCheck, SslCheck])
async def test_a_broadcast_address_is_named(kind: type[Checker]) -> None:
    connect = ConnectOptions(target=Endpoint(ip_address("127.255.255.255"), 80), connect_timeout=5 * SECOND)
    more = PAGES if issubclass(kind, HttpCheck) else {}
    with pytest.raises(CheckFailed, match=r"127\.255\.255\.255 is a broadcast address, which no machine has"):
        await run_check(kind(timing=CheckTiming(), connect=connect, **more))

"""The advice for failed web checks that tests/topology/pools/test_web_advice.py does not get from real servers."""

from __future__ import annotations

import asyncio
from contextlib import suppress
from ipaddress import ip_address

import pytest

from pyvrrp.checkers import advice
from pyvrrp.checkers.outcome import CheckFailed, Unavailable, WrongAnswer
from pyvrrp.model.checkers import CheckTiming, ConnectOptions, HttpCheck, HttpVersion, SslCheck, Url
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import MILLISECOND, SECOND
from pyvrrp.wire.http import Response
from tests.unit.checkers.helpers.single_check import listening, run_check

NAMED = Url(path="/", host="a.example")
WITH_SNI = Url(path="/", host="a.example", server_name="a.example")


def options(port: int, timeout: int = 10 * SECOND) -> ConnectOptions:
    return ConnectOptions(target=Endpoint(ip_address("127.0.0.1"), port), connect_timeout=timeout)


async def failure(answer: bytes, *, stays_open: bool = False) -> CheckFailed:
    async def serve(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        writer.write(answer)
        with suppress(OSError):
            await (reader.read() if stays_open else reader.readuntil(b"\r\n\r\n"))

    async with listening(serve) as port:
        connect = options(port, 200 * MILLISECOND) if stays_open else options(port)
        with pytest.raises(CheckFailed) as caught:
            await run_check(HttpCheck(timing=CheckTiming(), connect=connect, urls=(NAMED,)))
    return caught.value


@pytest.mark.parametrize(
    ("status", "kind"), [(400, WrongAnswer), (404, WrongAnswer), (429, Unavailable), (502, Unavailable)]
)
async def test_a_request_with_the_name_gets_no_advice(status: int, kind: type[CheckFailed]) -> None:
    found = await failure(b"HTTP/1.1 %d X\r\n\r\n" % status)
    assert (type(found), str(found)) == (kind, f"HTTP status code {status} from url(/)")


async def test_a_wrong_status_on_an_open_connection_gets_only_the_advice_for_that_status() -> None:
    found = await failure(b"HTTP/1.1 426 Upgrade Required\r\nContent-Length: 0\r\n\r\n", stays_open=True)
    assert type(found) is WrongAnswer
    assert str(found).endswith("426 from url(/) (the server does not accept HTTP/1.0: write http_protocol 1.1)")


async def test_half_a_page_is_no_fault_of_the_check() -> None:
    assert type(await failure(b"HTTP/1.1 200 OK\r\nContent-Length: 9\r\n\r\nhalf", stays_open=True)) is Unavailable


async def test_frames_of_http2_on_an_open_connection() -> None:
    found = await failure(b"\0\0\0\x04\0\0\0\0\0", stays_open=True)
    assert type(found) is WrongAnswer
    assert str(found).endswith("(the server speaks only HTTP/2: use TCP_CHECK or MISC_CHECK)")


def test_http_11_is_not_advised_twice() -> None:
    checker = HttpCheck(timing=CheckTiming(), connect=options(80), urls=(NAMED,), version=HttpVersion.HTTP_1_1)
    response = Response()
    response.feed(b"HTTP/1.1 505 X\r\n\r\n")
    assert advice.for_response(checker, NAMED, response).endswith("HTTP/1.1: use TCP_CHECK or MISC_CHECK")


def test_a_check_with_sni_is_not_told_to_send_it() -> None:
    checker = SslCheck(timing=CheckTiming(), connect=options(443), urls=(WITH_SNI,))
    assert "may have no certificate" in advice.for_tls_error(checker, WITH_SNI, "TLSV1_ALERT_INTERNAL_ERROR")
    assert advice.for_tls_error(checker, WITH_SNI, "SSLV3_ALERT_HANDSHAKE_FAILURE").startswith(
        "if the server needs a client certificate"
    )
    assert advice.for_closed_connection(checker, WITH_SNI).startswith("if the server speaks only HTTP/2")


def test_a_closed_connection_on_the_port_of_https() -> None:
    checker = HttpCheck(timing=CheckTiming(), connect=options(443), urls=(NAMED,))
    assert advice.for_closed_connection(checker, NAMED).endswith("use SSL_GET with enable_sni")

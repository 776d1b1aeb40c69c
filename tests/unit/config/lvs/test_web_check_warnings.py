"""Warnings about web checks that do not test what they seem to."""

from __future__ import annotations

import pytest

from pyvrrp.errors import ConfigProblem, Severity
from tests.unit.config.helpers.files import loaded


def problems(check: str = "", url: str = "", server: str = "", virtual: str = "") -> tuple[ConfigProblem, ...]:
    real = f"real_server 10.0.0.2 443 {{\n{server}\nSSL_GET {{\n{check}\nurl {{\npath /\n{url}\n}}\n}}\n}}"
    found = loaded(
        f"virtual_server 10.0.0.1 443 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{virtual}\n{real}\n}}\n"
    ).problems
    assert all(problem.severity is Severity.WARNING and problem.minor for problem in found), "doctor lets it start"
    return found


@pytest.mark.parametrize(
    ("url", "status_line", "result"),
    [
        ("regex OK", "HTTP/1.1 200 OK", "pass"),
        ("regex 'healthy|ok'\nregex_options caseless", "HTTP/1.1 200 OK", "pass"),
        ("regex 1.0", "HTTP/1.0 200 OK", "pass"),
        ("regex Found\nstatus_code 302", "HTTP/1.1 302 Found", "pass"),
        ("regex 0\nregex_no_match", "HTTP/1.1 200 OK", "fail"),
    ],
)
def test_a_regex_that_matches_the_status_line(url: str, status_line: str, result: str) -> None:
    (found,) = problems(url=url)
    assert found.message == f"the regex already matches the status line `{status_line}`"
    assert found.effect == f"the check can {result}, whatever the page says"


@pytest.mark.parametrize(
    "url",
    [
        "regex 'database: OK'",
        "regex ok",
        "regex '^OK'",
        "regex 'OK$'",
        "regex Found",
        "regex OK\nregex_min_offset 20",
        "regex OK\nregex_max_offset 5",
        'regex "^(?!.*FAILED)"\nregex_options dotall',
        "regex '(.*)*(.*)*[xy]'",
    ],
)
def test_a_regex_that_needs_the_page(url: str) -> None:
    assert problems(url=url) == ()


@pytest.mark.parametrize(("virtual", "sent"), [("", "no server name"), ("virtualhost b.example", "the name b.example")])
def test_enable_sni_ignores_the_virtualhost_of_the_real_server(virtual: str, sent: str) -> None:
    (found,) = problems("enable_sni", server="virtualhost a.example", virtual=virtual)
    assert f"the TLS handshake has {sent}," in found.effect
    assert found.suggestion == "write `virtualhost a.example` into this SSL_GET"


@pytest.mark.parametrize(
    "check", ["", "enable_sni\nvirtualhost a.example", "sni_name b.example", "enable_sni\ntls_verify"]
)
def test_checks_that_send_the_intended_name(check: str) -> None:
    assert problems(check, server="virtualhost a.example") == ()

from __future__ import annotations

from dataclasses import replace
from ipaddress import IPv4Address, IPv6Address
from typing import cast

import pytest

from pyvrrp.errors import ConfigProblem, ProblemClass, Severity
from pyvrrp.model.checkers import (
    CheckTiming,
    ConnectOptions,
    DnsCheck,
    HttpCheck,
    HttpVersion,
    NetworkCheck,
    Pattern,
    PingCheck,
    SmtpCheck,
    SslCheck,
    TcpCheck,
    TlsFiles,
    UdpCheck,
    Url,
)
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded, only

SERVER = Endpoint(IPv4Address("10.0.0.2"), 80)
PLAIN = TcpCheck(timing=CheckTiming(), connect=ConnectOptions(target=SERVER))


def checks(
    body: str, kind: str = "TCP_CHECK", vs: str = "", rs: str = ""
) -> tuple[tuple[NetworkCheck, ...], tuple[ConfigProblem, ...]]:
    text = f"virtual_server 10.0.0.1 80 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\nreal_server 10.0.0.2 80 {{\n{rs}\n"
    found = loaded(f"{text}{kind} {{\n{body}\n}}\n}}\n{vs}\n}}\n")
    (server,) = found.config.virtual_servers
    return cast("tuple[NetworkCheck, ...]", server.real_servers[0].checkers), found.problems


def test_defaults() -> None:
    assert checks("") == ((PLAIN,), ())


def test_all_keywords() -> None:
    body = "connect_ip 10.0.0.9\nconnect_port 8080\nbindto 10.0.0.1\nbind_port 99\nbind_if eth1\nfwmark 7\n"
    body += "connect_timeout 0.5\nretry 0\ndelay_before_retry 2\nwarmup 0\ndelay_loop 6\nalpha\nlog_all_failures\n"
    assert checks(body) == (
        (
            TcpCheck(
                connect=ConnectOptions(
                    target=Endpoint(IPv4Address("10.0.0.9"), 8080),
                    bindto=Endpoint(IPv4Address("10.0.0.1"), 99),
                    bind_if="eth1",
                    fwmark=7,
                    connect_timeout=500_000,
                ),
                timing=CheckTiming(
                    delay_loop=6 * SECOND,
                    retry=0,
                    delay_before_retry=2 * SECOND,
                    warmup=0,
                    alpha=True,
                    log_all_failures=True,
                ),
            ),
        ),
        (),
    )


def test_checkers_inherit_from_the_virtual_server_in_any_order() -> None:
    vs = "retry 7\ndelay_loop 9\nconnect_timeout 2\nalpha\nwarmup 1"
    ((check,), _) = checks("delay_loop 5", rs="retry 4", vs=vs)
    assert check.timing == CheckTiming(delay_loop=5 * SECOND, retry=4, warmup=SECOND, alpha=True)
    assert check.connect.connect_timeout == 2 * SECOND
    ((check,), _) = checks("", rs="alpha off\ndelay_before_retry 3", vs=vs)
    assert check.timing == replace(
        CheckTiming(), delay_loop=9 * SECOND, retry=7, delay_before_retry=3 * SECOND, warmup=SECOND
    )


def test_the_default_of_warmup_is_delay_loop_of_the_checker() -> None:
    ((check,), _) = checks("", vs="delay_loop 6")
    assert (check.timing.delay_loop, check.timing.warmup) == (6 * SECOND, 6 * SECOND)


@pytest.mark.parametrize("kind", ["TCP_CHECK", "UDP_CHECK"])
@pytest.mark.parametrize(
    ("lines", "inherited", "retry"),
    [
        ("nb_get_retry 3", "", 1),
        ("nb_get_retry 0", "", 1),
        ("nb_get_retry 3", "retry 2", 2),
        ("retry 5\nnb_get_retry 3", "", 5),
    ],
)
def test_nb_get_retry_is_ignored_as_in_keepalived(kind: str, lines: str, inherited: str, retry: int) -> None:
    (check,), problems = checks(lines, kind=kind, vs=inherited)
    assert check.timing.retry == retry
    problem = only(problems)
    assert (problem.severity, problem.kind) == (Severity.DEPRECATED, ProblemClass.UNKNOWN_KEYWORD)
    assert problem.effect == "ignored, as in keepalived"
    assert "write `retry`" in str(problem.suggestion)


def test_bind_port_needs_bindto() -> None:
    made, problems = checks("bind_port 5")
    assert made == (PLAIN,)
    assert only(problems).severity is Severity.NOTICE


def test_bindto_and_target_must_have_the_same_ip_version() -> None:
    made, problems = checks("bindto fe80::1")
    assert made == (PLAIN,)
    assert only(problems).kind is ProblemClass.GENERAL
    ((check,), problems) = checks("connect_ip 2001:db8::1")
    assert check.connect.target == Endpoint(IPv6Address("2001:db8::1"), 80)
    assert problems == ()


def test_a_link_local_target_needs_a_device() -> None:
    made, problems = checks("connect_ip fe80::1")
    assert made == ()
    assert "bind_if is needed" in only(problems).message
    assert len(checks("connect_ip fe80::1\nbind_if eth0")[0]) == 1


def test_digits_x_in_require_reply_match_anything() -> None:
    (check,), problems = checks("require_reply 0Xff x 12", "UDP_CHECK")
    assert problems == ()
    assert isinstance(check, UdpCheck)
    assert (check.require_reply, check.reply_mask) == (b"\x00\xff\x00\x12", b"\xf0\xff\xf0\xff")


@pytest.mark.parametrize(
    ("body", "payload", "reply"),
    [
        ("", b"", None),
        ("payload 00ff", b"\x00\xff", None),
        ("payload 00 f 1", b"\x00\x0f\x01", None),
        ("require_reply", b"", b""),
        ("require_reply 00 FF", b"", b"\x00\xff"),
    ],
)
def test_udp(body: str, payload: bytes, reply: bytes | None) -> None:
    (check,), problems = checks(body, "UDP_CHECK")
    assert problems == ()
    assert check == UdpCheck(timing=PLAIN.timing, connect=PLAIN.connect, payload=payload, require_reply=reply)


@pytest.mark.parametrize(
    ("body", "severity"),
    [
        ("payload zz", Severity.ERROR),
        ("payload 0x", Severity.ERROR),
        ("payload", Severity.ERROR),
        ("require_reply zz", Severity.ERROR),
        ("min_reply_length 10\nmax_reply_length 5", Severity.ERROR),
    ],
)
def test_udp_problems(body: str, severity: Severity) -> None:
    (check,), problems = checks(body, "UDP_CHECK")
    assert only(problems).severity is severity
    assert isinstance(check, UdpCheck)
    assert check.require_reply is None


def test_several_checks_of_a_server() -> None:
    made, _ = checks("}\nUDP_CHECK {\n}\nTCP_CHECK {\nretry 9")
    assert [type(check) for check in made] == [TcpCheck, UdpCheck, TcpCheck]


def test_ping() -> None:
    assert checks("", "PING_CHECK") == ((PingCheck(timing=CheckTiming(), connect=PLAIN.connect),), ())


def test_dns() -> None:
    made, problems = checks("delay_loop 9", "DNS_CHECK")
    timing = CheckTiming(delay_loop=9 * SECOND, retry=3, delay_before_retry=9 * SECOND, warmup=9 * SECOND)
    assert (made, problems) == ((DnsCheck(timing=timing, connect=PLAIN.connect),), ())
    ((check,), _) = checks("type aaaa\nname a.example", "DNS_CHECK")
    assert isinstance(check, DnsCheck)
    assert (check.type, check.name) == ("AAAA", "a.example")


@pytest.mark.parametrize("body", ["type AAA", "name a..b", f"name {'x' * 64}", "name a\nname b"])
def test_dns_problems(body: str) -> None:
    (check,), problems = checks(body, "DNS_CHECK")
    assert isinstance(check, DnsCheck)
    assert (only(problems).severity, only(problems).kind) == (Severity.ERROR, ProblemClass.GENERAL)
    assert check.type == "SOA"


def test_smtp_and_its_hosts() -> None:
    assert checks("helo_name a.example", "SMTP_CHECK") == (
        (SmtpCheck(timing=CheckTiming(), connect=PLAIN.connect, helo_name="a.example"),),
        (),
    )
    hosts = "host {\nconnect_ip 10.0.0.7\nretry 4\n}\nhost {\nconnect_port 26\n}"
    made, _ = checks(f"connect_timeout 2\n{hosts}", "SMTP_CHECK")
    assert [str(check.connect.target) for check in made] == ["10.0.0.2:80", "10.0.0.7:80", "10.0.0.2:26"]
    assert {(check.timing.retry, check.connect.connect_timeout) for check in made} == {(4, 2 * SECOND)}
    assert len(checks(hosts, "SMTP_CHECK")[0]) == 2


# ---- HTTP_GET and SSL_GET.

MD5 = "0123456789ABCDEF0123456789abcdef"


def http(
    body: str, kind: str = "HTTP_GET", vs: str = "", rs: str = "", before: str = ""
) -> tuple[HttpCheck | None, tuple[ConfigProblem, ...]]:
    text = f"{before}\nvirtual_server 10.0.0.1 80 {{\nlb_algo rr\nlb_kind NAT\nprotocol TCP\n{vs}\n"
    found = loaded(f"{text}real_server 10.0.0.2 80 {{\n{rs}\n{kind} {{\n{body}\n}}\n}}\n}}\n")
    checkers = found.config.virtual_servers[0].real_servers[0].checkers
    assert len(checkers) < 2
    check = checkers[0] if checkers else None
    assert check is None or isinstance(check, HttpCheck)
    return check, found.problems


def url(body: str, **around: str) -> tuple[Url, tuple[ConfigProblem, ...]]:
    check, problems = http(f"url {{\npath /\n{body}\n}}", **around)
    assert check is not None
    (made,) = check.urls
    return made, problems


def test_http_defaults() -> None:
    assert http("url {\npath /x\n}") == (
        HttpCheck(
            timing=CheckTiming(delay_before_retry=3 * SECOND),
            connect=ConnectOptions(target=Endpoint(IPv4Address("10.0.0.2"), 80)),
            urls=(Url(path="/x"),),
        ),
        (),
    )


def test_all_http_keywords() -> None:
    body = "http_protocol 1.0c\nfast_recovery\nenable_sni\nvirtualhost a.example\nretry 7\n"
    body += (
        f"url {{\npath /x\ndigest {MD5}\nstatus_code 0200 301-+302\nstatus_code 404\n"
        "regex 'a +'\nregex_options caseless\n"
    )
    body += "regex_no_match\nregex_min_offset 3\nregex_max_offset 9\ntls_compliant\n}\nurl {\npath /y\n}"
    tls = "SSL {\nca /ca\ncertificate /crt\nkey /key\npassword secret\n}"
    check, problems = http(body, "SSL_GET", before=tls)
    assert problems == ()
    assert isinstance(check, SslCheck)
    assert (check.version, check.fast_recovery, check.timing.retry) == (HttpVersion.HTTP_1_0_CLOSE, True, 7)
    assert check.tls == TlsFiles(ca="/ca", certificate="/crt", key="/key", password="secret")
    assert check.urls == (
        Url(
            path="/x",
            host="a.example",
            status=((200, 200), (301, 302), (404, 404)),
            digest=MD5.lower(),
            pattern=Pattern(regex="a +", options=("caseless",), wanted=False, min_offset=3, max_offset=9),
            server_name="a.example",
            close_notify=True,
        ),
        Url(path="/y", host="a.example", server_name="a.example"),
    )


def test_virtualhost_is_inherited_except_for_sni() -> None:
    around = {"vs": "virtualhost vs", "rs": "virtualhost rs"}
    assert url("", **around)[0].host == "rs"
    assert url("virtualhost u", **around)[0].host == "u"
    check, _ = http("enable_sni\nurl {\npath /\n}", "SSL_GET", **around)
    assert check is not None
    assert (check.urls[0].host, check.urls[0].server_name) == ("rs", "vs")
    check, _ = http("sni_name s\nvirtualhost c\nurl {\npath /\n}", "SSL_GET", **around)
    assert check is not None
    assert (check.urls[0].host, check.urls[0].server_name) == ("c", "s")
    assert url("", vs="virtualhost vs")[0].server_name is None


@pytest.mark.parametrize(
    ("body", "effect"),
    [
        ("status_code 99", "it is ignored"),
        ("status_code 300-200", "it is ignored"),
        ("digest abc", "not compared"),
        (f"digest {MD5}\ndigest {MD5}", "the first one is used"),
    ],
)
def test_problems_that_keepalived_reports(body: str, effect: str) -> None:
    made, problems = url(body)
    assert made.status == ((200, 299),)
    problem = only(problems)
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.GENERAL)
    assert effect in problem.effect


@pytest.mark.parametrize(
    ("written", "right"),
    [("path index.html", "path /index.html"), ("path /\nvirtualhost http://a.example/x", "virtualhost a.example")],
)
def test_requests_that_web_servers_refuse(written: str, right: str) -> None:
    assert only(url(written)[1]).suggestion == f"write `{right}`"


def test_status_codes_with_commas_between_them() -> None:
    assert only(url("status_code 200,404")[1]).suggestion == "write `200 404`"


@pytest.mark.parametrize("regex", ["(", "[[:alpha:]", "a b", "'a b' c"])
def test_keepalived_does_not_report_an_invalid_regex(regex: str) -> None:
    """Of `keepalived -t`, that is: the daemon logs it. The server is checked without it in both."""
    made, problems = url(f"regex {regex}")
    assert made.pattern is None
    problem = only(problems)
    assert (problem.severity, problem.kind) == (Severity.ERROR, ProblemClass.OK)
    assert problem.effect == "the content is not compared with it"


@pytest.mark.parametrize(
    ("written", "regex"),
    [
        (r'"synced\\. [0-9]+"', r"synced\. [0-9]+"),
        (r"synced\\.", r"synced\."),
        (r"'a b\\\\'", r"a b\\"),
        (r'a"b c"d', "ab cd"),
        (r'"a\x41\101\tb"', "aAA\tb"),
        (r'"\xc3\xa9"', "é"),
        (r'"\xff"', "\udcff"),
        ('"  a  "', "  a  "),
        ("it\\'s", "it's"),
    ],
)
def test_escapes_of_a_regex_are_decoded_once(written: str, regex: str) -> None:
    """As seen in the log of keepalived 2.2.7."""
    made, problems = url(f"regex {written}")
    assert problems == ()
    assert made.pattern == Pattern(regex=regex)


@pytest.mark.parametrize(
    ("written", "regex"),
    [(r'"\d+"', "d+"), (r'"a\.b"', "a.b"), (r'"\bok"', "\bok"), (r'"(a)\1"', "(a)\x01"), (r'"\E"', "\x1b")],
)
def test_a_removed_backslash_is_reported(written: str, regex: str) -> None:
    made, problems = url(f"regex {written}")
    assert made.pattern == Pattern(regex=regex)
    problem = only(problems)
    assert (problem.severity, problem.kind) == (Severity.WARNING, ProblemClass.OK)
    assert problem.suggestion is not None
    assert problem.suggestion.startswith(r"write `\\")


def test_options_of_a_regex() -> None:
    made, problems = url("regex a\nregex_options ungreedy caseles caseless")
    assert made.pattern is not None
    assert made.pattern.options == ("ungreedy", "caseless")
    assert only(problems).suggestion == "did you mean `caseless`?"


def test_offsets_in_the_wrong_order_are_ignored() -> None:
    made, problems = url("regex a\nregex_min_offset 9\nregex_max_offset 3")
    assert made.pattern == Pattern(regex="a")
    assert only(problems).kind is ProblemClass.OK


def test_urls_without_a_path_and_checks_without_urls_are_ignored() -> None:
    check, problems = http("url {\n}\nurl {\npath /\n}")
    assert check is not None
    assert check.urls == (Url(path="/"),)
    assert only(problems).effect == "it is ignored"
    for body in ("", "url {\n}"):
        check, problems = http(body)
        assert check is None
        assert problems[-1].kind is ProblemClass.GENERAL


def test_nb_get_retry_is_an_old_spelling_of_retry() -> None:
    check, problems = http("nb_get_retry 4\nurl {\npath /\n}")
    assert check is not None
    assert check.timing.retry == 4
    assert (only(problems).severity, only(problems).kind) == (Severity.DEPRECATED, ProblemClass.DEPRECATED)


def test_the_last_ssl_block_is_used() -> None:
    check, problems = http("url {\npath /\n}", "SSL_GET", before="SSL {\nca /a\n}\nSSL {\nkey /k\n}")
    assert isinstance(check, SslCheck)
    assert check.tls == TlsFiles(key="/k")
    assert only(problems).kind is ProblemClass.GENERAL

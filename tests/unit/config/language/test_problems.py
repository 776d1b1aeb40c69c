from __future__ import annotations

import codecs

import pytest

from pyvrrp.config.language.decoding import decode_file
from pyvrrp.config.language.misspellings import nearest
from pyvrrp.config.language.schema import schema
from pyvrrp.errors import ConfigProblem, Severity
from tests.unit.config.helpers.files import loaded, only, source


@pytest.mark.parametrize(
    ("wrong", "right"), [("VPI", "VIP"), ("vip", "VIP"), ("VI", None), ("GW", None), ("ROUTRE_ID", "ROUTER_ID")]
)
def test_misspelled_names(wrong: str, right: str | None) -> None:
    assert nearest(wrong, ["VIP", "ROUTER_ID"]) == right


@pytest.mark.parametrize(
    ("block", "wrong", "right"),
    [
        ("virtual_server/real_server/TCP_CHECK", "connetc_port", "connect_port"),
        ("/", "vvrp_script", "vrrp_script"),
        ("/", "bal_defs", "global_defs"),
        ("global_defs", "vrrp_grap_interval", "vrrp_garp_interval"),
        ("global_defs", "notificationd_email", "notification_email"),
        ("global_defs", "smtp_connection_timeout", "smtp_connect_timeout"),
        ("vrrp_instance", "lvs_sync_daemon_inteface", "lvs_sync_daemon_interface"),
        ("vrrp_instance", "Priority", "priority"),
        ("vrrp_script", "fail", "fall"),
        ("vrrp_instance", "prio", "priority"),
        ("vrrp_instance", "virt", None),
        ("vrrp_instance", "x", None),
        ("vrrp_instance", "laddr_group_name", None),
        ("vrrp_instance", "z" * 5000, None),
    ],
)
def test_common_misspellings(block: str, wrong: str, right: str | None) -> None:
    assert nearest(wrong, schema()[block]) == right


# ---- Files as editors write them, and characters that come from typing and pasting.

TEXT = "# für Zürich\nglobal_defs {\n  router_id lb1\n}\n"
FORMS = {
    "UTF-8 with a mark": codecs.BOM_UTF8 + TEXT.encode(),
    "line ends of Windows": TEXT.replace("\n", "\r\n").encode(),
    "converted for Windows twice": TEXT.replace("\n", "\r\r\n").encode(),
    "Latin-1": TEXT.encode("latin-1"),
}


@pytest.mark.parametrize("form", FORMS)
def test_encodings_and_line_ends(form: str) -> None:
    for text in (source(FORMS[form]), source("include part.conf\n", part=FORMS[form])):
        assert text.problems == []
        assert [(line.number, line.text) for line in text.lines] == [
            (2, "global_defs"),
            (2, "{"),
            (3, "router_id lb1"),
            (4, "}"),
        ]


@pytest.mark.parametrize(
    ("content", "cause"),
    [
        *(
            (f"{mark}{start}{TEXT}".encode(f"utf-{width}-{order}"), "it is saved as UTF-16 or UTF-32")
            for mark, start in (("", ""), ("", "\n"), ("\ufeff", ""), ("\ufeff", "#\u4e2d\u6587\n"))
            for width in (16, 32)
            for order in ("le", "be")
        ),
        (TEXT.replace("\n", "\r").encode(), "its lines end with a carriage return"),
        (b"# a comment that would hide the rest\rinclude more.conf\n", "its lines end with a carriage return"),
        *((TEXT.replace("\n", end).encode(), f"its lines end with U+{ord(end):04X}") for end in "\u2028\u2029\x85"),
    ],
)
def test_a_file_that_is_not_plain_text_is_refused_with_the_cause(content: bytes, cause: str) -> None:
    """The daemon would run without its instances or pools, also if the file is only included."""
    for text in (source(content), source("include part.conf\n", part=content)):
        problem = only(text.problems)
        assert problem.severity is Severity.FATAL
        assert cause in problem.message


def test_an_included_file_that_a_crash_has_filled_with_nul_bytes_does_not_prevent_the_start() -> None:
    problems = source("include part.conf\n", part=bytes(100)).problems
    assert problems
    assert Severity.FATAL not in {problem.severity for problem in problems}


@pytest.mark.parametrize(
    "content", [b"", b"\0" * 100, b"\xff\xfe", b"\xff\xfe\x00", b"a\0b", b"\0a\0", bytes(range(256))]
)
def test_any_bytes_can_be_decoded(content: bytes) -> None:
    decode_file(content).encode("utf-8", "surrogateescape")


INSTANCE = """\
vrrp_instance V {
  interface eth0
  virtual_router_id 5
  authentication {
    auth_type PASS
    auth_pass secret
  }
  priority 110
  advert_int 1
  virtual_ipaddress {
    192.0.2.1/24
  }
}
"""


def typed(before: str, after: str) -> ConfigProblem:
    """The problems after one change of a valid configuration."""
    assert loaded(INSTANCE).problems == ()
    return only(loaded(INSTANCE.replace(before, after)).problems)


@pytest.mark.parametrize(
    ("typed_as", "suggestion"),
    [
        ("priority = 110", "delete the `=`"),
        ("priority =110", "write `priority 110`"),
        ("priority=110", "write `priority 110`"),
        ("priority: 110", "did you mean `priority`?"),
        ("priority 110;", "write `priority 110`"),
        ("priority '110'", "write `priority 110`"),
        ("priority 110\u00a0", "type the line again"),
        ("priority\u00a0110", "delete the no-break space (U+00A0) and use spaces"),
        ("priority “110”", 'type `"`'),
        ("priority １１０", "type `1` and `0`"),
        ("Priority 110", "did you mean `priority`?"),
        ("priority 110 // more than the other", None),
    ],
)
def test_a_number(typed_as: str, suggestion: str | None) -> None:
    assert typed("priority 110", typed_as).suggestion == suggestion


@pytest.mark.parametrize(
    ("typed_as", "suggestion"),
    [
        ("192.0.2.1/255.255.255.0", "write `192.0.2.1/24`"),
        ("192.0.2.1 255.255.255.0", "write `192.0.2.1/24`"),
        ("192.0.2.1 /24", "write `192.0.2.1/24`"),
        ("192.0.2.1/24,", "write `192.0.2.1/24`"),
        ("192.0.2.1\\24", "write `192.0.2.1/24`"),
        ("192.0.2.01/24", "write `192.0.2.1/24`"),
        ("192.0.2.1:80", "write `192.0.2.1`"),
        ("- 192.0.2.1/24", "write `192.0.2.1/24`"),
        ("'192.0.2.1/24'", "write `192.0.2.1/24`"),
        ("“192.0.2.1/24”", 'type `"`'),
        ("192.0.2.1／24", "type `/`"),
        ("eth1 192.0.2.1/24", "write `192.0.2.1/24 dev eth1`"),
        ("vip.example.com", "write an IP address: host names are not supported here"),
        ("192.0.2.1/24, 192.0.2.2/24", "write each address on a line of its own"),
        ("192.0.2.1, 192.0.2.2", "write each address on a line of its own"),
        ("2001:db8::1;2001:db8::2", "write each address on a line of its own"),
        ("192.0.2.1/24 eth1", "write `dev eth1`"),
        ("192.0.2.1/24 via 192.0.2.9", None),
    ],
)
def test_an_address(typed_as: str, suggestion: str | None) -> None:
    found = [problem for problem in loaded(INSTANCE.replace("192.0.2.1/24", typed_as)).problems if problem.kind]
    assert suggestion in [problem.suggestion for problem in found]


@pytest.mark.parametrize(
    ("typed_as", "effect", "suggestion"),
    [
        (
            "advert_int 1000ms",
            "`advert_int` is ignored; the default is used: 1 s",
            "write `advert_int 1`, on both directors",
        ),
        (
            "advert_int 0,5",
            "`advert_int` is ignored; the default is used: 1 s",
            "write `advert_int 0.5`, on both directors",
        ),
        ("garp_master_delay 500ms", "500 seconds are used", "write `garp_master_delay 1`"),
        ("garp_master_refresh 5min", "5 seconds are used", "write `garp_master_refresh 300`"),
        ("preempt_delay 2m", "`preempt_delay` is ignored; the default is used: 0", "write `preempt_delay 120`"),
    ],
)
def test_a_time_with_a_unit(typed_as: str, effect: str, suggestion: str) -> None:
    problem = typed("advert_int 1", typed_as)
    assert (problem.effect, problem.suggestion) == (effect, suggestion)


@pytest.mark.parametrize(
    "line",
    [
        "advert_int 2s",
        "advert_int = 2",
        "advertint 2",
        "version = 3",
        "authentication {\nauth_type pass\nauth_pass x\n}",
        "authentication {\nauth_type PASS\nauth_pass p!ss\n}",
        "authentication {\nauth_type PASS\nauth_pas x\n}",
        "authentication {\nauth_type PASS\nauth_pass “x”\n}",
        "authentication {\nauth_type PASS\nauth_pass $SECRET\n}",
        "unicast_src_ip 10.0.0.1",
    ],
)
def test_a_cure_after_which_a_director_sends_other_advertisements_is_for_both(line: str) -> None:
    """Otherwise each director ignores the other, and both are master."""
    found = loaded(
        f"vrrp_instance V {{\ninterface eth0\nvirtual_router_id 5\n{line}\nvirtual_ipaddress {{\n10.0.0.9\n}}\n}}\n"
    )
    assert any("both directors" in (problem.suggestion or "") for problem in found.problems)


@pytest.mark.parametrize("value", ["p#ss", "p!ss", r"p\#ss"])
def test_a_password_with_a_comment_character(value: str) -> None:
    """Even after a backslash, as in keepalived: outside of global_defs it looks for comments twice."""
    problem = typed("secret", value)
    assert (problem.severity, problem.effect) == (Severity.WARNING, "the rest of the line is ignored")
    assert "ss" not in problem.span.text.partition("auth_pass")[2]
    authentication = loaded(INSTANCE.replace("secret", value)).config.vrrp_instances[0].authentication
    assert authentication is not None
    assert authentication.password == b"p"


@pytest.mark.parametrize(("value", "password"), [('"p#ss"', b"p#ss"), (r'"p\#ss"', rb"p\#ss"), ("p # ss", b"p")])
def test_a_password_with_a_quoted_comment_character(value: str, password: bytes) -> None:
    found = loaded(INSTANCE.replace("secret", value))
    assert found.problems == ()
    assert found.config.vrrp_instances[0].authentication.password == password


@pytest.mark.parametrize("letter", ["\u00a0", "\u200b", "\ufeff", "\u2003"])
def test_an_invisible_character_in_an_argument(letter: str) -> None:
    problem = only(loaded(f"global_defs {{\nrouter_id a{letter}b\n}}\n").problems)
    assert (problem.span.line, problem.severity) == (2, Severity.WARNING)
    assert f"U+{ord(letter):04X}" in problem.message


def test_letters_of_other_languages_are_not_reported() -> None:
    for name in ("路由", "Zürich", "Büro–Nord", "（一）"):
        assert loaded(f"global_defs {{\nrouter_id {name}\n}}\n").problems == ()


@pytest.mark.parametrize(
    ("script", "messages"),
    [
        ("/usr/bin/pgrep –x nginx", ["the text contains `–` instead of `-`"]),
        ("/opt/check —fast", ["the text contains `—` instead of `-`"]),
        ("/opt/check 'a – b'", []),
    ],
)
def test_a_typographic_dash_before_an_option(script: str, messages: list[str]) -> None:
    found = loaded(f'vrrp_script s {{\nscript "{script}"\n}}\n' + INSTANCE).problems
    assert [problem.message for problem in found] == messages


def test_the_range_of_milliseconds_has_their_unit() -> None:
    problem = only(loaded("bfd_instance b {\nneighbor_ip 10.0.0.5\nmin_rx 0\n}\n").problems)
    assert problem.message == "0 is out of range (1 to 4294967 ms)"


@pytest.mark.parametrize(("written", "used"), [("1.5", "1 second is used"), ("2.5", "2 seconds are used")])
def test_the_used_number_of_seconds(written: str, used: str) -> None:
    problem = only(loaded(f"global_defs {{\nsmtp_connect_timeout {written}\n}}\n").problems)
    assert problem.effect == used

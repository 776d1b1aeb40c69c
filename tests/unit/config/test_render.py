"""The effective configuration loads to what it was made of, and says where each value comes from."""

from __future__ import annotations

from collections.abc import Iterator
from pathlib import Path

import pytest

from pyvrrp.config import load
from pyvrrp.config.render import render
from pyvrrp.errors import Severity
from tests.unit.config.helpers.files import MAIN, source
from tests.unit.config.helpers.layouts import LAYOUTS
from tests.unit.config.helpers.reference import TEXT
from tests.unit.config.helpers.rendering import AROUND, INSTANCE, SERVER, same_again

TESTS = Path(__file__).parents[2]


def samples() -> Iterator[str]:
    """The configurations on which we and keepalived are compared."""
    kind = ""
    for line in (TESTS / "interop" / "verdicts.txt").read_text().splitlines():
        if line.startswith("["):
            kind = line[1]
        elif line and not line.startswith("# ") and kind in AROUND:
            body = line.partition(" ")[2]
            yield AROUND[kind] % ("" if body == "(nothing)" else body.replace("; ", "\n"))


@pytest.mark.parametrize("layout", LAYOUTS)
def test_the_reference_configuration(layout: str) -> None:
    same_again(LAYOUTS[layout])


@pytest.mark.parametrize("path", sorted((TESTS.parent / "examples").rglob("*.conf")), ids=lambda path: path.parent.name)
def test_the_examples(path: Path) -> None:
    same_again(path.read_text())


@pytest.mark.slow
@pytest.mark.parametrize("part", range(10))
def test_all_samples(part: int) -> None:
    texts = list(samples())[part::10]
    assert len(texts) > 50
    for text in texts:
        same_again(text)


@pytest.mark.parametrize(
    "inside",
    [
        "state MASTER\nstate BACKUP",
        "priority 255\npreempt_delay 5",
        "state MASTER\npreempt_delay 5\nnopreempt",
        "nopreempt\npreempt",
        "version 3\nadvert_int 0.25",
        "version 2\nversion 3\nadvert_int 50.5",
        "unicast_src_ip 10.0.0.7\nunicast_peer {\n10.0.0.8\n}\ncheck_unicast_src",
        "mcast_dst_ip 224.0.0.99",
        'authentication {\nauth_type PASS\nauth_pass "a#b !c"\n}',
        "authentication {\nauth_type PASS\nauth_pass a\\#b\n}",
        'notify_master "/bin/x \'a b\' \\"c\\""',
        "skip_check_adv_addr\ngarp_master_repeat 0\ngarp_lower_prio_delay 0",
        "priority 300\npriority 120\npriority abc",
    ],
)
def test_order_and_quotes_are_kept(inside: str) -> None:
    same_again(INSTANCE % inside)


def lines(text: str, **others: str) -> dict[str, str]:
    """Line to origin."""
    written = render(source(text, **others), origins=True).splitlines()
    return {
        line.partition("  # ")[0].strip(): line.partition("  # ")[2] for line in reversed(written) if "  # " in line
    }


def test_origins() -> None:
    text = "$P=120\n~LST(D, 1) priority ${P}\nadvert_int 1.6\nnb_get_retry 2\n"
    found = lines("include /etc/more.conf\n" + INSTANCE % text, more="global_defs {\nvrrp_garp_master_delay 7\n}\n")
    assert found["interface eth0"] == f"{MAIN}:3"
    assert found["version 2"] == "default"
    assert found["advert_int 2"] == f"{MAIN}:7, written as `advert_int 1.6`"
    assert found["garp_master_delay 7"] == f"/etc/more.conf:2, included from {MAIN}:1"
    assert found["priority 120"].startswith(f"{MAIN}:6, ")
    assert "expanded from" in found["priority 120"]


def test_an_ignored_nb_get_retry_is_not_the_origin_of_retry() -> None:
    found = lines(SERVER % ("", "TCP_CHECK {\nnb_get_retry 3\n}"))
    assert found["retry 1"] == "default"
    assert "nb_get_retry 3" not in found


def test_inherited_values_of_a_checker() -> None:
    found = lines(SERVER % ("delay_loop 7\nconnect_timeout 2", "retry 4\nTCP_CHECK {\n}"))
    assert found["delay_loop 7"] == f"{MAIN}:5"
    assert found["connect_timeout 2"] == f"{MAIN}:6"
    assert found["retry 4"] == f"{MAIN}:8"
    assert found["delay_before_retry 1"] == "default"
    assert found["connect_port 80"] == "default"


def test_invalid_lines_are_removed() -> None:
    written = render(source(INSTANCE % "bogus 1\npriority 300"))
    assert "bogus" not in written
    assert "    priority 100\n" in written


def test_secrets_are_masked() -> None:
    text = INSTANCE % 'authentication {\nauth_type PASS\nauth_pass "geheim 1"\n}'
    signed = f"auth_hmac {{\nkey 1 geheim2{30 * 'x'}\nactive_key 1\n}}"
    text += INSTANCE.replace(" V ", " W ").replace("id 5", "id 6") % signed
    text += "SSL {\npassword geheim3\nkey /etc/key.pem\n}\n"
    for origins in (True, False):
        written = render(source(text), origins=origins)
        assert "geheim" not in written
        assert "auth_pass ********" in written
        assert "key /etc/key.pem" in written
    assert render(source(text), show_secrets=True).count("geheim") == 3


def test_the_defaults_are_filled_in() -> None:
    written = render(source(TEXT))
    for line in ("version 2", "garp_master_delay 5", "quorum 1", "warmup 6", "connect_ip 10.71.12.76", "retry 1"):
        assert f" {line}\n" in written


REFUSED = """\
vrrp_script web {
script "/bin/true"
interval 500ms
}
vrrp_instance V {
interface eth0
virtual_router_id 5
virtual_ipaddress {
192.0.2.100/255.255.255.0
vip.example.com
eth0 192.0.2.111/24
192.0.2.102/24, 192.0.2.103/24
}
track_script {
web
nothing
}
}
virtual_server 192.0.2.100 80 {
protocol TCP
lb_algo rrr
real_server 192.0.2.11 80 {
HTTP_GET {
url {
path /
status_code 2xx 404
}
}
}
real_server 192.0.2.12:80 {
}
}
"""


def test_values_that_the_daemon_changes() -> None:
    first = source(REFUSED)
    written = render(first)
    again = load(source(written))
    assert again.config == load(first).config
    assert [problem for problem in again.problems if problem.severity is Severity.ERROR] == []
    for line in ("interval 500", "192.0.2.100/32", "192.0.2.102/24", "status_code 404", "lb_algo wlc", "lb_kind NAT"):
        assert f" {line}\n" in written, line
    for word in ("500ms", "255.255", "example", "111", "103", "nothing", "rrr", "2xx", "192.0.2.12"):
        assert word not in written, word
    assert "written as `interval 500ms`" in render(first, origins=True)


def test_values_that_the_daemon_reads_in_another_way_are_shown_as_it_uses_them() -> None:
    server = "virtual_server %s 80 {\nlb_algo rr\nlb_kind NAT\nprotocol TCP\npersistence_granularity 300\n"
    server += "real_server %s 80 {\n}\n}\n"
    text = (
        "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.1/255.255.255.0\n}\n}\n"
    )
    text += server % ("10.0.0.1", "10.0.0.2") + server % ("2001:db8::1", "2001:db8::2")
    shown = [line.strip() for line in render(source(text)).splitlines()]
    assert "192.0.2.1/32" in shown
    assert [line for line in shown if "granularity" in line] == ["persistence_granularity 0.0.1.44"]


@pytest.mark.parametrize(
    ("one", "other"),
    [
        ("priority 120", "priority   0120"),
        ("priority 120", 'priority "+120"  # why'),
        ("garp_master_delay 7", "garp_master_delay\t07"),
        ('notify_master "/bin/x a"', "notify_master  '/bin/x  a'"),
        ("notify_master /bin/x", 'notify_master "/bin/x"'),
        ("track_interface {\neth1 weight 5\n}", "track_interface {\neth1   weight  +05\n}"),
        ("virtual_ipaddress_excluded {\n2001:db8::1/64\n}", "virtual_ipaddress_excluded { 2001:DB8:0::1/064 }"),
        ("mcast_src_ip 10.0.0.7", 'mcast_src_ip "10.0.0.7"'),
    ],
)
def test_lines_with_the_same_meaning_are_written_in_one_way(one: str, other: str) -> None:
    assert render(source(INSTANCE % one)) == render(source(INSTANCE % other))


def test_names_keep_their_digits() -> None:
    text = "global_defs {\nrouter_id 007\n}\n" + INSTANCE.replace(" V ", " 08 ") % ""
    written = render(source(text))
    assert "router_id 007\n" in written
    assert "vrrp_instance 08 {\n" in written

"""A reload is refused if a new error would remove a VIP, an instance or a virtual server."""

from __future__ import annotations

from dataclasses import replace

import pytest

from pyvrrp.config.loaded import Loaded
from pyvrrp.errors import Severity
from pyvrrp.supervision.reload.dropped import dropped_after_reload, reload_refusal_for_removals
from tests.unit.config.helpers.files import loaded, source


def pool(arguments: str, server: str, protocol: str = "TCP") -> str:
    settings = f"lb_algo rr\nlb_kind NAT\nprotocol {protocol}\n"
    return f"virtual_server {arguments} {{\n{settings}real_server {server} {{\n}}\n}}\n"


def instance(name: str, router_id: int, *vips: str) -> str:
    lines = "".join(f"{vip}\n" for vip in vips)
    return (
        f"vrrp_instance {name} {{\ninterface eth0\nvirtual_router_id {router_id}\nvirtual_ipaddress {{\n{lines}}}\n}}\n"
    )


FOUR = instance("A", 5, "192.0.2.10/24", "192.0.2.11/24")
SIX = instance("B", 6, "fd00::10", "FD00:0::11/64")
WEB = pool("192.0.2.10 80", "10.0.0.1 80")
DNS_TCP, DNS_UDP = (pool("192.0.2.10 53", "10.0.0.2 53", protocol) for protocol in ("TCP", "UDP"))
GROUP = "virtual_server_group G {\n192.0.2.20 80\n192.0.2.21 80\n}\n" + pool("group G", "10.0.0.3 80")
OTHERS = pool("fwmark 7", "10.0.0.4 80") + pool("fd00::10 443", "fd00::21 443")
GOOD = FOUR + SIX + instance("C", 7) + WEB + DNS_TCP + DNS_UDP + GROUP + OTHERS
WEB_SERVER = "real_server 10.0.0.1 80 {\n}\n"
EMPTY_POOL = GOOD.replace(WEB_SERVER, "")


def read(text: str) -> Loaded:
    return replace(loaded(text), source=source(text))


def edit(text: str, old: str, new: str) -> str:
    assert old in text
    return text.replace(old, new, 1)


@pytest.mark.parametrize(
    ("old", "new", "lost"),
    [
        ("192.0.2.11/24", "192.0.2,11/24", "VIP 192.0.2.11"),
        ("192.0.2.11/24", "$VIP", "VIP 192.0.2.11"),
        ("192.0.2.11/24", "192.0.2.11/24 dev", "VIP 192.0.2.11"),
        ("192.0.2.11/24", "~SEQ(i, 11, x) 192.0.2.${i}/24", "VIP 192.0.2.11"),
        ("10/24\n", "10/24 ", "VIP 192.0.2.11"),
        ("FD00:0::11", "fd00:11", "VIP fd00::11"),
        ("fd00::10\n", "192.0.2.12\nfd00::10\n", "VIP fd00::1"),
        ("virtual_ipaddress {\nfd00", "virtual_ipadress {\nfd00", "VIP fd00::10 and VIP fd00::11"),
        ("virtual_ipaddress {\n192.0.2.10/24\n192.0.2.11/24\n}", "$VIPS", "VIP 192.0.2.10 and VIP 192.0.2.11"),
        ("vrrp_instance B", "vrrp_instanse B", "instance B, VIP fd00::10 and VIP fd00::11"),
        ("vrrp_instance B", "vrrp_instance A", "VIP fd00::10"),
        ("vrrp_instance B", "vrrp_instance", "VIP fd00::10"),
        ("vrrp_instance C", "vrp_instance C", "instance C"),
        (SIX, "inclde conf.d/*.conf\n", "instance B"),
        (SIX, "$SECOND_INSTANCE\n", "instance B"),
        ("virtual_server 192.0.2.10 80", "virtual_sever 192.0.2.10 80", "virtual server 192.0.2.10:80"),
        ("192.0.2.10 80", "192.0.2,10 80", "virtual server 192.0.2.10:80"),
        ("192.0.2.10 80", "192.0.2.10 8o", "virtual server 192.0.2.10:80"),
        ("192.0.2.10 80", "192.0.2.10:80", "virtual server 192.0.2.10:80"),
        ("protocol TCP", "protocol TPC", "virtual server 192.0.2.10:80"),
        ("protocol TCP", "protocl TCP", "virtual server 192.0.2.10:80"),
        ("real_server 10.0.0.1", "real_sever 10.0.0.1", "virtual server 192.0.2.10:80"),
        ("10.0.0.1 80", "10.0.0,1 80", "virtual server 192.0.2.10:80"),
        (WEB_SERVER, "real_sever 10.0.0.1 80\n", "virtual server 192.0.2.10:80"),
        (WEB_SERVER, "10.0.0.1 80 {\n}\n", "virtual server 192.0.2.10:80"),
        (WEB_SERVER, "$SERVERS\n", "virtual server 192.0.2.10:80"),
        (WEB_SERVER, "inclde servers/*.conf\n", "virtual server 192.0.2.10:80"),
        (WEB_SERVER, "~SEQ(i, 1, x) real_server 10.0.0.${i} 80 { }\n", "virtual server 192.0.2.10:80"),
        (
            DNS_TCP + DNS_UDP,
            DNS_TCP.replace("real_server 10.0.0.2 53 {\n}\n", "") + DNS_UDP.replace("10.0.0.2", "10.0.0,2"),
            "virtual server 192.0.2.10:53",
        ),
        ("192.0.2.20 80\n192.0.2.21 80", "192.0.2,20 80", "virtual server [G]:0"),
        ("fd00::10 443", "fd00:10 443", "virtual server [fd00::10]:443"),
        ("fwmark 7", "fwmark seven", "virtual server FWM 7"),
        ("192.0.2.21 80", "192.0.2,21 80", "virtual server [G]:0"),
        ("virtual_server_group G", "virtual_server_group H", "virtual server [G]:0"),
    ],
)
def test_a_mistake_that_removes_something_is_refused(old: str, new: str, lost: str) -> None:
    refusal = reload_refusal_for_removals(read(GOOD), read(edit(GOOD, old, new)))
    assert refusal is not None
    assert refusal.startswith(f"a new error would remove {lost}")
    assert ": error: " in refusal


@pytest.mark.parametrize(
    ("old", "new"),
    [
        pytest.param("192.0.2.11/24", "192.0.2.12/24\n# was 192.0.2.11", id="VIP"),
        pytest.param("FD00:0::11/64\n", "", id="IPv6 VIP"),
        pytest.param(instance("C", 7), "", id="instance"),
        pytest.param("vrrp_instance B", "vrrp_instance D", id="other name"),
        pytest.param(WEB, "", id="virtual server"),
        pytest.param(DNS_UDP, "", id="one of two protocols"),
        pytest.param("protocol TCP", "protocol SCTP", id="other protocol"),
        pytest.param("192.0.2.21 80\n", "", id="address of a group"),
        pytest.param("192.0.2.20 80\n192.0.2.21 80\n", "", id="last address of a group"),
        pytest.param(WEB_SERVER, "", id="last real server"),
    ],
)
@pytest.mark.parametrize(
    ("line", "wrong"),
    [
        ("virtual_router_id 5\n", "keyword_of_a_later_release 5\n"),
        ("virtual_router_id 6\n", "priority high\n"),
        ("virtual_router_id 5\n", "track_script {\nundefined\n}\n"),
        ("192.0.2.10/24", " lable eth0:1"),
        ("virtual_server 192.0.2.10 53 {\n", "delay_loop soon\n"),
        ("lb_algo rr\n", "delay_loop soon\n"),
        ("lb_algo rr\n", "keyword_of_a_later_release 5\n"),
        (OTHERS, "$2ND=mistyped\n"),
        ("virtual_server group G {\n", "delay_loop soon\n"),
        (OTHERS, "virtual_server 192.0.2,30 25 {\nreal_server 10.0.0.9 25 {\n}\n}\n"),
        (OTHERS, instance("E", 8, "192.0.2,40")),
    ],
)
def test_a_removal_on_purpose_works_beside_an_unrelated_error(old: str, new: str, line: str, wrong: str) -> None:
    after = read(edit(edit(GOOD, old, new), line, line + wrong))
    assert any(problem.severity is Severity.ERROR for problem in after.problems)
    assert reload_refusal_for_removals(read(GOOD), after) is None


def test_an_old_error_in_the_list_does_not_prevent_a_removal() -> None:
    before = edit(GOOD, "192.0.2.10/24\n", "192.0.2.10/24\nsoon\n")
    assert reload_refusal_for_removals(read(before), read("\n" + edit(before, "192.0.2.11/24\n", ""))) is None


def test_a_pool_without_real_servers_is_reported_while_it_is_empty() -> None:
    dropped = dropped_after_reload({}, read(GOOD), read(EMPTY_POOL))
    assert set(dropped) == {"192.0.2.10:80"}
    assert dropped_after_reload(dropped, read(EMPTY_POOL), read("\n" + EMPTY_POOL)) == dropped
    assert dropped_after_reload(dropped, read(EMPTY_POOL), read(GOOD)) == {}
    assert dropped_after_reload(dropped, read(EMPTY_POOL), read(edit(GOOD, WEB, ""))) == {}


def test_an_old_error_is_not_new_after_the_line_that_it_names_has_moved() -> None:
    before = GOOD + FOUR
    after = "\n" + edit(before, "192.0.2.11/24\n", "")
    assert [problem.message for problem in read(before).problems] != [one.message for one in read(after).problems]
    assert reload_refusal_for_removals(read(before), read(after)) is None


@pytest.mark.parametrize("address", ["", "None", "<no value>"])
def test_a_pool_whose_only_server_has_no_address_yet_blocks_no_other_pool(address: str) -> None:
    after = read(edit(GOOD, "10.0.0.1 80", f"{address} 80"))
    assert reload_refusal_for_removals(read(GOOD), after) is None
    assert set(dropped_after_reload({}, read(GOOD), after)) == {"192.0.2.10:80"}


@pytest.mark.parametrize(
    ("old", "new", "is_refused"),
    [
        ("protocol TCP", "protocol TPC", True),
        ("192.0.2.10 80", "192.0.2,10 80", True),
        (WEB_SERVER, "", False),
        ("192.0.2.20 80\n192.0.2.21 80\n", "", False),
    ],
)
def test_the_words_of_a_message_decide_nothing(old: str, new: str, is_refused: bool) -> None:
    after = read(edit(GOOD, old, new))
    after = replace(after, problems=tuple(replace(one, message="?", effect="?") for one in after.problems))
    assert (reload_refusal_for_removals(read(GOOD), after) is not None) is is_refused

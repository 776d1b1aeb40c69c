"""`announce` and `announce_linger` in virtual servers."""

from __future__ import annotations

from ipaddress import ip_interface

import pytest

from pyvrrp.config.load import ReloadCache, load
from pyvrrp.errors import Severity
from pyvrrp.model.lvs import AnnouncedAddress, VirtualServer
from pyvrrp.time_units import SECOND
from tests.unit.config.helpers.files import loaded, source
from tests.unit.tools.diagnosis.helpers.examined import examine

SERVERS = "lb_algo mh\nlb_kind DR\n%s\nreal_server 10.0.0.2 {\n}\n}\n"
INSTANCE = "vrrp_instance V {\ninterface eth0\nvirtual_router_id 5\nvirtual_ipaddress {\n192.0.2.9/24\n}\n}\n"
GROUP = "virtual_server_group G {\n192.0.2.10 80\n192.0.2.11 80\n}\n"


def virtual(lines: str, name: str = "192.0.2.10 80") -> str:
    protocol = "" if name.startswith("fwmark") else "protocol TCP\n"
    return f"virtual_server {name} {{\n{protocol}" + SERVERS % lines


def read(text: str) -> tuple[list[VirtualServer], list[str]]:
    """The virtual servers, and the messages of problems."""
    found = loaded(text)
    return list(found.config.virtual_servers), [problem.message for problem in found.problems]


def at(address: str, dev: str = "lo") -> AnnouncedAddress:
    return AnnouncedAddress(ip_interface(address), dev)


@pytest.mark.parametrize(
    ("text", "addresses"),
    [
        (virtual("announce dev lo"), [at("192.0.2.10/32")]),
        (
            virtual("announce dev dummy0", "2001:db8::10 80").replace("10.0.0.2", "2001:db8::2"),
            [at("2001:db8::10/128", "dummy0")],
        ),
        (virtual("announce 192.0.2.10/24 dev dummy0"), [at("192.0.2.10/24", "dummy0")]),
        (virtual("announce 192.0.2.1/24 dev lo"), [at("192.0.2.1/24")]),
        (
            virtual("announce 192.0.2.10 dev lo\nannounce 2001:db8::10 dev lo", "fwmark 7"),
            [at("192.0.2.10/32"), at("2001:db8::10/128")],
        ),
        (
            GROUP + virtual("announce 192.0.2.10 dev lo\nannounce 192.0.2.11 dev lo", "group G"),
            [at("192.0.2.10/32"), at("192.0.2.11/32")],
        ),
    ],
)
def test_addresses(text: str, addresses: list[AnnouncedAddress]) -> None:
    (server,), problems = read(text)
    assert (list(server.announce), server.announce_linger, problems) == (addresses, 10 * SECOND, [])


@pytest.mark.parametrize(
    ("text", "message"),
    [
        (virtual("announce dev lo", "fwmark 7"), "virtual server FWM 7 has no address of its own"),
        (GROUP + virtual("announce dev lo", "group G"), "virtual server [G]:0 has no address of its own"),
        (virtual("announce"), "`announce` needs an argument"),
        (virtual("announce lo"), "`lo` is not an IP address"),
        (virtual("announce 192.0.2.10"), "`dev INTERFACE` is missing"),
        (virtual("announce dev"), "`dev` is not `dev INTERFACE`"),
        (virtual("announce 192.0.2.10 on lo"), "`on lo` is not `dev INTERFACE`"),
        (virtual("announce dev a-very-long-device"), "`a-very-long-device` is too long for an interface name"),
        (virtual("announce 192.0.2.11 dev lo"), "192.0.2.11/32 is not the address of the virtual server"),
        (virtual("announce 192.0.2.1/24 dev dummy0"), "192.0.2.1/24 is not the address of the virtual server"),
        (INSTANCE + virtual("announce dev lo", "192.0.2.9 80"), "192.0.2.9 is a virtual address of vrrp_instance V"),
        (virtual("announce_linger 5"), "announce_linger is for virtual servers with `announce`"),
    ],
)
def test_refused(text: str, message: str) -> None:
    (server,), problems = read(text)
    assert (server.announce, problems) == ((), [message])


def test_other_keywords_that_do_not_work_with_it() -> None:
    (server,), problems = read(virtual("announce dev lo\nannounce_linger 0.5\nha_suspend\nsorry_server 10.0.0.9"))
    assert (server.ha_suspend, server.sorry_server, server.announce_linger) == (False, None, SECOND // 2)
    assert [problem.partition(" with")[0] for problem in problems] == [
        "ha_suspend does not work",
        "sorry_server has no effect",
    ]


def test_virtual_servers_share_an_address_in_the_same_way() -> None:
    text = "".join(
        virtual(f"announce dev {dev}", f"192.0.2.10 {port}") for dev, port in (("lo", 80), ("lo", 443), ("eth0", 81))
    )
    servers, problems = read(text)
    assert [len(server.announce) for server in servers] == [1, 1, 0]
    assert problems == ["virtual server [192.0.2.10]:tcp:80 announces 192.0.2.10/32 on lo"]


def test_a_reload_checks_it_against_new_blocks() -> None:
    cache, text = ReloadCache(), virtual("announce dev lo", "192.0.2.9 80")
    assert load(source(text), cache).config.virtual_servers[0].announce
    found = load(source(INSTANCE + text), cache)
    assert found.config.virtual_servers[0].announce == ()
    assert [problem.span.line for problem in found.problems] == [12]


def test_settings_that_cut_moved_connections() -> None:
    def warnings(text: str) -> list[str | None]:
        found = examine(text)
        return [problem.suggestion for problem in found if problem.severity is Severity.WARNING]

    text = virtual("announce dev lo")
    assert warnings(text) == []
    poor = text.replace("mh", "wlc").replace("DR", "NAT").replace("announce", "persistence_timeout 50\nannounce")
    assert warnings(poor) == [
        "write `lb_algo mh` on all directors",
        "use DR or TUN",
        "use `lb_algo mh` without persistence_timeout",
    ]
    assert warnings(poor.replace("announce dev lo", "")) == []


def test_fail_open_is_ignored_with_a_warning() -> None:
    (server,), (problem,) = read(virtual("announce dev lo\nfail_open"))
    assert not server.fail_open
    assert "fail_open has no effect with `announce`" in problem

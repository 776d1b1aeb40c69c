"""The block server_changes."""

from __future__ import annotations

import pytest

from pyvrrp.config.loaded import Loaded
from pyvrrp.config.lvs.server_changes import format_change, parse_change
from tests.unit.config.helpers.files import loaded as load

CHECK = "TCP_CHECK {\nconnect_port 81\n}\nHTTP_GET {\nurl {\npath /\n}\n}\n"
POOL = (
    "virtual_server 192.0.2.10 80 {{\nprotocol TCP\nlb_algo rr\nlb_kind {kind}\n"
    "real_server 10.0.0.1 80 {{\nweight 3\n{check}}}\n"
    "real_server 10.0.0.2 80 {{\n}}\n}}\n"
)
VIP = "[192.0.2.10]:tcp:80"


def read(*lines: str, check: str = CHECK, kind: str = "NAT") -> Loaded:
    changes = "".join(f"server_changes {{\n{line}\n}}\n" for line in lines)
    return load(POOL.format(check=check, kind=kind) + changes)


def weights(loaded: Loaded) -> dict[str, int]:
    (virtual,) = loaded.config.virtual_servers
    return {str(server.endpoint): server.weight for server in virtual.real_servers}


def test_weights_removals_and_new_servers() -> None:
    loaded = read(f"10.0.0.1:80 weight 0 {VIP}", f"10.0.0.3:8080 weight 5 {VIP}", f"10.0.0.2:80 removed {VIP}")
    assert not loaded.problems
    assert weights(loaded) == {"10.0.0.1:80": 0, "10.0.0.3:8080": 5}
    (virtual,) = loaded.config.virtual_servers
    assert [str(checker.connect.target) for checker in virtual.real_servers[1].checkers] == [
        "10.0.0.3:81",
        "10.0.0.3:8080",
    ]
    assert [parse_change(format_change(change).split()) for change in loaded.config.server_changes] == list(
        loaded.config.server_changes
    )


@pytest.mark.parametrize(
    ("line", "message"),
    [
        (f"10.0.0.1 weight 1 {VIP}", "is not an address and a port"),
        (f"10.0.0.1:80 weight x {VIP}", "weight: "),
        ("10.0.0.1:80 weight 1", "a line is `"),
        (f"10.0.0.1:80 gone {VIP}", "a line is `"),
        ("10.0.0.1:80 weight 1 [192.0.2.11]:tcp:80", "there is no virtual server [192.0.2.11]:tcp:80"),
        (f"[fd00::1]:80 weight 1 {VIP}", "address family"),
    ],
)
def test_a_line_that_cannot_be_used_is_reported(line: str, message: str) -> None:
    loaded = read(line)
    assert [message in problem.message for problem in loaded.problems] == [True]
    assert weights(loaded) == {"10.0.0.1:80": 3, "10.0.0.2:80": 1}
    assert loaded.config.server_changes == ()


def test_the_last_server_stays() -> None:
    loaded = read(f"10.0.0.1:80 removed {VIP}", f"10.0.0.2:80 removed {VIP}")
    assert ["last real server" in problem.message for problem in loaded.problems] == [True]
    assert weights(loaded) == {"10.0.0.2:80": 1}


def test_the_last_line_about_a_server_counts_and_the_order_of_the_others_does_not_matter() -> None:
    loaded = read(f"10.0.0.1:80 removed {VIP}", f"10.0.0.2:80 removed {VIP}", f"10.0.0.3:80 weight 4 {VIP}")
    assert (weights(loaded), loaded.problems) == ({"10.0.0.3:80": 4}, ())
    loaded = read(f"10.0.0.1:80 removed {VIP}", f"10.0.0.1:80 weight 4 {VIP}")
    assert (weights(loaded), loaded.problems) == ({"10.0.0.1:80": 4, "10.0.0.2:80": 1}, ())


def test_checks_that_fit_one_server_only_are_not_copied() -> None:
    loaded = read(f"10.0.0.3:80 weight 1 {VIP}", check='MISC_CHECK {\nmisc_path "/x 10.0.0.1"\n}\n')
    (virtual,) = loaded.config.virtual_servers
    assert virtual.real_servers[2].checkers == (), "those of 10.0.0.2"
    misc = "MISC_CHECK {\nmisc_path /x\n}\n"
    pool = POOL.format(check=misc, kind="NAT").replace(
        "real_server 10.0.0.2 80 {\n", "real_server 10.0.0.2 80 {\n" + misc
    )
    loaded = load(f"{pool}server_changes {{\n10.0.0.3:80 weight 1 {VIP}\n}}\n")
    assert ["write a real_server block" in problem.message for problem in loaded.problems] == [True]


def test_with_direct_routing_the_port_is_given() -> None:
    loaded = read(f"10.0.0.3:81 weight 1 {VIP}", kind="DR")
    assert ["port is that of the virtual server" in problem.message for problem in loaded.problems] == [True]

"""The destinations of IPsec policies, in the real kernel."""

from __future__ import annotations

import errno
from contextlib import closing
from ipaddress import ip_address
from unittest.mock import Mock

import pytest

from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.routes import ipsec
from tests.topology.helpers.net import Net, inside

pytestmark = pytest.mark.root

TUNNEL = "tmpl src 192.0.2.1 dst 192.0.2.2 proto esp mode tunnel"


@pytest.mark.parametrize(
    ("policy", "covered", "others"),
    [
        (f"dst 192.0.2.77 dir out {TUNNEL}", ["192.0.2.77"], ["192.0.2.76", "c000:24d::"]),  # in the own subnet
        (f"dst 10.0.0.0/23 dir out {TUNNEL}", ["10.0.0.1", "10.0.1.255"], ["10.0.2.0", "a00::1"]),
        (f"src 10.9.0.1 dst 10.0.0.1 proto tcp dport 80 dir out {TUNNEL}", ["10.0.0.1"], ["10.9.0.1"]),
        (f"dst 0.0.0.0/0 dir out {TUNNEL}", ["10.0.0.1"], ["fd00::1"]),
        (f"dst fd00::/64 dir out {TUNNEL}", ["fd00::1"], ["fd00:0:0:1::1", "253.0.0.0"]),
        (f"dst 10.0.0.1 dir in {TUNNEL}", [], ["10.0.0.1"]),
        ("dst 192.0.2.0/24 dir out", [], ["192.0.2.77"]),  # a bypass for the local network
        (f"dst 0.0.0.0/0 dir out if_id 7 {TUNNEL}", [], ["192.0.2.77"]),
        (f"dst 0.0.0.0/0 dir out mark 7 {TUNNEL}", [], ["192.0.2.77"]),
        (f"dst 192.0.2.77 dir out mark 7 {TUNNEL}", ["192.0.2.77"], []),
    ],
)
def test_only_a_policy_that_sends_with_ipsec_counts(policy: str, covered: list[str], others: list[str]) -> None:
    addresses = [ip_address(address).packed for address in covered + others]
    with closing(Net()) as net:
        net.add_bridge("br0")
        director = net.add_host("director")
        net.connect(director, "eth0", "br0", "192.0.2.1/24")
        with inside(director.namespace):
            assert not any(map(ipsec.Policies().covers, addresses))
        director.run("ip", "xfrm", "policy", "add", *policy.split())
        with inside(director.namespace):
            policies = ipsec.Policies()
        assert list(filter(policies.covers, addresses)) == addresses[: len(covered)]
        assert policies.count == 1


@pytest.mark.parametrize(("number", "is_possible"), [(errno.EPROTONOSUPPORT, False), (errno.EACCES, True)])
def test_without_an_answer_only_a_kernel_without_ipsec_is_certain(
    monkeypatch: pytest.MonkeyPatch, number: int, is_possible: bool
) -> None:
    monkeypatch.setattr(ipsec, "Netlink", Mock(side_effect=kernel_error(number, "open a netlink socket")))
    assert [ipsec.Policies().covers(b"\xc0" * size) for size in (4, 16)] == [is_possible] * 2

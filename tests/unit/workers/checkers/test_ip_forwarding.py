"""Which sysctl drops the answers of real servers behind NAT, and when the checkers worker reports that."""

from __future__ import annotations

from ipaddress import ip_address
from types import SimpleNamespace
from unittest.mock import Mock, call

import pytest

from pyvrrp.model.real_server import Forwarding
from pyvrrp.workers.checkers import forwarding_watch, ip_forwarding
from pyvrrp.workers.checkers.ip_forwarding import disabled_forwarding, nat_servers, unforwarded_pools

LOCAL, REMOTE, UNREACHABLE, IPV6 = map(ip_address, ("192.0.2.1", "192.0.2.21", "203.0.113.1", "2001:db8::21"))
DEVICE = "net/ipv4/conf/eth1.5/forwarding"
ALL_OFF = {DEVICE: "0", "net/ipv4/ip_forward": "0", "net/ipv6/conf/all/forwarding": "0"}


@pytest.fixture(autouse=True)
def kernel(monkeypatch):
    """A kernel that forwards nothing, and reaches its servers through eth1.5."""
    kernel = SimpleNamespace(sysctls=dict(ALL_OFF), lookups=0)

    def find_route(address):
        kernel.lookups += 1
        if address == UNREACHABLE:
            raise OSError("no route")
        return (1 if address == LOCAL else 7), None

    monkeypatch.setattr(ip_forwarding, "find_route", find_route)
    monkeypatch.setattr(ip_forwarding, "socket", Mock(if_indextoname={7: "eth1.5"}.get))
    monkeypatch.setattr(ip_forwarding, "LinuxSysctls", lambda: SimpleNamespace(read=kernel.sysctls.get))
    return kernel


def balancer(**pools):
    """Each pool has one server: its address and its forwarding method."""
    virtual = [
        Mock(key=key, servers={0: Mock(endpoint=Mock(address=address), config=Mock(forwarding=method))})
        for key, (address, method) in pools.items()
    ]
    return Mock(virtual_servers=lambda: virtual)


@pytest.mark.parametrize(
    ("servers", "turned_on", "expected"),
    [
        ([REMOTE], None, ("net.ipv4.ip_forward",)),
        ([REMOTE], DEVICE, ()),
        ([REMOTE], "net/ipv4/ip_forward", ("net.ipv4.conf.eth1/5.forwarding",)),
        ([IPV6], None, ("net.ipv6.conf.all.forwarding",)),
        ([IPV6], "net/ipv6/conf/all/forwarding", ()),
        ([IPV6], "net/ipv6/conf/eth1.5/force_forwarding", ()),
        ([LOCAL, UNREACHABLE], None, ()),
        ([LOCAL, REMOTE], None, ("net.ipv4.ip_forward",)),
    ],
)
def test_the_sysctl_that_must_be_on(kernel, servers, turned_on, expected) -> None:
    if turned_on:
        kernel.sysctls[turned_on] = "1"
    assert disabled_forwarding(servers) == expected


@pytest.mark.parametrize(("step", "lookups"), [(1, 1), (256, 64)])
def test_many_servers_need_few_route_lookups(kernel, step, lookups) -> None:
    disabled_forwarding(REMOTE + number * step for number in range(200))
    assert kernel.lookups == lookups


def test_only_pools_with_nat_need_forwarding() -> None:
    pools = balancer(nat=(REMOTE, Forwarding.NAT), direct=(IPV6, Forwarding.DR))
    assert list(nat_servers(pools)) == [REMOTE]
    assert unforwarded_pools(pools) == {"nat": "net.ipv4.ip_forward"}


def test_the_watch_reports_each_change_once(kernel, monkeypatch) -> None:
    loop, changed = Mock(), Mock()
    monkeypatch.setattr(forwarding_watch, "asyncio", Mock(get_running_loop=lambda: loop))
    monkeypatch.setattr(forwarding_watch, "Monitor", Mock())
    forwarding_watch.ForwardingWatch(balancer(web=(REMOTE, Forwarding.NAT)), None, changed)
    on_message = loop.add_reader.call_args.args[1]
    for value in "1001":
        kernel.sysctls[DEVICE] = value
        loop.reset_mock()
        on_message()
        on_message()
        assert loop.call_later.call_count == 1, "a burst of messages causes one check"
        loop.call_later.call_args.args[1]()
    assert changed.mock_calls == [call({"web": "net.ipv4.ip_forward"}), call({})]

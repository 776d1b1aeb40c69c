"""The filters for messages about routes, in a real kernel, on a socket that needs no privileges."""

from __future__ import annotations

import errno
import socket
from collections.abc import Sequence
from contextlib import closing
from ipaddress import ip_address, ip_interface, ip_network
from random import Random
from typing import Any

import pytest

from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import HEADER
from pyvrrp.kernel.routes import route_messages as rm
from pyvrrp.kernel.routes.networks import NetworkMonitor
from pyvrrp.kernel.sockets import bpf
from pyvrrp.model.routing import MAIN, Route, RouteType
from pyvrrp.net import Address

GATEWAYS = [ip_address(text) for text in ("192.0.2.7", "10.255.255.255", "2001:db8:1:2:3:4:5:6")]


def kept(program: Sequence[bpf.Instruction], prefixes: list[Any], **options: Any) -> list[Any]:
    """The prefixes whose routes pass the filter."""
    near, far = socket.socketpair(socket.AF_UNIX, socket.SOCK_DGRAM | socket.SOCK_NONBLOCK)
    found = []
    with near, far:
        bpf.attach(far, program)
        for prefix in prefixes:
            kind, flags, body = rm.encode_add_route(Route(destination=ip_interface(str(prefix)), **options), int, MAIN)
            near.send(HEADER.pack(HEADER.size + len(body), kind, flags, 0, 0) + body)
            try:
                far.recv(1)
            except BlockingIOError:
                continue
            found.append(prefix)
    return found


def network_filter(gateways: list[Address], max_ranges: int = 32) -> Sequence[bpf.Instruction]:
    return bpf.network_filter([gateway.packed for gateway in gateways], [rm.RTA_GATEWAY], max_ranges)


def scattered(number: int) -> list[Address]:
    random = Random(1)
    return [ip_address(random.randbytes(size)) for size in (4, 16) for _ in range(number)]


@pytest.mark.parametrize("gateway", GATEWAYS, ids=str)
def test_only_the_networks_of_gateways_pass(gateway: Address) -> None:
    around = [ip_network((gateway, length), strict=False) for length in range(gateway.max_prefixlen + 1)]
    networks = [around[0], *(half for network in around[:-1] for half in network.subnets())]
    expected = [network for network in networks if any(address in network for address in GATEWAYS)]
    assert kept(network_filter(GATEWAYS), networks) == expected


def test_local_routes_pass_without_any_gateway() -> None:
    prefixes = ["198.51.100.1/32", "fd00::1/128"]
    assert kept(network_filter([]), prefixes, type=RouteType.LOCAL) == prefixes
    assert kept(network_filter([]), [*prefixes, "0.0.0.0/0"]) == []


@pytest.mark.parametrize("options", [{"via": GATEWAYS[1]}, {"type": RouteType.BLACKHOLE}])
def test_only_direct_routes_pass(options: dict[str, Any]) -> None:
    assert kept(network_filter(GATEWAYS), ["192.0.2.0/24"], **options) == []


def test_no_gateway_is_lost_when_ranges_are_merged() -> None:
    gateways = scattered(100)
    assert kept(network_filter(gateways), gateways) == gateways


def test_the_gaps_between_many_gateways_are_still_dropped() -> None:
    gateways = [ip_address(first) + number for first in ("10.0.0.1", "192.168.0.1") for number in range(2000)]
    assert kept(network_filter(gateways), ["9.0.0.0/8", "11.0.0.0/24", "10.0.7.0/24", "193.0.0.0/8"]) == ["10.0.7.0/24"]


def test_the_largest_filter_is_within_the_limit_of_the_kernel() -> None:
    prefixes = [(number % 129, address.packed) for number, address in enumerate(scattered(1000))]
    assert len(bpf.removed_routing_filter(1, prefixes, range(250))) <= 4096


def test_a_kernel_with_little_room_gets_a_smaller_filter(monkeypatch: pytest.MonkeyPatch) -> None:
    accepted = []

    def attach(_: socket.socket, program: Sequence[bpf.Instruction]) -> None:
        if len(program) > 500:
            raise kernel_error(errno.ENOMEM, "attach a socket filter")
        accepted.append(program)

    gateways = scattered(100)
    with monkeypatch.context() as patch, closing(NetworkMonitor()) as monitor:
        patch.setattr(bpf, "attach", attach)
        monitor.look_for(gateways)
    assert kept(accepted[-1], gateways) == gateways


def test_routes_beside_the_watched_destinations_are_dropped() -> None:
    watched = ["0.0.0.0/0", "2001:db8:9::/64", *(f"10.{number // 256}.{number % 256}.0/24" for number in range(300))]
    prefixes = [(network.prefixlen, network.network_address.packed) for network in map(ip_network, watched)]
    others = ["2001:db8:8::/64", "2001:db8:9::/65", "11.0.0.0/24", "10.0.0.0/8"]
    assert kept(bpf.removed_routing_filter(1, prefixes, (), 32), watched + others) == watched

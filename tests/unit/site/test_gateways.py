"""The one rule that decides whether an instance is the gateway of its clients."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.config import load
from pyvrrp.kernel.devices.forwarding import is_guest_bridge, is_vpn_device
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.site.gateways import GatewayLikelihood, find_gateways
from tests.topology.helpers.lab import VIP, instance, sync_group
from tests.unit.config.helpers.files import source

NO, UNLIKELY, MAYBE, ONE_SIDE, YES = GatewayLikelihood
TWO_SIDES = "virtual_ipaddress_excluded {\n198.51.100.100/24 dev eth1\nfe80::1/64\n}"
OUTSIDE = instance("out", vrid=52, device="eth1", vips=("198.51.100.100/24",))
PROCESS = "vrrp_track_process p {\nprocess haproxy\n}\n"
POOL = "virtual_server 192.0.2.100 80 {\nlvs_method DR\nreal_server 192.0.2.5 80 {\n}\n}\n"


def answer(
    text: str, *devices: str, sockets: str = "", tracked_ports: tuple[int, ...] | None = None
) -> GatewayLikelihood:
    """`sockets`: words such as tcp/0.0.0.0/80."""
    words = (socket.split("/") for socket in sockets.split())
    listeners = [Listener(protocol=kind, address=ip_address(address), port=int(port)) for kind, address, port in words]
    return find_gateways(load(source(text)).config, devices, lambda: listeners, tracked_ports)["VI_1"]


@pytest.mark.parametrize(
    ("text", "alone", "with_docker"),
    [
        (instance(), NO, NO),
        (instance(more=TWO_SIDES), YES, UNLIKELY),
        (instance() + OUTSIDE + sync_group("both", "VI_1", "out"), YES, UNLIKELY),
        (instance() + OUTSIDE, ONE_SIDE, UNLIKELY),
        (instance(more=TWO_SIDES) + POOL, UNLIKELY, UNLIKELY),
        (PROCESS + instance(more=TWO_SIDES + "\ntrack_process {\np\n}"), UNLIKELY, UNLIKELY),
        (instance(more="use_vmac\nvirtual_ipaddress_excluded {\n192.0.2.11/24 dev eth0\n}"), NO, NO),
        (instance(more="virtual_ipaddress_excluded {\n192.0.2.11/32 dev lo\nfd00::1/64 dev eth1\n}"), NO, NO),
        (instance(more="dhcp_address eth1 52:54:00:12:34:56"), YES, YES),
        (instance(vips=("fe80::1/64",)), YES, YES),
        (instance(vips=("fe80::1/64", "fd00::1/64")), NO, NO),
    ],
    ids=range(11),
)
def test_the_configuration_of_a_gateway(text: str, alone: GatewayLikelihood, with_docker: GatewayLikelihood) -> None:
    assert answer(text) is alone
    assert answer(text, "docker0") is with_docker


@pytest.mark.parametrize(
    ("sockets", "alone", "beside_a_vpn"),
    [
        ("tcp/0.0.0.0/443", MAYBE, MAYBE),
        ("tcp/::/8080", MAYBE, MAYBE),
        (f"tcp/{VIP}/25", MAYBE, MAYBE),
        ("udp/198.51.100.100/5060", MAYBE, MAYBE),
        ("udp/0.0.0.0/53 tcp/0.0.0.0/53", YES, MAYBE),
        ("udp/0.0.0.0/53 udp/0.0.0.0/4500", MAYBE, MAYBE),
        ("tcp/0.0.0.0/22 udp/0.0.0.0/67 tcp/::/9100 udp/0.0.0.0/40123", YES, YES),
        ("tcp/0.0.0.0/10050 tcp/0.0.0.0/5666 tcp/::/6556 tcp/::/4949 tcp/0.0.0.0/19999", YES, YES),
        ("udp/0.0.0.0/1194 udp/::/51820", YES, YES),
        ("tcp/127.0.0.1/25 tcp/192.0.2.1/80 tcp/0.0.0.0/3780", YES, YES),
    ],
)
def test_a_program_on_the_vips_may_be_a_proxy(
    sockets: str, alone: GatewayLikelihood, beside_a_vpn: GatewayLikelihood
) -> None:
    assert answer(instance(more=TWO_SIDES), sockets=sockets) is alone
    assert answer(instance(more=TWO_SIDES), "wg0", sockets=sockets) is beside_a_vpn


@pytest.mark.parametrize(
    ("sockets", "tracked_ports", "on_a_healthy_master"),
    [
        pytest.param("tcp/0.0.0.0/22 udp/0.0.0.0/53", (), YES, id="the tracker pings the provider"),
        pytest.param("udp/0.0.0.0/1194", (1194,), YES, id="a tracked VPN"),
        pytest.param("tcp/0.0.0.0/443", (443,), MAYBE, id="a tracked proxy"),
        pytest.param("tcp/0.0.0.0/443", (), MAYBE, id="a proxy with a script of its own"),
        pytest.param("udp/0.0.0.0/53", (53,), MAYBE, id="a tracked name server"),
    ],
)
def test_the_sockets_of_a_healthy_master_decide_instead_of_its_trackers(
    sockets: str, tracked_ports: tuple[int, ...], on_a_healthy_master: GatewayLikelihood
) -> None:
    text = PROCESS + instance(more=TWO_SIDES + "\ntrack_process {\np\n}")
    assert answer(text, sockets=sockets) is UNLIKELY
    assert answer(text, sockets=sockets, tracked_ports=tracked_ports) is on_a_healthy_master


def test_the_metrics_of_the_daemon_are_no_service() -> None:
    text = "global_defs {\nmetrics_address :9999\n}\n" + instance(more=TWO_SIDES)
    assert answer(text, sockets="tcp/::/9999") is YES


def test_the_devices_of_guests_and_vpns() -> None:
    guests, vpns = ["docker0", "br-0123456789ab", "podman0", "virbr0"], ["wg0", "tun1", "tailscale0"]
    names = [*guests, *vpns, "br0", "br-lan", "eth0", "tunl0"]
    assert list(filter(is_guest_bridge, names)) == guests
    assert list(filter(is_vpn_device, names)) == vpns

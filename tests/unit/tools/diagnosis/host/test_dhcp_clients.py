"""Which processes `pyvrrp doctor` counts as DHCP clients for IPv4."""

from __future__ import annotations

import pytest

from pyvrrp.tools.diagnosis.host.dhcp_clients import ClientProcess, ipv4_clients

HELPERS = [
    (11, 10, "dhcpcd: [privileged proxy]"),
    (12, 10, "dhcpcd: [network proxy]"),
    (13, 10, "dhcpcd: [control proxy]"),
]


@pytest.mark.parametrize(
    ("processes", "clients"),
    [
        ([(10, 1, "dhcpcd: [manager] [ip6]"), *HELPERS, (14, 11, "dhcpcd: [DHCP6 proxy] fe80::1")], {}),
        ([(9, 1, "dhcpcd: [launcher]"), (10, 9, "dhcpcd: eth1 [ip6]"), *HELPERS], {}),
        ([(9, 1, "dhcpcd: [launcher]"), (10, 9, "dhcpcd: eth1 [ip4]"), *HELPERS], {10: ("eth1",)}),
        ([(10, 1, "dhcpcd: [manager] [ip4] [ip6]"), *HELPERS], {10: ()}),
        ([(10, 1, "dhcpcd: [manager] [ip4]"), *HELPERS, (14, 11, "dhcpcd: [BPF BOOTP] eth1")], {10: ("eth1",)}),
        ([(10, 1, "dhcpcd: [manager] [ip6]"), *HELPERS, (20, 1, "dhclient eth1")], {20: ("eth1",)}),
        ([(20, 1, "dhclient -6 eth1")], {}),
    ],
)
def test_each_client_counts_once(processes: list[tuple[int, int, str]], clients: dict[int, tuple[str, ...]]) -> None:
    running = [
        ClientProcess(pid, parent, title.split()[0].rstrip(":"), title.split()) for pid, parent, title in processes
    ]
    assert {client.pid: client.devices for client in ipv4_clients(running, ["eth0", "eth1"])} == clients

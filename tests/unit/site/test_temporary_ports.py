"""Which ports of a program the other director must have."""

from __future__ import annotations

import pytest

from pyvrrp.site.ports import services
from tests.unit.observe.helpers.listeners import VIP, listener


@pytest.mark.parametrize(
    ("name", "required", "temporary"),
    [
        # Calls and transfers.
        ("rtpengine", "127.0.0.1:2223/udp", "VIP:30000/udp VIP:30001/udp VIP:39998/udp"),
        ("rtpengine", "VIP:2223/udp", "VIP:6000/udp VIP:6001/udp"),
        ("rtpproxy", "", "VIP:20000/udp VIP:20512/udp"),
        ("asterisk", "ALL:5060/udp ALL:4569/udp 127.0.0.1:5038", "ALL:10000/udp ALL:10001/udp ALL:4012/udp"),
        ("freeswitch", "VIP:5060/udp VIP:5080/udp VIP:5060", "VIP:16384/udp 2001:db8::10:16386/udp"),
        ("turnserver", "VIP:3478/udp", "VIP:49152/udp"),
        ("vsftpd", "ALL:21", "VIP:10090 VIP:40100"),
        # The kernel has chosen the number.
        ("ganesha.nfsd", "VIP:2049 VIP:2049/udp VIP:875", "VIP:41017 VIP:17711 VIP:17712/udp"),
        ("rpc.mountd", "", "ALL:41017 ALL:52311 ALL:9017/udp"),
        ("java", "VIP:8080", "VIP:41017 ALL:41018"),
        ("unbound", "ALL:53/udp", "ALL:7311/udp"),
        ("", "ALL:21 ALL:3306 VIP:5060/udp", "VIP:30000/udp VIP:41017"),
        # Services on unusual ports.
        ("kamailio", "VIP:5060/udp VIP:5061/udp ALL:5070/udp VIP:6060/udp VIP:15060/udp VIP:15060", ""),
        ("freeradius", "ALL:1812/udp ALL:1813/udp", "ALL:41017/udp"),
        ("haproxy", "VIP:21 VIP:80 VIP:40000 ALL:3306", ""),
        ("nginx", "VIP:80 VIP:12201/udp", "ALL:7311/udp"),
        ("docker-proxy", "VIP:2049 VIP:3306 VIP:51820/udp", ""),
        ("mysqld", "ALL:33306 ALL:33060", ""),
        ("game", "VIP:47015/udp", ""),
        ("statsd", "ALL:8125/udp", ""),
    ],
)
def test_the_ports_of_a_program(name: str, required: str, temporary: str) -> None:
    def sockets(places: str) -> list:
        texts = places.replace("VIP", VIP).replace("ALL", "0.0.0.0").split()
        return [listener(f"{name} {text}") for text in texts]

    neighbor = listener("sshd 0.0.0.0:22")
    assert list(services([neighbor, *sockets(required), *sockets(temporary)])) == [neighbor, *sockets(required)]

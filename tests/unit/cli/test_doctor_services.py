"""What `pyvrrp check` and `pyvrrp doctor` say about pools for FTP and UDP."""

from __future__ import annotations

import pytest

from pyvrrp.tools.diagnosis import doctor
from pyvrrp.tools.diagnosis.pool_ftp import ftp_persistence
from tests.unit.cli.pool_directors import VIPS, director, names


def service(place: str, *lines: str, port: int = 0) -> str:
    """A director's file with one virtual server and two real servers."""
    port = port or int(place.split()[1])
    servers = [f"real_server 10.0.0.{number} {port} {{\nTCP_CHECK {{\n}}\n}}" for number in (5, 6)]
    return VIPS + "\n".join([f"virtual_server {place} {{", *lines, *servers, "}\n"])


def marking(*matches: str) -> str:
    rule = "mangle PREROUTING -d 192.0.2.10/32 {} -j MARK --set-xmark 0x7/0xffffffff"
    return "; ".join(rule.format(match) for match in matches)


@pytest.mark.parametrize("version", [4, 6])
@pytest.mark.parametrize(
    ("place", "lines", "expected"),
    [
        ("192.0.2.10 21", "lb_kind DR", "(ftp)"),
        ("192.0.2.10 21", "lb_kind TUN", "(ftp)"),
        ("192.0.2.10 21", "lb_kind DR\nlb_algo sh", "(ftp)"),
        ("192.0.2.10 21", "lb_kind DR\npersistence_timeout 60", ""),
        ("192.0.2.10 21", "lb_kind NAT", ""),
        ("192.0.2.10 22", "lb_kind DR", ""),
        ("fwmark 7", "lb_kind DR", "(ftp)"),
        ("fwmark 7", "lb_kind DR\nlb_algo sh", ""),
        ("fwmark 7", "lb_kind DR\nlb_algo sh\nsh-port", "(ftp)"),
    ],
)
def test_ftp_without_nat_needs_persistence(place: str, lines: str, expected: str, version: int) -> None:
    assert ftp_persistence in doctor.MACHINE
    rules = marking("-p tcp -m multiport --dports 21,30000:31000")
    case = director(service(place, "protocol TCP", lines, port=21), rules, version=version)
    assert names(ftp_persistence(case)) == expected

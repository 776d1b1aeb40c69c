"""Reports of IGMPv3 and MLDv2."""

from ipaddress import ip_address

import pytest

from pyvrrp.wire.group_reports import decode

GROUPS = (ip_address("224.0.0.18"), ip_address("ff02::12"))
VRRP6 = "ff02" + "00" * 13 + "12"


@pytest.mark.parametrize(
    ("version", "message", "expected"),
    [
        (4, "2200 0000 0000 0001  04 00 0000 e0000012", [True]),
        (4, "2200 0000 0000 0001  03 00 0000 e0000012", [False]),
        (4, "2200 0000 0000 0002  04 01 0001 e00000fb e0000012 04000000  02 00 0000 e0000012", [True]),
        (4, "2200 0000 0000 0001  04 00 0000 e00000", []),
        (4, "1100 0000 0000 0001  04 00 0000 e0000012", []),
        (4, "", []),
        (6, f"8f00 0000 0000 0002  04 00 0000 {VRRP6}  03 00 0000 {VRRP6}", [True, False]),
    ],
)
def test_decode(version, message, expected) -> None:
    assert list(decode(bytes.fromhex(message), version, GROUPS)) == expected

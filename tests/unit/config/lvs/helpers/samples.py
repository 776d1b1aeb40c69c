"""Configuration texts that several tests use."""

from __future__ import annotations

ADDRESSES = {
    **dict.fromkeys(("10.0.0.1", "127.0.0.1", "169.254.1.1", "240.0.0.1", "fd77::5", "2001:db8::5", "::1"), True),
    **dict.fromkeys(("0.0.0.0", "224.0.0.5", "239.1.1.1", "255.255.255.255", "fe80::5", "ff02::1", "::"), False),
}
THRESHOLDS = {(0, 0): True, (10, 5): True, (5, 5): True, (5, 0): True, (4, 5): False, (0, 5): False}

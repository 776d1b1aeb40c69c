from __future__ import annotations

import pytest

from pyvrrp.kernel.process import system


@pytest.mark.parametrize(
    ("effective", "names"),
    [
        ("0000000000000000", ["CAP_NET_ADMIN", "CAP_NET_RAW"]),
        ("0000000000002000", ["CAP_NET_ADMIN"]),
        ("0000000000001000", ["CAP_NET_RAW"]),
        ("000001ffffffffff", []),
    ],
)
def test_each_missing_capability_has_a_message_with_the_cure(effective: str, names: list[str]) -> None:
    reported = system._missing(int(effective, 16))
    assert [sentence.split()[0] for sentence in reported] == names
    assert all("start as root" in sentence for sentence in reported)


def test_our_own() -> None:
    assert all("CAP_NET_" in sentence for sentence in system.missing_privileges())

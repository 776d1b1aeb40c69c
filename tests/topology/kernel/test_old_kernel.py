"""What older kernels lack. tests/platforms runs a pair without the newer system calls and socket options."""

from __future__ import annotations

import errno
from contextlib import closing
from ipaddress import IPv4Address

import pytest

from pyvrrp.kernel.devices.neighbor import Neighbor
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import Netlink
from tests.topology.helpers.lab import Lab
from tests.topology.helpers.net import inside

pytestmark = pytest.mark.root


def test_a_gateway_is_found_in_the_whole_neighbor_table(lab: Lab, monkeypatch: pytest.MonkeyPatch) -> None:
    """Linux before 5.0 cannot report a single entry."""

    def refuse(*_: object) -> None:
        raise kernel_error(errno.EOPNOTSUPP, "look")

    monkeypatch.setattr(Netlink, "get", refuse)
    with inside(lab.hosts["d1"].namespace):
        there, missing = (Neighbor(IPv4Address(address), "eth0") for address in (lab.address("d2"), "192.0.2.77"))
    with closing(there), closing(missing):
        lab.until(missing.is_silent, what="nobody has the address")
        lab.until(lambda: not there.is_silent(), lasting=0.5, what="d2 answers")
        assert not any(there.is_silent() for _ in range(8))
        assert missing.is_silent()

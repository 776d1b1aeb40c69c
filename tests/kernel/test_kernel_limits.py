"""A real IPVS refuses what `pyvrrp check` says it refuses, and nothing more."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.core.lvs.ipvs_table import AddDestination, AddService, Destination, Flush, Service
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.real_server import Forwarding
from tests.kernel.helpers.ipvs_host import VIP, VIP6, IpvsHost
from tests.unit.config.lvs.helpers.samples import ADDRESSES, THRESHOLDS

pytestmark = pytest.mark.uml


def test_servers() -> None:
    director = IpvsHost()

    def takes(address: str, upper: int = 0, lower: int = 0) -> bool:
        key = VIP6 if ":" in address else VIP
        server = Destination(
            endpoint=Endpoint(ip_address(address), 80),
            forwarding=Forwarding.NAT,
            weight=1,
            upper_threshold=upper,
            lower_threshold=lower,
        )
        return not director.ipvs.apply(
            [Flush(), AddService(Service(key=key, scheduler="rr")), AddDestination(key, server)]
        )

    try:
        assert {address: takes(address) for address in ADDRESSES} == ADDRESSES
        assert {pair: takes("10.0.0.1", *pair) for pair in THRESHOLDS} == THRESHOLDS
    finally:
        director.close()

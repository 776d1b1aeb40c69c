"""Two directors that are each other's real servers: only the master balances."""

from __future__ import annotations

from ipaddress import ip_address

import pytest

from pyvrrp.core.lvs.ipvs_table import RemoveDestination, SetDestination
from pyvrrp.core.lvs.messages import AddressesChanged
from pyvrrp.model.real_server import Forwarding
from tests.unit.core.lvs.helpers.samples import RS1, RS2, VIP, Driver, config, real_server, virtual_server

ADDRESS = VIP.endpoint.address if VIP.endpoint else ip_address("::")


def changed(driver: Driver, **devices: tuple[object, ...]) -> None:
    every = tuple(address for addresses in devices.values() for address in addresses)
    driver.handle(AddressesChanged(driver.at, every, devices))  # type: ignore[arg-type]


def driver(forwarding: Forwarding = Forwarding.DR, device: str | None = "eth0") -> Driver:
    servers = [real_server(real, forwarding=forwarding, weight=3) for real in (RS1, RS2)]
    return Driver(config(virtual_server(*servers, vrrp_dev=device)), table={})


def test_a_backup_that_is_a_real_server_takes_what_the_master_sends() -> None:
    machine = driver()
    both, own = {"10.0.0.1:80": 3, "10.0.0.2:80": 3}, {"10.0.0.1:80": 1}
    assert machine.weights == both
    changed(machine, eth0=(RS1.address,), lo=(ADDRESS,))  # where a real server of DR has it
    assert machine.weights == own
    assert [type(operation) for operation in machine.operations] == [SetDestination, RemoveDestination]
    machine.take_down(RS1)
    assert machine.weights == own, "the master decides who gets connections"
    machine.check(RS1, None)
    changed(machine, eth0=(RS1.address, ADDRESS))
    assert machine.weights == both
    changed(machine, eth0=(RS1.address,))
    assert machine.weights == own


def test_a_reload_changes_nothing_about_it() -> None:
    machine = driver()
    changed(machine, eth0=(RS1.address,))
    servers = [real_server(real, forwarding=Forwarding.DR, weight=5) for real in (RS1, RS2)]
    machine.reload(config(virtual_server(*servers, vrrp_dev="eth0")))
    assert machine.weights == {"10.0.0.1:80": 1}
    machine.reload(config(virtual_server(*servers)))
    assert machine.weights == {"10.0.0.1:80": 5, "10.0.0.2:80": 5}


@pytest.mark.parametrize(
    ("forwarding", "device", "address"),
    [
        (Forwarding.NAT, "eth0", RS1.address),
        (Forwarding.DR, None, RS1.address),
        (Forwarding.DR, "eth0", ip_address("10.0.0.77")),
    ],
)
def test_other_backups_keep_their_table_ready(forwarding: Forwarding, device: str | None, address: object) -> None:
    """With NAT, the packets are for the real server's own address."""
    machine = driver(forwarding, device)
    changed(machine, eth0=(address,))
    assert machine.weights == {"10.0.0.1:80": 3, "10.0.0.2:80": 3}

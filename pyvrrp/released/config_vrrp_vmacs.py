"""Former names of `pyvrrp.config.vrrp.vmacs`."""

from __future__ import annotations

from dataclasses import dataclass, replace

from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.vrrp.vmacs import DeviceNames, DeviceRequest, InstanceDevices, with_unique_name
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vmac import Vmac


@dataclass(frozen=True, slots=True)
class Devices:
    """The VMACs or the ipvlan of an instance."""

    vmac: Vmac | None
    """The device for advertisements and for the addresses on the same interface."""
    address_vmacs: tuple[Vmac, ...]
    """VMACs on other interfaces, for addresses there."""
    on: dict[str, str]
    """For each interface, the device that has its addresses instead."""
    chosen: bool = False
    """On other interfaces, only addresses with the option use_vmac are moved."""


def make_devices(
    request: DeviceRequest | None,
    interface: str,
    virtual_router_id: int,
    family: int,
    others: list[str],
    names: DeviceNames,
    line: Line,
    problems: Problems,
    *,
    chosen: bool,
) -> Devices:
    """Choose the devices of an instance. `others` are interfaces that need a VMAC for virtual addresses."""
    request = None if request is None else with_unique_name(request, names, line, problems)
    devices = InstanceDevices(request, interface, virtual_router_id, family, names, use_vmac_addr=not chosen)
    vmac = devices.vmac
    on = {interface: vmac.name} if vmac is not None else {}
    extra = []
    for parent in dict.fromkeys(others):
        if parent not in on:
            extra.append(devices.vmac_on(parent, family))
            on[parent] = extra[-1].name
    return Devices(vmac, tuple(extra), on, chosen)


def on_devices(addresses: tuple[VirtualAddress, ...], family: int, devices: Devices) -> tuple[VirtualAddress, ...]:
    """Move addresses of the IP version `family` from their interfaces to the VMACs there."""
    usual = None if devices.vmac is None else devices.vmac.parent

    def moves(address: VirtualAddress) -> bool:
        wanted = address.use_vmac or not devices.chosen or address.dev == usual
        return wanted and address.dev in devices.on and address.address.version == family

    return tuple(replace(address, dev=devices.on[address.dev]) if moves(address) else address for address in addresses)

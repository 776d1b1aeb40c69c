"""Finds a gateway whose kernel does not forward the packets of its clients."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from ipaddress import ip_network
from socket import IPPROTO_ICMP
from typing import Final

from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.forwarding import disabled_sysctl, is_guest_bridge
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.site.gateways import configured_gateways, switched_by_scripts
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.finding import finding
from pyvrrp.tools.diagnosis.firewall import Value
from pyvrrp.tools.diagnosis.load_balancing import enable_forwarding

_EFFECT: Final = "clients that use a VIP as their gateway are cut off while this machine is master"


def gateway_forwarding(case: Case) -> Iterator[ConfigProblem]:
    """A connected director shows what this one must forward. Otherwise the configuration is only a hint."""
    reported = () if case.status is None else case.status.missing_forwarding
    for version in (4, 6):
        if missing := [entry for entry in reported if entry.version == version]:
            names = {entry.instance for entry in missing}
            instances = [instance for instance in case.instances if instance.name in names]
            if devices := _closed_devices(case, instances, version):  # the report can be a second old
                message, command = enable_forwarding(case, version, devices)
                yield finding("forwarding", f"{message}, but {missing[0].gateway} does", _EFFECT, command)
        elif devices := _closed_devices(case, gateways := _probable_gateways(case, version), version):
            message, command = enable_forwarding(case, version, devices)
            if any(_has_source_nat(case, instance, version) for instance in gateways):
                yield finding("forwarding", f"{message}, but its firewall has source NAT", _EFFECT, command)
            else:
                hint = "do this only if the directors are a gateway"
                yield finding("forwarding", message, _EFFECT, command, hint=hint, is_guess=True)


def _read(case: Case, path: str) -> str | None:
    value = case.host.sysctls.get(path)
    return None if value is None else str(value)


def _closed_devices(case: Case, instances: Sequence[VrrpInstance], version: int) -> list[str]:
    """Return the devices of the VIPs from which the kernel forwards nothing."""
    devices = {vip.dev for instance in instances for vip in instance.addresses if vip.address.version == version}
    return sorted(device for device in devices if disabled_sysctl(version, device, lambda path: _read(case, path)))


def _probable_gateways(case: Case, version: int) -> list[VrrpInstance]:
    """Leaves out what another examination or a connected director decides."""
    names = configured_gateways(case.config, has_guests=any(map(is_guest_bridge, case.host.devices)))
    if not names:
        return []
    names -= switched_by_scripts(case.config, case.programs.read)
    others = () if case.status is None else case.status.other_directors or ()
    reports = [instance.forwards for other in others for instance in other.instances if instance.forwards is not None]
    nobody_forwards = bool(reports) and not any(version in forwards for forwards in reports)
    found = []
    for instance in case.instances:
        has_uplink = instance.options is not None and instance.options.dhcp_address is not None
        if instance.name not in names or (has_uplink and version == 4):  # `internet` reports the second case
            continue
        if not nobody_forwards or _has_source_nat(case, instance, version):
            found.append(instance)
    return found


def _has_source_nat(case: Case, instance: VrrpInstance, version: int) -> bool:
    """Whether the firewall translates whatever comes from the network of a VIP, as that of a gateway does.

    A rule for one port or for the machine's own address lets a local service send from the VIP. So the test packet is
    a ping, and a VIP stands for the client.
    """
    firewall = case.host.firewall
    if firewall is None or version == 6:  # a rule in a table `inet` may be meant only for IPv4
        return False
    vips = tuple(ip_network(vip.address) for vip in instance.addresses if vip.address.version == version)
    packet: dict[str, Value] = {"family": "ipv4", "state": "new", "protocol": IPPROTO_ICMP, "saddr": vips, "mark": 0}
    return bool(vips) and firewall.translates(packet)

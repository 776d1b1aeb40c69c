"""Finds the IPv6 VIPs that this director could not add, because their device has no IPv6.

Such an instance does not go to FAULT if it advertises with IPv4, or on another device.
"""

from __future__ import annotations

import os
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import TYPE_CHECKING, Final

from pyvrrp.observe.status import DisabledIpv6

if TYPE_CHECKING:
    from pyvrrp.model.addresses import VirtualAddress
    from pyvrrp.model.config import Config

_SYSCTLS: Final = Path("/proc/sys/net")


def find_disabled_ipv6(config: Config) -> tuple[DisabledIpv6, ...]:
    """Ask the kernel about each device that has an IPv6 VIP."""
    why_disabled = cache(_why_disabled)
    found = []
    for instance, vip in vips_that_need_ipv6(config):
        if cause := why_disabled(vip.dev):
            found.append(DisabledIpv6(instance=instance, address=str(vip.address), cause=cause))
    return tuple(found)


def vips_that_need_ipv6(config: Config) -> Iterator[tuple[str, VirtualAddress]]:
    """Yield each VIP whose device must have IPv6 before a takeover, after the name of its instance."""
    uplinks = _uplinks(config)
    for instance in config.vrrp_instances:
        for vip in instance.addresses:
            if vip.address.version == 6 and vip.dev not in uplinks:
                yield instance.name, vip


def _uplinks(config: Config) -> set[str]:
    """The devices of `dhcp_address`. The daemon itself turns IPv6 off there until a takeover."""
    names: set[str] = set()
    for instance in config.vrrp_instances:
        if instance.options is not None and instance.options.dhcp_address is not None:
            names.add(instance.options.dhcp_address.interface)
    return names


def _why_disabled(device: str) -> str:
    """Say why a device has no IPv6. Empty if it has IPv6, does not exist, or cannot be examined."""
    try:
        setting = _SYSCTLS / "ipv6/conf" / device / "disable_ipv6"
        value = setting.read_text().strip()
    except FileNotFoundError:
        if os.path.exists(_SYSCTLS / "ipv4/conf" / device):
            return f"{device} has only IPv4: look for ipv6.disable=1 in /proc/cmdline, or an MTU below 1280"
        return ""
    except OSError:  # a security policy can forbid the access
        return ""
    if value == "0":
        return ""
    name = device.replace(".", "/")  # sysctl writes eth0.5 as eth0/5
    return f"sysctl net.ipv6.conf.{name}.disable_ipv6 is {value}"

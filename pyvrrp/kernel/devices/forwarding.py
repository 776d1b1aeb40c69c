"""Reads whether the kernel forwards packets, and whether containers or a VPN can be the reason."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

_GUEST_BRIDGE: Final = r"(?:docker|podman|cni-podman|cni|nerdctl|virbr|lxcbr|lxdbr|incusbr)\d+|br-[0-9a-f]{12}"
_VPN_DEVICE: Final = r"wg|tun(?!l)|tap|vpn|ovpn|ipsec|xfrm|vti|tailscale|zt|nebula|wt\d"
"""The usual beginnings of their names. tunl0 belongs to the module ipip."""


def disabled_sysctl(version: int, device: str, read: Callable[[str], str | None]) -> str | None:
    """Return the sysctl that keeps the kernel from forwarding packets that arrive on the device.

    `read` returns a setting by its path below /proc/sys.
    """
    if version == 6:
        is_on = read("net/ipv6/conf/all/forwarding") != "0" or read(f"net/ipv6/conf/{device}/force_forwarding") == "1"
        return None if is_on else "net.ipv6.conf.all.forwarding"
    if read(f"net/ipv4/conf/{device}/forwarding") != "0":
        return None
    if read("net/ipv4/ip_forward") == "0":
        return "net.ipv4.ip_forward"
    return f"net.ipv4.conf.{device.replace('.', '/')}.forwarding"


def is_guest_bridge(device: str) -> bool:
    """Whether Docker, Podman, LXC or libvirt has made this device. They switch forwarding on for their guests."""
    return re.fullmatch(_GUEST_BRIDGE, device) is not None


def is_vpn_device(device: str) -> bool:
    return re.match(_VPN_DEVICE, device) is not None

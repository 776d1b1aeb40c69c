"""Sets sysctls of one device by netlink, which also works in a container with a read-only /proc/sys.

The kernel has no such request for `all` and `default`, or for other IPv6 settings than addr_gen_mode.
"""

from __future__ import annotations

import errno
import re
from contextlib import closing
from socket import AF_INET, AF_INET6
from typing import Final

from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink, attribute

_IFLA_AF_SPEC: Final = 26
_IFLA_INET_CONF: Final = 1
_IFLA_INET6_ADDR_GEN_MODE: Final = 8
_IPV4_NUMBERS: Final = {
    "rp_filter": 8,
    "arp_filter": 13,
    "arp_announce": 18,
    "arp_ignore": 19,
    "promote_secondaries": 20,
    "accept_local": 23,
}
"""The settings that the daemon changes, with their IPV4_DEVCONF numbers from linux/ip.h."""


def can_set(path: str) -> bool:
    """Return whether netlink can set the sysctl with this path below /proc/sys."""
    found = re.fullmatch(r"net/(ipv[46])/conf/([^/]+)/(\w+)", path)
    if found is None:
        return False
    family, device, name = found.groups()
    if device in ("all", "default"):
        return False
    return name in _IPV4_NUMBERS if family == "ipv4" else name == "addr_gen_mode"


def set_by_netlink(path: str, value: int) -> None:
    """Set a sysctl for which `can_set` is true. Raises KernelError."""
    _, family, _, device, name = path.split("/")
    if family == "ipv4":
        entry = attribute(_IPV4_NUMBERS[name], rt.U32.pack(value & 0xFFFFFFFF))
        setting = attribute(AF_INET, attribute(_IFLA_INET_CONF, entry))
    else:
        setting = attribute(AF_INET6, attribute(_IFLA_INET6_ADDR_GEN_MODE, bytes([value])))
    operation = f"set {path} to {value}"
    with closing(Netlink(NETLINK_ROUTE)) as netlink:
        index = netlink.device_index(device)
        if not index:
            raise kernel_error(errno.ENODEV, operation)
        body = rt.IFINFOMSG.pack(0, 0, index, 0, 0) + attribute(_IFLA_AF_SPEC, setting)
        for _, error in netlink.transact([(rt.RTM_NEWLINK, 0, body)], operation):
            raise error.copy()

"""Finds out whether an ipvsadm command in a script can change a service of the configuration."""

from __future__ import annotations

import re
from collections.abc import Iterable
from ipaddress import ip_address
from typing import Final

from pyvrrp.model.lvs import Protocol, ServiceKey

_SERVICE: Final = (
    r"\s(?:-[aedADE]?(?P<letter>[tuf])\s*|--(?P<word>tcp|udp|sctp|fwmark)-service[\s=]+)"
    r"(?P<value>[^\s)]+)"
)
"""The option that names a service, as in `-t VIP:80`, `-dt VIP:80` and `--fwmark-service 7`."""
_PROTOCOLS: Final = {
    "t": Protocol.TCP,
    "tcp": Protocol.TCP,
    "u": Protocol.UDP,
    "udp": Protocol.UDP,
    "sctp": Protocol.SCTP,
    "f": None,
    "fwmark": None,
}


def may_change(command: str, services: Iterable[ServiceKey]) -> bool:
    """Whether the command can mean one of these services. A variable or a name can have any value."""
    option = re.search(_SERVICE, re.sub("[\"']", "", command))
    if option is None:  # such as `ipvsadm --clear`
        return True
    protocol = _PROTOCOLS[option["letter"] or option["word"]]
    return any(key.protocol is protocol and _may_name(option["value"], key) for key in services)


def _may_name(value: str, key: ServiceKey) -> bool:
    """`value` is a firewall mark, or an address with an optional port."""
    if key.endpoint is None:
        return _may_be_number(value, key.fwmark)
    host, port = value, ""
    if ":" in value and not value.endswith("]"):
        host, _, port = value.rpartition(":")
    if not _may_be_number(port, key.endpoint.port):
        return False
    try:
        return ip_address(host.strip("[]")) == key.endpoint.address
    except ValueError:
        return True


def _may_be_number(text: str, number: int) -> bool:
    is_literal = re.fullmatch(r"[0-9]{1,10}", text) is not None
    return not is_literal or int(text) == number

"""An address and a port."""

from __future__ import annotations

from dataclasses import dataclass
from ipaddress import ip_address
from typing import Self

from pyvrrp.net import Address


@dataclass(frozen=True, slots=True, order=True)
class Endpoint:
    """An IP address and a port. Port 0 means that there is none."""

    address: Address
    port: int

    @classmethod
    def parse(cls, text: str) -> Self:
        """Read ``10.0.0.1:80`` or ``[2001:db8::1]:80``. Raises ValueError, with a message for the operator."""
        host, _, port = text.rpartition(":")
        try:
            address = ip_address(host.removeprefix("[").removesuffix("]"))
            if host.startswith("[") is (address.version == 6) and 0 <= int(port) <= 65535:
                return cls(address, int(port))
        except ValueError:
            pass
        raise ValueError(f"{text} is not an address and a port, such as 10.0.0.1:80 or [2001:db8::1]:80")

    def __hash__(self) -> int:
        # The hash of an address takes five times as long, and there are tens of thousands of real servers.
        return hash((self.address._ip, self.port))  # type: ignore[union-attr]  # noqa: SLF001

    def __str__(self) -> str:
        address = self.address
        if address.version == 6:
            return f"[{address}]:{self.port}"
        number = address._ip  # type: ignore[attr-defined]  # noqa: SLF001  # its text takes twice as long
        return f"{number >> 24}.{number >> 16 & 255}.{number >> 8 & 255}.{number & 255}:{self.port}"

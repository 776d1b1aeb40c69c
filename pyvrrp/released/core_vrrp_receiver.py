from collections.abc import Iterable

from pyvrrp.net import Address


def listed(addresses: Iterable[Address]) -> str:
    return ", ".join(map(str, addresses))

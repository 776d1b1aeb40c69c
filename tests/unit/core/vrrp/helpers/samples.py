"""Long lists for configurations."""

from __future__ import annotations

from pyvrrp.model.addresses import VirtualAddress
from tests.conformance.helpers.play import vip


def texts(number: int) -> list[str]:
    return [f"10.{index // 250}.{index % 250}.1/32" for index in range(number)]


def addresses(number: int, dev: str = "eth0") -> tuple[VirtualAddress, ...]:
    return tuple(vip(text, dev) for text in texts(number))

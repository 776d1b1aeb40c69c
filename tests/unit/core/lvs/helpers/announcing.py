"""A balancer that announces addresses."""

from __future__ import annotations

from dataclasses import replace
from ipaddress import ip_interface

from pyvrrp.core.lvs.messages import AnnounceAddresses, TimePassed
from pyvrrp.core.lvs.snapshot import AnnouncementSnapshot
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import AnnouncedAddress, VirtualServer
from pyvrrp.time_units import SECOND
from tests.unit.core.lvs.helpers.samples import VIP, Driver, endpoint, virtual_server

ADDRESS = AnnouncedAddress(ip_interface("192.0.2.10/32"), "lo")
OTHER_PORT = replace(VIP, endpoint=endpoint("192.0.2.10:443"))


def announced(*servers: object, linger: int = 5, **options: object) -> VirtualServer:
    return virtual_server(*servers, announce=(ADDRESS,), announce_linger=linger * SECOND, **options)  # type: ignore[arg-type]


class Announcing(Driver):
    """Records the last action about addresses."""

    def __init__(self, configuration: Config, **options: object) -> None:
        self.last = AnnounceAddresses((), ())
        super().__init__(configuration, **options)  # type: ignore[arg-type]
        self._keep(self.actions)

    def handle(self, event: object) -> list[object]:  # type: ignore[override]
        return self._keep(super().handle(event))  # type: ignore[arg-type]

    def _keep(self, actions: list[object]) -> list[object]:  # type: ignore[type-arg]
        self.last = next((action for action in reversed(actions) if isinstance(action, AnnounceAddresses)), self.last)
        return actions

    @property
    def state(self) -> tuple[bool, bool]:
        """Whether the host has the address, and whether IPVS gets its packets."""
        return ADDRESS in self.last.addresses, ADDRESS in self.last.served

    @property
    def shown(self) -> AnnouncementSnapshot:
        (one,) = self.balancer.snapshot(None).announcements
        return one

    def wait(self, seconds: int) -> None:
        self.at += seconds * SECOND
        self.handle(TimePassed(self.at))

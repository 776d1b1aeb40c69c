"""The role of the vrrp worker with a fake kernel."""

from __future__ import annotations

import asyncio
import json
from ipaddress import IPv4Address

from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
from pyvrrp.model.config import Config, GlobalDefs
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.observe.codec import from_json
from pyvrrp.workers.vrrp.role import VrrpRole
from tests.conformance.helpers.play import instance, us, vip
from tests.fakes.kernel import FakeKernel, Segment
from tests.fakes.worker import FakeWorker

VIP = vip("192.0.2.100/24")


class Hosted(FakeWorker):
    """A role with its fake kernel, and its log lines."""

    def __init__(self, segment: Segment, number: int, *instances: VrrpInstance, **global_defs: object) -> None:
        super().__init__()
        facts = InterfaceFacts(2, True, bytes((2, 0, 0, 0, 0, number)), (IPv4Address(f"192.0.2.{number}"),))
        self.kernel = FakeKernel({"eth0": facts})
        segment.connect(self.kernel, "eth0")
        self.config = Config(
            vrrp_instances=instances,
            vrrp_scripts=global_defs.pop("scripts", ()),  # type: ignore[arg-type]
            global_defs=GlobalDefs(**global_defs),  # type: ignore[arg-type]
        )
        self.role = VrrpRole(self, self.kernel.links, self.kernel.addresses, self.kernel.packets)

    def start(self, previous: VrrpSnapshot | None = None) -> None:
        self.role.start(self.config, previous)

    def picture(self) -> VrrpSnapshot:
        return from_json(VrrpSnapshot, json.loads("".join(self.role.snapshot_pieces(full=False))))

    @property
    def state(self) -> str:
        return self.picture().instances[0].state

    @property
    def holds(self) -> bool:
        return ("eth0", VIP.address) in self.kernel.virtual

    async def leave(self) -> None:
        assert self.mails == []
        loop = asyncio.get_running_loop()
        for descriptor in (self.kernel.links.bell.descriptor, self.kernel.packets.bell.descriptor):
            loop.remove_reader(descriptor)
        loop.remove_reader(self.role._timer.fileno())
        self.role._timer.close()
        self.kernel.close()


FAST = instance(version=3, advert_int=us(0.05))
"""A master down interval of 180 ms."""

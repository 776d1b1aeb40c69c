from collections.abc import Collection

from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.machine_status import take_snapshot
from pyvrrp.core.vrrp.messages import Action, DatagramReceived
from pyvrrp.core.vrrp.resources import without_removals
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.released.adapters import method_of, old_form_of
from pyvrrp.units import Micros


@old_form_of(Machine.reconfigure)
def _reconfigure(self: Machine, at: Micros, config: VrrpInstance, kept: Collection[object]) -> list[Action]:
    """`kept`: resources that are not removed, because another MASTER needs them."""
    return without_removals(self.reconfigure(at, config), kept.__contains__)


@method_of(Machine)
def receive(self: Machine, datagram: DatagramReceived) -> list[Action]:
    return self.respond(datagram).actions


@method_of(Machine)
def snapshot(self: Machine, group: str | None) -> InstanceSnapshot:
    return take_snapshot(self, group)

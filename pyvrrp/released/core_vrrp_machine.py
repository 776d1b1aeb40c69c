from collections.abc import Collection

from pyvrrp.core.vrrp.machine import Machine
from pyvrrp.core.vrrp.messages import Action
from pyvrrp.core.vrrp.resources import without_removals
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.released.adapters import old_form_of
from pyvrrp.units import Micros


@old_form_of(Machine.reconfigure)
def _reconfigure(self: Machine, at: Micros, config: VrrpInstance, kept: Collection[object]) -> list[Action]:
    """`kept`: resources that are not removed, because another MASTER needs them."""
    return without_removals(self.reconfigure(at, config), kept.__contains__)

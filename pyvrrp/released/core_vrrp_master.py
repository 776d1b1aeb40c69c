from collections.abc import Collection

from pyvrrp.core.vrrp.master import Master
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.released.adapters import old_form_of
from pyvrrp.units import Micros


@old_form_of(Master.reconfigure)
def _reconfigure(self: Master, at: Micros, old: VrrpInstance, before: Collection[object]) -> None:
    """`before` had the resources until now. The instance knows them itself."""
    self.reconfigure(at, old)

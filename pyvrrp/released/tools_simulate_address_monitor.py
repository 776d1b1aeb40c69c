from pyvrrp.released.adapters import property_of
from pyvrrp.tools.simulate.address_monitor import AddressMonitor


@property_of(AddressMonitor)
def is_dirty(self: AddressMonitor) -> bool:
    """Whether there are changes that `settle` has not examined yet."""
    return self._dirty

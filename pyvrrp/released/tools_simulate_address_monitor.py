from pyvrrp.released.adapters import property_of, renamed_parameters
from pyvrrp.tools.simulate.address_monitor import AddressMonitor

renamed_parameters(AddressMonitor, world="simulation")
renamed_parameters(AddressMonitor, story="results")


@property_of(AddressMonitor)
def is_dirty(self: AddressMonitor) -> bool:
    """Whether there are changes that `settle` has not examined yet."""
    return self._dirty

from pyvrrp.kernel.api import Addresses, Ipvs
from pyvrrp.net import Address
from pyvrrp.released.adapters import method_of, renamed_parameters

renamed_parameters(Addresses.add, loan="lifetime")
renamed_parameters(Addresses.renew, loan="lifetimes")
renamed_parameters(Ipvs.dump, keys="wanted")


@method_of(Addresses)
def forget(self: Addresses, dev: str, address: Address) -> None:
    """Do not renew this address, if it has `no_track`: another program has removed it."""

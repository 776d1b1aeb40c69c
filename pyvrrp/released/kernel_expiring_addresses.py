from collections.abc import Collection

from pyvrrp.kernel.expiring_addresses import LIFETIME, ExpiringAddresses, Refused, _key
from pyvrrp.model.lvs import AnnouncedAddress
from pyvrrp.released.adapters import method_of


@method_of(ExpiringAddresses)
def remove_ours(self: ExpiringAddresses, addresses: Collection[AnnouncedAddress]) -> Refused:
    """Remove those of these addresses that expire. The others belong to other programs."""
    lifetimes = self._read(address.dev for address in addresses)
    return self.remove(
        [address for address in addresses if 0 < lifetimes[address.dev].get(_key(address), 0) <= LIFETIME]
    )

from typing import Any

from pyvrrp.daemon.connections.dhcp import Internet
from pyvrrp.kernel.saved_settings import UPLINK, SavedSettings
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.released.adapters import old_form_of
from pyvrrp.released.kernel_uplink import restore_with_remove


@old_form_of(Internet)
def _without_saved(self: Internet, address: DhcpAddress, supervisor: Any, messages: Any) -> None:
    Internet.__init__(self, address, supervisor, messages, SavedSettings(suffix=UPLINK))
    restore_with_remove(self._uplink)

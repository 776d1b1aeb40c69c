from pyvrrp.kernel.saved_settings import UPLINK, SavedSettings
from pyvrrp.kernel.uplink import Uplink, restore
from pyvrrp.released.adapters import old_form_of


def restore_with_remove(uplink: Uplink) -> None:
    """Let `remove` give the interface its own MAC address again. Today's callers use `restore` for that."""

    def remove() -> None:
        type(uplink).remove(uplink)
        restore(uplink._saved)

    vars(uplink)["remove"] = remove


@old_form_of(Uplink)
def _without_saved(self: Uplink, port: str, above: str, mac: bytes) -> None:
    Uplink.__init__(self, port, above, mac, SavedSettings(suffix=UPLINK))
    restore_with_remove(self)

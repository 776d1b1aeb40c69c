from ipaddress import IPv4Address

from pyvrrp.released.adapters import old_form_of
from pyvrrp.tools.init.service import LocalService

_lines = LocalService.lines


@old_form_of(LocalService.lines)
def _without_vip(self: LocalService) -> list[tuple[str, str]]:
    """Without the VIP, the check of a database looks for an address that no director has."""
    return _lines(self, IPv4Address(0))

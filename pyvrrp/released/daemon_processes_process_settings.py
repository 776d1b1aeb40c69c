from typing import Any

from pyvrrp.daemon.processes.process_settings import Privileges, needed
from pyvrrp.released.adapters import old_form_of


@old_form_of(needed)
def _with_order(role: str, config: Any, order: bytes) -> Privileges:
    """The order only told whether the configuration has scripts."""
    return needed(role, config)

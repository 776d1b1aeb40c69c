"""What the commands and the drains need of the supervisor."""

from __future__ import annotations

from collections.abc import Coroutine, Sequence
from typing import TYPE_CHECKING, Any, Protocol

if TYPE_CHECKING:
    from pyvrrp.extensions.services import Services
    from pyvrrp.runtime.log import Log
    from pyvrrp.supervision.events.history import History
    from pyvrrp.supervision.reload.running_config import RunningConfig
    from pyvrrp.supervision.systemd import ServiceManager


class Daemon(Protocol):
    running: RunningConfig
    history: History
    services: Services
    service_manager: ServiceManager
    log: Log
    sockets: str
    """The directory of the control sockets."""

    def run_later(self, work: Coroutine[Any, Any, None]) -> object: ...
    def replace_program(self, command: Sequence[str]) -> None: ...

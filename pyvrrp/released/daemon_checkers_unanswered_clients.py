from collections.abc import Callable
from typing import Any

from pyvrrp.core.lvs.ipvs_table import Dump
from pyvrrp.daemon.checkers.unanswered_clients import UnansweredClients
from pyvrrp.kernel.ipvs_clients import HALF_OPEN
from pyvrrp.model.lvs import ServiceKey
from pyvrrp.released.adapters import method_of, old_form_of, renamed_members

renamed_members(UnansweredClients, look="observe")


@method_of(UnansweredClients)
def judge(self: UnansweredClients, dump: Dump, at: int) -> Dump:
    return {key: entry for part in self.for_status()(dump, at) for key, entry in part.items()}


@old_form_of(UnansweredClients)
def _with_states(self: Any, is_counted: Callable[[ServiceKey], bool], read_states: Any = None) -> None:
    def count_waiting(key: ServiceKey, *arguments: Any) -> int:
        if read_states is None or key.endpoint is None:
            return UnansweredClients._count_waiting(self, key, *arguments)
        states = read_states(key.endpoint)
        return len(states) if set(states) == {HALF_OPEN} else 0

    UnansweredClients.__init__(self, is_counted)
    self._count_waiting = count_waiting

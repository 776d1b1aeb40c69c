from typing import Any

from pyvrrp.released.adapters import old_form_of, property_of
from pyvrrp.tools.diagnosis.facts import Heard, Host

_construct = Heard.__init__
_construct_host = Host.__init__


@old_form_of(Heard, when=lambda used=False, **_: not isinstance(used, bool))
def _without_has_listened(self: Heard, used: Any = None, senders: Any = None, answers: Any = None) -> None:
    given = {"used": used, "senders": senders, "answers": answers}
    _construct(self, **{name: value for name, value in given.items() if value is not None})


@old_form_of(Host)
def _with_unused_facts(
    self: Host, *, drops_unroutable_clients: bool = False, large_routing_tables: Any = (), **facts: Any
) -> None:
    _construct_host(self, **facts)


@property_of(Host)
def drops_unroutable_clients(self: Host) -> bool:
    """No examination reads the kernel's counters for this any more."""
    return False

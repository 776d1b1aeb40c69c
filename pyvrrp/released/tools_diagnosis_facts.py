from typing import Any

from pyvrrp.released.adapters import old_form_of
from pyvrrp.tools.diagnosis.facts import Heard

_construct = Heard.__init__


@old_form_of(Heard, when=lambda used=False, **_: not isinstance(used, bool))
def _without_has_listened(self: Heard, used: Any = None, senders: Any = None, answers: Any = None) -> None:
    given = {"used": used, "senders": senders, "answers": answers}
    _construct(self, **{name: value for name, value in given.items() if value is not None})

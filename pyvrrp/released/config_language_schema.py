from typing import Any

from pyvrrp.config.language.schema import Keyword
from pyvrrp.errors import ProblemClass
from pyvrrp.released.adapters import old_form_of

_construct = Keyword.__init__


@old_form_of(Keyword, when=lambda opens=False, **_: not isinstance(opens, bool))
def _without_optional(
    self: Keyword,
    block: str,
    word: str,
    argument: str,
    read: Any,
    mandatory: bool,
    reported: bool,
    opens: str | None = None,
    data: bool = False,
    once: bool = False,
    says: ProblemClass = ProblemClass.OK,
    instead: str | None = None,
    newer: bool = False,
    ours: bool = False,
    needs: tuple[str, ...] = (),
    secret: int | None = None,
    vrrp: bool = False,
    own: bool = False,
    is_command: bool = False,
    is_text: bool = False,
) -> None:
    _construct(**locals())

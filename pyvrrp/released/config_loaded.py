from collections.abc import Set
from typing import Any

from pyvrrp.config.loaded import Loaded
from pyvrrp.model.config import Config
from pyvrrp.released.adapters import old_form_of

_construct = Loaded.__init__


@old_form_of(Loaded, when=lambda missing_interfaces=None, **_: isinstance(missing_interfaces, Set))
def _without_lines(
    self: Loaded,
    config: Config,
    problems: Any = (),
    interfaces: Any = (),
    scripts: Any = (),
    key_files: Any = (),
    hosts: Any = (),
    statements: int = 1,
    missing_interfaces: frozenset[str] = frozenset(),
) -> None:
    _construct(**locals())

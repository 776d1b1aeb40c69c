from collections.abc import Mapping
from typing import Any

from pyvrrp.model.config import Config
from pyvrrp.released.adapters import old_form_of
from pyvrrp.tools.simulate.bfd_sessions import BfdSessions


@old_form_of(BfdSessions, when=lambda owners, **_: isinstance(owners, Mapping))
def _with_owners(self: BfdSessions, world: Any, configs: Mapping[str, Config], owners: object) -> None:
    """The world now knows the owners of the addresses."""
    BfdSessions.__init__(self, world, configs, world.report)

from typing import Final

from pyvrrp.config.load import ReloadCache, load
from pyvrrp.config.loaded import Loaded
from pyvrrp.released.adapters import old_form_of, property_of, renamed_parameters

BALANCING: Final = frozenset({"virtual_server", "virtual_server_group", "SSL"})

renamed_parameters(load, memory="cache")


@property_of(ReloadCache)
def blocks(self: ReloadCache) -> ReloadCache:
    """`BlockCache` and `ReloadCache` are one class. The cache changes only the speed."""
    return self


@old_form_of(ReloadCache)
def _with_blocks(
    self: ReloadCache, loaded: Loaded | None = None, lines: int = 0, digest: int = 0, blocks: object = None
) -> None:
    ReloadCache.__init__(self, loaded, lines, digest)

"""`Pair` had the fields `pool` and `more_pools` instead of `pools`."""

from typing import Any

from pyvrrp.released.adapters import old_form_of, property_of
from pyvrrp.tools.init.pair import Pair
from pyvrrp.tools.init.pool import Pool

_construct = Pair.__init__


@old_form_of(Pair)
def _with_first_pool(self: Pair, *, pool: Pool | None = None, more_pools: tuple[Pool, ...] = (), **fields: Any) -> None:
    fields["pools"] = () if pool is None else (pool, *more_pools)
    _construct(self, **fields)


@property_of(Pair)
def pool(self: Pair) -> Pool | None:
    return self.pools[0] if self.pools else None


@property_of(Pair)
def more_pools(self: Pair) -> tuple[Pool, ...]:
    return self.pools[1:]

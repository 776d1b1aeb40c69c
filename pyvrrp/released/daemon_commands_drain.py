from collections.abc import Iterable, Mapping, Sequence
from typing import Any, Protocol


class Sharing(Protocol):
    """What the commands of release 0.10.0 needed of `share_drains`. They now use `SharedDrains` itself."""

    @property
    def servers_with_drain_orders(self) -> list[str]: ...
    def issue(self, servers: Iterable[str], virtual_server: str | None, *, drains: bool) -> list[Any]: ...
    async def save_and_confirm(self, drained: Mapping[str, list[str]], orders: Sequence[Any]) -> Any: ...

from collections.abc import Callable
from typing import Any, TypeVar

K = TypeVar("K")
V = TypeVar("V")


class Asked(dict[K, V]):
    """Values that are read on demand, because the examinations do not declare which ones they need."""

    def __init__(self, ask: Callable[[K], V | None]) -> None:
        super().__init__()
        self._ask = ask

    def __missing__(self, key: K) -> V | None:
        value = self._ask(key)
        self[key] = value  # type: ignore[assignment]
        return value

    def __contains__(self, key: object) -> bool:
        return True

    def get(self, key: K, default: Any = None) -> Any:
        value = self[key]
        return default if value is None else value

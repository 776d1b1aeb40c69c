from collections.abc import Iterable

from pyvrrp.sentences import listing


def listed(names: Iterable[str], others: int = 0) -> str:
    return listing(names, others, short=True)

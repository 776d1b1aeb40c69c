"""Overlapping maintenance and failures on a pair of proxies, as a real client sees them.

| module | content |
|---|---|
| `pair` | the steps, and what must be true after them |
| `settings` | the configuration of a sequence, and the time that a failover may take with it |
| `machine` | a director, with its power switch and a stand-in for systemd |
| `proxy`, `client` | the service on each director, and the client that connects ten times a second |
| `outages` | which of the client's outages are too long |
"""

from tests.chaos.maintenance.pair import Pair


def make() -> Pair:
    return Pair()

"""Overlapping maintenance and failures on a pair of proxies, as a real client sees them.

A real client connects ten times a second. While a healthy director runs, no outage may last longer than a failover plus
2 s, counted from the last change of a director, such as the end of its start. The 2 s grow with the load, so CI allows
10 s. A history takes about 9 s of CPU time. Each failure leaves a file with one timeline: the steps, the logs of both
daemons, and what the client saw.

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

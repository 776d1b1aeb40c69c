"""Each single fault of the network, and its repair, with the files of `pyvrrp init --gateway`, IPVS and a client.

`python -m tests.faults.network` measures the same faults beside keepalived.
"""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from enum import Enum, auto

import pytest

from tests.faults.clients import Clients
from tests.faults.network import FAULTS, PAIRS, measure, prepare, until_served
from tests.faults.sites import GATEWAY, FaultSite
from tests.topology.helpers.daemons import OURS

pytestmark = [pytest.mark.uml, pytest.mark.root]

COST = 100
OBSERVED_SECONDS = {"clients": 7, "servers": 20}
"""By the side of the fault: longer than a wrong takeover would need. Health checks take longer than VRRP."""


class Effect(Enum):
    NONE = auto()
    """The client loses no request, and no VIP moves."""
    FAILOVER = auto()
    """The backup serves the client during the fault, and the repair moves nothing."""
    OUTAGE = auto()
    """A known limit: the client is served only after the repair."""


TABLE = {
    "backup-clients-down": Effect.NONE,
    "backup-clients-silent": Effect.NONE,
    "backup-clients-mute": Effect.NONE,
    "backup-clients-deaf": Effect.NONE,
    "backup-servers-down": Effect.NONE,
    "backup-servers-silent": Effect.NONE,
    "backup-servers-mute": Effect.NONE,
    "backup-servers-deaf": Effect.NONE,
    "router-clients-silent": Effect.NONE,
    "master-clients-down": Effect.FAILOVER,
    "master-clients-silent": Effect.FAILOVER,
    "master-clients-mute": Effect.FAILOVER,
    "master-clients-deaf": Effect.OUTAGE,
    "master-servers-down": Effect.FAILOVER,
    "master-servers-silent": Effect.FAILOVER,
    "master-servers-mute": Effect.FAILOVER,
    "master-servers-deaf": Effect.FAILOVER,
}
IN_CI = "backup-clients-silent", "backup-clients-deaf", "master-clients-silent", "master-clients-mute"


def rows(effect: Effect) -> list[object]:
    names = [name for name in FAULTS if TABLE[name] is effect]
    return [name if name in IN_CI else pytest.param(name, marks=pytest.mark.release) for name in names]


@pytest.fixture(scope="module")
def site() -> Iterator[FaultSite]:
    """One pair goes through all faults. The first master has the lower priority, so it would lose each election."""
    with closing(FaultSite(PAIRS[OURS])) as site:
        prepare(site, "d2")
        yield site


@pytest.fixture
def master(site: FaultSite) -> str:
    """The director that the previous fault has left as master."""
    site.until(lambda: len(site.owners()) == 1, "one director has the VIP")
    (name,) = site.owners()
    prepare(site, name)
    return name


@pytest.mark.parametrize("name", rows(Effect.NONE))
def test_the_client_loses_no_request(site: FaultSite, master: str, name: str) -> None:
    fault = FAULTS[name]
    outcome = measure(site, fault, lambda _: site.wait(OBSERVED_SECONDS[fault.side]))
    assert outcome.takeovers == 0, site.describe()
    assert outcome.gateway_owners == [master], site.describe()
    assert outcome.lost == 0, site.describe()
    assert outcome.lost_after_repair == 0, site.describe()
    assert outcome.broken == 0, site.describe()


@pytest.mark.parametrize("name", rows(Effect.FAILOVER))
def test_the_backup_serves_the_client(site: FaultSite, master: str, name: str) -> None:
    (backup,) = site.hosts.keys() - {master}

    def until_replaced(clients: Clients) -> None:
        # After the failovers of earlier rows, the backoff of track_virtual_servers can add two minutes.
        site.until(lambda: site.owners(GATEWAY) == [backup], f"only {backup} has the servers' gateway", 180)
        until_served(site, clients)

    outcome = measure(site, FAULTS[name], until_replaced)
    assert outcome.outage is not None, site.describe()
    if FAULTS[name].side == "clients":
        assert 2 < outcome.outage < 13, f"the takeover time is 3 s\n{site.describe()}"
    assert outcome.takeovers == 1, site.describe()
    assert outcome.lost_after_repair == 0, site.describe()
    assert site.owners() == [backup], site.describe()


@pytest.mark.parametrize("name", rows(Effect.OUTAGE))
def test_the_repair_ends_the_outage(site: FaultSite, master: str, name: str) -> None:
    fault = FAULTS[name]
    outcome = measure(site, fault, lambda _: site.wait(OBSERVED_SECONDS[fault.side]))
    assert outcome.outage is None, "the limit is gone: update TABLE and the manual"
    assert outcome.gateway_owners == [master], site.describe()
    assert outcome.takeovers == 0, site.describe()

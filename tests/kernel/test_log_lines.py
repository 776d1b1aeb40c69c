"""Log lines about pools that people search for: both daemons write them."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import pytest

from tests.kernel.helpers.traffic_bed import PORT, VIP, TrafficBed, private, server, virtual
from tests.topology.helpers.daemons import KEEPALIVED, OURS, Daemon

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]
COST = 15


@pytest.mark.parametrize("program", [OURS, pytest.param(KEEPALIVED, marks=pytest.mark.keepalived)])
def test_a_pool_fails_and_returns(tmp_path: Path, program: str) -> None:
    pool, real, sorry = (f"[{address}]:tcp:{PORT}" for address in (VIP, private("rs1"), private("rs3")))
    failure = [
        f"Removing service {real} from VS {pool}",
        f"Lost quorum 1-0=1 > 0 for VS {pool}",
        f"Adding sorry server {sorry} to VS {pool}",
    ]
    recovery = [
        f"TCP connection to {real} success.",
        f"Adding service {real} to VS {pool}",
        f"Gained quorum 1+0=1 <= 1 for VS {pool}",
        f"Removing sorry server {sorry} from VS {pool}",
    ]
    text = virtual(server("rs1", more="TCP_CHECK {\n}"), more=f"sorry_server {private('rs3')} {PORT}")
    with closing(TrafficBed(tmp_path)) as bed:
        daemon = bed.daemons["d1"] = Daemon(program, bed.directors["d1"], tmp_path, text)

        def logged(after: int = 0) -> set[str]:
            return {line.partition(": ")[2] for line in daemon.log()[after:].splitlines()}

        bed.until(lambda: recovery[2] in logged(), what="the pool is filled")
        bed.answers.die("rs1", "inet")
        bed.until(lambda: logged().issuperset(failure), what="the lines about the failure")
        assert any(line.startswith(f"TCP_CHECK on service {real} failed") for line in logged())
        before = len(daemon.log())
        bed.answers.serve(bed.servers["rs1"], "inet")
        bed.until(lambda: logged(before).issuperset(recovery), what="the lines about the recovery")

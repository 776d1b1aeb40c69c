"""The steps of tests/interop/test_embedded.py for which keepalived needs IPVS."""

from __future__ import annotations

from pathlib import Path

import pytest

from tests.interop.helpers.embedded import both_programs, until_ages, until_alike

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.keepalived]
COST = 10

POOL = "virtual_server 192.0.2.100 53 {{\n protocol UDP\n lb_kind NAT\n {}\n}}\n"
SERVER = "real_server 192.0.2.21 53 {\n }"
READERS = "notify_fifo lvs_notify_fifo"


def test_the_checkers_stay_without_their_last_real_server(tmp_path: Path) -> None:
    with both_programs(tmp_path) as daemons:
        for daemon in daemons:
            daemon.start(POOL.format(SERVER))
            until_ages(daemon, "the start", new=f"main checkers {READERS}")
        for step, servers in (("the removal of the last server", ""), ("the first server", SERVER)):
            for daemon in daemons:
                daemon.reload(POOL.format(servers))
                until_ages(daemon, step, new=READERS, old="main checkers")
            until_alike(*daemons, step)

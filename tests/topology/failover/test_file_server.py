"""With the files of `init`, Samba with a copy loses no more files than with keepalived, and is down no longer.

The files that the backup lacks at a failover depend only on the time since the last copy. So the first director copies
its files once more after each incident, and a file counts as lost if a client then does not find it.
"""

from __future__ import annotations

import sys
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack
from pathlib import Path
from shlex import quote

import pytest

from tests.topology.helpers.daemons import KEEPALIVED, OURS
from tests.topology.helpers.database_incidents import ADDRESSES, VIP, IncidentSite
from tests.topology.helpers.samba import Samba
from tests.waiting import until

pytestmark = [pytest.mark.root, pytest.mark.release, pytest.mark.keepalived, pytest.mark.normal_priority]

SLACK_SECONDS = 10


def copy_files(site: IncidentSite) -> None:
    assert isinstance(site.primary, Samba)
    site.primary.copy_to(ADDRESSES[site.replica.name])


def start_site(program: str, directory: Path, stack: ExitStack) -> IncidentSite:
    (directory / program).mkdir()
    site = IncidentSite(Samba, program, directory / program, stack)
    if program == OURS:
        until(lambda: "would take over" in site.primary.run("pyvrrp show"), "the backup is ready", describe=site.logs)
    else:
        log = directory / program / f"keepalived-{site.replica.name}.log"
        until(lambda: "Entering BACKUP" in log.read_text(), "the backup is ready", describe=site.logs)
    copy_files(site)
    return site


def maintenance(site: IncidentSite) -> None:
    """The operator tries the test and the drain first, which keepalived does not have."""
    if site.program == OURS:
        for options in ("--test --force", "--drain 10s --force"):
            said = site.primary.run(f"! pyvrrp failover {options} 2>&1")
            assert "may be in front of a file server" in " ".join(said.split())
            assert site.holders() == [site.primary]
    site.primary.run("pyvrrp failover" if site.program == OURS else "systemctl stop keepalived")
    site.until_holder(site.replica)
    copy_files(site)


def stopped_server(site: IncidentSite) -> None:
    site.primary.stop()
    site.until_holder(site.replica)
    copy_files(site)


@pytest.mark.parametrize("incident", [maintenance, stopped_server])
def test_no_incident_does_more_damage_than_with_keepalived(
    incident: Callable[[IncidentSite], None], tmp_path: Path
) -> None:
    damage = {}
    for program in (KEEPALIVED, OURS):
        with ExitStack() as stack:
            damage[program] = start_site(program, tmp_path, stack).play(incident)
    sys.stdout.write(f"{damage}\n")
    assert damage[OURS].lost_writes <= damage[KEEPALIVED].lost_writes
    assert damage[OURS].longest_pause <= damage[KEEPALIVED].longest_pause + SLACK_SECONDS


def test_the_refusal_is_needed_and_the_client_notices_a_loss(tmp_path: Path) -> None:
    def allowed_test(site: IncidentSite) -> None:
        """The check keeps the VIP on the other director until a file is there that the first one lacks."""
        check = f"until [ -e {tmp_path}/saved ] || ip address | grep -q {VIP}/; do sleep 0.1; done"
        command = f"pyvrrp failover --test --allow-stored-data --timeout 60s --check {quote(check)}"
        with ThreadPoolExecutor() as pool:
            test = pool.submit(site.primary.run, command)
            site.until_holder(site.replica)
            site.writer.until_writing()
            (tmp_path / "saved").touch()
            assert "The test passed" in test.result()
        copy_files(site)

    with ExitStack() as stack:
        assert start_site(OURS, tmp_path, stack).play(allowed_test).lost_writes > 0

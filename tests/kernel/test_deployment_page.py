"""Runs the loop of "Deploy to a web server" in docs/balance-a-web-service.md under traffic.

With `-rP`, pytest prints the numbers of connections and failures.
"""

from __future__ import annotations

import re
import sys
import time
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kernel.helpers.deployment_bed import SERVERS, DeploymentBed
from tests.kernel.helpers.deployment_loop import LOOP, Loop
from tests.kernel.helpers.web_traffic import Visit

pytestmark = [pytest.mark.uml, pytest.mark.root]
LAST_CLIENT_SECONDS = 12
"""How long the last client stays. After a failover, `drain --wait` can wait for 10 s without one."""


@pytest.fixture
def stack() -> Iterator[ExitStack]:
    with ExitStack() as stack:
        yield stack


def deploy(
    site: DeploymentBed,
    director: str,
    *,
    during_undrain: Callable[[], None] = lambda: None,
    during_drain: Callable[[], None] = lambda: None,
) -> None:
    """Deploy a working version. The functions run while the loop waits for web1, and for the last client of web2."""
    loop = Loop(site, "working", director)
    loop.answer_ssh("web1")
    during_undrain()
    loop.assert_waits(after="web1")
    site.serve("web1")

    site.until_in_use("web1")
    during_drain()
    loop.assert_waits(after="web1", seconds=LAST_CLIENT_SECONDS)
    site.stop("held")
    loop.answer_ssh("web2")
    loop.assert_waits(after="web2")
    site.serve("web2")

    assert loop.wait_for_status() == 0, site.describe()
    site.until_in_use(*SERVERS)
    ended = time.monotonic()

    def both_serve() -> bool:
        return {visit.server for visit in site.visits() if visit.began > ended} >= SERVERS.keys()

    site.until(both_serve, "both servers have new clients")


def deploy_broken_version(site: DeploymentBed, director: str) -> None:
    """Only the limit of `undrain --wait` differs from the guide, because it must run out."""
    text, changes = re.subn(r"(undrain .* --wait) \w+", r"\1 6s", LOOP)
    assert changes == 1
    loop = Loop(site, "broken", director, text)
    loop.answer_ssh("web1")
    site.serve("web1", status=500)
    assert loop.wait_for_status() == 1
    assert loop.reached() == ["web1"]
    site.until_in_use("web2")


def stop_clients(site: DeploymentBed) -> list[Visit]:
    """Let the open connections finish, and return those that have failed."""
    site.stop("visits")
    visits = site.visits()
    longer = [visit for visit in visits if visit.answers > 1]
    failed = [visit for visit in visits if visit.error]
    sys.stdout.write(f"{len(visits)} connections, {len(longer)} longer ones, {len(failed)} failed\n")
    assert {visit.server for visit in longer} == SERVERS.keys()
    return failed


@pytest.mark.release
@pytest.mark.parametrize(("method", "directors"), [("NAT", 2), ("DR", 2), ("NAT", 3)])
def test_no_client_fails_despite_failovers_and_a_broken_version(
    tmp_path: Path, stack: ExitStack, method: str, directors: int
) -> None:
    site = DeploymentBed(tmp_path, stack, method, directors)
    site.start()
    deploy(site, "director1", during_undrain=site.fail_over, during_drain=site.fail_over)
    deploy_broken_version(site, site.directors[-1])
    assert stop_clients(site) == [], site.describe()


@pytest.mark.release
@pytest.mark.parametrize("method", ["NAT", "DR"])
def test_the_pasted_step_of_init_starts_the_site(tmp_path: Path, stack: ExitStack, method: str) -> None:
    site = DeploymentBed(tmp_path, stack, method)
    site.start_servers()
    blocks = re.findall(r"(?:^ {5}\S.*\n)+", site.steps, re.MULTILINE)
    (start,) = (block for block in blocks if "--now pyvrrp" in block)
    site.machines.play(site.directors, start)
    site.until(lambda: site.masters() == ["director1"], "director1 is master")
    site.until_in_use(*SERVERS)


@pytest.mark.release
def test_on_a_backup_with_slow_checks(tmp_path: Path, stack: ExitStack) -> None:
    site = DeploymentBed(tmp_path, stack, "NAT")
    for file in site.files:
        text, changes = re.subn(r"delay_loop \d+", "delay_loop 6", file.read_text())
        assert changes == 1
        file.write_text(text)
    site.start()

    def until_the_master_notices() -> None:
        site.until(lambda: "1/2 up" in site.machines.run("director1", "pyvrrp show"), "web1 is down")

    deploy(site, "director2", during_undrain=until_the_master_notices)
    assert stop_clients(site) == [], site.describe()


@pytest.mark.release
@pytest.mark.parametrize("moment", ["during_undrain", "during_drain"])
def test_a_power_loss_breaks_only_the_newest_connections(tmp_path: Path, stack: ExitStack, moment: str) -> None:
    """The master has had no time to copy them."""
    site = DeploymentBed(tmp_path, stack, "NAT")
    site.start()
    lost_at = 0.0

    def lose_power() -> None:
        nonlocal lost_at
        lost_at = time.monotonic()
        site.switch_master_off()

    deploy(site, "director2", **{moment: lose_power})
    others = [visit for visit in stop_clients(site) if abs(visit.began - lost_at) > 2]
    assert others == [], site.describe()

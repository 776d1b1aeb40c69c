"""The guide's loop deploys to servers that are cold after their start, on a real pair.

With `-rP`, pytest prints the numbers of clients.
"""

from __future__ import annotations

import re
import sys
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

import pytest

from tests.kernel.helpers import cold_traffic
from tests.kernel.helpers.deployment_bed import SERVERS, URGENT, DeploymentBed
from tests.kernel.helpers.deployment_loop import Loop
from tests.waiting import until

pytestmark = [pytest.mark.uml, pytest.mark.root, pytest.mark.release]
PAGE = (Path(__file__).parents[2] / "docs/slow-start.md").read_text()
KEYWORD = re.findall(r"^ +(slow_start \d+)$", PAGE, re.MULTILINE)[0]
RATE = 12
"""Clients in a second. One warm server can serve them all."""


class ColdDeploymentBed(DeploymentBed):
    def _run(self, name: str, machine: str, arguments: str) -> None:
        self.spawn(name, machine, f"exec {URGENT} {sys.executable} -IS {cold_traffic.__file__} {arguments}")

    def serve(self, name: str, status: int = 200) -> None:
        self._run(name, name, f"serve {name} warm")

    def serve_cold(self, name: str) -> None:
        self._run(name, name, f"serve {name} cold")

    def start_clients(self) -> None:
        self._run("visits", "client", f"visit {self.vip} {RATE}")
        self.until(lambda: len(self.results()) == len(SERVERS), "both servers have clients")

    def results(self) -> Counter[str]:
        return Counter(self.output("visits").splitlines())

    def lost_clients(self) -> int:
        return sum(count for result, count in self.results().items() if not result.endswith(str(cold_traffic.SERVED)))


def deploy(directory: Path, line: str) -> tuple[int, str]:
    """Run the loop on the backup, with this line in the pool. Returns the number of lost clients, and its output."""
    with ExitStack() as stack:
        site = ColdDeploymentBed(directory, stack, "NAT")
        for file in site.files:
            file.write_text(file.read_text().replace("protocol TCP", f"protocol TCP\n{line}"))
        site.start_servers()
        site.start_directors()
        site.start_clients()
        loop = Loop(site, "loop", "director2")

        def until_loop_reaches(server: str | None) -> None:
            def is_there() -> bool:
                return server in loop.reached() or loop.has_ended()

            until(is_there, f"the loop reaches {server or 'its end'}", within=180, describe=site.describe)

        for server in SERVERS:
            until_loop_reaches(server)
            loop.answer_ssh(server)
            site.serve_cold(server)
        until_loop_reaches(None)
        assert loop.wait_for_status() == 0, site.describe()

        last = site.results().total() + 10 * RATE
        site.until(lambda: site.results().total() >= last, "more clients have come")
        site.stop("visits")
        sys.stdout.write(f"{site.lost_clients()} of {site.results().total()} clients lost: {site.results()}\n")
        return site.lost_clients(), site.output("loop")


def test_no_client_times_out_with_slow_start(tmp_path: Path) -> None:
    lost, output = deploy(tmp_path, KEYWORD)
    assert lost == 0
    assert re.findall(r"Waiting \d+ s for the slow start of (\S+)", output) == list(SERVERS.values())


def test_the_servers_are_cold_enough_to_lose_clients_without_it(tmp_path: Path) -> None:
    lost, _ = deploy(tmp_path, "")
    assert lost > 0

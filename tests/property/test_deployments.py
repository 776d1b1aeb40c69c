"""Generates deployments with the guide's loop: failures, retries, two jobs, a server that dies, and failovers."""

from __future__ import annotations

import asyncio
import re
from pathlib import Path
from random import Random

import pytest

from tests.unit.extensions.real_servers.helpers.simulated_site import VIP, A, B, C, SimulatedSite, pool

GUIDE = (Path(__file__).parents[2] / "docs/balance-a-web-service.md").read_text()
OPTIONS = re.findall(r'pyvrrp drain "\$server" (.*) \|\|', GUIDE)[0].split()
SEEDS = range(40)
WAIT_SECONDS = 12


class History:
    def __init__(self, monkeypatch: pytest.MonkeyPatch, seed: int, *, unless_last: bool) -> None:
        self._random = random = Random(seed)
        self._unless_last = unless_last
        self._machines = random.choice([(A, B), (A, B), (A, B, C)])
        text = pool(*self._machines, lines=random.choice(["", "inhibit_on_failure", "fail_open"]))
        text += random.choice(["", pool(A, B, port=443), pool(A, port=8080)])
        self.site = SimulatedSite(monkeypatch, text, directors=random.choice([2, 2, 3]), seed=seed)
        self.left_drained: set[str] = set()
        """The machines at which a job has stopped after it had drained them."""
        self.deployed = self.refused = 0
        self.site.run(self._play())

    async def _play(self) -> None:
        random = self._random
        jobs = [self._job_with_retry() for _ in range(random.choice([1, 2, 2]))]
        await asyncio.gather(*jobs, self._failovers(), self._server_failure())
        await self.site.settle()

    async def _job_with_retry(self) -> None:
        random = self._random
        await asyncio.sleep(random.choice([0, 0, 5 * random.random()]))
        machines = random.sample(self._machines, len(self._machines))
        if not await self._job(machines):
            await self._job(machines)

    async def _job(self, machines: list[str]) -> bool:
        """The loop of the guide. Returns whether it has succeeded."""
        site, random = self.site, self._random
        director = random.choice(site.directors)
        for machine in machines:
            options = {"unless_last": self._unless_last, "force": not self._unless_last}
            status, said = await site.drain(director, machine, wait=WAIT_SECONDS, **options)
            if f"cannot drain {machine}" in said:
                self.refused += 1
                return False
            is_deployed = status == 0 and await self._deploy(machine)
            if is_deployed:
                status, _ = await site.undrain(director, machine, wait=WAIT_SECONDS)
            if status or not is_deployed:
                self.left_drained.add(machine)
                return False
            self.deployed += 1
        return True

    async def _deploy(self, machine: str) -> bool:
        result = self._random.choice(["works"] * 4 + ["ssh fails", "broken version"])
        if result == "ssh fails":
            return False
        self.site.dead.add(machine)
        await asyncio.sleep(4 * self._random.random())
        if result == "works":
            self.site.dead.discard(machine)
        return True

    async def _failovers(self) -> None:
        random = self._random
        for _ in range(random.choice([0, 1, 2])):
            await asyncio.sleep(random.choice([1, 15]) * random.random())
            self.site.masters[VIP] = random.choice(self.site.directors)

    async def _server_failure(self) -> None:
        random = self._random
        if random.random() < 0.5:
            machine = random.choice(self._machines)
            await asyncio.sleep(10 * random.random())
            self.site.dead.add(machine)
            await asyncio.sleep(30 * random.random())
            self.site.dead.discard(machine)

    def emptied(self) -> list[tuple[str, str]]:
        """A pool of one server is not protected."""
        return [(director, name) for director, name in self.site.emptied if name != f"{VIP}:8080"]


@pytest.mark.slow
def test_no_command_of_the_guide_takes_the_last_serving_server(monkeypatch: pytest.MonkeyPatch) -> None:
    """That holds for each director, so also for the one that is master at that moment."""
    deployed = refused = 0
    for seed in SEEDS:
        history = History(monkeypatch, seed, unless_last="--unless-last" in OPTIONS)
        assert history.emptied() == [], seed
        for director in history.site.directors:
            orders = {order.server.partition(":")[0] for order in director.shared.orders if order.drains}
            drained = {machine for machine, _ in director.drained()}
            assert orders | drained <= history.left_drained, f"seed {seed}: a refusal has left a drain behind"
        deployed += history.deployed
        refused += history.refused
    assert deployed > len(SEEDS)
    assert refused >= 5


@pytest.mark.slow
def test_without_the_option_the_same_deployments_empty_a_pool(monkeypatch: pytest.MonkeyPatch) -> None:
    assert any(History(monkeypatch, seed, unless_last=False).emptied() for seed in SEEDS)

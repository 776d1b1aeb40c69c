"""Random histories of two or three directors with `track_virtual_servers`.

A history has some changes. Restarts and reloads surround each one, and then the directors get a limited time to react.
For a long run, name the number of histories and the first seed:
``python -m tests.property.pools.test_histories 10000 0``
"""

from __future__ import annotations

import sys
from collections import Counter
from dataclasses import replace
from random import Random

import pytest

from pyvrrp.core.vrrp.snapshot import Cause
from pyvrrp.time_units import MILLISECOND, MINUTE, SECOND, Micros
from tests.property.pools.helpers.cluster import TIMERS_OF_INIT, Cluster, ClusterMember, Server, Settings

FAILURES = (Server.REFUSES, Server.SILENT, Server.BAD_PAGE)
PREEMPT_DELAY = 3


class History:
    def __init__(self, seed: int, timers: str = "") -> None:
        self.random = random = Random(seed)
        self.warmup = loop = random.randint(1, 6)
        timing = f"delay_loop {loop}\nconnect_timeout {random.randint(1, 3)}\nretry {random.randint(0, 3)}\n"
        timing += f"delay_before_retry {random.randint(1, 3)}\n"
        options = [line for line in ("alpha", "fail_open", "sorry_server 10.0.0.200 80") if random.random() < 0.3]
        pools = random.choice((((1,),), ((1, 2),), ((1,), (2,)), ((1, 2), (2, 3))))
        self.settings = Settings(
            instance=random.choice(("nopreempt", "nopreempt", "", f"preempt_delay {PREEMPT_DELAY}")),
            timers=timers,
            members=random.choice((1, 1, 2)),
            weight=random.choice((-10, -60)),
            pools=pools,
            virtual=timing + "\n".join(options),
            urls=random.choice((0, 0, 1, 2)),
            quorum=random.randint(1, len(pools[0])),
        )
        self.preempts = self.settings.instance != "nopreempt"
        priorities = random.choice(((100, 100), (150, 100), (100, 150), (150, 125, 100), (100, 150, 125)))
        self.cluster = Cluster(self.settings, priorities)
        self.directors = self.cluster.directors
        self.takeovers: dict[ClusterMember, Micros] = {}
        self.counts: Counter[str] = Counter()

    def can_serve(self, director: ClusterMember) -> bool:
        working = (sum(director.servers[number] is Server.WORKS for number in pool) for pool in self.settings.pools)
        return max(working) >= self.settings.quorum

    def weighted(self, director: ClusterMember) -> int:
        return director.priority + self.settings.weight * director.tracker_fails

    def valid_moves(self) -> set[tuple[ClusterMember, ClusterMember]]:
        """From which director the VIP may move to which one, by the real state of servers and trackers."""

        def is_valid(old: ClusterMember, new: ClusterMember) -> bool:
            if self.can_serve(old) != self.can_serve(new):
                return self.can_serve(new)
            if self.can_serve(old):
                return self.preempts and self.weighted(new) > self.weighted(old)
            return self.preempts and old.tracker_fails and not new.tracker_fails

        return {(old, new) for old in self.directors for new in self.directors if is_valid(old, new)}

    # Changes.

    def random_servers(self) -> dict[int, Server]:
        share = self.random.choice((0, 0.5, 1))
        numbers = self.directors[0].servers
        return {n: Server.WORKS if self.random.random() < share else self.random.choice(FAILURES) for n in numbers}

    def change_for_all(self) -> None:
        servers = self.random_servers()
        for director in self.directors:
            director.servers = servers

    def change_for_each(self) -> None:
        for director in self.directors:
            director.servers = self.random_servers()

    def cut_off_master(self) -> None:
        self.cluster.master.set_servers(self.random.choice(FAILURES))

    def short_outage(self) -> None:
        """All servers fail, in one way and then in another. Perhaps not all directors notice it."""
        before = [director.servers for director in self.directors]
        for failure in self.random.choices(FAILURES, k=2):
            for director in self.directors:
                director.set_servers(failure)
            self.valid |= self.valid_moves()
            self.cluster.run(self.random.uniform(0, self.cluster.hold))
        for director, servers in zip(self.directors, before, strict=True):
            director.servers = servers

    def change_tracker(self) -> None:
        director = self.random.choice(self.directors)
        director.set_tracker(fails=not director.tracker_fails)

    def reboot_master(self) -> None:
        self.cluster.run(1)  # a new worker listens first
        master = self.check_moves()
        master.is_running = False
        self.cluster.run(4.1)
        self.holder = self.cluster.master  # whatever its health and its backoff are
        self.cluster.transitions.clear()
        master.start()
        self.takeovers.pop(master, None)

    def disturb(self) -> None:
        """Do something that must not move the VIP."""
        director, settings = self.random.choice(self.directors), self.settings
        match self.random.randrange(6):
            case 0:
                director.restart()
            case 1:
                director.replace_checkers_worker()
            case 2:
                director.replace_vrrp_worker()
            case 3:  # a dead service comes or goes
                director.reload(replace(settings, pools=settings.pools + ((98, 99),) * self.random.randrange(2)))
            case 4:  # so does a dead server
                director.reload(replace(settings, pools=tuple((*pool, 97) for pool in settings.pools)))
            case 5 if not director.is_master:
                self.check_moves()
                director.start()
                self.takeovers.pop(director, None)
        self.cluster.run(self.random.uniform(1.1, self.cluster.hold / 2))

    # Properties.

    def check_moves(self) -> ClusterMember:
        """Each move has a reason, keeps the backoff, and comes before the old master lets go. Returns the master."""
        replaced: tuple[ClusterMember, Micros] | None = None  # a master that has not yielded yet, and since when
        for director, transition in self.cluster.transitions:
            if transition.cause is Cause.CANNOT_SERVE:
                assert transition.at >= self.takeovers.get(director, -2 * MINUTE) + 2 * MINUTE
                self.takeovers[director] = transition.at
                self.counts["takeovers"] += 1
            if transition.instance != "V0":
                continue
            if transition.new == "MASTER" and director is not self.holder:
                assert (self.holder, director) in self.valid, f"needless move to {director}: {transition}"
                replaced, self.holder = (self.holder, transition.at), director
            elif transition.old == "MASTER":
                if director is self.holder:  # only if its first advertisement has crossed one with a new priority
                    assert replaced is not None, f"nobody has the VIP: {transition}"
                    self.holder, since = replaced
                    assert transition.at - since <= MILLISECOND, f"needless takeover: {transition}"
                replaced = None
        self.cluster.transitions.clear()
        return self.holder

    def check_result(self) -> None:
        master = self.cluster.master
        for director in self.directors:
            view, can_serve = director.view, self.can_serve(director)
            assert view.effective_priority == (self.weighted(director) if can_serve else 3 - director.tracker_fails)
            if (master, director) not in self.valid_moves():
                continue
            if can_serve:
                assert not self.can_serve(master), f"{director} does not preempt"
                assert director in self.takeovers, f"{director} does not take over"
                assert view.track_virtual_servers.backoff_until > self.cluster.now - 2 * SECOND
                self.counts["backoffs"] += 1
            else:
                assert self.weighted(director) <= self.weighted(master), "the tracker has no effect"

    def play(self) -> Counter[str]:
        changes = [self.change_for_all, self.change_for_each, self.cut_off_master] * 2
        changes += [self.short_outage, self.change_tracker, self.reboot_master]
        self.holder = self.cluster.master
        for change in self.random.choices(changes, k=4):
            self.valid = self.valid_moves()
            if self.random.random() < 0.3:
                self.disturb()
            change()
            self.valid |= self.valid_moves()
            disturbances = self.random.choice((0, 0, 1, 3))
            for _ in range(disturbances):
                self.disturb()
            # The first checks; one hold time to notice the change, and one to wait; the election.
            self.cluster.run(1 + self.warmup + 2 * self.cluster.hold + (PREEMPT_DELAY + 5 if self.preempts else 1))
            self.check_moves()
            self.check_result()
            self.counts["changes"] += 1
        return self.counts


def play(seeds: range) -> Counter[str]:
    counts: Counter[str] = Counter()
    for seed in seeds:
        try:
            counts += History(seed).play()
        except Exception as error:
            error.add_note(f"to repeat it: python -m tests.property.pools.test_histories 1 {seed}")
            raise
    return counts


@pytest.mark.slow
def test_random_histories() -> None:
    counts = play(range(150))
    assert counts["takeovers"] > 50


@pytest.mark.slow
@pytest.mark.parametrize("seed", range(10))
def test_histories_with_the_timers_of_init(seed: int) -> None:
    assert History(seed, TIMERS_OF_INIT).play()["changes"]


@pytest.mark.slow
@pytest.mark.parametrize(
    "seed",
    [216, 5214, 8262],
    ids=["two backups with priority 3", "the priority returns in an election", "advertisements cross"],
)
def test_rare_histories(seed: int) -> None:
    assert History(seed).play()["changes"]


if __name__ == "__main__":
    number, first = map(int, sys.argv[1:])
    sys.stdout.write(f"{dict(play(range(first, first + number)))}\n")

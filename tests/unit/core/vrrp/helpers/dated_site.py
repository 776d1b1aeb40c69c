"""Simulated directors with `auth_hmac`, each with its own date."""

from __future__ import annotations

from dataclasses import replace
from typing import Any

from pyvrrp.core.vrrp.messages import SendAdvert, WallClock
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.model.auth_hmac import Hmac, HmacKey
from pyvrrp.model.config import Config
from pyvrrp.time_units import SECOND
from pyvrrp.tools.simulate.director import Director
from pyvrrp.tools.simulate.world import NEW_YEAR, World
from tests.conformance.helpers.play import us
from tests.unit.tools.simulate.helpers.stage import config, instance, steps

TODAY = NEW_YEAR // SECOND
TIME = Hmac(keys=(HmacKey(number=1, value=bytes(32)),), active_key=1, time_window=5)
MONOTONIC = replace(TIME, monotonic=True)


def signed(priority: int, interval: float = 1, **changes: Any) -> Config:
    return config(
        instance(priority=priority, advert_int=us(interval), **{"version": 3, "auth_hmac": MONOTONIC} | changes)
    )


class DatedSite(World):
    """The directors a, b and perhaps c, each with its own date. It begins after their first election."""

    def __init__(self, *configs: Config, **dates: int) -> None:
        super().__init__(dict(zip("abc", configs, strict=False)))
        self.dates = dict.fromkeys(self.directors, TODAY) | dates
        self.sent: dict[str, list[SendAdvert]] = {name: [] for name in self.directors}
        self.interval = max(each.vrrp_instances[0].advert_int for each in configs)
        self.play()

    def _set_clock(self, director: Director) -> None:
        self._feed(director, WallClock(self._local(director), self.dates[director.name] * SECOND + self.now))

    def _send(self, director: Director, action: SendAdvert) -> None:
        self.sent[director.name].append(action)
        super()._send(director, action)

    def play(self, *lines: str) -> None:
        """Take these steps, and wait for a takeover (4 intervals) and the overlap that the manual allows."""
        for line in lines:
            self.take(steps(f"at 0s {line}", *self.directors)[0].step)
        self.run(self.now + 4 * self.interval + max(6 * self.interval, SECOND))

    def set_date(self, name: str, date: int) -> None:
        self.dates[name] = date
        self._set_clock(self.directors[name])

    def reboot(self, name: str, date: int) -> None:
        self.play(f"crash {name}")
        self.dates[name] = date
        self.play(f"start {name}")

    def view(self, name: str) -> InstanceSnapshot:
        return self.directors[name].router.snapshot().instances[0]

    @property
    def holders(self) -> str:
        return "".join(name for name, director in self.directors.items() if director.held)

    @property
    def raised(self) -> str:
        """The directors whose number is ahead of their clock."""
        now = self.now // SECOND
        return "".join(name for name, date in self.dates.items() if self.view(name).auth_number >> 32 > date + now)

    def assert_settled(self, master: str) -> None:
        assert self.holders == master
        before = [(view.since, view.stats.auth_ext_replay) for view in map(self.view, self.directors)]
        self.play()
        assert [(view.since, view.stats.auth_ext_replay) for view in map(self.view, self.directors)] == before

"""How long a takeover takes after a power loss, and when that is too long. For `check`, `doctor` and `reload`."""

from __future__ import annotations

from dataclasses import replace
from typing import TYPE_CHECKING, Final

from pyvrrp.core.vrrp.timing import master_down_interval
from pyvrrp.data_classes import frozen
from pyvrrp.model.vrrp import DOWN_TIMER, VrrpInstance
from pyvrrp.time_units import SECOND, Micros, format_seconds

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot

USUAL_WAIT: Final[Micros] = 3 * SECOND
"""How long a backup waits for a silent master with the defaults, and with the files of `pyvrrp init`."""
_LONGEST_TAKEOVER: Final[Micros] = 10 * SECOND


@frozen(kw_only=True)
class DownTimer:
    """The settings that decide how long a backup waits for a silent master."""

    version: int
    """VRRP version, 2 or 3."""
    priority: int
    """Configured priority."""
    advert_int: Micros
    """Advertisement interval."""
    down_timer_adverts: int
    """Number of intervals for which a backup waits."""

    @classmethod
    def of(cls, instance: VrrpInstance) -> DownTimer:
        return cls(
            version=instance.version,
            priority=instance.priority,
            advert_int=instance.advert_int,
            down_timer_adverts=instance.down_timer_adverts,
        )

    def following(self, master_interval: Micros | None) -> DownTimer:
        """The timer of a backup whose master has this interval. Only version 3 adopts it."""
        if self.version == 3 and master_interval:
            return replace(self, advert_int=master_interval)
        return self

    @property
    def wait(self) -> Micros:
        """The takeover time without the small part that depends on the priority."""
        return self.down_timer_adverts * self.advert_int

    @property
    def takeover_time(self) -> Micros:
        return master_down_interval(self.version, self.priority, self.advert_int, self.down_timer_adverts)

    @property
    def is_slow(self) -> bool:
        return self.takeover_time > _LONGEST_TAKEOVER

    @property
    def usual_adverts(self) -> int:
        """The `down_timer_adverts` that suits this interval."""
        return max(DOWN_TIMER, USUAL_WAIT // self.advert_int)

    def describe(self, keyword: str = "down_timer_adverts", *, is_masters_interval: bool = False) -> str:
        """``with down_timer_adverts 15 and advert_int 1, a takeover takes 15.6 s``."""
        interval = f"advert_int {format_seconds(self.advert_int)}"
        if is_masters_interval:
            interval = f"the master's {interval}"
        settings = f"{keyword} {self.down_timer_adverts} and {interval}"
        return f"with {settings}, a takeover takes {format_time(self.takeover_time)}"


def master_interval(instance: InstanceSnapshot | None) -> Micros | None:
    """The interval of the master that this instance follows; None if it follows none."""
    if instance is None or instance.state != "BACKUP" or instance.master_address is None:
        return None
    return instance.master_advert_int


def describe_slowdown(old: DownTimer | None, new: DownTimer, interval_of_master: Micros | None) -> str | None:
    """The warning for an edit that makes a takeover slow, or a slow one slower. `old` is None for a new instance."""
    # The present master's interval counts now. That of the file counts once a master uses it.
    for interval in (interval_of_master, None):
        after = new.following(interval)
        is_longer = old is None or after.wait > old.following(interval).wait
        if is_longer and after.is_slow:
            text = after.describe(is_masters_interval=after != new)
            return f"{text} if the master loses power. If that is too long, {_cure(after)} on all directors"
    return None


def _cure(timer: DownTimer) -> str:
    usual = replace(timer, down_timer_adverts=timer.usual_adverts)
    if usual.is_slow:
        return "lower advert_int"
    return f"write `down_timer_adverts {usual.down_timer_adverts}`"


def format_time(time: Micros) -> str:
    return f"{time / SECOND:.1f} s"

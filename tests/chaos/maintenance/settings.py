"""The configuration of both directors during one sequence."""

from __future__ import annotations

from dataclasses import dataclass
from pathlib import Path

from tests.topology.helpers.lab import URGENT, VIP, instance, master_down

INSTANCE = "web"
PRIORITIES = {"d1": 150, "d2": 100}
PREEMPT_DELAY = 2
KEY = f"auth_hmac {{\n key 1 hex:{'5a' * 32}\n active_key 1\n anti_replay monotonic\n }}"
CHOICES = {
    "mode": "nopreempt|nopreempt|preempt|weight|weight",
    "drain_timeout": "0|4|120|120|120",
    "vip_lifetime": "0|0|5",
    "use_vmac": "0|0|1",
    "keep_state": "0|0|0|1",
    "flood": "0|1",
    "family": "4|4|6",
}


@dataclass
class Settings:
    mode: str = "nopreempt"
    """A dead proxy is a fault with `nopreempt` and `preempt`. With `weight`, it only lowers the priority."""
    drain_timeout: int = 0
    vip_lifetime: int = 0
    use_vmac: int = 0
    keep_state: int = 0
    flood: int = 0
    """Whether the switch sends each frame to all ports."""
    family: int = 4
    slack: int = 2
    """Seconds that an outage may last beyond the times of the protocol."""

    @property
    def vip(self) -> str:
        return VIP if self.family == 4 else "2001:db8::100"

    @property
    def interval(self) -> float:
        """That of `pyvrrp init`, unless keep_state_on_restart needs a longer one."""
        return 1 if self.keep_state else 0.2

    @property
    def failover_seconds(self) -> float:
        return master_down(1, interval=self.interval) + (PREEMPT_DELAY if self.mode == "weight" else 0)

    @property
    def idle_timeout(self) -> int:
        """Seconds of silence that end a long connection."""
        return self.slack + 2

    def text(self, director: str, tracked_file: Path) -> str:
        lines = {
            "keep_connections": True,
            KEY: True,
            f"track_file {{\n proxy weight {-60 if self.mode == 'weight' else 0}\n }}": True,
            "nopreempt": self.mode == "nopreempt",
            f"preempt_delay {PREEMPT_DELAY}": self.mode != "nopreempt",
            f"drain_timeout {self.drain_timeout}": self.drain_timeout,
            f"vip_lifetime {self.vip_lifetime}": self.vip_lifetime,
            "use_vmac": self.use_vmac,
        }
        more = "\n    ".join(line for line, is_used in lines.items() if is_used)
        vips = (f"{self.vip}/24",) if self.family == 4 else ("fe80::100/64", f"{self.vip}/64")
        return (
            (URGENT.replace("}", " keep_state_on_restart\n}") if self.keep_state else URGENT)
            + f"vrrp_track_file proxy {{\n file {tracked_file}\n}}\n"
            + instance(INSTANCE, priority=PRIORITIES[director], interval=self.interval, vips=vips, more=more)
        )

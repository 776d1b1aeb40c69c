"""The acts of the lab, in their order. This module needs only the standard library: `--acts '?'` works at once."""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Act:
    """A failure or a recovery."""

    key: str
    title: str
    does: str
    """The method of the scenario."""
    vital: bool = False
    """It always runs. If it fails, the following acts are skipped."""
    extra: bool = False
    """It runs only if it is chosen."""


_ANY_PAIR = (
    Act("election", "director1 starts, then director2", "election", vital=True),
    Act("pool", "the pools fill", "fill", vital=True),
    Act("traffic", "a client uses 192.0.2.10:15000", "balance", vital=True),
    Act("test", "pyvrrp failover --test", "try_failover"),
    Act("cut-off", "the backup is cut off", "cut_off"),
    Act("kill", "the master is killed: kill -9", "kill"),
    Act("return", "it comes back (nopreempt)", "back"),
    Act("server-down", "a real server dies", "server_down"),
    Act("server-up", "the real server returns", "server_up"),
    Act("stop", "the master is stopped: SIGTERM", "stop"),
    Act("restart", "it starts again", "back"),
    Act("power-off", "the master loses power", "power_off"),
    Act("power-on", "it boots again", "back"),
)

PAIR = (
    *_ANY_PAIR,
    Act("pool-lost", "the master loses its servers", "lose_pool"),
    Act("pool-back", "it reaches them again", "regain_pool"),
)

MACHINES = (
    *_ANY_PAIR,
    Act("unplug", "the master's two public cables are pulled", "unplug"),
    Act("plug", "they are plugged in again", "plug"),
)
"""With --vagrant."""

MANY = (
    Act("start", "the directors start", "begin", vital=True),
    Act("traffic", "long and new connections", "traffic", vital=True),
    Act("drain", "a director is drained", "drain"),
    Act("undrain", "it is used again", "undrain"),
    Act("quorum-lost", "a director loses its quorum", "lose_quorum"),
    Act("quorum-gained", "it regains the quorum", "regain_quorum"),
    Act("kill", "pyvrrpd is killed: kill -9", "kill"),
    Act("restart", "it starts again", "restart"),
    Act("power-off", "a director loses power", "power_off"),
    Act("power-on", "it boots again", "power_on"),
    Act("join", "another director joins", "join"),
    Act("mtu", "a smaller MTU on the way to the client", "small_packets"),
    Act("server", "a real server is added, then a director drained", "add_server"),
    Act("server-synced", "the same with lvs_sync_daemon", "add_server_synced"),
    Act("rate", "new connections per second", "rate", extra=True),
)
"""With --ecmp."""


def table(acts: tuple[Act, ...]) -> str:
    """A line for each act."""
    marks = {act.key: " (always)" if act.vital else " (only if chosen)" if act.extra else "" for act in acts}
    return "\n".join(f"{act.key:14} {act.title}{marks[act.key]}" for act in acts)

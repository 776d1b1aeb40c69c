"""Decides whether a VRRP worker that does not answer must be killed at once.

Silence alone is no reason: the machine may be busy, and without a backup the addresses must stay, as with keepalived.
So the supervisor listens for advertisements while the worker is silent, and acts only on a split brain. It does not
authenticate them: a forged one can only shorten the time until a silent worker is replaced.
"""

from __future__ import annotations

import json
import socket
from collections.abc import Collection, Iterable
from contextlib import suppress
from pathlib import Path
from typing import Final

from pyvrrp.daemon.processes.snapshot_text import plain
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP
from pyvrrp.units import MILLISECOND, Micros

POLL_INTERVAL: Final[Micros] = 100 * MILLISECOND
# The limits count polls, not seconds. So a stall of the supervisor itself does not count against the worker.
_BLOCKED_POLLS: Final = 10
"""A worker hangs if it neither uses nor waits for the CPU in this many polls in a row."""
_BUSY_POLLS: Final = 50
"""It also hangs if it is busy for this many polls, unless it reloads: it is in an endless loop, or gets no CPU."""
_PACKETS_PER_POLL: Final = 1000
_AH_LENGTH: Final = 24


class Stall:
    """The time in which a VRRP worker does not answer. Call `poll` regularly, and `close` when it is over."""

    def __init__(self, pid: int, configs: Iterable[Config], snapshot: bytes | None) -> None:
        """`snapshot`: the last one of the worker. None: it may be MASTER of all instances."""
        self._pid = pid
        self._polls = self._blocked_polls = 0
        self._cpu_time = 0
        self._masters = [instance for config in configs for instance in config.vrrp_instances]
        self._listener: AdvertListener | None = None
        """None when another director has taken over. Without a socket or memory, this must be assumed."""
        with suppress(OSError, MemoryError):
            if text := plain(snapshot):
                names = _holding_instances(text)
                self._masters = [instance for instance in self._masters if instance.name in names]
            self._listener = AdvertListener(self._masters)

    def poll(self, *, is_reloading: bool) -> bool:
        """Returns whether the worker hangs while another director is MASTER of one of its instances."""
        before, (is_runnable, self._cpu_time) = self._cpu_time, cpu_usage(self._pid)
        self._polls += 1
        self._blocked_polls = 0 if is_runnable or self._cpu_time != before else self._blocked_polls + 1
        if self._listener is not None and self._listener.has_received():
            self.close()
        hangs = self._blocked_polls >= _BLOCKED_POLLS or (self._polls >= _BUSY_POLLS and not is_reloading)
        return hangs and self._listener is None and bool(self._masters)

    @property
    def has_no_backup(self) -> bool:
        """Whether each backup would have taken over by now, and none has."""
        times = [(instance.down_timer_adverts + 1) * instance.advert_int for instance in self._masters]
        return self._listener is not None and bool(times) and self._polls * POLL_INTERVAL > max(times)

    def close(self) -> None:
        if self._listener is not None:
            self._listener.close()
            self._listener = None


def _holding_instances(snapshot: bytes) -> set[str]:
    """The instances that are MASTER, or that keep the addresses of a crashed worker."""
    return {
        instance["name"]
        for instance in json.loads(snapshot)["instances"]
        if instance["state"] == State.MASTER.name or any(address["present"] for address in instance["addresses"])
    }


def cpu_usage(pid: int) -> tuple[bool, int]:
    """Whether a process runs or waits for the CPU, and its CPU time in clock ticks (proc_pid_stat(5))."""
    try:
        fields = Path(f"/proc/{pid}/stat").read_bytes().rpartition(b") ")[2].split()
    except OSError:
        return False, 0
    return fields[0] == b"R", int(fields[11]) + int(fields[12])


class AdvertListener:
    """Receives advertisements for some instances. The sockets of the worker have joined the multicast groups."""

    def __init__(self, instances: Collection[VrrpInstance]) -> None:
        """OSError if a socket cannot be opened."""
        self._addresses: dict[tuple[int, int], list[bytes]] = {}
        """By address family and VRID. Addresses tell apart instances with the same VRID on different interfaces."""
        for instance in instances:
            family = socket.AF_INET if instance.family == 4 else socket.AF_INET6
            addresses = [vip.address.packed for vip in instance.virtual_ipaddress] or [b""]
            self._addresses.setdefault((family, instance.virtual_router_id), []).extend(addresses)
        self._sockets: list[socket.socket] = []
        try:
            for socket_family in {key[0] for key in self._addresses}:
                for protocol in (IPPROTO_VRRP, IPPROTO_AH) if socket_family == socket.AF_INET else (IPPROTO_VRRP,):
                    self._sockets.append(socket.socket(socket_family, socket.SOCK_RAW | socket.SOCK_NONBLOCK, protocol))
        except OSError:
            self.close()
            raise

    def has_received(self) -> bool:
        """Read the waiting packets. Returns whether one is from a MASTER of one of the instances."""
        for source in self._sockets:
            with suppress(OSError):  # no more packets
                for _ in range(_PACKETS_PER_POLL):
                    if self._is_from_master(source, source.recv(1 << 13)):
                        return True
        return False

    def _is_from_master(self, source: socket.socket, packet: bytes) -> bool:
        start = (packet[0] & 0x0F) * 4 if source.family == socket.AF_INET else 0  # only IPv4 delivers its header
        advert = packet[start + (_AH_LENGTH if source.proto == IPPROTO_AH else 0) :]
        if len(advert) < 8 or advert[2] == 0:  # priority 0: a master stops
            return False
        return any(address in advert[8:] for address in self._addresses.get((source.family, advert[1]), ()))

    def close(self) -> None:
        for source in self._sockets:
            source.close()

"""Decides whether a VRRP worker that does not answer must be killed at once.

Silence alone is no reason: the machine may be busy, and without a backup the addresses must stay, as with keepalived.
So the supervisor listens for advertisements while the worker is silent, and acts only on a split brain. It counts only
those that the worker would have accepted: both call `core.vrrp.receiver.validate`.
"""

from __future__ import annotations

import socket
import time
from collections.abc import Collection, Iterable, Mapping
from contextlib import suppress
from typing import Final

from pyvrrp.core.vrrp.messages import DatagramReceived
from pyvrrp.core.vrrp.needed_authenticator import authenticator_for
from pyvrrp.core.vrrp.receiver import Authenticator, Clock, ReceivedAdvert, validate, virtual_router_id
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError
from pyvrrp.kernel.process.child import cpu_usage
from pyvrrp.kernel.sockets import bpf
from pyvrrp.kernel.sockets.raw_sockets import ANCILLARY_BYTES, FAMILIES
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import IPPROTO_VRRP
from pyvrrp.runtime.snapshot_text import plain
from pyvrrp.runtime.takeover_time import instances_in
from pyvrrp.time_units import MILLISECOND, Micros

POLL_INTERVAL: Final[Micros] = 100 * MILLISECOND
# The limits count polls, not seconds. So a stall of the supervisor itself does not count against the worker.
_BLOCKED_POLLS: Final = 10
"""A worker hangs if it neither uses nor waits for the CPU in this many polls in a row."""
_BUSY_POLLS: Final = 50
"""It also hangs if it is busy for this many polls, unless it reloads: it is in an endless loop, or gets no CPU."""
_PACKETS_PER_POLL: Final = 1000
_MAX_PACKET_BYTES: Final = 1 << 13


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
        with suppress(OSError, KernelError, MemoryError):
            holding: dict[str, InstanceSnapshot] = {}
            if text := plain(snapshot):
                holding = _holding_instances(text)
                self._masters = [instance for instance in self._masters if instance.name in holding]
            self._listener = AdvertListener(self._masters, holding)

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


def prepare_listener(config: Config) -> None:
    """Import what verifies signatures. When a worker hangs, the disk may hang too."""
    for instance in config.vrrp_instances:
        authenticator_for(instance, Clock())


def _holding_instances(snapshot: bytes) -> dict[str, InstanceSnapshot]:
    """The instances that are MASTER, or that keep the addresses of a crashed worker, by name."""
    return {instance.name: instance for instance in instances_in(snapshot) if instance.acts_as_master}


@frozen
class _Watched:
    """What the worker uses to accept an advertisement for an instance."""

    config: VrrpInstance
    authenticator: Authenticator | None
    device: str
    source: str | None
    """Of its own advertisements."""

    def is_taken_over(self, datagram: DatagramReceived) -> bool:
        """Whether another director advertises as MASTER. With priority 0, it stops."""
        config = self.config
        # Unicast may have no interface, or a VRF, for which the kernel names one of its devices.
        is_for_us = datagram.interface == self.device or datagram.destination == config.mcast_src_ip
        if not is_for_us or (config.unicast_peer and str(datagram.source) == self.source):
            return False
        advert = validate(config, datagram, self.authenticator)
        return isinstance(advert, ReceivedAdvert) and advert.priority > 0


def _watched(config: VrrpInstance, snapshot: InstanceSnapshot | None, clock: Clock) -> _Watched:
    authenticator, device = authenticator_for(config, clock), config.advert_dev
    if snapshot is None:
        return _Watched(config, authenticator, device, None)
    if authenticator is not None:  # so that old advertisements cannot be replayed
        authenticator.restore(snapshot.auth_number, snapshot.auth_marks)
    if device != config.interface:  # the worker may have renamed it, or does without it
        device = snapshot.vmac or config.interface
    return _Watched(config, authenticator, device, snapshot.source_address)


class AdvertListener:
    """Receives advertisements for some instances. The sockets of the worker have joined the multicast groups."""

    def __init__(self, instances: Collection[VrrpInstance], snapshots: Mapping[str, InstanceSnapshot] = {}) -> None:
        """`snapshots` has the last snapshot of each instance, by name.

        Raises OSError or KernelError if a socket cannot be opened.
        """
        self._clock = Clock()
        self._watched: dict[tuple[int, int], dict[int, list[_Watched]]] = {}
        """By IP version and protocol, and then by VRID."""
        for instance in instances:
            watched = _watched(instance, snapshots.get(instance.name), self._clock)
            protocol = IPPROTO_VRRP if watched.authenticator is None else watched.authenticator.protocol
            by_id = self._watched.setdefault((instance.family, protocol), {})
            by_id.setdefault(instance.virtual_router_id, []).append(watched)
        self._sockets: dict[tuple[int, int], socket.socket] = {}
        try:
            for (version, protocol), by_id in self._watched.items():
                sock = self._sockets[version, protocol] = FAMILIES[version].listen_everywhere(protocol, multicast=True)
                bpf.attach(sock, bpf.vrrp_filter(version, by_id, protocol=protocol))
        except (OSError, KernelError):
            self.close()
            raise

    def has_received(self) -> bool:
        """Read the waiting packets. Returns whether one is from a MASTER of one of the instances."""
        self._clock.offset = time.time_ns() // 1000 - monotonic()
        for (version, protocol), sock in self._sockets.items():
            by_id = self._watched[version, protocol]
            with suppress(OSError):  # no more packets
                for _ in range(_PACKETS_PER_POLL):
                    datagram = _receive(sock, version)
                    if datagram is not None and any(
                        watched.is_taken_over(datagram) for watched in by_id.get(virtual_router_id(datagram) or 0, ())
                    ):
                        return True
        return False

    def close(self) -> None:
        for sock in self._sockets.values():
            sock.close()


def _receive(sock: socket.socket, version: int) -> DatagramReceived | None:
    """Read one packet. None if it is damaged. Raises OSError."""
    family = FAMILIES[version]
    data, ancillary, _, (sender, *_) = sock.recvmsg(_MAX_PACKET_BYTES, ANCILLARY_BYTES)
    if (packet := family.interpret(data, ancillary, sender)) is None:
        return None
    return DatagramReceived(monotonic(), socket.if_indextoname(family.device_index(ancillary)), *packet)

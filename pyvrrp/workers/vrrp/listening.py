"""Opens the sockets for advertisements and decides when to read them.

Each packet wakes the worker. Only during a flood of packets, all sockets are read every few milliseconds.
"""

from __future__ import annotations

import errno
from collections.abc import Callable, Collection, Iterable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from ipaddress import IPv4Address, IPv6Address
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.advertiser import largest_packet
from pyvrrp.core.vrrp.messages import InterfaceFacts
from pyvrrp.data_classes import frozen
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.errors import kernel_error
from pyvrrp.kernel.process.system import raise_open_files
from pyvrrp.kernel.sysctl import conntrack_size
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.vmac import MIN_MTU
from pyvrrp.model.vrrp import AuthType, State, VrrpInstance
from pyvrrp.net import IPPROTO_AH, IPPROTO_VRRP, VRRP_GROUP4, VRRP_GROUP6, Address
from pyvrrp.time_units import MILLISECOND, SECOND, Micros

if TYPE_CHECKING:
    import asyncio

    from pyvrrp.core.notes import Log
    from pyvrrp.core.vrrp.snapshot import Transition
    from pyvrrp.kernel.netfilter.bypass import Bypass
    from pyvrrp.kernel.sockets.packets import LinuxPackets, Received
    from pyvrrp.workers.worker import Worker


Key = tuple[str, Address, int]
"""Interface, multicast group and IP protocol."""
ALL_ROUTERS: Final = frozenset(range(256))
_RECOGNIZED: Final = 8
"""Number of VIPs of an instance by which advertisements with another virtual router ID are recognized."""
ANY_ADDRESS: Final[Mapping[int, Address]] = {4: IPv4Address(0), 6: IPv6Address(0)}
"""By IP version: stands for all addresses of this machine, in place of a multicast group."""
_USUAL_GROUP: Final[Mapping[int, Address]] = {4: VRRP_GROUP4, 6: VRRP_GROUP6}


@frozen
class WantedSocket:
    index: int
    """Index of the interface; 0 without an interface."""
    routers: frozenset[int]
    """Virtual router IDs to receive."""
    buffer: int | None = None
    """Size of the receive buffer in bytes; None for the default."""
    shared: bool = False
    """Whether one socket for all interfaces is enough, because it only finds directors with other settings: another
    authentication type, or unicast."""
    addresses: frozenset[Address] = frozenset()
    """Advertisements of other virtual routers with one of these VIPs are received too."""

    @property
    def sockets(self) -> int:
        """Maximum number of sockets that this needs."""
        return 0 if self.shared else 1


def wanted_sockets(
    config: Config, interfaces: Mapping[str, InterfaceFacts]
) -> tuple[dict[Key, WantedSocket], dict[str, tuple[str, Address]]]:
    """The sockets that can be opened now, and the interface and multicast group of each instance.

    Instances whose interface does not exist are left out. While its MTU is too low, an instance has no socket: the
    kernel has dropped the multicast groups, and only a new socket joins them again.
    """
    wanted: dict[Key, WantedSocket] = {}
    places: dict[str, tuple[str, Address]] = {}
    vrrp = config.global_defs.vrrp
    all_routers = vrrp is not None and vrrp.log_unknown_vrids
    for instance in config.vrrp_instances:
        dev = instance.advert_dev
        facts = interfaces.get(dev)
        group = _group(instance)
        if group is None or (dev and facts is None):
            continue
        places[instance.name] = dev, group
        if _is_mtu_too_low(facts, group):
            continue
        ids = ALL_ROUTERS if all_routers else frozenset({instance.virtual_router_id})
        for protocol, is_own in _protocols(instance):
            key = dev, group, protocol
            index = 0 if facts is None else facts.index
            size = _buffer(config, instance, facts) if is_own else None
            recognized = instance.virtual_ipaddress[:_RECOGNIZED] if is_own else ()
            addresses = frozenset(vip.address for vip in recognized)
            socket = WantedSocket(index, ids, size, shared=not is_own and bool(dev), addresses=addresses)
            wanted[key] = _combine(wanted[key], socket) if key in wanted else socket
        # A director that sends by unicast, or to the usual group, is refused, so that the log shows it.
        if group.is_multicast and dev:
            for other in {ANY_ADDRESS[group.version], _USUAL_GROUP[group.version]} - {group}:
                key = dev, other, IPPROTO_VRRP
                socket = WantedSocket(index, ids, None, shared=True)
                wanted[key] = _combine(wanted[key], socket) if key in wanted else socket
    return wanted, places


def _is_mtu_too_low(facts: InterfaceFacts | None, group: Address) -> bool:
    return facts is not None and facts.mtu < MIN_MTU[group.version]


def _combine(first: WantedSocket, second: WantedSocket) -> WantedSocket:
    buffer = (first.buffer or 0) + (second.buffer or 0) or None
    routers, addresses = first.routers | second.routers, first.addresses | second.addresses
    return WantedSocket(first.index, routers, buffer, first.shared and second.shared, addresses)


def _group(instance: VrrpInstance) -> Address | None:
    """The destination of advertisements for this instance.

    Unicast peers may send to any address of the interface. Without an interface it is the configured source address.
    """
    if not instance.unicast_peer:
        return instance.mcast_dst_ip
    return ANY_ADDRESS[instance.family] if instance.advert_dev else instance.mcast_src_ip


def _protocols(instance: VrrpInstance) -> tuple[tuple[int, bool], ...]:
    """The IP protocols to receive, and whether the instance itself uses them.

    With version 2 there are two, to detect directors with another auth_type.
    """
    if instance.version != 2 or instance.family != 4:
        return ((IPPROTO_VRRP, True),)
    with_ah = instance.authentication is not None and instance.authentication.type is AuthType.AH
    return (IPPROTO_VRRP, not with_ah), (IPPROTO_AH, with_ah)


def _buffer(config: Config, instance: VrrpInstance, facts: InterfaceFacts | None) -> int | None:
    """Size of the receive buffer in bytes, from kernel_rx_buf_size or vrrp_rx_bufs_policy; None for the default."""
    if instance.kernel_rx_buf_size is not None:
        return instance.kernel_rx_buf_size
    buffers = config.global_defs.buffers
    policy = () if buffers is None else buffers.vrrp_rx_bufs_policy
    if buffers is None or not policy:
        return None
    if policy[0].isdecimal():
        return int(policy[0])
    words = {word.upper() for word in policy}
    mtu = 1500 if facts is None else facts.mtu
    if "MTU" in words:
        return mtu * buffers.vrrp_rx_bufs_multiplier
    if "ADVERT" in words:
        return largest_packet(instance, mtu) * buffers.vrrp_rx_bufs_multiplier
    return None


_MIN_READ_INTERVAL: Final = 5 * MILLISECOND
"""Minimum time between two reads of sockets that do not wake the worker. During a flood it is always used."""
_WINDOW: Final = 10 * MILLISECOND
_FLOOD: Final = 100
"""Number of packets per window, in addition to those of known masters, that are not yet a flood."""
_CALM: Final = 10
"""A flood ends when one read returns fewer packets than this."""
_PORTIONS: Final = 4
_MAX_DRAIN_READS: Final = 16
"""Maximum number of reads for `drain`. It is about the size of the kernel's buffers, and limits the time in a flood."""
_OTHER_FILES: Final = 128
"""File descriptors that are reserved for scripts, FIFOs, netlink and the log. If the limit is low, a quarter of it is
reserved."""
_OUT_OF_FILES: Final = frozenset((errno.EMFILE, errno.ENFILE))


class Listening:
    def __init__(self, packets: LinuxPackets, worker: Worker, received: Received) -> None:
        self.next_read_at: Micros | None = None
        self.surplus = False
        """Whether sockets are open that are only needed for last advertisements."""
        self.failures: dict[str, str] = {}
        """Instances that cannot receive advertisements, and the reasons."""
        self._packets = packets
        self._worker = worker
        self._received = received
        self._loop: asyncio.AbstractEventLoop | None = None
        self._readable: Callable[[], None] = lambda: None
        self._open: dict[Key, WantedSocket] = {}
        self._places: dict[str, tuple[str, Address]] = {}
        """Interface and multicast group of each instance."""
        self._masters: set[str] = set()
        self._flood_threshold: int = _FLOOD
        """Maximum number of packets in a window without a flood."""
        self._flooded = False
        self._window_from: Micros = 0
        self._window_count = 0
        self._reported: frozenset[str] = frozenset()
        """Failures that were logged."""

    def start(self, loop: asyncio.AbstractEventLoop, readable: Callable[[], None]) -> None:
        """Call `readable` when packets can be read."""
        self._loop, self._readable = loop, readable
        self._wait_for_packets()

    def open(self, config: Config, interfaces: Mapping[str, InterfaceFacts], *, keep: bool = False) -> None:
        """Open the sockets for all instances whose interface exists.

        `keep`: leave unneeded sockets open until the next call. A reload needs them for last advertisements.
        """
        wanted, self._places = wanted_sockets(config, interfaces)
        self._flood_threshold = _FLOOD + int(
            2 * _WINDOW * sum(1 / instance.advert_int for instance in config.vrrp_instances)
        )
        self.surplus = keep and not self._open.keys() <= wanted.keys()
        if not keep:
            for interface in {key[0] for key in self._open.keys() - wanted.keys()}:
                self._packets.close(interface)
                self._open = {key: value for key, value in self._open.items() if key[0] != interface}
        missing = {key: need for key, need in wanted.items() if self._open.get(key) != need}
        files = sum(need.sockets for need in wanted.values())
        limit = raise_open_files(files + _OTHER_FILES) if missing else 0
        left = limit - min(_OTHER_FILES, limit // 4) - sum(need.sockets for need in self._open.values())
        failed: dict[tuple[str, Address], KernelError] = {}
        for interface, group in self._places.values():
            if _is_mtu_too_low(interfaces.get(interface), group):
                need_mtu = f"IPv{group.version} needs an MTU of at least {MIN_MTU[group.version]}"
                failed[interface, group] = kernel_error(errno.EINVAL, f"listen for VRRP on {interface}", need_mtu)
        for key, need in missing.items():
            interface, group, protocol = key
            left -= need.sockets - (self._open[key].sockets if key in self._open else 0)
            try:
                if left < 0:
                    raise kernel_error(errno.EMFILE, f"listen for VRRP on {interface}")
                self._packets.open(
                    interface,
                    need.index,
                    group,
                    need.routers,
                    protocol,
                    need.buffer,
                    shared=need.shared,
                    addresses=need.addresses,
                )
            except KernelError as error:
                if error.fault is KernelFault.DENIED:
                    raise
                if not need.shared:
                    failed[interface, group] = error.copy()
            else:
                self._open[key] = need
        self._note_failures(failed, limit, files + _OTHER_FILES)

    def _note_failures(self, failed: Mapping[tuple[str, Address], KernelError], limit: int, files: int) -> None:
        """Store which instances cannot receive. Each reason is logged once until it is gone."""
        self.failures = {name: str(failed[place]) for name, place in self._places.items() if place in failed}
        reasons: dict[str, str] = {}
        for error in failed.values():
            if error.errno in _OUT_OF_FILES:
                reasons["files"] = (
                    f"{len(self.failures)} of {len(self._places)} instances cannot receive advertisements and stay in"
                    f" FAULT state: the limit of {limit} open files is reached. Raise it to {files}"
                    " (LimitNOFILE= in the systemd unit, or ulimit -n) and restart the daemon"
                )
            else:
                reasons.setdefault(str(error), str(error))
        for reason in reasons.keys() - self._reported:
            self._worker.log(Level.ERROR, reasons[reason])
        self._reported = frozenset(reasons)

    def states_changed(self, transitions: Iterable[Transition]) -> None:
        for transition in transitions:
            if transition.new == State.MASTER.name:
                self._masters.add(transition.instance)
            else:
                self._masters.discard(transition.instance)

    def set_masters(self, masters: Iterable[str]) -> None:
        """Set which instances are MASTER, after a reload that may have renamed them."""
        self._masters = set(masters)

    @property
    def all_masters(self) -> bool:
        """Whether no instance waits for advertisements of a master."""
        return len(self._masters) == len(self._places)

    def read(self) -> None:
        """Read some waiting packets. The number is limited, so that deadlines are kept."""
        now = monotonic()
        count = self._read(_PORTIONS)
        if now - self._window_from > _WINDOW:
            self._window_from, self._window_count = now, 0
        self._window_count += count
        if self._window_count > self._flood_threshold and not self._flooded:
            self._flooded = True
            self._wait_for_packets()
        elif self._flooded and count < _CALM:
            self._flooded = False
            self._wait_for_packets()
        elif self._flooded:
            self._schedule_read()
        else:
            self.next_read_at = None

    def drain(self) -> None:
        """Read all packets that have arrived."""
        self._read(_MAX_DRAIN_READS)

    def _read(self, portions: int) -> int:
        count = 0
        for _ in range(portions):
            portion = self._packets.receive(self._received)
            count += portion
            if not portion:
                break
        return count

    def _wait_for_packets(self) -> None:
        if self._loop is not None:
            for descriptor in self._packets.filenos():
                if self._flooded:
                    self._loop.remove_reader(descriptor)
                else:
                    self._loop.add_reader(descriptor, self._readable)
        if self._flooded:
            self._schedule_read()
        else:
            self.next_read_at = None

    def _schedule_read(self) -> None:
        self.next_read_at = monotonic() + _MIN_READ_INTERVAL


_IDLE_POLL: Final = 4 * SECOND
"""The interval of `TablePoll` while conntrack is not in use."""
_NEIGHBOR_POLL: Final = 1500 * MILLISECOND
"""Its longest interval with unicast peers, or while a table is full."""


class TablePoll:
    """Notices a full conntrack table or neighbor table before the master seems to be down.

    `kernel.netfilter.bypass` handles it, and is imported only if it may be needed.
    Packets and timers wake the worker in each advertisement interval anyway. So `due` is reached only if they stop.
    """

    def __init__(
        self,
        packets: LinuxPackets,
        devices: Mapping[str, InterfaceFacts],
        known_directors: Callable[[], Collection[str]],
        report: Callable[[list[Log]], None],
    ) -> None:
        self.due: Micros | None = None
        """When `poll` must be called at the latest."""
        self._packets = packets
        self._devices = devices
        self._known_directors = known_directors
        self._report = report
        self._bypass: Bypass | None = None
        self._instances: Sequence[VrrpInstance] = ()
        self._interval = _IDLE_POLL
        self._peer_versions: set[int] = set()
        """The IP versions of the unicast peers. If a neighbor table is full, they get no ARP reply."""
        self._neighbors_at: Micros = 0
        self._not_before: Micros = 0
        packets.need_bypass = self._load

    def configure(self, instances: Sequence[VrrpInstance]) -> None:
        """Call this also if a device has changed."""
        if self._bypass is not None:
            self._bypass.configure(instances)
        if instances is self._instances:
            return
        self._instances = instances
        self._interval = min([_IDLE_POLL, *(instance.advert_int for instance in instances)])
        self._peer_versions = {instance.family for instance in instances if instance.unicast_peer}
        self._read(monotonic())  # the neighbor tables can wait until after the start
        if self._peer_versions:
            self.due = self._not_before

    def poll(self) -> bool:
        """Read the tables if it is time. Returns whether `due` has moved."""
        if (now := monotonic()) < self._not_before:
            return False
        self._packets.unmute()
        before = self.due
        if self._bypass is None and self._peer_versions and now >= self._neighbors_at:
            self._read_neighbors(now)
        self._read(now)
        return self.due != before

    def stop(self) -> None:
        self.configure(())
        if self._bypass is not None:
            self._bypass.close()

    def _read_neighbors(self, now: Micros) -> None:
        with suppress(OSError):  # see `_load`
            from pyvrrp.kernel.netfilter.tables import read_neighbors

            if any(table is not None and table.is_nearly_full for table in map(read_neighbors, self._peer_versions)):
                self._load()
        if not network_lock.is_busy():  # otherwise the next poll gets the late answer
            self._neighbors_at = now + _NEIGHBOR_POLL

    def _read(self, now: Micros) -> None:
        entries, limit = conntrack_size()
        if 0 < limit < 2 * entries:
            self._load()
        if self._bypass is not None:
            self._bypass.update(now)
        interval = self._interval if entries else _IDLE_POLL
        needs_upkeep = bool(self._peer_versions) or (self._bypass is not None and self._bypass.is_active)
        if needs_upkeep:
            interval = min(interval, _NEIGHBOR_POLL)
        # A wake-up that comes too early for a reading is followed by another one before `due`.
        self._not_before = now + (interval // 4 if entries else interval // 2)
        self.due = now + interval * 5 // 4 if self._instances and (entries or needs_upkeep) else None

    def _load(self) -> None:
        if self._bypass is not None:
            return
        with suppress(OSError):  # without a free file descriptor, the next call tries again
            from pyvrrp.kernel.netfilter.bypass import Bypass

            self._bypass = self._packets.add_bypass(partial(Bypass, self._devices, self._known_directors, self._report))
            self._bypass.configure(self._instances)

"""Runs the vrrp worker: passes events to the router and performs its actions.

If the worker was stalled, it must not take over by mistake. Therefore it reads all waiting datagrams and interface
changes before it handles a deadline. Advertisements of the master in the socket buffer then restart the timer.
"""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING, Final

from pyvrrp.core.notes import Level, Log
from pyvrrp.core.vrrp.index import instances_by_key, known_directors, virtual_router
from pyvrrp.core.vrrp.messages import (
    Action,
    AddressesExpired,
    AddressRemoved,
    ConnectionsCopied,
    DatagramReceived,
    DhcpClientChanged,
    Event,
    InterfaceChanged,
    InterfaceFacts,
    ListeningChanged,
    PoolsChanged,
    Reconfigured,
    SendGratuitousArps,
    Started,
    StopAnnounced,
    StopRequested,
    TimePassed,
    WallClock,
)
from pyvrrp.core.vrrp.resources import STATIC
from pyvrrp.core.vrrp.router import Router
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, VrrpSnapshot
from pyvrrp.core.vrrp.timing import earliest
from pyvrrp.kernel import network_lock
from pyvrrp.kernel.devices.addresses import LinuxAddresses
from pyvrrp.kernel.devices.links import LinuxLinks
from pyvrrp.kernel.sockets.packets import LinuxPackets
from pyvrrp.kernel.timer import Timer, monotonic
from pyvrrp.model.config import Config
from pyvrrp.model.tracked_pools import PoolResult
from pyvrrp.model.vrrp import State
from pyvrrp.net import IPPROTO_VRRP, Address
from pyvrrp.observe.codec import to_json_chunks, to_json_text
from pyvrrp.runtime.role import Role
from pyvrrp.runtime.takeover_time import without_expired
from pyvrrp.time_units import MILLISECOND, MINUTE, Micros
from pyvrrp.workers.vrrp.address_watch import AddressWatch
from pyvrrp.workers.vrrp.known_devices import KnownDevices
from pyvrrp.workers.vrrp.lifetimes import Lifetimes
from pyvrrp.workers.vrrp.link_reader import LinkReader
from pyvrrp.workers.vrrp.listening import Listening, TablePoll
from pyvrrp.workers.vrrp.log_throttle import LogThrottle
from pyvrrp.workers.vrrp.needed_parts import needs_trackers
from pyvrrp.workers.vrrp.performer import Performer
from pyvrrp.workers.vrrp.reports import Reports, WriteLog, with_operator_as_cause
from pyvrrp.workers.vrrp.stall_reports import STALLED, StallReports
from pyvrrp.workers.vrrp.stray_addresses import added_before

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.machine import Machine
    from pyvrrp.core.vrrp.resources import Resource
    from pyvrrp.workers.vrrp.gateway_probes import GatewayProbes
    from pyvrrp.workers.vrrp.trackers import Trackers
    from pyvrrp.workers.worker import Worker


_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to open sockets."""

_ANNOUNCE_SECONDS: Final = 5.0
"""Rate limit: seconds between the gratuitous ARPs that connecting directors cause."""

_RELOAD: Final = "this reload, which made the device again"
"""Who removed an address from a virtual MAC device that needs another MAC address or interface."""


def _announcement(machine: Machine, only: frozenset[str] = frozenset()) -> SendGratuitousArps:
    present = (vip for vip in machine.config.addresses if vip in machine.present_resources)
    addresses = tuple(vip for vip in present if not only or str(vip.address) in only)
    return SendGratuitousArps(machine.config.name, addresses, 1)


class VrrpRole(Role[VrrpSnapshot]):
    """The role of the vrrp worker (`role.Role[VrrpSnapshot]`). Tests replace the connections to the kernel."""

    snapshot_class = VrrpSnapshot

    def __init__(
        self,
        worker: Worker,
        links: LinuxLinks | None = None,
        addresses: LinuxAddresses | None = None,
        packets: LinuxPackets | None = None,
    ) -> None:
        self._worker = worker
        address_removal = None
        if addresses is None:
            addresses = linux = LinuxAddresses()
            links = links or LinuxLinks(linux.port)
            address_removal = linux.removal
        self._links = LinkReader(LinuxLinks() if links is None else links, self._is_deadline_due, self._arm)
        self._packets = LinuxPackets() if packets is None else packets
        self._devices = KnownDevices(worker, self._interface_changed)
        self._timer = Timer()
        self._timer_set_to: Micros | None = None
        self._listening = Listening(self._packets, worker, self._received)
        self._tables: TablePoll | None = None
        """None with the fake kernel of tests."""
        if packets is None:
            self._tables = TablePoll(self._packets, self._devices.counted, self._known_directors, self._report)
        self._throttle = LogThrottle(worker.log)
        self._trackers: Trackers | None = None
        """Set if the configuration has trackers."""
        self._gateway_probes: GatewayProbes | None = None
        self._reports = Reports(worker, self._is_deadline_due)
        self._addresses = addresses
        self._stalls = StallReports(worker)
        self._lifetimes = Lifetimes(addresses, lambda: self._router.machines, self._before_renewal)
        self._performer = Performer(
            worker,
            addresses,
            self._lifetimes,
            self._packets,
            self._devices.counted,
            self._reports,
            lambda devices: self._watch.addresses_added(devices),
            self._listening.states_changed,
            self._handle_and_arm,
            address_removal,
            self._wanted_resources,
        )
        self._postponed: list[Event] | None = None
        """Events that wait while another worker takes over; None at all other times."""
        self._is_reloading = False
        """Whether removed instances may still need their sockets."""
        self._listening_problems: tuple[tuple[str, str], ...] = ()
        """Instances that cannot receive advertisements, and the reasons."""
        self._retry_scheduled = False
        self._announce_at = -_ANNOUNCE_SECONDS
        """When `_announce_all` has run, or will run."""
        self._needs_clock = False
        self._wall_clock_offset: Micros = 0

    def read_snapshot(self, text: bytes, takeover_times: Mapping[str, Micros]) -> VrrpSnapshot:
        return without_expired(super().read_snapshot(text, takeover_times), takeover_times, monotonic())

    def start(self, config: Config, previous: VrrpSnapshot | None, *, handed_over: bool = False) -> None:
        """Read the interfaces, open the sockets and start the instances. Raises KernelError without permission."""
        loop = asyncio.get_running_loop()
        self._devices.adopt(previous)
        config = self._devices.make(config)
        self._devices.reported.update(self._links.dump())
        self._router = Router(config)
        if self._tables is not None:
            network_lock.limit_waits(self._time_left)
        masters = frozenset[str]()
        if previous is not None:
            masters = self._router.adopt(previous, still_runs=handed_over)
        self._handle = self._worker.event_handler(self._router)
        self._watch = AddressWatch(
            self._router,
            self._addresses,
            self._links,
            self._devices.reported,
            self._worker.log,
            self._handle_and_arm,
            self._address_removed,
            self._is_deadline_due,
        )
        listed = self._watch.list_addresses(config, partial(added_before, previous))
        warnings = self._handle(listed) if listed.devices else []
        config = self._router.config
        self._use_config(config, lambda: previous)
        self._lifetimes.start(handed_over=handed_over)
        loop.call_soon(self._performer.prepare_takeover)
        at = monotonic()
        for name in self._devices.reported:
            self._handle(InterfaceChanged(at, name, self._devices.count(name)))
        self._open_sockets()
        self._links.watch(self._interface_changed, self._address_removed)
        self._listening.start(loop, self._read_packets)
        loop.add_reader(self._timer.fileno(), self._timer_expired)
        self._reports.configure(config)
        self._reports.adopt(previous)
        self._track(config, starting=True, previous=previous)
        if previous is None:
            self._watch.log_removals(config.vrrp_instances, listed)
        self._perform_actions(warnings, self._worker.log)
        self._handle_and_arm(Started(monotonic(), masters))
        self._watch.check_primaries()  # only notes the present ones
        if handed_over:
            self._note_states()
        self._remove_unwanted_devices()
        self._probe_gateways()

    def _note_states(self) -> None:
        """Note the present states, after a handover without reports, or a reload that may have renamed instances."""
        self._listening.set_masters(
            machine.config.name for machine in self._router.machines if machine.state is State.MASTER
        )
        self._reports.note_states((machine.config.name, machine.state.name) for machine in self._router.machines)

    def freeze(self) -> None:
        """Change no state any more, because another worker takes over. Masters continue to advertise."""
        if self._postponed is None:
            self._postponed = []
            self._watch.is_frozen = True
            self._advertise_for_successor()
            if self._performer.firewall is not None:
                self._performer.firewall.freeze()
            if self._devices.vmacs is not None:
                self._devices.vmacs.freeze()

    def unfreeze(self) -> None:
        """End `freeze`: the other worker did not take over."""
        postponed, self._postponed = self._postponed or [], None
        self._watch.is_frozen = False
        if self._performer.firewall is not None:
            self._performer.firewall.unfreeze()
        if self._devices.vmacs is not None:
            self._devices.vmacs.unfreeze()
        self._open_sockets()
        for event in postponed:
            self._handle_event(event)
        self._timer_set_to = None
        self._arm()

    def _advertise_for_successor(self) -> None:
        """Send the advertisements that are due, and set the timer to the next one."""
        at = monotonic()
        for machine in self._router.machines:
            if actions := machine.advertise_for_successor(at):
                self._performer.perform(actions, self._worker.log)
        times = [machine.master.advert_at for machine in self._router.machines if machine.master.advert_at is not None]
        self._timer_set_to = min(times, default=None)
        self._timer.arm(self._timer_set_to)

    def reload(self, config: Config) -> None:
        """Apply the new configuration. An instance whose VMAC moves to another interface ends first on the old one."""
        interfaces = {virtual_router(instance): instance.interface for instance in self._config.vrrp_instances}
        stay = tuple(
            instance
            for instance in config.vrrp_instances
            if interfaces.get(virtual_router(instance), instance.interface) == instance.interface
        )
        if len(stay) < len(config.vrrp_instances):
            self._apply(replace(config, vrrp_instances=stay))
            self._links.read_all()  # otherwise the removed VIPs would look like foreign addresses
        self._apply(config)

    def _apply(self, config: Config) -> None:
        self._handle_expiry()
        before = instances_by_key(self._config)
        loaded = self._devices.make(config)
        listed = self._watch.list_addresses(loaded)
        config = self._router.own_addresses.marked(loaded, listed, self._router.machines)  # as the router will do
        self._use_config(config, self._router.snapshot)
        self._lifetimes.start()
        self._is_reloading = True
        if self._devices.vmacs is not None:
            self._links.read_all()  # the devices that were just created
        for name, facts in self._devices.reported.items():
            self._interface_changed(name, facts)
        self._open_sockets()
        self._reports.configure(config)
        self._track(config)
        new = (instance for key, instance in instances_by_key(config, before).items() if key not in before)
        self._watch.log_removals(new, listed)
        masters = (machine.instance.resources for machine in self._router.machines if machine.state is State.MASTER)
        absent = [*self._router.static.absent, *(resource for master in masters for resource in master.absent)]
        self._handle_and_arm(Reconfigured(monotonic(), loaded, listed))
        self._is_reloading = False
        if self._listening.surplus:
            self._open_sockets()
        self._note_states()
        self._remove_unwanted_devices()
        self._performer.compare_with_kernel(absent)
        self._reports.reloaded(self._router.snapshot)

    def _wanted_resources(self) -> list[tuple[str, Sequence[Resource]]]:
        """The addresses, routes and rules that must be in the kernel, by owner. Empty during a handover."""
        if self._postponed is not None:
            return []
        virtual = ((m.config.name, m.instance.resources.present_in_order) for m in self._router.machines)
        return [(STATIC, self._router.static.present_in_order), *virtual]

    def announce_stop(self) -> None:
        """Advertise priority 0."""
        if self._postponed is None and not self._worker.options.dont_release_vrrp:
            self._performer.send(self._handle(StopAnnounced(monotonic())))

    async def stop(self) -> None:
        """Send priority 0 and remove the addresses, unless dont_release_vrrp is set."""
        if self._postponed is not None:
            self.unfreeze()
        if self._trackers is not None:
            self._trackers.stop()
        if self._worker.options.dont_release_vrrp:
            self._lifetimes.make_permanent()
        else:
            self._handle_and_arm(StopRequested(monotonic()))
        if self._tables is not None:
            network_lock.limit_waits(None)
            self._tables.stop()
        self._timer.arm(None)
        self._lifetimes.stop()
        if self._gateway_probes is not None:
            self._gateway_probes.stop()
        await self._reports.stop()
        if self._worker.options.dont_release_vrrp:
            return
        self._performer.stop()
        if self._performer.firewall is not None:
            self._performer.firewall.stop()
        if self._devices.vmacs is not None:
            self._devices.vmacs.stop()

    def _use_config(self, config: Config, present: Callable[[], VrrpSnapshot | None]) -> None:
        """Prepare for the router's actions with this configuration. `present` says which addresses are there."""
        self._config = config
        self._devices.configure(config)
        self._performer.exclude_from_record(self._router.own_addresses.leftovers)
        self._performer.configure_firewall(config, self._devices.vmacs, present)
        self._performer.configure(config)

    def _track(self, config: Config, *, starting: bool = False, previous: VrrpSnapshot | None = None) -> None:
        """Start the trackers of the configuration. Their modules are imported only if there are any."""
        if self._trackers is None and needs_trackers(config):
            from pyvrrp.workers.vrrp.trackers import Trackers

            line = next(iter(self._worker.session_lines), None)
            self._trackers = Trackers(
                partial(self._worker.start_command, listen=True, mortal=True),
                self._worker.log,
                self._handle_and_arm,
                self._devices.counted.get,
                line,
                self._worker.happened,
            )
        if self._trackers is not None:
            trackers = () if previous is None else previous.trackers
            self._trackers.run(config, starting=starting, previous=trackers)

    def _probe_gateways(self) -> None:
        """Start, change or end the questions of `track_gateway`, as the router's configuration says."""
        if self._gateway_probes is None and self._router.gateways is not None:
            from pyvrrp.workers.vrrp.gateway_probes import GatewayProbes

            self._gateway_probes = GatewayProbes(self._worker, self._devices.counted, self._handle_and_arm)
        if self._gateway_probes is not None:
            self._gateway_probes.configure(self._router.config, self._router.gateways)

    def snapshot_pieces(self, *, full: bool) -> Iterator[str]:
        snapshot, instances = self.snapshots()
        return to_json_chunks(snapshot, instances=((to_json_text(instance),) for instance in instances))

    def snapshots(self) -> tuple[VrrpSnapshot, Iterator[InstanceSnapshot]]:
        """The snapshot without the instances, and those of the instances, which are taken one after another."""
        if self._listening.next_read_at is not None:
            self._read_packets()
        known, failed = self._known_directors(), self._reports.failed_scripts
        snapshot = replace(self._router.summary(), known_directors=known, failed_scripts=failed)
        snapshot = replace(snapshot, reload_repairs=self._performer.repairs.snapshot())
        if self._devices.vmacs is not None:
            snapshot = replace(snapshot, devices=self._devices.vmacs.snapshot())
        instances: Iterator[InstanceSnapshot] = map(self._performer.with_sending, self._router.instances())
        if self._trackers is not None:
            snapshot = replace(snapshot, trackers=self._trackers.snapshot(), kept_results=self._trackers.kept_results())
            instances = self._trackers.with_replicas(instances, snapshot.trackers)
        return snapshot, instances

    def _known_directors(self) -> tuple[str, ...]:
        return known_directors(self._router.machines)

    def _report(self, logs: list[Log]) -> None:
        if logs:
            self._reports.put(logs, self._worker.log)

    def send_garps(self, name: str, after_conflict: frozenset[str] = frozenset()) -> None:
        """Send one gratuitous ARP for each present address of the instance, or for those in `after_conflict`."""
        for machine in self._router.machines:
            if machine.config.name == name:
                if not after_conflict:
                    self._worker.log(Level.INFO, f"Sending garps on {name} on DBus request")
                self._performer.perform([_announcement(machine, after_conflict)], self._worker.log)

    def note_director_connected(self) -> None:
        """Schedule gratuitous ARPs for all VIPs, with a rate limit.

        The other director may have been MASTER without our knowledge. Routers then have its MAC address.
        """
        loop = asyncio.get_running_loop()
        now = loop.time()
        if self._announce_at > now:
            return  # already scheduled
        self._announce_at = max(now, self._announce_at + _ANNOUNCE_SECONDS)
        loop.call_at(self._announce_at, self._announce_all)

    def _announce_all(self) -> None:
        """Send one gratuitous ARP for each present address of each MASTER."""
        self._read_packets()  # another director may have taken over
        if self._postponed is not None:
            return  # another worker is taking over
        masters = [machine for machine in self._router.machines if machine.state is State.MASTER]
        announcements: list[Action] = [_announcement(machine) for machine in masters]
        self._performer.perform(announcements, self._worker.log)

    def note_copies(self, name: str) -> None:
        """This director has the connections of the master."""
        if any(machine.config.name == name and not machine.backup.has_copies for machine in self._router.machines):
            self._handle_and_arm(ConnectionsCopied(monotonic(), name))

    def note_dhcp_client(self, failed: str | None) -> None:
        """The DHCP client of this instance has failed. None: it works again."""
        self._handle_and_arm(DhcpClientChanged(monotonic(), failed))

    def note_pools(self, results: tuple[PoolResult, ...]) -> None:
        """The checkers worker has new results for `track_virtual_servers`."""
        self._handle_and_arm(PoolsChanged(monotonic(), results))
        self._worker.state_changed()

    @property
    def machine(self) -> Router:
        return self._router

    # Events.

    def _read_packets(self) -> None:
        self._notice_stall()
        self._listening.read()
        if self._tables is not None and self._tables.poll() and self._postponed is None:
            self._timer_set_to = None  # setting the timer to a later time costs less than being woken
        self._arm()

    def _notice_stall(self) -> None:
        """If this process did not run, read all packets first: another director may have taken over."""
        due = self._router.deadline() if self._postponed is None and self._is_deadline_due() else None
        if due is not None and (late := monotonic() - due) > STALLED:
            is_new = self._stalls.deadline_missed(due, late, self._router.machines)
            self._listening.drain()
            if is_new:
                self._worker.report_lateness(late)

    def _received(
        self,
        at: Micros,
        interface: str,
        source: Address,
        destination: Address,
        ttl: int,
        payload: bytes,
        protocol: int = IPPROTO_VRRP,
        identification: int = 0,
        lost: int = 0,
    ) -> None:
        waited = monotonic() - at
        if late := waited if waited > STALLED else 0:
            self._stalls.advertisement_waited(at, late)
        self._handle_event(
            DatagramReceived(at, interface, source, destination, ttl, payload, protocol, identification, lost, late)
        )

    def _before_renewal(self) -> None:
        self._notice_stall()
        self._handle_expiry()
        self._links.read()

    def _handle_expiry(self) -> None:
        """Let instances leave MASTER whose addresses have expired. This comes before any other event: an advertisement
        would make the new master yield to a director without addresses."""
        if self._postponed is None and (instances := self._lifetimes.expired()):
            self._perform(AddressesExpired(monotonic(), tuple(instances)))
            self._arm()

    def _update_wall_clock(self) -> None:
        """Pass changes of the wall clock to the router. auth_hmac needs them."""
        at = monotonic()
        offset = time.time_ns() // 1000 - at
        if abs(offset - self._wall_clock_offset) > MILLISECOND:
            self._wall_clock_offset = offset
            self._handle(WallClock(at, at + offset))
            self._worker.state_changed()  # after a step back, the next worker cannot take its number from the clock

    def _interface_changed(self, name: str, reported: InterfaceFacts | None) -> None:
        before = self._devices.counted.get(name)
        if reported is not None:
            self._watch.check_later()
        if not self._devices.update(name, reported):
            return
        facts = self._devices.counted.get(name)
        if self._devices.is_used(name):
            if before is not None and facts is not None and before.up is not facts.up:
                self._worker.log(Level.INFO, f"Netlink reports {name} {'up' if facts.up else 'down'}")
            if before is None or facts is None or (before.index, before.mtu) != (facts.index, facts.mtu):
                self._open_sockets()
            elif before.addresses != facts.addresses:
                self._update_devices()
        if facts is not None and self._trackers is not None:
            facts = self._trackers.count_link(name, facts)
        self._handle_and_arm(InterfaceChanged(monotonic(), name, facts))

    def _address_removed(self, dev: str, address: Address) -> None:
        if self._devices.vmacs is not None and self._devices.vmacs.source_removed(dev, address):
            self._update_devices()
        if not self._devices.is_configured(address):
            return  # other programs may remove thousands of other addresses
        self._notice_stall()  # the address must not be added again if another director has taken over
        is_made_again = self._is_reloading and self._devices.vmacs is not None and dev in self._devices.vmacs.made
        by = _RELOAD if is_made_again else self._performer.who_removed(dev, address)
        self._handle_and_arm(AddressRemoved(monotonic(), dev, address, by))
        # Thousands of VIPs can go with the own address. The advertisements that cancel priority 0 cannot wait for all.
        if self._postponed is None and not self._is_reloading and self._is_deadline_due():
            self._listening.drain()
            self._handle_and_arm(TimePassed(monotonic()))

    def _timer_expired(self) -> None:
        """Handle the timer. It expires at a deadline, shortly before a takeover, or early if a deadline has moved."""
        self._timer_set_to = None
        if self._postponed is not None:
            self._advertise_for_successor()
            return
        next_read_at = self._listening.next_read_at
        if next_read_at is not None and next_read_at <= monotonic():
            self._notice_stall()
            self._listening.read()
        due, now = self._router.not_before, monotonic()
        # `deadline` corrects all timers that advertisements moved, so it is called only if it may be due.
        if due is not None and now >= due:
            due = self._router.deadline()
        if due is not None and now >= due:
            # If all instances are MASTER, no advertisement can change the decision, and a flood must not delay ours.
            # After a stall, everything is read first.
            is_late = now - due > STALLED
            is_new = not is_late or self._stalls.deadline_missed(due, now - due, self._router.machines)
            if is_late or not self._listening.all_masters:
                self._links.read_before_deadline()
                self._listening.drain()
            self._handle_event(TimePassed(monotonic()))
            if is_new:
                self._worker.report_lateness(now - due)
        if self._tables is not None:
            self._tables.poll()
        self._arm()

    def _arm(self) -> None:
        """Set the timer to the next deadline.

        If the deadline has moved to a later time, the timer stays as it is. This happens at each advertisement that a
        BACKUP receives.
        """
        if self._postponed is not None:
            return
        due = earliest(self._router.not_before, self._listening.next_read_at)
        if self._tables is not None:
            due = earliest(due, self._tables.due)
        if self._timer_set_to is None or (due is not None and due < self._timer_set_to):
            self._timer_set_to = due
            self._timer.arm(due)

    # Actions.

    def _time_left(self) -> Micros:
        """The least time until the next deadline. It is negative if this process is late."""
        due = self._router.not_before if self._postponed is None else self._timer_set_to
        return MINUTE if due is None else due - monotonic()

    def _is_deadline_due(self) -> bool:
        """Whether a deadline has come during less urgent work."""
        due = self._router.not_before
        return due is not None and due <= monotonic()

    def _handle_and_arm(self, event: Event) -> None:
        self._handle_event(event)
        self._arm()

    def _handle_event(self, event: Event) -> None:
        """Pass an event to the router and perform its actions. Refusals of the kernel are events too."""
        if self._postponed is not None:
            self._postponed.append(event)
            return
        self._handle_expiry()
        self._perform(event)

    def _perform(self, event: Event) -> None:
        if self._needs_clock:
            self._update_wall_clock()
        before = self._router.config
        actions = self._handle(event)
        if self._router.config is not before and self._router.config != self._config:  # other `own_addresses`
            self._use_config(self._router.config, self._router.snapshot)
            self._lifetimes.start()
            self._perform_actions(actions, self._worker.log, is_reload=True)
            for name, facts in self._devices.reported.items():
                self._interface_changed(name, facts)
        elif isinstance(event, Reconfigured):
            actions = with_operator_as_cause(actions) if self._is_reloading else actions
            self._perform_actions(actions, self._worker.log, is_reload=True)
        elif actions:
            # Anyone can send packets, so their log lines have a rate limit.
            self._perform_actions(actions, self._throttle if isinstance(event, DatagramReceived) else self._worker.log)
        if self._router.config is not before:
            self._probe_gateways()

    def _perform_actions(self, actions: list[Action], write_log: WriteLog, *, is_reload: bool = False) -> None:
        for refusal in self._performer.perform(actions, write_log, is_reload=is_reload):
            self._performer.perform(self._handle(refusal), self._worker.log)

    def _open_sockets(self) -> None:
        if self._postponed is not None:
            return  # the other worker opens its own, and may be making devices again
        self._update_devices()
        self._needs_clock = any(instance.auth_hmac is not None for instance in self._config.vrrp_instances)
        self._listening.open(self._config, self._devices.counted, keep=self._is_reloading)
        if self._tables is not None:
            self._tables.configure(self._config.vrrp_instances)
        failures = tuple(self._listening.failures.items())
        if failures != self._listening_problems:
            self._listening_problems = failures
            self._handle_and_arm(ListeningChanged(monotonic(), failures))
        if failures and not self._retry_scheduled:
            self._retry_scheduled = True
            asyncio.get_running_loop().call_later(_RETRY_SECONDS, self._open_again)

    def _remove_unwanted_devices(self) -> None:
        if self._devices.vmacs is not None:
            self._devices.vmacs.remove_unwanted()
            self._update_devices()  # a renamed VMAC had to wait for the MAC address of the old one

    def _update_devices(self) -> None:
        """Add source addresses to virtual MAC devices, and update their firewall rules."""
        if self._postponed is not None:
            return  # the other worker does this
        self._devices.add_source_addresses(self._router.machines)
        if self._performer.firewall is not None:
            self._performer.firewall.refresh(self._devices.vmacs)

    def _open_again(self) -> None:
        self._retry_scheduled = False
        self._open_sockets()

"""The work of the checkers process: passes events to the balancer, and performs its actions."""

from __future__ import annotations

import asyncio
import os
from collections import deque
from collections.abc import Iterator, Mapping
from functools import partial
from typing import TYPE_CHECKING, Final, TypeAlias, assert_never

from pyvrrp.checkers.outcome import CannotCheck, CheckFailed, NotReached, Outcome, Passed, Refused, WrongAnswer
from pyvrrp.checkers.runner import Runner
from pyvrrp.core.failed_scripts import FailedScript
from pyvrrp.core.lvs.balancer import Balancer
from pyvrrp.core.lvs.ipvs_settings import SyncRole
from pyvrrp.core.lvs.ipvs_table import Dump, Operation, Table
from pyvrrp.core.lvs.kept_results import bound_device
from pyvrrp.core.lvs.messages import (
    Action,
    AddressesChanged,
    AnnounceAddresses,
    AnnouncementsApplied,
    ApplyTable,
    CancelCheck,
    CheckFinished,
    CheckNotStarted,
    Event,
    ForwardingChanged,
    IpvsAvailable,
    IpvsFailed,
    IpvsRefused,
    LeftInIpvs,
    MarkPackets,
    PortState,
    ProbeOnce,
    ReadTable,
    Reconfigured,
    Refusal,
    ReportChecker,
    ReportFirstFailure,
    ReportIpvs,
    ReportPools,
    ReportRealServer,
    ReportVirtualServer,
    ReportWithheld,
    StartCheck,
    Started,
    StartProbes,
    StopProbes,
    StopRequested,
    TableRead,
    TimePassed,
    TrackedValueChanged,
    WithdrawalRequested,
)
from pyvrrp.core.lvs.nftables_marks import MarkAllocator, mark_table
from pyvrrp.core.lvs.snapshot import LvsSnapshot
from pyvrrp.core.lvs.virtual_server import could_balance_twice
from pyvrrp.core.notes import Level, Log
from pyvrrp.errors import KernelError, KernelFault
from pyvrrp.kernel.lvs.ipvs import LinuxIpvs
from pyvrrp.kernel.netns import namespace_path, visit
from pyvrrp.kernel.process.system import raise_open_files
from pyvrrp.kernel.process.throttle import CpuTimer
from pyvrrp.kernel.saved_settings import ANNOUNCED, saved_files
from pyvrrp.kernel.sysctl import LinuxSysctls
from pyvrrp.kernel.timer import monotonic
from pyvrrp.model.checkers import BfdCheck, FileCheck
from pyvrrp.model.config import Config
from pyvrrp.model.lvs import Protocol, ServiceKey, VirtualServer
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.observe.control import POOL_HEALTH
from pyvrrp.runtime.role import Role
from pyvrrp.time_units import MILLISECOND, SECOND, Micros, seconds
from pyvrrp.workers.checkers.ipvs_record import IpvsRecord
from pyvrrp.workers.checkers.notes import describe_stderr, notes_of
from pyvrrp.workers.checkers.pool_notes import PoolNotes
from pyvrrp.workers.checkers.server_probes import ServerProbes
from pyvrrp.workers.checkers.status import ReadCounters, pieces, pool_health
from pyvrrp.workers.checkers.unanswered_clients import Judge, UnansweredClients

if TYPE_CHECKING:
    from pyvrrp.trackers.files import TrackedFiles
    from pyvrrp.workers.bfd.session_reports import ReportReceiver
    from pyvrrp.workers.checkers.announcer import Announcer
    from pyvrrp.workers.checkers.forwarding_watch import ForwardingWatch
    from pyvrrp.workers.checkers.local_addresses import LocalAddresses
    from pyvrrp.workers.checkers.notifications import LvsNotifications
    from pyvrrp.workers.checkers.packet_marks import PacketMarks
    from pyvrrp.workers.checkers.port_probes import PortProbes
    from pyvrrp.workers.checkers.silent_pools import SilentPools
    from pyvrrp.workers.sync_device import SyncDeviceWatch
    from pyvrrp.workers.worker import Worker

MAX_CHECK_DESCRIPTORS: Final = 65536
"""Maximum number of file descriptors for all checks together, if the system allows so many."""
RESERVED: Final = 64
"""File descriptors for everything else."""
EARLY: Final[Micros] = 20 * MILLISECOND
"""How early a check may begin at most. Thousands of checks a second cost less if several begin together."""
LATE: Final[Micros] = 20 * MILLISECOND
"""A longer delay of the timer is reported."""
SHARE: Final = 50
"""A check begins early by at most this fraction of the shortest check interval."""

_PORT_STATES: Final[Mapping[type[CheckFailed], PortState]] = {Refused: PortState.REFUSES, NotReached: PortState.SILENT}

ReportAction: TypeAlias = ReportRealServer | ReportVirtualServer | ReportChecker | ReportFirstFailure | ReportIpvs


def _depends_on_addresses(virtual: VirtualServer) -> bool:
    checkers = (checker for server in virtual.real_servers.kinds() for checker in server.checkers)
    return virtual.ha_suspend or could_balance_twice(virtual) or any(map(bound_device, checkers))


class CheckersRole(Role[LvsSnapshot]):
    """Implements `role.Role[LvsSnapshot]`. Tests can inject `ipvs`."""

    snapshot_class = LvsSnapshot

    def __init__(self, worker: Worker, ipvs: LinuxIpvs | None = None, seed: int | None = None) -> None:
        self._worker = worker
        self._ipvs = ipvs or LinuxIpvs()
        self._ipvs_is_given = ipvs is not None
        self._ipvs_is_watched = False
        """The kernel reports when IPVS becomes available or unavailable."""
        self._record: IpvsRecord | None = None
        self._balancer = Balancer(int.from_bytes(os.urandom(8)) if seed is None else seed)
        self._pool_notes = PoolNotes(self._balancer, worker.happened)
        self._files: TrackedFiles | None = None
        self._sessions: ReportReceiver | None = None
        self._runner = Runner(
            self._checks_finished,
            max(1, raise_open_files(MAX_CHECK_DESCRIPTORS) - RESERVED),
            partial(worker.start_command, listen=True, mortal=True),
        )
        self._probes = ServerProbes(worker.log)
        self._unanswered = UnansweredClients(self._uses_nat, self._probes.read)
        self._port_probes: PortProbes | None = None
        """Only with `redispatch`, or after a check has failed to connect."""
        self._probe_actions: deque[StartProbes | StopProbes | ProbeOnce] = deque()
        self._silent_pools: SilentPools | None = None
        """Only with `fail_open`."""
        self._timer: asyncio.TimerHandle | None = None
        self._timer_due: Micros | None = None
        """When the timer expires."""
        self._reports: list[Log | ReportAction] = []
        """Log lines and reports that are still to be written."""
        self._addresses: LocalAddresses | None = None
        self._notifications: LvsNotifications | None = None
        """None if the configuration has no scripts, FIFOs or mail."""
        self._packet_marks: PacketMarks | None = None
        """Only with nftables_ipvs."""
        self._announcer: Announcer | None = None
        """Only with `announce`."""
        self._sync_device: SyncDeviceWatch | None = None
        self._forwarding: ForwardingWatch | None = None
        """Only with `track_virtual_servers`."""
        self._ipvs_namespace: str | None = None
        """Path of the network namespace in which IPVS works; None for the one of the daemon."""
        self._explained: set[ServiceKey] = set()
        """Virtual servers for which `_explain_staying_clients` has logged its hint."""
        self._is_handing_over = False
        """The next snapshot is for the worker that takes over, and no client gets it."""
        self._early: Micros = 0
        """How early a check may begin. So several begin together, and none late."""

    def start(self, config: Config, previous: LvsSnapshot | None, *, handed_over: bool = False) -> None:
        """Fill the IPVS table and begin to check. Without IPVS too, because it can become available later."""
        if (ipvs := config.global_defs.ipvs) and not self._ipvs_is_given:
            self._ipvs_namespace = namespace_path(ipvs.net_namespace_ipvs)
            self._ipvs = LinuxIpvs(self._ipvs_namespace)
        self._prepare(config)
        if self._notifications is not None and previous is not None:
            self._notifications.keep_failed(previous.failed_scripts)
        if saved_files(suffix=ANNOUNCED):
            self._get_announcer()  # it undoes what a killed daemon has left
        self._watch_ipvs()
        if not self._ipvs_is_given:
            self._record = IpvsRecord(self._worker.log, self._ipvs_namespace)
        left = LeftInIpvs() if self._record is None else self._record.adopt()
        self._handle = self._worker.event_handler(self._balancer)
        numbers, marking = self._read_tracked_files(config), self._can_mark(config)
        self._process(Started(monotonic(), config, previous, numbers, marking, left))
        self._pool_notes.configure(config, previous)
        self._keep_record()
        self._watch_addresses(config)
        self._watch_sync_device(config)
        self._follow_sessions(config)
        if self._notifications is not None and previous is None:
            self._notifications.begin(self._balancer.alive())

    def reload(self, config: Config) -> None:
        self._prepare(config)
        before = self._balancer.summary()
        self._unanswered = UnansweredClients(self._uses_nat, self._probes.read)
        self._process(Reconfigured(monotonic(), config, self._read_tracked_files(config), self._can_mark(config)))
        self._pool_notes.configure(config)
        self._keep_record()
        self._watch_addresses(config)
        self._watch_sync_device(config)
        self._follow_sessions(config)
        # Changes of real servers were reported one by one already.
        if self._balancer.summary() != before:
            self._worker.state_changed()

    def _keep_record(self) -> None:
        """Record what is in IPVS now, for the next worker."""
        balancer = self._balancer
        if self._record is not None:
            self._record.keep(
                balancer.ipvs_services(), timeouts=balancer.former_timeouts is not None, sync=balancer.synchronises
            )

    def _prepare(self, config: Config) -> None:
        self._configure_notifications(config)
        self._watch_forwarding(config)
        self._watch_answers(config)
        checkers = (
            checker
            for virtual in config.virtual_servers
            for server in virtual.real_servers.kinds()
            for checker in server.checkers
        )
        timings = {id(checker.timing): checker.timing for checker in checkers}  # most have the same one
        pauses = (min(timing.delay_loop, timing.delay_before_retry or timing.delay_loop) for timing in timings.values())
        self._early = min(EARLY, min(pauses, default=0) // SHARE)

    def _read_tracked_files(self, config: Config) -> Mapping[str, int]:
        """The numbers in the files of FILE_CHECKs. Changes are events from now on."""
        names = {
            check.track_file
            for virtual in config.virtual_servers
            for server in virtual.real_servers.kinds()
            for check in server.tracked_checks
            if isinstance(check, FileCheck)
        }
        if not names and self._files is None:
            return {}
        if self._files is None:
            from pyvrrp.trackers.files import TrackedFiles

            self._files = TrackedFiles(
                self._worker.log, lambda path, number: self._process(TrackedValueChanged(monotonic(), path, number))
            )
        self._files.watch(file.file for file in config.track_files if file.name in names)
        return dict(self._files.values)

    def _follow_sessions(self, config: Config) -> None:
        """Receive the states of the BFD sessions that BFD_CHECKs depend on."""
        if self._sessions is None:
            servers = (server for virtual in config.virtual_servers for server in virtual.real_servers.kinds())
            if not any(isinstance(check, BfdCheck) for server in servers for check in server.tracked_checks):
                return
            from pyvrrp.workers.bfd.session_reports import ReportReceiver

            (line,) = self._worker.session_lines
            self._sessions = ReportReceiver(line, self._session_changed)
            self._sessions.begin(asyncio.get_running_loop())
            return
        self._sessions.keep({instance.name for instance in config.bfd_instances})
        for name, (up, detail) in self._sessions.known.items():
            self._session_changed(name, up, detail)

    def _session_changed(self, name: str, up: bool | None, detail: str) -> None:
        if up is not None:
            self._process(TrackedValueChanged(monotonic(), name, int(up)))

    def _can_mark(self, config: Config) -> bool:
        firewall = config.global_defs.firewall
        if firewall is None or firewall.nftables_ipvs is None:
            return False
        marked = mark_table(MarkAllocator({}).apply(config.virtual_servers, firewall), firewall)
        return not marked.entries or self._load_packet_marks().is_supported(marked)

    def _load_packet_marks(self) -> PacketMarks:
        if self._packet_marks is None:
            from pyvrrp.workers.checkers.packet_marks import PacketMarks

            self._packet_marks = PacketMarks(self._worker.log, self._ipvs_namespace)
        return self._packet_marks

    @property
    def machine(self) -> Balancer:
        return self._balancer

    def freeze(self) -> None:
        """Let another worker take over. The supervisor ends this one before the other one starts."""
        self._is_handing_over = True
        self._pool_notes.flush()
        if self._announcer is not None:
            self._announcer.hand_over()

    async def stop(self) -> None:
        """Withdraw announced addresses, remove our services from IPVS, unless an option forbids it, and end all
        checks."""
        if self._announcer is not None:
            await self._withdraw()
        if self._sync_device is not None:
            self._sync_device.follow({})
        alive = list(self._balancer.alive())
        self._pool_notes.stop()
        self._process(StopRequested(monotonic(), release=not self._worker.options.dont_release_ipvs))
        if self._record is not None and not self._worker.options.dont_release_ipvs:
            self._record.keep((), timeouts=False, sync=False)
        if self._notifications is not None and not self._worker.options.dont_release_ipvs:
            self._notifications.stop(alive)
        if self._port_probes is not None:
            self._port_probes.close()
        if self._addresses is not None:
            self._addresses.close()
        await self._runner.close()
        if self._files is not None:
            self._files.close()
        if self._packet_marks is not None:
            self._packet_marks.stop()
        if self._announcer is not None and not self._worker.options.dont_release_ipvs:
            self._announcer.close()
        if self._notifications is not None:
            await self._notifications.settle()

    async def _withdraw(self) -> None:
        """Withdraw the announced addresses, and continue until routers have sent their clients to other directors."""
        self._process(WithdrawalRequested(monotonic()))
        if not self._worker.options.dont_release_ipvs:
            await self._worker.delay_stop(max(0, self._balancer.serves_until - monotonic()))

    def _watch_ipvs(self) -> None:
        try:
            descriptor = self._ipvs.watch(self._ipvs_changed)
        except KernelError as error:
            text = "IPVS: cannot watch whether the kernel module is loaded, so a change is noticed late"
            self._worker.log(Level.WARNING, f"{text}: {error}")
            return
        asyncio.get_running_loop().add_reader(descriptor, self._ipvs.read)
        self._ipvs_is_watched = True

    def _ipvs_changed(self, gone: KernelError | None) -> None:
        self._process(
            IpvsAvailable(monotonic()) if gone is None else IpvsFailed(monotonic(), _problem(gone), absent=True)
        )

    def _watch_addresses(self, config: Config) -> None:
        """Watch the addresses of this machine, if a virtual server depends on them."""
        if self._addresses is None and any(map(_depends_on_addresses, config.virtual_servers)):
            from pyvrrp.workers.checkers.local_addresses import LocalAddresses

            self._addresses = LocalAddresses(self._addresses_changed)
            self._addresses.begin()

    def _addresses_changed(self, devices: Mapping[str, tuple[Address, ...]]) -> None:
        every = sorted({address for addresses in devices.values() for address in addresses}, key=str)
        self._process(AddressesChanged(monotonic(), tuple(every), devices))

    def _watch_sync_device(self, config: Config) -> None:
        """The VRRP worker does this if lvs_sync_daemon names an instance."""
        ipvs = config.global_defs.ipvs
        daemon = None if ipvs is None else ipvs.lvs_sync_daemon
        wanted = dict.fromkeys(SyncRole, daemon) if daemon is not None and daemon.instance is None else {}
        if self._sync_device is None and wanted:
            from pyvrrp.workers.sync_device import SyncDeviceWatch

            self._sync_device = SyncDeviceWatch(self._ipvs, self._ipvs_namespace, self._worker.log)
        if self._sync_device is not None:
            self._sync_device.follow(wanted)

    def _watch_forwarding(self, config: Config) -> None:
        if self._forwarding is None and config.tracked_pools and not self._ipvs_is_given:
            from pyvrrp.workers.checkers.forwarding_watch import ForwardingWatch

            try:
                self._forwarding = ForwardingWatch(
                    self._balancer, self._ipvs_namespace, lambda off: self._process(ForwardingChanged(monotonic(), off))
                )
            except KernelError as error:
                self._worker.log(Level.WARNING, f"track_virtual_servers cannot watch IP forwarding: {error}")

    def _watch_answers(self, config: Config) -> None:
        """Prepare what confirms the alarms about pools. IPVS for a test has no real network."""
        if self._ipvs_is_given:
            return
        self._probes.configure(config, self._ipvs_namespace)
        if self._silent_pools is None and any(virtual.fail_open for virtual in config.virtual_servers):
            from pyvrrp.workers.checkers.silent_pools import SilentPools

            self._silent_pools = SilentPools(
                self._balancer.virtual_servers, self._probes.read, self._worker.log, self._ipvs_namespace
            )
        if self._silent_pools is not None:
            self._silent_pools.review_soon()

    def _configure_notifications(self, config: Config) -> None:
        """Apply the scripts, FIFOs and mail settings. Without any, their modules are not loaded."""
        if self._notifications is None and has_notifications(config):
            from pyvrrp.workers.checkers.notifications import LvsNotifications

            self._notifications = LvsNotifications(self._worker)
        if self._notifications is not None:
            self._notifications.configure(config)

    def snapshot_pieces(self, *, full: bool) -> Iterator[str]:
        forwarding = self._disabled_forwarding() if full else ()
        read, judge = self._counters(able=full), self._judge()
        is_handover, self._is_handing_over = self._is_handing_over, False
        return pieces(self._balancer, read, "", (), forwarding, self._failed_scripts, judge, is_handover=is_handover)

    def part_pieces(self, part: str) -> Iterator[str]:
        """The snapshot with some virtual servers only."""
        forwarding = self._disabled_forwarding()
        if part == POOL_HEALTH:
            return pool_health(self._balancer, self._unforwarded_pools() if forwarding else ())
        read, judge = self._counters(able=True), self._judge()
        return pieces(self._balancer, read, part, self._unanswered.missing, forwarding, self._failed_scripts, judge)

    def _judge(self) -> Judge:
        """The function that adds the alarms to the counters of one status."""
        judge, silent_pools = self._unanswered.for_status(), self._silent_pools
        if silent_pools is None:
            return judge
        return lambda dump, at: (silent_pools.mark(judged, at) for judged in judge(dump, at))

    @property
    def _failed_scripts(self) -> tuple[FailedScript, ...]:
        return () if self._notifications is None else self._notifications.failed_scripts

    def _disabled_forwarding(self) -> tuple[str, ...]:
        """The sysctls that keep NAT from working. IPVS for a test has no real network."""
        if self._ipvs_is_given or not self._balancer.ready:
            return ()
        from pyvrrp.workers.checkers.ip_forwarding import disabled_forwarding, nat_servers

        try:
            with visit(self._ipvs_namespace):
                return disabled_forwarding(nat_servers(self._balancer))
        except KernelError:  # the namespace is gone, which `ipvs_problem` reports
            return ()

    def _unforwarded_pools(self) -> dict[ServiceKey, str]:
        from pyvrrp.workers.checkers.ip_forwarding import unforwarded_pools

        try:
            with visit(self._ipvs_namespace):
                return unforwarded_pools(self._balancer)
        except KernelError:  # as above
            return {}

    def _counters(self, *, able: bool) -> ReadCounters:
        """The function that reads the counters of the kernel, as long as that is possible."""

        def read(wanted: Table) -> Dump | None:
            nonlocal able
            if not able or not self._balancer.ready:
                return None
            try:
                return self._ipvs.dump(wanted)
            except KernelError as error:
                able = False
                self._worker.log(Level.WARNING, f"IPVS: cannot read the counters: {error}")
                return None

        return read

    def _uses_nat(self, key: ServiceKey) -> bool:
        """Whether answers to clients of this service pass through IPVS."""
        try:
            return all(
                destination.forwarding is Forwarding.NAT for destination in self._balancer.entry(key)[1].values()
            )
        except KeyError:  # it was removed meanwhile
            return False

    def _process(self, first: Event) -> None:
        """Pass an event to the balancer, perform its actions, and set the timer."""
        self._handle_event(first)
        self._set_timer()

    def _handle_event(self, first: Event) -> None:
        """Pass an event to the balancer and perform its actions, and so on with the events that these cause."""
        events = deque([first])
        while events:
            for action in self._handle(events.popleft()):
                if (outcome := self._perform(action)) is not None:
                    events.append(outcome)
        # The IPVS table is changed first. Probes, log, scripts and mail come after it.
        while self._probe_actions:
            self._get_port_probes().perform(self._probe_actions.popleft())
        reports, self._reports = self._reports, []
        for report in reports:
            self._report(report)
        if reports and isinstance(first, CheckFinished) and (line := describe_stderr(first.stderr, reports)):
            self._worker.log(Level.INFO, line)
        for note in notes_of(reports):
            self._worker.happened(note)
        if reports:
            self._pool_notes.follow(reports)
        if reports and self._silent_pools is not None:
            self._silent_pools.review_soon()

    def _report(self, report: Log | ReportAction) -> None:
        if isinstance(report, Log):
            self._worker.log(report.level, report.text)
            return
        if isinstance(report, ReportRealServer) and not report.alive and report.service not in self._explained:
            self._explain_staying_clients(report.service)
        if self._notifications is None:
            return
        match report:
            case ReportIpvs():
                pass
            case ReportRealServer():
                self._notifications.real_server(report)
            case ReportVirtualServer():
                self._notifications.virtual_server(report)
            case ReportChecker():
                self._notifications.checker(report)
            case ReportFirstFailure():
                self._notifications.first_failure(report)
            case _:
                assert_never(report)

    def _explain_staying_clients(self, key: ServiceKey) -> None:
        """Log which clients of a virtual server stay with a failed server, and the kernel setting that changes this.

        The daemon does not change it, as keepalived: it concerns other users of IPVS too.
        """
        self._explained.add(key)
        virtual = self._balancer.config_of(key)
        if virtual is None or not (virtual.persistence_timeout or key.protocol is Protocol.UDP):
            return
        from pyvrrp.core.lvs.failed_servers import GONE, staying_clients

        for text, setting in staying_clients(virtual):
            if setting is None:
                fix = "without inhibit_on_failure they change"
            else:
                with visit(self._ipvs_namespace):
                    if LinuxSysctls().read(setting) != "0":
                        continue
                fix = f"to let them change: sysctl -w {setting.replace('/', '.')}=1"
                if setting == GONE:
                    fix += " (this can break TCP connections: run pyvrrp doctor first)"
            self._worker.log(Level.WARNING, f"VS {key}: {text}; {fix}")

    def _perform(self, action: Action) -> Event | None:
        match action:
            case StartCheck(number, checker):
                self._runner.begin(number, checker)
            case CancelCheck(number):
                self._runner.cancel(number)
            case StartProbes() | StopProbes() | ProbeOnce():
                self._probe_actions.append(action)
            case ReportWithheld():
                self._worker.state_changed()
            case ReadTable(keys):
                return self._read(keys)
            case ApplyTable(operations):
                return self._apply(operations)
            case MarkPackets(table):
                if self._packet_marks is not None:
                    self._packet_marks.apply(table)
            case AnnounceAddresses():
                return self._announce(action)
            case ReportPools(results):
                self._worker.report_pools(results)
                if self._forwarding is not None:  # the servers, or the routes to them, may be new
                    self._forwarding.check_soon()
            case Log():
                self._reports.append(action)
                if action.note is not None:
                    self._worker.state_changed()
            case ReportRealServer() | ReportVirtualServer() | ReportChecker() | ReportFirstFailure() | ReportIpvs():
                self._reports.append(action)
                self._worker.state_changed()
            case _:
                assert_never(action)
        return None

    def _get_port_probes(self) -> PortProbes:
        if self._port_probes is None:
            from pyvrrp.workers.checkers.port_probes import PortProbes

            self._port_probes = PortProbes(self._process, self._worker.log)
        return self._port_probes

    def _announce(self, action: AnnounceAddresses) -> AnnouncementsApplied | None:
        self._worker.state_changed()
        return self._get_announcer().apply(action)

    def _get_announcer(self) -> Announcer:
        if self._announcer is None:
            from pyvrrp.workers.checkers.announcer import Announcer

            self._announcer = Announcer(self._worker, self._ipvs_namespace, self._process)
        return self._announcer

    def _read(self, keys: tuple[ServiceKey, ...] | None) -> Event:
        try:
            if keys is not None:
                began, timer = monotonic(), CpuTimer()
                table, changed = self._ipvs.changes(keys)
                for key, (received, sent) in self._ipvs.packets.items():
                    self._unanswered.observe(key, received, sent, began)
                return TableRead(monotonic(), table, keys=changed, took=round(timer.seconds() * SECOND))
            self._ipvs.ready()
            return TableRead(monotonic(), self._ipvs.table(), self._ipvs.settings())
        except KernelError as error:
            return IpvsFailed(
                monotonic(), _problem(error), self._ipvs_is_watched and error.fault is KernelFault.UNSUPPORTED
            )

    def _apply(self, operations: tuple[Operation, ...]) -> Event | None:
        if self._record is not None:
            self._record.add(operations, self._balancer.former_timeouts)
        try:
            refused = self._ipvs.apply(operations)
        except KernelError as error:
            return IpvsFailed(monotonic(), _problem(error))
        if not refused:
            return None
        return IpvsRefused(monotonic(), tuple(Refusal(operation, str(error)) for operation, error in refused))

    def _checks_finished(self, outcomes: list[tuple[int, Outcome]]) -> None:
        at = monotonic()
        for number, outcome in outcomes:
            match outcome:
                case Passed(status):
                    self._handle_event(CheckFinished(at, number, None, status))
                case CheckFailed():
                    is_answer, port = isinstance(outcome, WrongAnswer), _PORT_STATES.get(type(outcome))
                    self._handle_event(
                        CheckFinished(
                            at, number, str(outcome), stderr=outcome.stderr, wrong_answer=is_answer, port=port
                        )
                    )
                case CannotCheck():
                    self._handle_event(CheckNotStarted(at, number, str(outcome)))
                case _:
                    assert_never(outcome)
        self._set_timer()

    def _set_timer(self) -> None:
        deadline = self._balancer.deadline()
        if deadline == self._timer_due:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer, self._timer_due = None, deadline
        if deadline is not None:
            # The event loop uses the same clock.
            self._timer = asyncio.get_running_loop().call_at(seconds(deadline - self._early), self._wake)

    def _wake(self) -> None:
        by = 0 if self._timer_due is None else monotonic() - self._timer_due
        self._timer = self._timer_due = None
        self._runner.freeze()
        self._process(TimePassed(monotonic(), 2 * self._early))
        self._runner.unfreeze()
        self._worker.report_lateness(max(0, by))


def has_notifications(config: Config) -> bool:
    """Whether changes of servers run scripts, are written to FIFOs or sent by mail."""
    definitions = config.global_defs
    return (
        definitions.fifos is not None
        or definitions.mail is not None
        or any(
            service.quorum_up
            or service.quorum_down
            or any(s.notify_up or s.notify_down for s in service.real_servers.kinds())
            for service in config.virtual_servers
        )
    )


def _problem(error: KernelError) -> str:
    """What follows "Can't" in the log."""
    return f"{error.operation}: {error.reason}"

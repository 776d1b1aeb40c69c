"""The optional parts of the daemon beside its workers: mail, dump files, metrics, SNMP, D-Bus, timed reloads.

A part is imported when the configuration, a signal or a worker first needs it.
"""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Coroutine
from functools import partial
from importlib.util import find_spec
from typing import TYPE_CHECKING, Any, Final, cast

from pyvrrp.core.notes import Level
from pyvrrp.kernel.config_files import expand_pattern
from pyvrrp.kernel.process.child import in_child
from pyvrrp.kernel.process.throttle import CpuTimer, Throttle
from pyvrrp.observe.codec import to_json
from pyvrrp.observe.control import done_line
from pyvrrp.runtime.log import Log
from pyvrrp.runtime.options import Options
from pyvrrp.supervision.events.history import History
from pyvrrp.supervision.part import Part
from pyvrrp.supervision.processes.workers import Workers
from pyvrrp.supervision.reload.files import save_copies
from pyvrrp.supervision.reload.running_config import RunningConfig
from pyvrrp.supervision.systemd import ServiceManager, status_line

if TYPE_CHECKING:
    from pyvrrp.exporters.snmp.mibs.mib import Change
    from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess
    from pyvrrp.extensions.local_services.port_questions import Questions
    from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains
    from pyvrrp.extensions.run_unit import UnitsProcess
    from pyvrrp.notify.mail_queue import MailQueue
    from pyvrrp.observe.known_directors import KnownDirector
    from pyvrrp.observe.others import OtherUnit
    from pyvrrp.runtime.dump_files import DumpFiles
    from pyvrrp.runtime.signals import Request
    from pyvrrp.supervision.reload.timer import ReloadTimer


_FOLLOWERS: Final = ("cloud", "keep_connections", "run_unit")
"""The keywords of instances and sync groups for which a process follows their states."""
_ENDING: Final = ("enable_dbus", "vrrp_instance")
"""The parts that must be closed. Those with a helper end with it (`Workers`)."""
_RECONCILE_THROTTLE: Final = Throttle(factor=100, minimum=5.0, maximum=60.0)
"""The pause between reconciliations of these helpers with the present state. The source address of an instance,
for example, changes without a change of state."""
_SAVE_TIMEOUT_SECONDS: Final = 30.0
"""Timeout for saving copies of the configuration and the status."""
_MAIL_DRAIN_SECONDS: Final = 3.0
"""Maximum time for sending mails about the stop, in seconds."""
_DBUS_MISSING: Final = "the Python package dbus-fast is missing; install it for the Python of pyvrrpd, and reload"


class Services:
    """Starts and stops the optional parts according to the running configuration."""

    def __init__(
        self,
        options: Options,
        directory: str,
        control_socket: str,
        log: Log,
        *,
        running: RunningConfig,
        workers: Workers,
        history: History,
        service_manager: ServiceManager,
        read_status: Callable[..., Awaitable[bytes]],
        namespace: str | None,
        is_replaced: Callable[[], bool],
    ) -> None:
        """`directory`: where the daemon keeps its events. `is_replaced`: whether `pyvrrp restart` is in progress."""
        self._options = options
        self._directory = directory
        self._control_socket = control_socket
        self._log = log
        self._running = running
        self._workers = workers
        self._history = history
        self._service_manager = service_manager
        self._read_status = read_status
        self._namespace = namespace
        self._is_replaced = is_replaced
        self._tasks: set[asyncio.Task[Any]] = set()
        self._mail_queue: MailQueue | None = None
        self._dump_files: DumpFiles | None = None
        self._parts: dict[str, Part] = {}
        """By keyword."""
        self._has_parts = asyncio.Event()
        self._reconcile_task: asyncio.Task[None] | None = None
        self._reload_timer: ReloadTimer | None = None
        self._keeps_state = False
        """Whether keep_state_on_restart was on when the service was last examined."""

    def configure(self, *, complete: bool = True) -> None:
        """Apply the running configuration after the start, a reload or a change.

        complete: False if the last reload was refused or had problems.
        """
        self._service_manager.show_status(asyncio.get_running_loop(), self._status_line)
        self._configure_parts()
        self._workers.stop_unused_helpers()
        self._examine_service()
        if complete:
            self._follow_reload_options()

    def status_changed(self) -> None:
        """Inform the optional parts that a worker has sent a new status."""
        self._service_manager.show_status(asyncio.get_running_loop(), self._status_line)
        for part in self._parts.values():
            part.status_changed()

    def _status_line(self) -> str:
        return status_line(self._workers.vrrp_snapshot(), self._workers.snapshot("checkers"))

    @property
    def reports(self) -> dict[str, Any]:
        """What the parts do, by their fields of `Status`."""
        found = {field: value for part in self._parts.values() for field, value in part.reports.items()}
        if self._running.config.shares_drains:  # during the start, its part does not exist yet
            found.setdefault("drain_orders", ())
        return {**found, "failover_tests": self._history.failover_tests}

    def received_events_line(self) -> bytes:
        """The events that other directors have sent, as an answer for the control socket."""
        directors = [to_json(director) for director in self._received_events()]
        return done_line({"directors": directors})

    def _received_events(self) -> tuple[KnownDirector, ...]:
        return () if self.link is None else self.link.received_events()

    @property
    def link(self) -> ConnectionsProcess | None:
        """The connection to the other directors; None if no instance has had `keep_connections`."""
        return cast("ConnectionsProcess | None", self._parts.get("keep_connections"))

    def _read_units(self) -> list[OtherUnit]:
        units = cast("UnitsProcess | None", self._parts.get("run_unit"))
        return [] if units is None else units.describe()

    def _is_testing(self) -> bool:
        return self._running.test is not None

    async def shared_drains(self) -> SharedDrains | None:
        """None unless `share_drains` is in effect. A command that arrives during the start waits for it."""
        if self._running.config.shares_drains:
            await self._has_parts.wait()
        shared = cast("SharedDrains | None", self._parts.get("share_drains"))
        return shared if shared is not None and shared.is_on else None

    @property
    def questions(self) -> Questions | None:
        """Asks the connected directors for a failover test; None if there are none."""
        return None if self.link is None else self.link.questions

    def mail(self, subject: str, body: str) -> None:
        """Send a mail to the addresses of notification_email."""
        if self._mail_queue is None:
            from pyvrrp.notify.mail_queue import MailQueue
            from pyvrrp.runtime.helper_process import run_program

            self._mail_queue = MailQueue(self._log, run_program)
        self._mail_queue.add(self._running.config.global_defs, subject, body)

    def dump(self, request: Request, *, on_dbus: bool = False) -> asyncio.Task[Any]:
        """Have the dump files of a request written: those about VRRP by its worker."""
        self._workers.signal_vrrp(request.value)
        if self._dump_files is None:
            from pyvrrp.runtime.dump_files import DumpFiles

            self._dump_files = DumpFiles(self._log, self._read_status, self._namespace)
        return self.run_later(self._dump_files.write(request, self._running.config, on_dbus=on_dbus))

    def run_later(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Run a coroutine as a task, and keep a reference to it until it ends."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def leave(self) -> None:
        """End all parts, because another program continues (`commands.restart`). D-Bus reports no stop."""
        await self.close(continues=True)

    async def close(self, *, continues: bool = False) -> None:
        """End all parts. Mails about the stop are still sent."""
        if self.link is not None:
            self.link.abort_drains("the daemon restarts" if continues else "the daemon stops")
        # The others are needed again if another program was to continue, and cannot.
        ended = [self._parts.pop(keyword) for keyword in _ENDING if keyword in self._parts]
        ends = [part.close(continues=continues) for part in ended]
        if self._mail_queue is not None:
            ends.append(self._mail_queue.close(_MAIL_DRAIN_SECONDS))
        self._mail_queue = None
        await asyncio.gather(*ends)  # together: each may have to wait for a process that does not answer

    def _configure_parts(self) -> None:
        for keyword in sorted(self._needed() - self._parts.keys()):  # share_drains needs keep_connections
            try:
                self._parts[keyword] = self._make_part(keyword)
            except ModuleNotFoundError:  # the only optional package
                self._log(Level.ERROR, f"{keyword} does nothing: {_DBUS_MISSING}")
        for part in self._parts.values():
            part.configure(self._running.config)
        self._has_parts.set()
        if self._reconcile_task is None and not self._parts.keys().isdisjoint(_FOLLOWERS):
            self._reconcile_task = self.run_later(self._reconcile())

    def _make_part(self, keyword: str) -> Part:
        """Import and create the part that a keyword needs."""
        match keyword:
            case "metrics_address":
                from pyvrrp.exporters.web import WebProcess

                return WebProcess(
                    self._workers, self._options, self._read_status, self._directory, self._received_events
                )
            case "enable_snmp":
                from pyvrrp.exporters.snmp import SnmpProcess

                return SnmpProcess(self._workers, self._options, self._control_socket, self._change_by_snmp)
            case "enable_dbus":
                from pyvrrp.exporters.dbus import DbusService

                dump = partial(self.dump, on_dbus=True)
                return DbusService(self._log, self._namespace, self._workers, dump, self._running)
            case "cloud":
                from pyvrrp.extensions.cloud import CloudProcess

                return CloudProcess(self._workers, self._history, self._log)
            case "keep_connections":
                from pyvrrp.extensions.keep_connections.follower import ConnectionsProcess

                return ConnectionsProcess(
                    self._workers, self._history, self._log, self._running.deprecate, self._read_units, self._is_testing
                )
            case "share_drains":
                from pyvrrp.extensions.real_servers.shared_drains.exchange import SharedDrains

                assert self.link is not None
                return SharedDrains(self._running, self.link, self._history)
            case "run_unit":
                from pyvrrp.extensions.run_unit import UnitsProcess

                if find_spec("dbus_fast") is None:  # only the helper imports it
                    raise ModuleNotFoundError
                return UnitsProcess(self._workers, self._history, self._log)
            case "vrrp_instance":
                from pyvrrp.extensions.split_brain.conflicts import Conflicts

                return Conflicts(self._workers, self._history, self._log, self.run_later)
        raise AssertionError(f"no part for {keyword}")

    def _needed(self) -> set[str]:
        """The keywords that need a part."""
        config = self._running.config
        observers, instances = config.global_defs.observers, config.vrrp_instances
        options = [block.options for block in config.blocks]
        found = {keyword for keyword in _FOLLOWERS if any(getattr(block, keyword, None) for block in options)}
        if config.shares_drains:
            found.add("share_drains")
        if self._options.metrics or config.global_defs.metrics_address:
            found.add("metrics_address")
        if self._options.snmp or observers is not None:
            found.add("enable_snmp")
        if observers is not None and observers.enable_dbus:
            found.add("enable_dbus")
        if instances and all(
            instance.cloud is None for instance in instances
        ):  # in a cloud, the cloud answers for the addresses
            found.add("vrrp_instance")
        return found

    def _change_by_snmp(self, change: Change) -> bool:
        """Change one value of the running configuration, until the next reload. False if the next program would not
        know it."""
        from pyvrrp.exporters.snmp import changed

        text = f"{change.field} of {change.instance or f'{change.real_server} of {change.virtual_server}'}"
        if self._is_replaced():
            self._log(Level.WARNING, f"SNMP: cannot set {text} while pyvrrp restart replaces the program")
            return False
        self._log(Level.INFO, f"SNMP: set {text} to {change.value} until the next reload")
        self.run_later(self._running.change(partial(changed, change=change)))
        return True

    async def _reconcile(self) -> None:
        """Periodically reconcile the helpers with the present state of VRRP."""
        while True:
            timer = CpuTimer()
            try:
                if await self._workers.read_snapshot("vrrp") is not None:
                    for keyword in self._parts.keys() & _FOLLOWERS:
                        self._parts[keyword].status_changed()
            except Exception as error:  # the next comparison can succeed
                asyncio.get_running_loop().call_exception_handler({"message": str(error), "exception": error})
            await asyncio.sleep(_RECONCILE_THROTTLE.pause(timer.seconds()))

    def _examine_service(self) -> None:
        """Warn once if keep_state_on_restart lacks something."""
        before, self._keeps_state = self._keeps_state, self._running.config.global_defs.keep_state_on_restart
        if self._keeps_state and not before and self._service_manager.address is not None:
            from pyvrrp.supervision.processes.kept_state import warn_if_unwatched

            self.run_later(warn_if_unwatched(self._log))

    def _follow_reload_options(self) -> None:
        """Act on reload_time_file and config_save_dir."""
        places = self._running.config.global_defs.places
        if places is None:
            if self._reload_timer is not None:
                self._reload_timer.stop()
            return
        if places.reload_time_file is not None or self._reload_timer is not None:
            if self._reload_timer is None:
                from pyvrrp.supervision.reload.timer import ReloadTimer

                self._reload_timer = ReloadTimer(asyncio.get_running_loop(), self._log, self._running.request_reload)
            self._reload_timer.use(places)
        if places.config_save_dir is not None:
            self.run_later(self._save_state(places.config_save_dir))

    async def _save_state(self, directory: str) -> None:
        options, status = self._options, await self._read_status()

        def save() -> None:
            save_copies(directory, expand_pattern(options.config_file, options.config_id), status)

        try:
            await in_child(save, _SAVE_TIMEOUT_SECONDS)
        except OSError as error:
            self._log(Level.ERROR, f"config_save_dir: cannot write to {directory}: {error.strerror}")

"""Connects the daemon to the system bus, and sends changes of its status. If the connection ends, it connects again.

The objects have the paths, interfaces and members of keepalived. dbus-fast reads the D-Bus types from the annotations,
so they must not be strings: this module has no `from __future__ import annotations`.
"""

import asyncio
import re
import sys
from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from typing import Annotated, Any, Final

from dbus_fast import BusType, ErrorType, NameFlag, PropertyAccess, RequestNameReply
from dbus_fast.annotations import DBusSignature, DBusUInt32
from dbus_fast.errors import DBusError, DBusFastError
from dbus_fast.service import ServiceInterface, dbus_method, dbus_property, dbus_signal
from dbus_fast.validators import is_bus_name_valid

from pyvrrp.core.notes import Level
from pyvrrp.core.vrrp.snapshot import InstanceSnapshot, Transition, VrrpSnapshot
from pyvrrp.data_classes import frozen
from pyvrrp.errors import reason_of
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Observers
from pyvrrp.model.vrrp import State, VrrpInstance
from pyvrrp.runtime.log import ErrorLog
from pyvrrp.runtime.messages import SendGarps
from pyvrrp.runtime.signals import Request
from pyvrrp.supervision.part import Part
from pyvrrp.supervision.processes.workers import Workers
from pyvrrp.supervision.reload.running_config import RunningConfig
from pyvrrp.trackers.bus import MessageBus

SERVICE_NAME: Final = "org.keepalived.Vrrp1"
"""The default of dbus_service_name, and the first part of the interfaces' names."""
_ROOT: Final = "/org/keepalived/Vrrp1"


@frozen
class Actions:
    """Actions of the daemon that clients can request."""

    dump: Callable[[Request], Awaitable[None]]
    """Write a dump file."""
    reload: Callable[[], None]
    send_garps: Callable[[str], None]
    """Send gratuitous ARP packets for the VIPs of an instance. The argument is its name."""


def root_path(namespace: str | None, instance: str | None) -> str:
    """The path above all objects. `instance` is the name of the daemon (keyword `instance`)."""
    return "/".join((_ROOT, *(_element(name) for name in (namespace, instance) if name)))


def instance_path(root: str, instance: VrrpInstance, no_interface: str) -> str:
    """The path of a VRRP instance. `no_interface` is used for an instance without an interface."""
    interface = _element(instance.interface or no_interface)
    return f"{root}/Instance/{interface}/{instance.virtual_router_id}/IPv{instance.family}"


def _element(name: str) -> str:
    """Make a name valid as a part of a path: only ASCII letters, digits and underscores are allowed."""
    return re.sub("[^A-Za-z0-9]", "_", name)


class VrrpObject(ServiceInterface):
    def __init__(self, actions: Actions) -> None:
        super().__init__(f"{SERVICE_NAME}.Vrrp")
        self._actions = actions

    @dbus_method("PrintData")
    async def print_data(self) -> None:
        await self._actions.dump(Request.DATA)

    @dbus_method("PrintStats")
    async def print_stats(self) -> None:
        await self._actions.dump(Request.STATS)

    @dbus_method("PrintStatsClear")
    async def print_stats_clear(self) -> None:
        await self._actions.dump(Request.STATS_CLEAR)

    @dbus_method("ReloadConfig")
    def reload_config(self) -> None:
        self._actions.reload()

    @dbus_signal("VrrpStarted")
    def started(self) -> None:
        """The service has its name. The state of each instance follows."""

    @dbus_signal("VrrpReloaded")
    def reloaded(self) -> None:
        """A reload is complete."""

    @dbus_signal("VrrpStopped")
    def stopped(self) -> None:
        """The service ends."""


class InstanceObject(ServiceInterface):
    def __init__(self, instance: VrrpInstance, actions: Actions) -> None:
        super().__init__(f"{SERVICE_NAME}.Instance")
        self.instance = instance
        self._actions = actions
        self._state = State.INIT
        self._last: Transition | None = None
        """The last transition for which a signal was sent."""

    @dbus_method("SendGarp")
    def send_garp(self) -> None:
        self._actions.send_garps(self.instance.name)

    @dbus_signal("VrrpStatusChange")
    def status_changed(self) -> DBusUInt32:
        """The number of the present state."""
        return int(self._state)

    @dbus_property(PropertyAccess.READ, "Name")
    def instance_name(self) -> Annotated[list[str], DBusSignature("(s)")]:
        return [self.instance.name]

    @dbus_property(PropertyAccess.READ, "State")
    def state(self) -> Annotated[list[int | str], DBusSignature("(us)")]:
        return [int(self._state), self._state.name.capitalize()]

    def set_state(self, state: State) -> None:
        """Set the state, and send a signal."""
        self._state = state
        self.status_changed()
        self.emit_properties_changed({"State": self.state})

    def begin(self, snapshot: InstanceSnapshot) -> None:
        """Set the present state without a signal."""
        self._state = State[snapshot.state]
        self._last = snapshot.transitions[-1] if snapshot.transitions else None

    def follow(self, snapshot: InstanceSnapshot) -> None:
        """Send a signal for each change of state since the last snapshot."""
        transitions = snapshot.transitions
        if self._last in transitions:
            transitions = transitions[transitions.index(self._last) + 1 :]
        for transition in transitions:
            self._last = transition
            self.set_state(State[transition.new])


# ---- The objects that are on the bus during one connection.


class Exports:
    """One object for the daemon and one for each VRRP instance."""

    def __init__(
        self,
        bus: MessageBus,
        log: Callable[[Level, str], None],
        actions: Actions,
        namespace: str | None,
        daemon: str | None,
    ) -> None:
        """`namespace` is the network namespace of the daemon, and `daemon` its name (keyword `instance`)."""
        self.bus = bus
        self._log = log
        self._actions = actions
        self._root = root_path(namespace, daemon)
        self._vrrp = VrrpObject(actions)
        self._objects: dict[str, InstanceObject] = {}
        """The objects of the VRRP instances, by path."""
        bus.export(f"{self._root}/Vrrp", self._vrrp)

    def announce(self) -> None:
        """Send signals that the service has started, and with the state of each instance."""
        with self._sending():
            self._vrrp.started()
            for exported in self._objects.values():
                exported.status_changed()

    def configure(self, config: Config, states: Mapping[str, InstanceSnapshot]) -> list[InstanceObject]:
        """Add and remove objects for this configuration. Returns the new objects whose state is known."""
        wanted = self._paths(config)
        for path, exported in list(self._objects.items()):
            if path not in wanted or wanted[path].name != exported.instance.name:
                self._remove(path)
        known = []
        for path, instance in wanted.items():
            if path in self._objects:
                self._objects[path].instance = instance
                continue
            exported = self._objects[path] = InstanceObject(instance, self._actions)
            if instance.name in states:
                exported.begin(states[instance.name])
                known.append(exported)
            self.bus.export(path, exported)
        return known

    def reload(self, config: Config, states: Mapping[str, InstanceSnapshot]) -> None:
        """Apply the configuration after a reload, and send signals."""
        with self._sending():
            known = self.configure(config, states)
            self._vrrp.reloaded()
            for exported in known:
                exported.status_changed()

    def update(self, states: Mapping[str, InstanceSnapshot]) -> None:
        """Send signals about changes since the last states."""
        with self._sending():
            for exported in self._objects.values():
                if exported.instance.name in states:
                    exported.follow(states[exported.instance.name])

    def stop(self) -> None:
        """Send signals that the instances and the service stop."""
        with self._sending():
            for exported in self._objects.values():
                exported.set_state(State.STOP)
            self._vrrp.stopped()

    @contextmanager
    def _sending(self) -> Iterator[None]:
        """dbus-fast raises RuntimeError if a signal finds the connection closed. The service connects again."""
        try:
            yield
        except RuntimeError:
            if self.bus.connected:
                raise

    def _paths(self, config: Config) -> dict[str, VrrpInstance]:
        observers = config.global_defs.observers
        no_interface = (observers and observers.dbus_no_interface_name) or "none"
        found: dict[str, VrrpInstance] = {}
        for instance in config.vrrp_instances:
            path = instance_path(self._root, instance, no_interface)
            if path in found:
                self._log(
                    Level.WARNING, f"({instance.name}) not on D-Bus: {found[path].name} has the same path, {path}"
                )
            else:
                found[path] = instance
        return found

    def _remove(self, path: str) -> None:
        exported = self._objects.pop(path)
        notify = exported.instance.notify
        exported.set_state(State.DELETED if notify is not None and notify.reports_deleted else State.FAULT)
        self.bus.unexport(path)
        self._log(Level.INFO, f"Deleted DBus object for instance {exported.instance.name}")


_RETRY_SECONDS: Final = 5.0
"""Seconds between attempts to connect."""
_TIMEOUT_SECONDS: Final = 5.0
"""Maximum time to connect to the bus, in seconds."""
_DRAIN_SECONDS: Final = 1.0
"""Maximum time to send the last signals, in seconds."""
_POLICY: Final = f"{sys.prefix}/share/dbus-1/system.d/pyvrrp.conf"
"""The policy file that pip has installed."""


class DbusService(Part):
    def __init__(
        self,
        log: Callable[[Level, str], None],
        namespace: str | None,
        workers: Workers,
        dump: Callable[[Request], asyncio.Task[Any]],
        running: RunningConfig,
    ) -> None:
        """`namespace` is the network namespace of the daemon; None if it is the one in which it was started."""
        self._log = log
        self._workers = workers
        self._actions = Actions(dump, running.request_reload, lambda name: workers.send(SendGarps(name), "vrrp"))
        self._namespace = namespace
        self._observers = Observers()
        self._snapshot: VrrpSnapshot | None = None
        """The last snapshot of the vrrp worker."""
        self._states: dict[str, InstanceSnapshot] = {}
        """Its instances, by name."""
        self._errors = ErrorLog(log)
        self._work: asyncio.Task[None] | None = None
        self._exports: Exports | None = None
        """None while the service has no name on a bus."""

    def configure(self, config: Config) -> None:
        before, self._observers = self._observers, config.global_defs.observers or Observers()
        self._config = config
        if self._work is not None and _connection(before) != _connection(self._observers):
            if self._exports is not None:
                self._exports.stop()
                self._exports = None
            self._work.cancel()
            self._work = None
        if not self._observers.enable_dbus:
            return
        self.status_changed()
        if self._work is None:
            self._work = asyncio.get_running_loop().create_task(self._run(_service_name(self._observers)))
        elif self._exports is not None:
            self._exports.reload(config, self._states)

    def status_changed(self) -> None:
        """Send signals about changes in the vrrp worker."""
        if self._observers.enable_dbus and (snapshot := self._workers.vrrp_snapshot()) is not self._snapshot:
            self._snapshot = snapshot
            self._states = {instance.name: instance for instance in self._workers.instances()}
            if self._exports is not None:
                self._exports.update(self._states)

    async def close(self, *, continues: bool = False) -> None:
        """Send signals about the stop of the daemon, unless another program continues, and close the connection."""
        if self._work is None:
            return
        if self._exports is not None:
            if not continues:
                self._exports.stop()
            with suppress(DBusFastError, OSError, EOFError, TimeoutError):
                async with asyncio.timeout(_DRAIN_SECONDS):
                    await self._exports.bus.release_name(_service_name(self._observers))  # the signals are read before
            self._log(Level.INFO, "Released DBus")
        self._work.cancel()
        await asyncio.gather(self._work, return_exceptions=True)
        self._work = None

    async def _run(self, name: str) -> None:
        """Connect, and connect again after each end of the connection, until the task is cancelled."""
        if not is_bus_name_valid(name) or name.startswith(":"):
            self._log(
                Level.ERROR,
                f"D-Bus is not available: dbus_service_name {name} is not a valid name. Write two or more words with "
                "dots between them, for example org.example.vrrp",
            )
            return
        logged = ""
        while True:
            try:
                await self._serve(name)
            except _LostError:
                logged = ""
                problem = "the bus has closed the connection."
            except _NameError as error:
                problem = str(error)
            except (DBusFastError, OSError, EOFError) as error:
                reason = reason_of(error, "no answer")
                problem = f"cannot connect to the system bus ({reason}); is dbus.service running?"
                error.__traceback__ = None  # it would form a cycle that keeps the buffers of the connection
            except Exception as error:  # the next attempt can succeed
                self._errors.report(error)
                problem = f"unexpected error {error!r}."
            if problem != logged:
                self._log(Level.ERROR, f"D-Bus: {problem} Trying again every {_RETRY_SECONDS:.0f} s")
                logged = problem
            await asyncio.sleep(_RETRY_SECONDS)

    async def _serve(self, name: str) -> None:
        """Connect to the bus, and serve until the connection ends. This always raises an error."""
        bus = MessageBus(bus_type=BusType.SYSTEM, auth_timeout=_TIMEOUT_SECONDS)
        exports, config = None, self._config
        try:
            async with asyncio.timeout(_TIMEOUT_SECONDS):
                await bus.connect()
                exports = Exports(bus, self._log, self._actions, self._namespace, config.global_defs.instance)
                exports.configure(config, self._states)
                await _request_name(bus, name)
            self._log(Level.INFO, f"Acquired DBus bus {name}")
            if self._config is not config:  # there was a reload meanwhile
                exports.configure(self._config, self._states)
            exports.update(self._states)
            exports.announce()
            self._exports = exports
            with suppress(DBusFastError, OSError, EOFError):
                await bus.wait_for_disconnect()  # type: ignore[no-untyped-call]
            raise _LostError
        finally:
            if self._exports is exports:
                self._exports = None
            if bus.connected:
                bus.disconnect()


class _LostError(Exception):
    """The connection has ended."""


class _NameError(Exception):
    """The bus refuses the name of the service. The text contains the fix."""


def _service_name(observers: Observers) -> str:
    return observers.dbus_service_name or SERVICE_NAME


def _connection(observers: Observers) -> tuple[bool, str | None, str | None]:
    """The settings that require a new connection if they change."""
    return observers.enable_dbus, observers.dbus_service_name, observers.dbus_no_interface_name


async def _request_name(bus: MessageBus, name: str) -> None:
    try:
        reply = await bus.request_name(name, NameFlag.DO_NOT_QUEUE)
    except DBusError as error:
        if error.type != ErrorType.ACCESS_DENIED.value:
            raise
        raise _NameError(
            f"the bus does not allow the name {name}. Copy {_POLICY} to /etc/dbus-1/system.d, write this name in "
            "the copy, and run: systemctl reload dbus."
        ) from error
    if reply is not RequestNameReply.PRIMARY_OWNER:
        raise _NameError(f"another process has the name {name}. Set dbus_service_name to another one.")

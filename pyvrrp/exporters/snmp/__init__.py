"""The supervisor's side of SNMP: starts the agent's process, and gives it the settings and the status."""

from __future__ import annotations

import json
import pickle
from collections.abc import Callable
from dataclasses import replace
from typing import TYPE_CHECKING, Final, TypeVar

from pyvrrp.data_classes import frozen
from pyvrrp.exporters.snmp.mibs.mib import Change
from pyvrrp.model.config import Config
from pyvrrp.model.globals import Observers
from pyvrrp.observe.codec import from_json
from pyvrrp.runtime.messages import Task
from pyvrrp.runtime.options import Options
from pyvrrp.runtime.role import is_needed
from pyvrrp.supervision.part import Part

if TYPE_CHECKING:
    from pyvrrp.supervision.processes.workers import Workers

# ---- The settings that the SNMP process gets from the daemon.

T = TypeVar("T")

CHANGE: Final = "change"
"""The first word of a line from the SNMP process that changes the configuration."""
ACCEPTED: Final = b"accepted"
REFUSED: Final = b"refused"
"""The frames that answer it."""
NEWS: Final = b"news"
"""The frame that says that the status has changed."""
_NONE: Final = Observers()


@frozen(kw_only=True)
class Settings:
    """Sent to the process at its start, and after each reload."""

    config: Config
    observers: Observers
    """The SNMP keywords, with the options of the command line."""
    control_socket: str
    """Path of the socket on which the daemon sends its status."""


def observers(config: Config, options: Options) -> Observers:
    """The SNMP keywords, without those for workers that do not run.

    The option --snmp enables all tables, and --snmp-agent-socket overrides snmp_socket.
    """
    found = config.global_defs.observers or _NONE
    if options.snmp:
        found = replace(found, enable_snmp_vrrp=True, enable_snmp_checker=True, enable_snmp_rfc=True)
    if not is_needed("checkers", config, options):
        found = replace(found, enable_snmp_checker=False)
    if not is_needed("vrrp", config, options):
        found = replace(
            found, enable_snmp_vrrp=False, enable_snmp_rfc=False, enable_snmp_rfcv2=False, enable_snmp_rfcv3=False
        )
    return found if options.snmp_socket is None else replace(found, snmp_socket=options.snmp_socket)


def serves(observers: Observers) -> bool:
    """Whether a table is enabled."""
    return observers.enable_snmp_vrrp or observers.enable_snmp_checker or observers.vrrp_mib or observers.vrrpv3_mib


def changed(config: Config, change: Change) -> Config:
    """The configuration with a value that was written over SNMP."""
    if change.instance is not None:
        instances = config.vrrp_instances
        return replace(
            config,
            vrrp_instances=tuple(_set(instance, instance.name == change.instance, change) for instance in instances),
        )
    from pyvrrp.model.packed_servers import RealServers  # a daemon without virtual servers does not load it

    return replace(
        config,
        virtual_servers=tuple(
            replace(
                service,
                real_servers=RealServers(
                    _set(server, str(server.endpoint) == change.real_server, change) for server in service.real_servers
                ),
            )
            if str(service.key) == change.virtual_server
            else service
            for service in config.virtual_servers
        ),
    )


def _set(block: T, meant: bool, change: Change) -> T:
    """If `meant` is true, a copy of the object with the new value. The value gets the type of the old one."""
    if not meant:
        return block
    old = getattr(block, change.field)
    return replace(block, **{change.field: type(old)(change.value)})  # type: ignore[type-var]


# ---- Starts the process that serves SNMP, if the configuration asks for it.

_NAME: Final = "snmp"
"""The package with its program."""


class SnmpProcess(Part):
    def __init__(
        self,
        workers: Workers,
        options: Options,
        control_socket: str,
        change: Callable[[Change], bool] = lambda change: False,
    ) -> None:
        """`control_socket`: the socket from which the process reads the daemon's status. `change` is called for each
        value that is written over SNMP, and returns whether it takes effect."""
        self._change = change
        self._options = options
        self._control_socket = control_socket
        self._workers = workers

    def configure(self, config: Config) -> None:
        """Use this configuration. Start the process if it is needed and does not run, and end it if it is not
        needed."""
        wanted = observers(config, self._options)
        if not serves(wanted):
            self._workers.stop_helper(_NAME)
            return
        settings = Settings(config=config, observers=wanted, control_socket=self._control_socket)
        task = Task(pickle.dumps(settings, protocol=pickle.HIGHEST_PROTOCOL))
        self._workers.run_helper(_NAME, task, self._received)

    def status_changed(self) -> None:
        self._workers.tell(_NAME, NEWS)

    def _received(self, word: str, text: str) -> None:
        if word == CHANGE:
            accepted = self._change(from_json(Change, json.loads(text)))
            self._workers.tell(_NAME, ACCEPTED if accepted else REFUSED)

"""The roles of workers: which ones the configuration needs, and the methods that each one has.

A worker (`worker.py`) is a process with an event loop, a log and a channel to the supervisor. What it does is its role:
vrrp, checkers or bfd. The class of a role is in `role.py` of the folder with its name.
"""

from __future__ import annotations

import json
from abc import ABC, abstractmethod
from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from importlib import import_module
from typing import TYPE_CHECKING, Any, Final, Generic, TypeVar

from pyvrrp.model.config import Config
from pyvrrp.observe.codec import from_json
from pyvrrp.runtime.traits import traits_of

if TYPE_CHECKING:
    from pyvrrp.core.bfd.snapshot import BfdSnapshot
    from pyvrrp.core.lvs.snapshot import LvsSnapshot
    from pyvrrp.core.vrrp.snapshot import VrrpSnapshot
    from pyvrrp.runtime.options import Options
    from pyvrrp.time_units import Micros

Snapshot = TypeVar("Snapshot", "VrrpSnapshot", "LvsSnapshot", "BfdSnapshot")

ROLES: Final = {"checkers": "CheckersRole", "vrrp": "VrrpRole", "bfd": "BfdRole"}
"""The roles in the order in which their workers are started, and the class of each."""
_BLOCKS: Final = {
    "checkers": frozenset({"virtual_server"}),
    "vrrp": frozenset({"vrrp_instance", "static_ipaddress", "static_routes", "static_rules"}),
    "bfd": frozenset({"bfd_instance"}),
}
"""The blocks for which keepalived starts the process of each role, even if they are empty or wrong."""


class Role(ABC, Generic[Snapshot]):
    """What a worker does. All methods are called in the running event loop."""

    snapshot_class: type[Snapshot]

    _handle: Callable[[Any], list[Any]]
    """Passes an event to the state machine, and returns its actions."""

    def read_snapshot(self, text: bytes, takeover_times: Mapping[str, Micros]) -> Snapshot:
        """Read the last snapshot of the worker that this one replaces.

        `takeover_times`: when another director can take over each instance.
        """
        return from_json(self.snapshot_class, json.loads(text), lenient=True)

    @abstractmethod
    def start(self, config: Config, previous: Snapshot | None, *, handed_over: bool = False) -> None:
        """Begin to work. `previous`: the state of the crashed worker that this one replaces.

        `handed_over`: it has not crashed. It ends when this one has started.

        A KernelError is a permanent error: the daemon logs its message and stops.
        """

    @abstractmethod
    def reload(self, config: Config) -> None:
        """Use another configuration. Instances and servers that did not change are not interrupted."""

    def freeze(self) -> None:
        """Change nothing any more, because another worker takes over with the present snapshot."""

    def unfreeze(self) -> None:
        """Continue after `freeze`: the other worker did not take over."""

    def announce_stop(self) -> None:
        """Do what is most urgent at a stop. `stop` follows, perhaps after other events."""

    @abstractmethod
    async def stop(self) -> None:
        """Remove everything that this role has added to the kernel, unless the options forbid it."""

    @abstractmethod
    def snapshot_pieces(self, *, full: bool) -> Iterator[str]:
        """Yield the snapshot as JSON in pieces (`codec.to_json_chunks`). `full`: with the counters of the kernel."""

    @property
    @abstractmethod
    def machine(self) -> Any:
        """The state machine: `Router`, `Balancer` or `Sessions`."""

    def set_event_handler(self, handle: Callable[[Any], list[Any]]) -> None:
        self._handle = handle


def load(role: str) -> Callable[..., Role[Any]]:
    """Import the class of a role. Each worker imports only its own one."""
    found: Callable[..., Role[Any]] = getattr(import_module(f"pyvrrp.workers.{role}.role"), ROLES[role])
    return found


def is_needed(role: str, config: Config, options: Options) -> bool:
    """Whether the configuration has work for this role, and the command line allows it."""
    if role == "vrrp":
        static = config.static_ipaddress or config.static_routes or config.static_rules
        return options.run_vrrp and bool(options.all_workers or config.vrrp_instances or static)
    if role == "bfd":
        return options.run_bfd and bool(options.all_workers or config.bfd_instances)
    return options.run_checkers and bool(options.all_workers or config.virtual_servers)


def wanted_roles(config: Config, options: Options, blocks: Collection[str], running: Collection[str]) -> set[str]:
    """The roles that must have a worker. `blocks`: see `Loaded`. `running`: the roles that have one now.

    Other programs read the pid files, so a worker also runs without work where keepalived has a process.
    """
    allowed = {"checkers": options.run_checkers, "vrrp": options.run_vrrp, "bfd": options.run_bfd}
    wanted = set()
    for role in ROLES:
        has_block = not _BLOCKS[role].isdisjoint(blocks)
        stays = role in running and _stays_without_work(role, config, options)
        if is_needed(role, config, options) or (allowed[role] and (has_block or stays)):
            wanted.add(role)
    return wanted


def _stays_without_work(role: str, config: Config, options: Options) -> bool:
    """Whether a worker continues after a reload has removed its last block. Otherwise it ends, to free its memory.

    It stays under the name keepalived, whose processes all stay. It also stays for the FIFOs: its end would discard
    the lines that wait in them.
    """
    has_fifos = role != "bfd" and config.global_defs.fifos is not None
    return has_fifos or bool(options.command_line)


def config_for(role: str, config: Config, options: Options, wanted: Collection[str] | None = None) -> Config:
    """The part of the configuration that a role needs. This saves memory with thousands of real servers.

    `wanted`: the result of `wanted_roles`. The default is the roles that have work.
    """
    if wanted is None:
        wanted = wanted_roles(config, options, blocks=(), running=())
    if role == "vrrp":
        fifos = config.global_defs.fifos
        if fifos is not None and fifos.notify_fifo_script is not None and "checkers" in wanted:
            # Both workers write to this FIFO, but only the checkers worker starts the script that reads it.
            fifos = replace(fifos, notify_fifo_script=None)
            config = replace(config, global_defs=replace(config.global_defs, fifos=fifos))
        return replace(config, virtual_servers=(), tracked_pools=config.tracked_pools if options.run_checkers else ())
    if role == "bfd":
        return Config(global_defs=config.global_defs, bfd_instances=config.bfd_instances)
    return replace(config, vrrp_instances=(), vrrp_sync_groups=(), vrrp_scripts=())


def stop_limit(role: str, configs: Collection[Config]) -> Micros:
    """How long a process may take to stop. `configs`: the configurations that it uses.

    The checkers worker serves the clients of announced addresses until their linger time is over.
    """
    if not (traits := traits_of(role)).is_worker:
        return traits.stop_timeout
    servers = (server for config in configs for server in config.virtual_servers if role == "checkers")
    linger = max((server.announce_linger for server in servers if server.announce), default=0)
    return linger + max(config.global_defs.child_wait_time for config in configs)

"""The result of reading a configuration."""

from __future__ import annotations

from collections.abc import Collection, Iterable, Sequence
from dataclasses import fields, is_dataclass, replace
from operator import is_not
from typing import TYPE_CHECKING, Any

from pyvrrp.config.host_names import HostUse
from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.causes import join_causes
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.model.config import Config
from pyvrrp.model.scripts import Command

if TYPE_CHECKING:
    from pyvrrp.config.language.source import Source
    from pyvrrp.config.scripts import ScriptUse
    from pyvrrp.config.vrrp.authentication import KeyFile
    from pyvrrp.model.lvs import VirtualServer


@frozen
class Loaded:
    """A configuration with its problems."""

    config: Config
    """The valid parts of the configuration. It is complete only if no problem is fatal."""
    problems: tuple[ConfigProblem, ...] = ()
    """Problems of the file, in its order, and then problems on this machine, such as missing scripts."""
    interfaces: tuple[InterfaceUse, ...] = ()
    """All network devices in the configuration, with their places."""
    scripts: tuple[ScriptUse, ...] = ()
    """All commands, with their places."""
    key_files: tuple[KeyFile, ...] = ()
    """All files with keys of auth_hmac, with their places."""
    hosts: tuple[HostUse, ...] = ()
    """All host names of mail servers, with their places."""
    statements: int = 1
    """Number of statements outside of blocks. 0 means that the file is empty, or not a configuration."""
    lines: int = 0
    """Number of logical lines."""
    ending: tuple[str, ...] = ()
    """The last logical lines. They show whether the end of the file is missing."""
    missing_interfaces: frozenset[str] = frozenset()
    """Network devices that do not exist on this machine, if dynamic_interfaces is not set."""
    ah_places: tuple[tuple[str, Span], ...] = ()
    """The names of the instances with `auth_type AH`, each with the place of that line."""
    includes_empty_folder: bool = False
    """See `Source`."""
    missing_parts: frozenset[str] = frozenset()
    """See `Source`."""
    blocks: frozenset[str] = frozenset()
    """The keywords outside of blocks, such as `virtual_server`. It includes those whose blocks are ignored."""
    idle_scripts: tuple[ScriptUse, ...] = ()
    """The scripts that read a FIFO for which nothing has events. keepalived does not check their files, but a
    worker without work starts them. They are not in `scripts`."""
    block_pools: tuple[VirtualServer, ...] | None = None
    """The virtual servers before the lines of server_changes have changed them. None without such a block."""
    source: Source | None = None
    """The text, only while a reload looks for what its errors would remove."""

    @property
    def fatal(self) -> tuple[ConfigProblem, ...]:
        """Problems with which the daemon does not start."""
        return tuple(problem for problem in self.problems if problem.severity is Severity.FATAL)

    @property
    def unchanged_pools(self) -> tuple[VirtualServer, ...]:
        """The virtual servers as their own blocks describe them."""
        return self.config.virtual_servers if self.block_pools is None else self.block_pools

    def with_problems(self, found: Iterable[ConfigProblem]) -> Loaded:
        return replace(self, problems=tuple(join_causes((*self.problems, *found), len(self.problems))))

    def without_commands(self, refused: Collection[Command]) -> Loaded:
        """A copy without these commands.

        Instances do not track a removed vrrp_script, as in keepalived. Real servers lose a removed MISC_CHECK.
        """
        if not refused:
            return self
        config = _remove(self.config, refused)
        names = {script.name for script in config.vrrp_scripts}
        instances = tuple(
            replace(instance, track_script=tuple(track for track in instance.track_script if track.name in names))
            for instance in config.vrrp_instances
        )
        block_pools = _remove(self.block_pools, refused)
        return replace(self, config=replace(config, vrrp_instances=instances), block_pools=block_pools)


def _remove(part: Any, refused: Collection[Command]) -> Any:
    """Remove the commands from a part of the configuration. Returns the same object if it has none of them."""
    if isinstance(part, Sequence) and not isinstance(part, str | bytes):
        items = tuple(part)
        kept = tuple(_remove(item, refused) for item in items if _command(item) not in refused)
        return kept if len(kept) != len(items) or any(map(is_not, kept, items)) else part
    if not is_dataclass(part) or isinstance(part, type):
        return part
    if isinstance(part, Command):
        return None if part in refused else part
    members = ((member.name, getattr(part, member.name)) for member in fields(part))
    changes = {name: left for name, value in members if (left := _remove(value, refused)) is not value}
    return replace(part, **changes) if changes else part


def _command(item: Any) -> Command | None:
    """The command of a vrrp_script or a MISC_CHECK. Without it, the whole item is removed."""
    found: Command | None = getattr(item, "script", None) or getattr(item, "command", None)
    return found

"""A configuration and the host that it is for: all that an examination needs."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from dataclasses import field
from typing import TYPE_CHECKING, Any, TypeAlias

from pyvrrp.config.language.arguments import read_host
from pyvrrp.config.language.parser import parse
from pyvrrp.config.language.problems import Problems, for_both
from pyvrrp.config.language.source import Line, Source
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.loaded import Loaded
from pyvrrp.core.vrrp.own_addresses import with_own_addresses
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.errors import ConfigProblem, Severity, Span
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address, Network
from pyvrrp.terminal import printable
from pyvrrp.tools.diagnosis.facts import Host, Service

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.lvs import VirtualServer
    from pyvrrp.model.real_server import RealServer
    from pyvrrp.observe.status import Status

Defined: TypeAlias = "VrrpInstance | SyncGroup | VirtualServer | str"
"""What a block defines, or the keyword of the block."""


@frozen(kw_only=True)
class Programs:
    """The programs and scripts of a host."""

    find: Callable[[str], str | None] = lambda name: None
    """Returns the path of a program; None if there is none."""
    read: Callable[[str], str | None] = lambda path: None
    """Returns the text of a script; None if the file is not text, or cannot be read."""
    unlike_keepalived: tuple[str, ...] = ("process", "unit", "init")
    """Where pyvrrp does not have the name keepalived, which it gets by `pyvrrp install --as-keepalived`."""
    missing_init_scripts: tuple[str, ...] = ()
    """Paths of keepalived's init script on other systems, which that command does not write on this one."""


@mutable
class Case:
    """All facts that the examinations use."""

    file: str
    loaded: Loaded
    host: Host = field(default_factory=Host)
    source: Source = field(default_factory=lambda: Source(""))
    """The text of the configuration, for the places of problems."""
    written: Config | None = None
    """The configuration with the scripts that this machine cannot run."""
    programs: Programs = field(default_factory=Programs)
    status: Status | None = None
    """The status of the running daemon, if it uses this file."""
    plan: Mapping[str, Any] | None = None
    """What a reload would change. None: no daemon runs, or this user may not ask."""
    service: Service | None = None
    """The service that this machine provides, if it is a real server."""
    before_start: bool = False
    """The caller is about to enable and start the daemon, or to reload it."""
    config: Config = field(init=False)
    """The configuration, with the virtual addresses that are this machine's own."""
    root: Statement = field(init=False)
    """The text as a tree."""
    _blocks: Mapping[tuple[str, str], Statement] = field(init=False)

    def __post_init__(self) -> None:
        config, host = self.loaded.config, self.host
        self.config = with_own_addresses(config, host.addresses_by_device, host.added_addresses)
        self.root = parse(self.source, Problems(self.source))
        self._blocks = {(child.word, "".join(child.words[1:2])): child for child in reversed(self.root.children)}
        if config.virtual_servers:  # otherwise the classes for LVS are not loaded
            from pyvrrp.config.lvs.blocks import service_blocks

            servers = service_blocks(self.root, config.virtual_servers)
            self._blocks |= {("virtual_server", name): block for name, block in servers.items()}

    @property
    def instances(self) -> tuple[VrrpInstance, ...]:
        return self.config.vrrp_instances

    @property
    def snapshots(self) -> Sequence[InstanceSnapshot]:
        """The instances as the running daemon reports them; empty without a daemon."""
        return () if self.status is None else self.status.instances

    @property
    def real_servers(self) -> list[RealServer]:
        return [real for virtual in self.config.virtual_servers for real in virtual.real_servers]

    @property
    def subnets(self) -> dict[str, list[Network]]:
        """The subnets of each device of the host, without those that only virtual addresses have."""
        return self.host.subnets(self.config.vips)

    @property
    def mastered(self) -> dict[str, set[Address]]:
        """The instances of which this machine is master, by name, with the VIPs that it has.

        A VIP on another device, such as lo, does not count.
        """
        held = {name: set(addresses) for name, addresses in self.host.addresses_by_device.items()}
        others = {snapshot.name for snapshot in self.snapshots if snapshot.state != "MASTER"}
        found = {
            instance.name: {vip.address for vip in instance.addresses if vip.address in held.get(vip.dev, ())}
            for instance in self.instances
            if instance.name not in others
        }
        return {name: vips for name, vips in found.items() if vips}

    def block(self, one: Defined, name: str = "") -> Statement:
        """The block that defines this; the root if there is none."""
        if isinstance(one, str):
            key = one, name
        elif isinstance(one, VrrpInstance | SyncGroup):
            key = "vrrp_instance" if isinstance(one, VrrpInstance) else "vrrp_sync_group", one.name
        else:
            from pyvrrp.config.lvs.blocks import service_name

            key = "virtual_server", service_name(one)
        return self._blocks.get(key, self.root)

    def find(self, keywords: Collection[str]) -> Iterator[Statement]:
        """The blocks and lines with one of these keywords, outside of blocks or in one."""
        for block in (self.root, *self.root.children):
            yield from (child for child in block.children if child.word in keywords)

    def line(self, one: Defined, *keywords: str) -> Line:
        """The last line with one of the keywords in its block, or in a block there; or the first line of the block."""
        block = self.block(one)
        found = [child for child in block.children if child.word in keywords]
        if keywords and not found:
            found = [inner for child in block.children for inner in child.children if inner.word in keywords]
        return found[-1].line if found else block.line

    def line_of_address(self, instance: VrrpInstance, address: Address) -> Line:
        """The line with a virtual address."""
        block = self.block(instance)
        lists = (child for child in block.children if child.word.startswith("virtual_ipaddress"))
        lines = (line.line for found in lists for line in found.children if read_host(line.word)[0] == address)
        return next(lines, block.line)

    def span(self, line: Line, word: int | None = None) -> Span:
        """The place of a line, or of one of its words."""
        return self.source.span(line, word) if line.number else Span(self.source.name, 0)

    def place(self, one: Defined, *keywords: str) -> Span:
        """The place of `line`; the whole file if it has no such block."""
        return self.span(self.line(one, *keywords))

    def problem(
        self,
        line: Line,
        message: str,
        effect: str,
        cure: str | None = None,
        severity: Severity = Severity.WARNING,
        *,
        word: int | None = None,
        check: str = "configuration",
        minor: bool = False,
    ) -> ConfigProblem:
        """What is wrong with a line of the file, or with one of its words."""
        cure = None if cure is None else printable(for_both(cure, line.text))
        place = self.span(line, word)
        return ConfigProblem(place, severity, printable(message), printable(effect), cure, check=check, minor=minor)

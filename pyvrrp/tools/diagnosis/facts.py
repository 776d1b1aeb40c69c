"""The facts about a host and its configuration that `pyvrrp doctor` examines, and what it finds."""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import field
from enum import Enum
from typing import TYPE_CHECKING, Final

from pyvrrp.core.kernel_tables import KernelTable
from pyvrrp.core.vrrp.own_addresses import has_secondaries
from pyvrrp.data_classes import frozen, mutable
from pyvrrp.errors import Span
from pyvrrp.net import Address, Interface, Network
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.config.vrrp.authentication import ReadKey
    from pyvrrp.core.vrrp.receiver import Reason
    from pyvrrp.kernel.lvs.ipvs_clients import ClientTable
    from pyvrrp.kernel.process.confinement import Confinement
    from pyvrrp.kernel.sockets.listeners import Listener, Process
    from pyvrrp.model.real_server import Forwarding
    from pyvrrp.tools.diagnosis.firewalls.firewall import Firewall

NEEDS_ROOT: Final = "needs root"
FIREWALL: Final = "the firewall"
SOCKETS: Final = "the sockets"
DAEMONS: Final = "the running pyvrrpd"
MAIN_TABLE: Final = 254
_OPEN_VSWITCH: Final = "openvswitch"
_WITH_PORTS: Final = frozenset({"bridge", "bond", "team", _OPEN_VSWITCH})
"""Types of devices that take over the packets of others."""


@frozen(kw_only=True)
class Device:
    name: str
    up: bool = True
    """Administratively up (`ip link set … up`)."""
    carrier: bool = True
    """False: no cable, or the switch port is off."""
    loopback: bool = False
    arp: bool = True
    """False for tunnels, and others without neighbors such as dummy0."""
    kind: str = ""
    """Type of a virtual device: `dummy`, `ipip`, `vlan` …; empty for hardware."""
    master: str = ""
    """The device that this one is a part of, such as its bridge."""
    mtu: int = 1500
    mac: str = ""
    addresses: tuple[Interface, ...] = ()
    """With their prefix lengths."""
    tunnel_protocol: int = 0
    """What an IP-in-IP tunnel carries: 4 for IPv4, 41 for IPv6, 0 for both."""
    parent: str = ""
    """The device below a VLAN, macvlan or ipvlan device, if it is in this network namespace."""
    bond_mode: int | None = None
    """The number of a bond's mode, such as 1 for active-backup. None for other devices."""
    monitors_ports: bool = True
    """False for a bond with neither `miimon` nor `arp_interval`."""

    @property
    def is_asked(self) -> bool:
        """Whether the device answers ARP and neighbor solicitations."""
        return self.arp and not self.loopback


@frozen(kw_only=True)
class Route:
    """The route to one address."""

    device: str
    gateway: Address | None = None
    """None: the address is in a network of the device."""
    table: int = field(default=MAIN_TABLE, compare=False)


@frozen
class SavedSysctl:
    """A sysctl that is set at boot."""

    pattern: str
    """Its path below /proc/sys, perhaps with `*`."""
    value: str | None
    """None: a script names it."""
    file: str


@frozen(kw_only=True)
class DhcpClient:
    name: str
    pid: int
    devices: tuple[str, ...]
    """Those on its command line; empty: it chooses them itself."""


@frozen(kw_only=True)
class Daemon:
    pid: int
    config_file: str
    routers: frozenset[tuple[str, int]]
    """Interface and virtual router id of each instance."""
    unit: str = ""
    """The systemd unit that has started it; empty if none."""
    starts_at_boot: bool | None = None
    """Of a unit with another name than the usual ones. None: see `Host.starts_at_boot`."""
    replaced: tuple[str, ...] = ()
    """`OpenSSL` and `Python`, if its processes use deleted files of them. Only root can see that."""


@frozen(kw_only=True)
class ManagedDevice:
    """A network device that systemd-networkd configures."""

    device: str
    network_file: str
    keep_configuration: str = ""
    """Value of KeepConfiguration=; empty if not set."""
    former_advice: str = ""
    """The file that sets it, if an earlier release of pyvrrp doctor advised it."""


@mutable
class Sender:
    """Another director that advertises for an instance."""

    mac: bytes
    adverts: int = 0
    refusal: str | None = None
    addresses: tuple[Address, ...] = ()
    interval: Micros = 0
    reason: Reason | None = None
    """Why it is refused."""
    is_kept_apart: bool = False
    """Unicast or another multicast group keeps its advertisements away from the daemon."""


@frozen
class Heard:
    """What arrived from the networks of this machine."""

    has_listened: bool = False
    used: set[int] = field(default_factory=set)
    """All virtual router ids."""
    senders: dict[str, dict[Address, Sender]] = field(default_factory=dict)
    """By instance."""
    answers: Mapping[tuple[str, Address], bytes] = field(default_factory=dict)
    """The MAC addresses of other machines that have a virtual address, by device and address."""
    elsewhere: dict[str, tuple[Address, str]] = field(default_factory=dict)
    """By instance: the sender and the device of advertisements with its VIP that arrived on another device."""
    other_clusters: dict[str, dict[Address, Sender]] = field(default_factory=dict)
    """By instance: the senders with its ID that belong to another cluster. They are not in `senders`."""
    advertised: set[tuple[str, Address]] = field(default_factory=set)
    """The devices and VIPs of all advertisements."""
    carp: Mapping[tuple[str, int], Address] = field(default_factory=dict)
    """The senders of CARP, by device and virtual host ID."""


@frozen
class Unread:
    """A fact that could not be read."""

    what: str
    reason: str
    command: str
    """A command that shows the cause or fixes it."""


@frozen(kw_only=True)
class UnitOrder:
    """How systemd orders other units relative to one, directly or through third ones."""

    start_later: frozenset[str] = frozenset()
    stop_later: frozenset[str] = frozenset()


class Module(Enum):
    """Whether a kernel module can be used."""

    LOADED = "loaded"
    LOADABLE = "loadable"
    """pyvrrpd or the kernel loads it at the first use."""
    REFUSED = "refused"
    """It exists, but the kernel loads no more modules until the next boot (modules_disabled)."""
    ABSENT = "absent"
    UNKNOWN = "unknown"
    """This system has no directory of modules, as in a container."""


@frozen(kw_only=True)
class LostProgram:
    """The program that the service starts under the name keepalived, if that is not pyvrrpd."""

    path: str
    exists: bool


@frozen(kw_only=True)
class Host:
    """The facts about one host. None: the fact could not be read, and `unread` has the reason."""

    devices: Mapping[str, Device] = field(default_factory=dict)
    sysctls: Mapping[str, int] = field(default_factory=dict)
    """Sysctls by their path below /proc/sys."""
    kernel_tables: tuple[KernelTable, ...] = ()
    routes: Mapping[Address, Route | None] = field(default_factory=dict)
    """The route to each address that the configuration names; None if there is none."""
    default_routes: frozenset[int] = frozenset({4, 6})
    """IP versions that have a default route."""
    gateways: frozenset[int] = frozenset()
    """IP versions that have any route through a gateway."""
    advertised_defaults: frozenset[str] = frozenset()
    """Devices with an IPv6 default route from router advertisements."""
    ipvs: bool = True
    """Whether IPVS is loaded."""
    modules: Mapping[str, Module] = field(default_factory=dict)
    """Kernel modules that the configuration needs."""
    firewall: Firewall | None = None
    routing_daemon: bool = True
    """BIRD or FRR runs."""
    synchronised: bool | None = None
    """Whether the clock is synchronized with a time server."""
    processes: tuple[Process, ...] = ()
    """Other VRRP programs, and conntrackd."""
    programs: tuple[Process, ...] = ()
    """All processes, also those in other network namespaces: trackers see them, too."""
    settings: Mapping[str, Mapping[str, str]] = field(default_factory=dict)
    """By the name of a program: the paths and texts of its configuration files, if they are in the usual place."""
    is_disabled: Callable[[str], bool] = lambda unit: False
    """Returns whether a unit can be enabled, but is not."""
    unit_order: Callable[[str], UnitOrder | None] = lambda unit: None
    """Returns None if systemd does not answer."""
    was_killed: bool = False
    """The pid file of keepalived or pyvrrpd exists. If none runs, it has not stopped cleanly."""
    is_root: bool = True
    dhcp_clients: tuple[DhcpClient, ...] = ()
    is_virtual: bool = False
    """Whether it is a virtual machine."""
    daemons: tuple[Daemon, ...] = ()
    added_addresses: Callable[[], Collection[tuple[str, Address]]] = frozenset
    """Returns devices, and the addresses that daemons have added to them."""
    read_key: ReadKey | None = None
    """Reads a file with a token or key; None without root."""
    starts_at_boot: bool = False
    """The service of pyvrrpd is enabled."""
    former_configurations: frozenset[str] = frozenset()
    """Files with which pyvrrpd has run before."""
    enabled_units: frozenset[str] = frozenset()
    """Services of these programs that start at the next boot."""
    unit_files: frozenset[str] = frozenset()
    """The units that systemd knows by a file; empty without systemd."""
    boot_units: frozenset[str] = frozenset()
    """Those of them that start at the next boot."""
    has_dbus: bool = True
    """The Python package dbus-fast is installed."""
    listeners: tuple[Listener, ...] = ()
    networkd: tuple[ManagedDevice, ...] = ()
    foreign_routes_managed: bool = False
    """systemd-networkd removes routes and rules of other programs (ManageForeignRoutes=)."""
    network_manager: frozenset[str] = frozenset()
    """Devices that NetworkManager shuts down after a few seconds without link, and configures again with it."""
    heard: Heard = field(default_factory=Heard)
    unread: tuple[Unread, ...] = ()
    has_name_keepalived: bool = False
    """keepalived.service is the service of pyvrrpd."""
    lost_program: LostProgram | None = None
    first_comments: Callable[[str], str] = lambda path: ""
    """Returns the comments at the top of a file."""
    route_from: Callable[[Address, Address], Route | None] = lambda source, address: None
    """Returns the route of a packet from an address of this machine."""
    saved_sysctls: Callable[[], Iterable[SavedSysctl]] | None = None
    """Returns them in the order in which they are set. None: they are not for this network namespace."""
    route_precedence: Callable[[Address, Address], tuple[int, int] | None] = lambda source, address: None
    """Returns the prefix length and the metric of the route that `route_from` finds."""
    confined_programs: Mapping[str, str] = field(default_factory=dict)
    """The programs of the service that an enforcing SELinux confines, with their types."""
    arp_rules: Callable[[], str] = str
    """Returns the rules of arptables and nftables for ARP, as these programs list them."""
    ipvs_clients: Callable[[], ClientTable] | None = None
    """Returns the connections of IPVS, which it reads only once."""
    is_in_other_container: Callable[[int], bool] = lambda pid: False
    sees_only_own_container: bool = False
    """pyvrrp runs in a container, and `programs` lacks the processes outside it."""
    confinement: Callable[[int | None], Confinement | None] = lambda pid: None
    """Returns what the daemon with this process ID may do; without an ID, what this command may do."""
    default_gateways: Callable[[str], Collection[Address]] = lambda device: ()
    """Returns the default gateways on a device."""
    ports_in_use: Callable[[Collection[Address]], Collection[tuple[Address, int]]] = lambda vips: ()
    """Returns the TCP ports of these VIPs on which local programs have clients."""
    own_addresses: frozenset[Address] = field(init=False)

    def __post_init__(self) -> None:
        addresses = frozenset(held.ip for device in self.devices.values() for held in device.addresses)
        object.__setattr__(self, "own_addresses", addresses)

    @property
    def is_enabled(self) -> bool:
        """Whether pyvrrpd starts at boot, by a service with any name."""
        return self.starts_at_boot or any(daemon.starts_at_boot for daemon in self.daemons)

    @property
    def has_routes(self) -> bool:
        """Whether this machine is connected. A container in which files are only checked may not be."""
        return not self.devices or any(device.addresses and not device.loopback for device in self.devices.values())

    @property
    def addresses_by_device(self) -> dict[str, list[Address]]:
        return {name: [held.ip for held in device.addresses] for name, device in self.devices.items()}

    def subnets(self, virtual: Collection[Address]) -> dict[str, list[Network]]:
        """The subnets of each device, without those that only `virtual` addresses have."""
        return {
            name: [held.network for held in device.addresses if held.ip not in virtual]
            for name, device in self.devices.items()
        }

    def loses_others(self, address: Interface, device: str) -> bool:
        """Whether the kernel removes other addresses of the device with this one."""
        promotes = self.effective("promote_secondaries", device)
        return not promotes and has_secondaries(address, self.addresses_by_device.get(device, ()))

    def find_bridge(self, name: str) -> str | None:
        """The bridge or bond that has a device as its port, and gets all its packets. None for other devices."""
        top = device = self.devices.get(name)
        while top is not None and (master := self.devices.get(top.master)) is not None and master.kind in _WITH_PORTS:
            top = master
        if top is device or top is None:
            return None
        if top.kind != _OPEN_VSWITCH:
            return top.name
        # All its ports belong to one device without addresses. Those of its bridges have the same kind.
        return next(
            (other.name for other in self.devices.values() if other.kind == top.kind and other.addresses), top.name
        )

    def effective(self, name: str, device: str) -> int:
        """The effective value of an IPv4 sysctl for a device: the higher one of `all` and its own."""
        return max(self.sysctls.get(f"net/ipv4/conf/{scope}/{name}", 0) for scope in ("all", device))


CONNTRACKD: Final = "conntrackd"
"""A program that copies the connections of the firewall, as keep_connections does."""
KUBE_PROXY: Final = "kube-proxy"
"""In IPVS mode, it removes all virtual servers that it does not know."""
KUBE_DEVICE: Final = "kube-ipvs0"
"""In this mode, it has the addresses of services on this device."""
SYNC_REFRESH: Final = "net/ipv4/vs/sync_refresh_period"
"""Seconds after which the kernel sends a connection again; 0: never."""
SYNC_THRESHOLD: Final = "net/ipv4/vs/sync_threshold"
"""Its second number must be 0. Otherwise only every n-th packet of a connection causes a message."""
NOWHERE: Final = Span("", 0)
"""The place of what is wrong with the machine, and not with a line of the configuration."""


@frozen
class Service:
    """The service that a real server must provide."""

    address: Address
    port: int | None = None
    forwarding: Forwarding | None = None
    """None: TUN if a tunnel device is up, otherwise DR."""

    def __str__(self) -> str:
        """Write it as on the command line."""
        address = f"[{self.address}]" if self.port and self.address.version == 6 else str(self.address)
        return f"{address}:{self.port}" if self.port else address

"""Things that instances can track, and settings of interfaces."""

from __future__ import annotations

import re
from collections.abc import Mapping
from enum import StrEnum
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.net import Address
from pyvrrp.time_units import MILLISECOND, Micros


class Tracker(StrEnum):
    """The kinds of trackers. The value is the keyword of the block in an instance."""

    INTERFACE = "track_interface"
    SCRIPT = "track_script"
    FILE = "track_file"
    PROCESS = "track_process"
    BFD = "track_bfd"
    UNIT = "track_unit"


@frozen(kw_only=True)
class TrackerKind:
    """What is special about one kind of tracker."""

    defined_by: str
    """The keyword of the blocks that define the names."""
    definitions: str
    """The field of `Config` that has these blocks."""
    down: str
    up: str
    detail: str = ""
    """The label of the details in `pyvrrp show`."""
    follower: str = ""
    """Module and class in `pyvrrp.trackers` that follow the objects. Empty: `workers/vrrp/trackers.py` has a method for
    this kind, because the class needs more than a `Follower` gets."""
    weight_max: int = 253


TRACKER_KINDS: Final[Mapping[Tracker, TrackerKind]] = {
    Tracker.SCRIPT: TrackerKind(
        defined_by="vrrp_script", definitions="vrrp_scripts", down="fails", up="succeeds", detail="last run"
    ),
    Tracker.FILE: TrackerKind(
        defined_by="track_file", definitions="track_files", down="", up="", detail="file", weight_max=254
    ),
    Tracker.PROCESS: TrackerKind(
        defined_by="vrrp_track_process",
        definitions="track_processes",
        down="does not run",
        up="runs",
        detail="processes",
        weight_max=254,
    ),
    Tracker.BFD: TrackerKind(defined_by="bfd_instance", definitions="bfd_instances", down="down", up="up"),
    Tracker.UNIT: TrackerKind(
        defined_by="vrrp_track_unit",
        definitions="track_units",
        down="not active",
        up="active",
        detail="unit",
        follower="systemd_units.UnitTracker",
    ),
}
"""All kinds except interfaces. A file has a number, not a state."""
UP_STATES: Final = frozenset(kind.up for kind in TRACKER_KINDS.values() if kind.up)
DOWN_STATES: Final = frozenset(kind.down for kind in TRACKER_KINDS.values() if kind.down)


@frozen(kw_only=True)
class Tracked:
    """A line of a track block, such as track_script."""

    name: str
    """Name of the interface, or of the block that defines what is tracked."""
    weight: int = 0
    """The effect of the tracker on the instance.

    0: the instance is in FAULT while the tracker is down. A positive weight is added to the priority while the tracker
    is up, and a negative one while it is down. For a file, the weight is multiplied by the number in the file.
    """
    reverse: bool = False
    """Reverse the effect. With weight 0, the instance is in FAULT while the tracker is up."""


@frozen(kw_only=True)
class InitFile:
    """The number that is written to a tracked file at the start (init_file)."""

    value: int = 0
    overwrite: bool = False
    """Write it even if the file exists."""


@frozen(kw_only=True)
class TrackFile:
    """A tracked file, which contains a number (``track_file NAME``)."""

    name: str
    file: str
    """Path of the file."""
    weight: int = 1
    """Default factor for the number. With 0, any number except 0 means that the file is down."""
    reverse: bool = False
    init_file: InitFile | None = None
    """None: the file is not written."""


@frozen(kw_only=True)
class TrackProcess:
    """Tracked processes (``vrrp_track_process NAME``)."""

    name: str
    process: tuple[str, ...]
    """Name of the process, and optional arguments."""
    param_match: str | None = None
    """How arguments are compared: exact, initial or partial. None: exact if `process` has arguments, otherwise not."""
    weight: int = 0
    reverse: bool = False
    quorum: int = 1
    """Minimum number of processes."""
    quorum_max: int | None = None
    """Maximum number of processes; None: no limit."""
    terminate_delay: Micros = 0
    """Time until ended processes have an effect."""
    fork_delay: Micros = 0
    """Time until started processes have an effect."""
    full_command: bool = False
    """Compare the command line, not the name of the process."""


UNIT_TYPES: Final = "service|socket|target|device|mount|automount|swap|timer|path|slice|scope"


def unit_name(text: str) -> str:
    """The full name of a unit, completed like an argument of `systemctl`.

    Without a type at its end, it is a service: ``php8.2-fpm.service``. A path is a mount or a device.
    """
    if re.fullmatch(rf"(?a)[\w:.\\@-]+\.({UNIT_TYPES})", text):
        return text
    is_path = text.startswith("/")
    plain = re.sub("/+", "/", text).strip("/") if is_path else text
    name = re.sub(r"(?a)[^\w:./]" if is_path else r"(?a)[^\w:./\\@-]", _escape, plain).replace("/", "-")
    kind = "service"
    if is_path:
        kind = "device" if text.startswith(("/dev/", "/sys/")) else "mount"
    return f"{name or '-'}.{kind}"


def program_name(unit: str) -> str:
    """The name of a unit without its type and instance. Trackers with this name check the unit (`run_unit`)."""
    return unit.rpartition(".")[0].partition("@")[0]


def _escape(found: re.Match[str]) -> str:
    return "".join(f"\\x{byte:02x}" for byte in found[0].encode("utf-8", "surrogateescape"))


@frozen(kw_only=True)
class TrackUnit:
    """A tracked unit of systemd (``vrrp_track_unit NAME``)."""

    name: str
    unit: str
    """Name of the unit, with its type: ``nginx.service``."""
    weight: int = 0
    reverse: bool = False


@frozen(kw_only=True)
class BfdInstance:
    """A BFD session (``bfd_instance NAME``, RFC 5880 and RFC 5881)."""

    name: str
    neighbor_ip: Address
    source_ip: Address | None = None
    """None: chosen by the kernel."""
    min_rx: Micros = 10 * MILLISECOND
    """Minimum interval at which packets can be received."""
    min_tx: Micros = 10 * MILLISECOND
    """Minimum interval at which packets are sent."""
    idle_tx: Micros = 1000 * MILLISECOND
    """Interval at which packets are sent while the session is not up."""
    multiplier: int = 5
    """Number of missing packets after which the session is down."""
    passive: bool = False
    """Send no packets before the first one of the neighbor."""
    ttl: int | None = None
    """TTL or hop limit of sent packets; None: 255."""
    max_hops: int | None = None
    """Maximum number of routers on the path; -1 or 255: any. None: 0, or any number with multihop."""
    multihop: bool = False
    """The neighbor is not on a directly connected network (RFC 5883)."""
    weight: int = 0
    reverse: bool = False
    vrrp: bool = True
    """VRRP instances can track the session."""
    checker: bool = True
    """Real servers can use the session in a BFD_CHECK."""


@frozen(kw_only=True)
class GarpGroup:
    """Interfaces with a common limit for gratuitous ARP packets (garp_group)."""

    garp_interval: Micros = 0
    """Minimum time between two gratuitous ARP packets on all interfaces together."""
    gna_interval: Micros = 0
    """The same for unsolicited neighbor advertisements."""
    interfaces: tuple[str, ...] = ()


@frozen(kw_only=True)
class LinkDelay:
    """A line of interface_up_down_delays."""

    interface: str
    down: Micros
    """Time until a lost link has an effect."""
    up: Micros = 0
    """Time until a restored link has an effect."""


@frozen(kw_only=True)
class LinkBeat:
    """An interface whose link state is polled (linkbeat_interfaces)."""

    interface: str
    method: str | None = None
    """MII, ETHTOOL or IOCTL; None: the best method that the device supports."""


@frozen(kw_only=True)
class TrackGroup:
    """Instances that track the devices of static addresses, routes and rules (``track_group NAME``)."""

    name: str
    group: tuple[str, ...]
    """Names of the instances."""

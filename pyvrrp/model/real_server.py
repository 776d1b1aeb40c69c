"""The configuration of a real server."""

from __future__ import annotations

from dataclasses import field
from enum import IntEnum
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.model.checkers import Checker, TrackedCheckConfig
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.scripts import Command
from pyvrrp.time_units import SECOND, Micros

WEIGHT_MAX: Final = 2147483647


class Forwarding(IntEnum):
    """Forwarding methods (lb_kind), with the numbers of IPVS."""

    NAT = 0
    TUN = 2
    DR = 3


class TunnelType(IntEnum):
    """Types of tunnels for TUN, with the numbers of IPVS."""

    IPIP = 0
    GUE = 1
    GRE = 2


class TunnelChecksum(IntEnum):
    """Checksums in the outer header of a tunnel, with the bits of IPVS."""

    NOCSUM = 0
    CSUM = 1
    REMCSUM = 2


@frozen(kw_only=True)
class Tunnel:
    """Options of TUN, if the tunnel is not ipip."""

    type: TunnelType
    port: int = 0
    """UDP port of a gue tunnel; 0 for other types."""
    checksum: TunnelChecksum = TunnelChecksum.NOCSUM


@frozen(kw_only=True)
class ServerDefaults:
    """Defaults in a virtual server or real server for its checkers and servers.

    They are only for SNMP, because each checker and server has its effective values.
    """

    delay_loop: Micros = 60 * SECOND
    retry: int = 0
    delay_before_retry: Micros = 0
    warmup: Micros = 0
    connect_timeout: Micros = 5 * SECOND
    alpha: bool = False
    weight: int = 1
    inhibit_on_failure: bool = False


@frozen(kw_only=True)
class RealServer:
    """A real server (``real_server ADDRESS PORT``)."""

    endpoint: Endpoint
    """The address and port in IPVS. With DR and TUN, the port is the one of the virtual server.

    In a virtual server for a group, it is the port in the configuration. With DR and TUN, each service has another one.
    """
    weight: int = 1
    """0 to WEIGHT_MAX."""
    forwarding: Forwarding = Forwarding.NAT
    tunnel: Tunnel | None = None
    """Options of TUN; None for an ipip tunnel."""
    upper_threshold: int = 0
    """Number of connections at which the server gets no new ones (uthreshold); 0: no limit."""
    lower_threshold: int = 0
    """Number of connections below which it gets new ones again (lthreshold)."""
    inhibit_on_failure: bool = False
    """If the server fails, it stays in IPVS with weight 0."""
    drained: bool = False
    """Set by `pyvrrp drain`: it keeps its connections and gets no new ones."""
    checkers: tuple[Checker, ...] = ()
    tracked_checks: tuple[TrackedCheckConfig, ...] = ()
    notify_up: Command | None = None
    notify_down: Command | None = None
    smtp_alert: bool | None = None
    """Whether mails are sent; None: as in global_defs, by default yes."""
    virtualhost: str | None = None
    """Only for SNMP: the checkers have their effective value."""
    snmp_name: str | None = None
    defaults: ServerDefaults | None = field(default=None, compare=False)
    """None: the same as in the virtual server."""
    zeroed_by_command: bool = False
    """Its weight is 0 because of `pyvrrp server`, or of the line in server_changes that this command has saved."""

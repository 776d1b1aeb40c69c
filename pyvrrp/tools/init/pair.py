"""The configuration that ``pyvrrp init`` writes for each director."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.net import Interface
from pyvrrp.tools.init.pool import Pool
from pyvrrp.tools.init.service import LocalService, global_lines

_COMMENT_COLUMN: Final = 32
"""Column in which comments begin."""


@frozen(kw_only=True)
class Pair:
    """What the configurations of all directors have in common."""

    vip: Interface
    interface: str
    router_id: int
    password: str | None
    """None: version 3 of VRRP, which has no passwords, but short intervals."""
    preempt: bool
    pools: tuple[Pool, ...] = ()
    """One for each balanced port of the VIP. All have the same method and the same gateway."""
    uplink: DhcpAddress | None = None
    services: tuple[LocalService, ...] = ()
    key: bytes | None = None
    """For auth_hmac. Without it, each machine in the network can connect to a director with keep_connections."""
    tracks_pool: bool = False
    more_vips: tuple[Interface, ...] = ()

    @property
    def vips(self) -> tuple[Interface, ...]:
        """All shared addresses. The first one has the family of the instance."""
        return self.vip, *self.more_vips

    @property
    def gateway(self) -> Interface | None:
        """The shared address in the network of the real servers."""
        return self.pools[0].gateway if self.pools else None

    @property
    def gateway_device(self) -> str | None:
        """The device of `gateway`; None if it is that of the instance."""
        return self.pools[0].gateway_device if self.pools else None

    @property
    def may_store_data(self) -> bool:
        """A failover test or a drain could lose writes, because a service is not known to keep no data."""
        return any(service.program.role is None for service in self.services)

    def text(self, priority: int) -> str:
        """Write the configuration for the director with this priority."""
        lines = global_lines(self.services)
        for service in self.services:
            lines += service.lines(self.vip.ip)
        lines += [
            ("vrrp_instance main {", ""),
            ("    state BACKUP", ""),
            (f"    interface {self.interface}", "connects the directors"),
            (f"    virtual_router_id {self.router_id}", "the same on all directors, and used by no others here"),
            (f"    priority {priority}", "1 to 254; the highest becomes master"),
            *self._takeover_lines(),
            *self._protocol_lines(),
            *self._address_lines(),
            *self._tracking_lines(),
            ("}", ""),
        ]
        for pool in self.pools:
            lines += pool.lines(self.vip)
        return "".join(_format_line(text, comment) for text, comment in lines)

    def _takeover_lines(self) -> list[tuple[str, str]]:
        lines = []
        if self.uplink is not None:
            lines.append((f"    dhcp_address {self.uplink}", "the Internet connection of all directors"))
        if self.pools or self.uplink is not None:
            lines.append(("    keep_connections", "they continue after a takeover"))
        elif self.services:
            lines.append(("    keep_connections", "each director knows if the other is ready"))
        else:
            # A late switch port loses the gratuitous ARP of a director that boots.
            # With keep_connections, the directors announce the address again without this keyword.
            lines += [
                ("    higher_prio_send_advert", "a master that yields tells the new one, which then"),
                ("", "announces the address to the routers again"),
            ]
        if self.key is not None and any(pool.has_tcp for pool in self.pools):
            lines.append(("    reset_broken_connections", "the clients of a dead server get a reset"))
        elif self.key is not None and self.services:
            lines.append(("    reset_broken_connections", "waiting clients learn of a failover at once"))
        if self.pools and self.key is not None:
            lines.append(("    share_drains", "pyvrrp drain and undrain reach all directors"))
        if self.tracks_pool:
            lines.append(("    track_virtual_servers", "fail over if only the backup reaches servers"))
        if self.gateway_device not in (None, "", self.interface):
            lines.append(("    track_gateway", "a director that is cut off leaves the gateway alone"))
        if self.services and self.uplink is None and not self.may_store_data:
            lines.append(("    # drain_timeout 60", "a stop or reboot waits for open connections"))
        if not self.preempt:
            lines.append(("    nopreempt", "a director that comes back does not take over again"))
        return lines

    def _protocol_lines(self) -> list[tuple[str, str]]:
        lines = []
        if self.password is None:
            lines += [
                ("    version 3", "of the protocol; the same on all directors"),
                ("    advert_int 0.2", "seconds between two advertisements"),
                ("    down_timer_adverts 15", "a backup waits for 15 of them, so a pause of 2 s causes no failover."),
                ("", "A takeover after a power loss or a pulled cable then takes 3 s,"),
                ("", "and so do the first start and a preemption."),
                ("", "Remove this line for 0.7 s, or if you write advert_int 1"),
            ]
        else:
            lines += [
                ("    version 2", "of the protocol, the only one with passwords"),
                ("    advert_int 1", "seconds; a takeover takes three to four times as long"),
                ("    authentication {", ""),
                ("        auth_type PASS", ""),
                (f"        auth_pass {self.password}", "the same on all directors"),
                ("    }", ""),
            ]
        if self.key is not None:
            lines += [
                ("    auth_hmac {", "only directors with this secret key can take part;"),
                ("", "keepalived before 2.4 cannot read this block"),
                (f"        key 1 hex:{self.key.hex()}", ""),
                ("        active_key 1", ""),
                ("        anti_replay monotonic", "the clocks of the directors may differ"),
                ("    }", ""),
            ]
        return lines

    def _address_lines(self) -> list[tuple[str, str]]:
        advertised = []
        excluded = []
        for vip in self.vips:
            if vip == self.vip and vip.version == 6 and any(pool.method != "NAT" for pool in self.pools):
                advertised.append((f"{vip} preferred_lft 0", "the shared address. The real servers have it too,"))
                advertised.append(("", "so the health checks must not come from it"))
            elif vip.version == self.vip.version:
                advertised.append((str(vip), "the shared address"))
            else:
                excluded.append((str(vip), "moves with the others; IPv4 advertisements cannot list it"))
        if self.gateway is not None:
            device = f" dev {self.gateway_device}" if self.gateway_device else ""
            excluded.append((f"{self.gateway}{device}", "the default gateway of the real servers"))
        return _block("virtual_ipaddress", advertised) + _block("virtual_ipaddress_excluded", excluded)

    def _tracking_lines(self) -> list[tuple[str, str]]:
        tracked: dict[str, list[str]] = {"interface": [], "process": [], "unit": [], "script": []}
        if self.gateway_device:
            tracked["interface"].append(self.gateway_device)
        if self.uplink is not None:
            tracked["interface"].append(self.uplink.interface)
        for service in self.services:
            tracked[service.kind].append(service.tracker)
        lines = []
        for kind, names in tracked.items():
            # No weight: with nopreempt, a lower priority does not move the address.
            entries = [(name, "without it, the other director takes over") for name in names]
            lines += _block(f"track_{kind}", entries)
        return lines


def _block(keyword: str, entries: Sequence[tuple[str, str]]) -> list[tuple[str, str]]:
    """A list inside the instance, or nothing if it has no entries."""
    if not entries:
        return []
    body = [(text and f"        {text}", comment) for text, comment in entries]
    return [(f"    {keyword} {{", ""), *body, ("    }", "")]


def _format_line(text: str, comment: str) -> str:
    if not comment:
        return f"{text}\n"
    return f"{text.ljust(_COMMENT_COLUMN - 1)} # {comment}\n"

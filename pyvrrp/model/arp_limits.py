"""The rate limits for ARP and neighbor discovery: vrrp_garp_interval, vrrp_gna_interval and garp_group."""

from __future__ import annotations

from dataclasses import field
from typing import TYPE_CHECKING, Final, TypeAlias

from pyvrrp.data_classes import frozen
from pyvrrp.time_units import Micros

if TYPE_CHECKING:
    from pyvrrp.model.config import Config

LimitKey: TypeAlias = tuple[str | int, int]
"""The packets that share a limit: an interface or the number of a garp_group, and an IP version."""


@frozen(kw_only=True)
class ArpLimits:
    """The minimum times between two packets. The fields are valid JSON, because a child process gets them."""

    intervals: list[Micros] = field(default_factory=lambda: [0, 0])
    """For IPv4 and IPv6 on an interface that is in no group. 0 means no limit."""
    group_intervals: list[list[Micros]] = field(default_factory=list)
    """The same for each garp_group."""
    groups: dict[str, int] = field(default_factory=dict)
    """The numbers of the groups, by interface."""
    parents: dict[str, str] = field(default_factory=dict)
    """The parent interfaces of VMAC devices."""
    vips: dict[str, str] = field(default_factory=dict)
    """The instance of each VIP, if there is a limit. Packets about a VIP count on the other director's port."""

    @classmethod
    def of(cls, config: Config) -> ArpLimits:
        if not config.limits_arp:
            return NO_LIMITS
        return cls(
            intervals=[config.global_defs.garp_interval, config.global_defs.gna_interval],
            group_intervals=[[group.garp_interval, group.gna_interval] for group in config.garp_groups],
            groups={name: number for number, group in enumerate(config.garp_groups) for name in group.interfaces},
            parents=config.vmac_parents,
            vips={str(vip.address): instance.name for instance in config.vrrp_instances for vip in instance.addresses},
        )

    @property
    def longest(self) -> Micros:
        """The longest interval. It is 0 if nothing is limited."""
        return max(max(intervals) for intervals in (self.intervals, *self.group_intervals))

    def interface(self, device: str) -> str:
        """Return the interface through which the packets of a device leave."""
        return self.parents.get(device, device)

    def key(self, device: str, version: int) -> LimitKey:
        interface = self.interface(device)
        return self.groups.get(interface, interface), version

    def interval(self, key: LimitKey) -> Micros:
        owner, version = key
        # A reload can remove a group while its packets wait.
        is_group = isinstance(owner, int) and owner < len(self.group_intervals)
        ipv4, ipv6 = self.group_intervals[int(owner)] if is_group else self.intervals
        return ipv4 if version == 4 else ipv6


NO_LIMITS: Final = ArpLimits()

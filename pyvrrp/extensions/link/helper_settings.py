"""The settings that the supervisor sends to the helper of `keep_connections`."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import TYPE_CHECKING, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.net import family

if TYPE_CHECKING:
    from pyvrrp.core.vrrp.snapshot import InstanceSnapshot
    from pyvrrp.model.config import Config
    from pyvrrp.model.vrrp import VrrpInstance


@frozen(kw_only=True)
class Keys:
    """The keys of `auth_hmac`."""

    values: tuple[tuple[int, bytes], ...] = ()
    """Their numbers and values."""
    active: int = 0
    """The number of the one that this director uses."""
    required: bool = False
    """Whether the other director must have one of them."""


class PoolServer(NamedTuple):
    address: str
    port: int


class PoolVips(NamedTuple):
    """A range of VIPs with one virtual port."""

    first: str
    last: str
    port: int


@frozen(kw_only=True)
class BindingPool:
    """What `binding` needs to know about a virtual server."""

    servers: tuple[PoolServer, ...]
    """Its real servers, and then its sorry server."""
    is_persistent: bool
    marks: tuple[int, ...]
    protocol: int = 0
    ranges: tuple[PoolVips, ...] = ()
    """There are none if only the firewall knows the VIPs."""


@frozen(kw_only=True)
class ResetSettings:
    """What `reset_broken_connections` needs to know. `extensions.resets.core.situation` explains the fields."""

    devices: tuple[tuple[str, str], ...] = ()
    """Each VIP with its device."""
    held: tuple[str, ...] = ()
    followed: tuple[str, ...] = ()
    in_fault: tuple[str, ...] = ()
    drained: tuple[str, ...] = ()
    balanced_ports: tuple[tuple[str, int], ...] = ()
    balances_marks: bool = False
    is_testing: bool = False


@frozen(kw_only=True)
class PoolSettings:
    """What the master must know to send tickles to the clients of pools."""

    devices: tuple[tuple[str, str], ...] = ()
    """Each VIP of which this director is the master, with its device."""
    drained: tuple[str, ...] = ()
    """The addresses of the drained real servers."""
    sorry_servers: tuple[tuple[str, int], ...] = ()
    weightless: tuple[str, ...] | None = None
    """The real servers that are down or have weight 0. Any other one with weight 0 in IPVS is drained or withheld.
    None: no server is withheld."""
    arp_limits: str = "{}"
    """The fields of `ArpLimits`, as JSON."""
    resets: bool = False
    """Whether `reset_broken_connections` is in effect."""


@frozen(kw_only=True)
class HelperSettings:
    instance: str
    """The instance with the keyword."""
    is_master: bool
    interface: str
    own_address: str | None
    """The address for its connections: of a master any, because its address can change, and otherwise that one which
    the peers know. None: the kernel chooses it."""
    master_address: str | None
    """The address of the master's advertisements."""
    others: tuple[str, ...] = ()
    """In the state FAULT, the known directors, and at the end a VIP: one of them may be MASTER, but its
    advertisements are not read."""
    peers: tuple[str, ...]
    """The addresses of `unicast_peer`. Without them, all directors are in the network of the interface."""
    keys: Keys
    is_balancer: bool
    """Whether the connections of IPVS are copied too, because `lvs_sync_daemon` does not do it."""
    virtual_addresses: tuple[str, ...]
    """Those of all instances and virtual servers."""
    dhcp_address: DhcpAddress | None = None
    gateway: str | None = None
    """The VIP through which the other directors reach the Internet, with its prefix length."""
    messages: tuple[tuple[str, str], ...] = ()
    """What the other directors should know: topics and texts."""
    devices: tuple[str, ...] = ()
    """See `vrrp_devices`."""
    has_mixed_families: bool = False
    """See the function with this name."""
    held_addresses: tuple[str, ...] = ()
    """On a backup, the VIPs of the other instances that are MASTER here. A permanent VIP on lo is not among them."""
    binding_pools: tuple[BindingPool, ...] = ()
    """Only a backup gets them. See the module with this name."""
    shares_drains: bool = False
    """A change makes the directors connect again, so that this one gets the orders that it has ignored."""
    resets: ResetSettings | None = None
    """It is None unless `reset_broken_connections` is in effect."""
    pools: PoolSettings | None = None
    """It is None unless `is_balancer` is true."""


def start_requirements(settings: HelperSettings) -> frozenset[str]:
    """These keywords need CAP_NET_RAW, and modules that the helper can import only at its start."""
    needs = {
        "dhcp_address": settings.dhcp_address,
        "reset_broken_connections": settings.resets,
        "virtual_server": settings.pools,
    }
    return frozenset(keyword for keyword, value in needs.items() if value is not None)


def make_settings(
    instance: VrrpInstance,
    is_balancer: bool,
    services: tuple[str, ...],
    states: Sequence[InstanceSnapshot],
    others: tuple[str, ...],
) -> HelperSettings | None:
    state = next((state for state in states if state.name == instance.name), None)
    if state is None:
        return None
    # After a crash, the new VRRP worker is BACKUP for a moment, but keeps the addresses.
    is_master = state.acts_as_master
    hmac, peers = instance.auth_hmac, tuple(map(str, instance.unicast_peer))
    own_address = state.source_address
    if is_master:
        own_address = "::" if ":" in (own_address or "") else "0.0.0.0"
    elif not instance.unicast_peer:
        own_address = None
    keys = (
        Keys()
        if hmac is None
        else Keys(
            values=tuple((key.number, key.value) for key in hmac.keys),
            active=hmac.active_key,
            required=hmac.is_enforced,
        )
    )
    virtual = (*instance.virtual_ipaddress, *instance.virtual_ipaddress_excluded)
    inside = [vip.interface for vip in virtual if vip.dev == instance.interface]
    others = peers or (*others, *(str(vip.ip) for vip in inside[:1]))
    # `unicast_peer` often lists all directors, so that they can share one file.
    others = tuple(address for address in others if address != state.source_address)
    held_addresses: tuple[str, ...] = ()
    if is_balancer and not is_master:
        held_addresses = _addresses(other for other in states if other.acts_as_master)
    return HelperSettings(
        instance=instance.name,
        is_master=is_master,
        interface=instance.interface,
        own_address=own_address,
        master_address=None if is_master else state.master_address,
        others=others if state.state == "FAULT" else (),
        peers=peers,
        keys=keys,
        is_balancer=is_balancer,
        virtual_addresses=(*_addresses(states), *services),
        held_addresses=held_addresses,
        dhcp_address=shared_address(instance),
        gateway=next((str(vip) for vip in inside if vip.version == 4), None),
    )


def _addresses(states: Iterable[InstanceSnapshot]) -> tuple[str, ...]:
    """Return the VIPs of these instances, without their prefix lengths."""
    return tuple(vip.ip for state in states for vip in state.addresses)


def shared_address(instance: VrrpInstance | None) -> DhcpAddress | None:
    return None if instance is None or instance.options is None else instance.options.dhcp_address


def resets_connections(config: Config) -> bool:
    """Whether `reset_broken_connections` is in effect. It needs a link that only directors with the key can use."""
    if not config.has_signed_link:
        return False
    return any(instance.options and instance.options.reset_broken_connections for instance in config.vrrp_instances)


def vrrp_devices(config: Config) -> tuple[str, ...]:
    """The devices of all instances and of their VIPs."""
    names = {instance.interface for instance in config.vrrp_instances}
    for instance in config.vrrp_instances:
        names.update((vip.dev for vip in instance.addresses), (vmac.parent for vmac in instance.vmacs))
    return tuple(sorted(names))


def has_mixed_families(config: Config) -> bool:
    """Whether a real server or a sorry server has another IP version than its virtual server, as a tunnel allows."""
    for virtual in config.virtual_servers:
        endpoints = [endpoint for endpoint, _ in virtual.real_servers.places()]
        if virtual.sorry_server is not None:
            endpoints.append(virtual.sorry_server.endpoint)
        families = {virtual.key.family} if virtual.group is None else virtual.group.families
        if len(families | {family(endpoint.address) for endpoint in endpoints}) > 1:
            return True
    return False

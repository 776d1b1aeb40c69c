"""Finds the changes of an instance that can cause a split brain while other directors still run the old file."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final, NamedTuple

from pyvrrp.model.auth_hmac import Hmac, HmacMode
from pyvrrp.model.config import Config
from pyvrrp.model.vrrp import UnicastChecksum, VrrpInstance
from pyvrrp.reload_plan.plan import OLD_KEEPALIVED, TWO_MASTERS, Risk, must_be_equal, new_source
from pyvrrp.sentences import listing

_MODES: Final = (None, HmacMode.RECEIVE_ONLY, HmacMode.PERMISSIVE, HmacMode.ENFORCE)
"""Two directors accept each other if their modes are neighbors here. None: no auth_hmac."""
_ROTATE: Final = "add a key with a new number on all directors, then make it active_key on all, then remove the old key"


class _Vip(NamedTuple):
    """What identifies a VIP in two configurations."""

    address: bytes
    device: str
    """Only set for a link-local address, because each network can have the same one."""


def _vips(instance: VrrpInstance) -> set[_Vip]:
    found = set()
    for vip in instance.addresses:
        device = vip.dev if vip.address.is_link_local else ""
        found.add(_Vip(vip.address.packed, device))
    return found


class RiskFinder:
    """Finds the risks of one reload. It needs all instances, because a VIP can move between them."""

    def __init__(self, old: Config, new: Config) -> None:
        self._old_owners: dict[_Vip, VrrpInstance] = {}
        for instance in old.vrrp_instances:
            self._old_owners.update(dict.fromkeys(_vips(instance), instance))
        self._new_places: set[tuple[_Vip, str]] = set()
        """Each VIP of the new configuration, with the interface of its instance."""
        for instance in new.vrrp_instances:
            self._new_places.update((vip, instance.interface) for vip in _vips(instance))

    def find(self, before: VrrpInstance | None, after: VrrpInstance) -> tuple[Risk, ...]:
        """The risks of one instance, without duplicates. `before` is None for a new instance."""
        predecessors = {} if before is None else {before.name: before}
        for owner in self._owners_of_moved_vips(before, after):
            predecessors[owner.name] = owner
        risks: list[Risk] = []
        for predecessor in predecessors.values():
            risks += split_brain_risks(predecessor, after)
        return tuple(dict.fromkeys(risks))

    def _owners_of_moved_vips(self, before: VrrpInstance | None, after: VrrpInstance) -> Iterator[VrrpInstance]:
        """The old instances from which this one takes a VIP."""
        gained = _vips(after) if before is None else _vips(after) - _vips(before)
        for vip in sorted(gained):
            owner = self._old_owners.get(vip)
            if owner is None:
                continue
            # A VIP that also stays on another interface does not move: two VRFs can have the same address.
            stays_there = (vip, owner.interface) in self._new_places
            if owner.interface == after.interface or not stays_there:
                yield owner


def split_brain_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    """`old` is the same instance before the reload, or another one from which `new` takes a VIP."""
    is_same_router = (old.virtual_router_id, old.family) == (new.virtual_router_id, new.family)
    if old.name != new.name and not is_same_router:
        moved = f"a VIP moves here from {old.name} (virtual_router_id {old.virtual_router_id})"
        yield Risk(f"{moved}: until it has moved on all directors, {TWO_MASTERS}")
        return
    if old.unicast_peer and new.unicast_peer:
        yield from _unicast_risks(old, new)
    elif old.unicast_peer or new.unicast_peer:
        transport = "unicast" if new.unicast_peer else "multicast"
        yield Risk(f"until all directors use {transport}, {TWO_MASTERS}")
    for keyword in _shared_keywords(old, new):
        if getattr(old, keyword) != getattr(new, keyword):
            yield must_be_equal(keyword)
    if old.interface != new.interface:
        both = " and ".join(each.interface or "the route to the peers" for each in (old, new))
        yield Risk(f"if {both} are in different networks, {must_be_equal('interface').text}")
    if _ignores_adverts(new) and not _ignores_adverts(old):
        text = f"if another director has priority 255, {TWO_MASTERS}"
        yield Risk(text, "first lower its priority")
    yield from _address_risks(old, new)
    yield from _mode_risks(old.auth_hmac, new.auth_hmac)
    if old.auth_hmac is not None and new.auth_hmac is not None:
        yield from _key_risks(old.auth_hmac, new.auth_hmac)
        yield from _clock_risks(old.auth_hmac, new.auth_hmac)


def _shared_keywords(old: VrrpInstance, new: VrrpInstance) -> list[str]:
    """The keywords in which two directors must agree to accept each other's advertisements."""
    keywords = ["virtual_router_id", "version", "authentication"]
    if old.version == new.version == 2:  # in version 3, a backup adopts the master's interval
        keywords.append("advert_int")
    if old.version == new.version == 3 and new.family == 4:
        keywords.append("v3_checksum_as_v2")
        checksums = (old.old_unicast_checksum, new.old_unicast_checksum)
        if new.unicast_peer and UnicastChecksum.OLD in checksums:
            keywords.append("old_unicast_checksum")
    if not old.unicast_peer and not new.unicast_peer:
        keywords.append("mcast_dst_ip")
    return keywords


def _ignores_adverts(instance: VrrpInstance) -> bool:
    return instance.is_owner and instance.owner_ignore_adverts


def _checks_source(instance: VrrpInstance) -> bool:
    """Whether it refuses advertisements from addresses that are not in `unicast_peer`."""
    return instance.check_unicast_src or instance.auth_hmac is not None


def _address_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    before = {vip.address for vip in old.virtual_ipaddress}
    after = {vip.address for vip in new.virtual_ipaddress}
    if before and after and before.isdisjoint(after):  # each takes the other for another cluster
        yield must_be_equal("virtual_ipaddress")
        return
    list_changes = before != after or len(old.repeated_addresses) != len(new.repeated_addresses)
    # Signatures rule out an old keepalived, which cannot read them.
    is_signed = old.auth_hmac is not None and old.auth_hmac.mode is not HmacMode.RECEIVE_ONLY
    if list_changes and not is_signed:
        yield OLD_KEEPALIVED


def _unicast_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    # A director may list its own address, and loses nothing without it.
    removed_peers = set(old.unicast_peer) - set(new.unicast_peer) - {old.mcast_src_ip}
    if removed_peers:
        names = listing(sorted(map(str, removed_peers)))
        text = f"no more advertisements go to {names}: a director there becomes MASTER, too"
        yield Risk(text, "first stop the daemon there")
    if old.mcast_src_ip != new.mcast_src_ip:
        yield new_source(str(new.mcast_src_ip or f"the address of {new.interface}"))
    if _checks_source(new) and not _checks_source(old):
        text = f"if a director sends from an address that is not in unicast_peer, {TWO_MASTERS}"
        yield Risk(text, "first add it")
    new_ttl_limits = set(new.peer_ttl) - set(old.peer_ttl)
    if old.unicast_ttl != new.unicast_ttl or new_ttl_limits:
        text = f"if a TTL is too low for the route, or outside of the receiver's min_ttl and max_ttl, {TWO_MASTERS}"
        yield Risk(text, "allow the old and the new TTL on all directors before you change unicast_ttl")


def _mode_risks(old: Hmac | None, new: Hmac | None) -> Iterator[Risk]:
    before = _MODES.index(old.mode if old else None)
    after = _MODES.index(new.mode if new else None)
    steps = abs(after - before)
    if steps > 1:
        yield must_be_equal("auth_hmac")
    elif steps == 1 and old is not None and old.mode is not HmacMode.ENFORCE:
        # From a mode in the middle, another director can be one step away in the other direction.
        condition = f"all directors have reached mode {old.mode.value}"
        yield _safe_if(condition, "finish each step on all directors")


def _key_risks(old: Hmac, new: Hmac) -> Iterator[Risk]:
    old_keys = {key.number: key.value for key in old.keys}
    new_keys = {key.number: key.value for key in new.keys}
    signing_keys = (old.active_key, new.active_key)
    removed_keys = old_keys.items() - new_keys.items()
    if any(old_keys.get(number) != new_keys.get(number) for number in signing_keys):
        yield Risk(f"until all directors have the same keys in auth_hmac, {TWO_MASTERS}", _ROTATE)
    elif old.active_key != new.active_key:
        yield _safe_if(f"all directors already have key {new.active_key}", _ROTATE)
    elif removed_keys:
        yield _safe_if(f"all directors already have active_key {new.active_key}", _ROTATE)


def _clock_risks(old: Hmac, new: Hmac) -> Iterator[Risk]:
    if new.monotonic:  # it does not compare sequence numbers with the clock
        return
    if old.monotonic or new.time_window < old.time_window:
        condition = f"all clocks agree within {new.time_window} s, and doctor gives no notice sequence-number"
        yield _safe_if(condition, "first run pyvrrp doctor on each director, and follow its advice")


def _safe_if(condition: str, order: str) -> Risk:
    return Risk(f"this step is safe if {condition} (otherwise, {TWO_MASTERS})", order)

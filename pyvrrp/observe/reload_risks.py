"""Finds the changes of an instance that can cause a split brain while other directors still run the old file."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.model.auth_hmac import Hmac, HmacMode
from pyvrrp.model.vrrp import UnicastChecksum, VrrpInstance
from pyvrrp.observe.reload_plan import OLD_KEEPALIVED, TWO_MASTERS, Risk, must_be_equal, new_source
from pyvrrp.sentences import listing

_MODES: Final = (None, HmacMode.RECEIVE_ONLY, HmacMode.PERMISSIVE, HmacMode.ENFORCE)
"""Two directors accept each other if their modes are neighbors here. None: no auth_hmac."""
_ROTATE: Final = "add a key with a new number on all directors, then make it active_key on all, then remove the old key"


def split_brain_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    """`old` is the same instance before the reload, or another one from which `new` takes a VIP."""
    if old.name != new.name and (old.virtual_router_id, old.family) != (new.virtual_router_id, new.family):
        moved = f"a VIP moves here from {old.name} (virtual_router_id {old.virtual_router_id})"
        yield Risk(f"{moved}: until it has moved on all directors, {TWO_MASTERS}")
        return
    equal = ["virtual_router_id", "version", "authentication"]
    if old.version == new.version == 2:
        equal.append("advert_int")
    if old.version == new.version == 3 and new.family == 4:
        equal.append("v3_checksum_as_v2")
        if new.unicast_peer and UnicastChecksum.OLD in (old.old_unicast_checksum, new.old_unicast_checksum):
            equal.append("old_unicast_checksum")
    if old.unicast_peer and new.unicast_peer:
        yield from _unicast_risks(old, new)
    elif old.unicast_peer or new.unicast_peer:
        yield Risk(f"until all directors use {'unicast' if new.unicast_peer else 'multicast'}, {TWO_MASTERS}")
    else:
        equal.append("mcast_dst_ip")
    yield from (must_be_equal(keyword) for keyword in equal if getattr(old, keyword) != getattr(new, keyword))
    if old.interface != new.interface:
        both = " and ".join(instance.interface or "the route to the peers" for instance in (old, new))
        yield Risk(f"if {both} are in different networks, {must_be_equal('interface').text}")
    if new.is_owner and new.owner_ignore_adverts and not (old.is_owner and old.owner_ignore_adverts):
        yield Risk(f"if another director has priority 255, {TWO_MASTERS}", "first lower its priority")
    yield from _address_risks(old, new)
    yield from _signature_risks(old.auth_hmac, new.auth_hmac)


def _address_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    before, after = ({vip.address for vip in instance.virtual_ipaddress} for instance in (old, new))
    is_signed = old.auth_hmac is not None and old.auth_hmac.mode is not HmacMode.RECEIVE_ONLY
    if before and after and before.isdisjoint(after):
        yield must_be_equal("virtual_ipaddress")
    elif not is_signed and (before != after or len(old.repeated_addresses) != len(new.repeated_addresses)):
        yield OLD_KEEPALIVED  # those versions cannot read signed advertisements


def _unicast_risks(old: VrrpInstance, new: VrrpInstance) -> Iterator[Risk]:
    if lost := sorted(map(str, {*old.unicast_peer} - {*new.unicast_peer, old.mcast_src_ip})):
        text = f"no more advertisements go to {listing(lost)}: a director there becomes MASTER, too"
        yield Risk(text, "first stop the daemon there")
    if old.mcast_src_ip != new.mcast_src_ip:
        yield new_source(str(new.mcast_src_ip or f"the address of {new.interface}"))
    if (new.check_unicast_src or new.auth_hmac) and not (old.check_unicast_src or old.auth_hmac):
        yield Risk(f"if a director sends from an address that is not in unicast_peer, {TWO_MASTERS}", "first add it")
    if old.unicast_ttl != new.unicast_ttl or {*new.peer_ttl} - {*old.peer_ttl}:
        text = f"if a TTL is too low for the route, or outside of the receiver's min_ttl and max_ttl, {TWO_MASTERS}"
        yield Risk(text, "allow the old and the new TTL on all directors before you change unicast_ttl")


def _signature_risks(old: Hmac | None, new: Hmac | None) -> Iterator[Risk]:
    before, after = (_MODES.index(hmac.mode if hmac else None) for hmac in (old, new))
    if abs(after - before) > 1:
        yield must_be_equal("auth_hmac")
    elif old and before != after and old.mode is not HmacMode.ENFORCE:
        yield _safe_if(f"all directors have reached mode {old.mode.value}", "finish each step on all directors")
    if old is None or new is None:
        return
    old_keys, new_keys = ({key.number: key.value for key in hmac.keys} for hmac in (old, new))
    if any(old_keys.get(number) != new_keys.get(number) for number in (old.active_key, new.active_key)):
        yield Risk(f"until all directors have the same keys in auth_hmac, {TWO_MASTERS}", _ROTATE)
    elif old.active_key != new.active_key:
        yield _safe_if(f"all directors already have key {new.active_key}", _ROTATE)
    elif old_keys.items() - new_keys.items():
        yield _safe_if(f"all directors already have active_key {new.active_key}", _ROTATE)
    if not new.monotonic and (old.monotonic or new.time_window < old.time_window):
        condition = f"all clocks agree within {new.time_window} s, and doctor gives no notice sequence-number"
        yield _safe_if(condition, "first run pyvrrp doctor on each director, and follow its advice")


def _safe_if(condition: str, order: str) -> Risk:
    return Risk(f"this step is safe if {condition} (otherwise, {TWO_MASTERS})", order)

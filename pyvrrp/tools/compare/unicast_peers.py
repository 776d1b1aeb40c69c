"""Finds directors whose `unicast_peer` lacks another director. Most files do not say which address is their own."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.sentences import listing
from pyvrrp.tools.compare.difference import Pair
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.lost_adverts import UNLISTED


def missing_peers(directors: Sequence[Case]) -> Iterator[ConfigProblem]:
    """Compares the lists of each virtual router. A file that is named twice counts once."""
    routers: dict[object, dict[object, tuple[Case, VrrpInstance]]] = {}
    for case in directors:
        unicast = (instance for instance in case.instances if instance.unicast_peer)
        own = {(instance.virtual_router_id, _vips(instance) or instance.name): instance for instance in unicast}
        for router, instance in own.items():
            identity = instance.unicast_peer, instance.mcast_src_ip, instance.priority
            routers.setdefault(router, {})[identity] = case, instance
    for members in routers.values():
        found = list(_incomplete_lists(members.values()))
        yield from [problem for problem in found if problem.severity is Severity.ERROR] or found


def _vips(instance: VrrpInstance) -> frozenset[object]:
    return frozenset(vip.address for vip in instance.virtual_ipaddress)


def _incomplete_lists(members: Collection[tuple[Case, VrrpInstance]]) -> Iterator[ConfigProblem]:
    """A list that is too short is an error. Other differences can be meant: a director can have several addresses."""
    listed = {peer: (case, instance) for case, instance in members for peer in instance.unicast_peer}
    sources = {instance.mcast_src_ip for _, instance in members}  # `own_settings` looks for these
    lists = [set(instance.unicast_peer) - {instance.mcast_src_ip} for _, instance in members]
    for (case, instance), peers in zip(members, lists, strict=True):
        missing = [peer for peer in listed if peer not in peers and peer != instance.mcast_src_ip]
        unknown = [peer for peer in missing if peer not in sources]
        may_be_own = 0 if instance.mcast_src_ip in listed else 1
        is_shorter = len(peers) < max(map(len, lists)) and len(unknown) > may_be_own
        if len(members) > 2 and len(peers) < len(members) - 1:
            severity, start = Severity.ERROR, f"has only {len(peers)} of the {len(members) - 1} other directors, and "
        elif is_shorter or any(sum(peer not in other for other in lists) > 1 for peer in unknown):
            severity, start = Severity.WARNING, ""
        elif unknown and lists.count(set(listed)) == len(members) - 1 > 1:  # the others list themselves too
            severity, start = Severity.NOTICE, ""
        else:
            continue
        message = f"unicast_peer {start}lacks {listing(missing) or 'the rest'}"
        message += " (only this director's own address may be missing)" if may_be_own else ""
        other_case, other = listed[missing[0]] if missing else next(each for each in members if each[0] is not case)
        yield Pair(case, other_case).differs(instance, other, severity, message, UNLISTED, "unicast_peer")

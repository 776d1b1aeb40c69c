"""Finds directors whose `unicast_peer` lacks another director. Most files do not say which address is their own."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from typing import NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.compare.difference import Pair
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.neighbors.lost_adverts import UNLISTED


class _Member(NamedTuple):
    """One director of a virtual router."""

    case: Case
    instance: VrrpInstance

    @property
    def source(self) -> Address | None:
        """Its own address; None if its file does not name it."""
        return self.instance.mcast_src_ip

    @property
    def peers(self) -> set[Address]:
        return {peer for peer in self.instance.unicast_peer if peer != self.source}


def missing_peers(directors: Sequence[Case]) -> Iterator[ConfigProblem]:
    """Compares the lists of each virtual router."""
    for members in _virtual_routers(directors):
        problems = list(_PeerLists(members).problems())
        errors = [problem for problem in problems if problem.severity is Severity.ERROR]
        # A list that is certainly too short also makes correct lists look suspicious.
        yield from errors or problems


def _virtual_routers(directors: Iterable[Case]) -> Iterator[list[_Member]]:
    """Yields the members of each virtual router with unicast. A file that is named twice counts once."""
    routers: dict[object, dict[object, _Member]] = {}
    for case in directors:
        instances = {_router_key(each): each for each in case.instances if each.unicast_peer}
        for router, instance in instances.items():
            director = (instance.unicast_peer, instance.mcast_src_ip, instance.priority)
            routers.setdefault(router, {})[director] = _Member(case, instance)
    for members in routers.values():
        yield list(members.values())


def _router_key(instance: VrrpInstance) -> object:
    """What the instances of one virtual router share. Names can differ, so they count only without VIPs."""
    vips = frozenset(vip.address for vip in instance.virtual_ipaddress)
    return instance.virtual_router_id, vips or instance.name


class _PeerLists:
    """The `unicast_peer` of all members of one virtual router."""

    def __init__(self, members: Sequence[_Member]) -> None:
        self._members = members
        self._other_count = len(members) - 1
        self._lists = [member.peers for member in members]
        self._listed_by: dict[Address, _Member] = {}
        """Each address of any list, and a member that lists it."""
        for member in members:
            self._listed_by.update(dict.fromkeys(member.instance.unicast_peer, member))

    def problems(self) -> Iterator[ConfigProblem]:
        for member in self._members:
            known = {*member.peers, member.source}
            missing = [address for address in self._listed_by if address not in known]
            severity = self._judge(member, missing)
            if severity is not None:
                yield self._problem(member, missing, severity)

    def _judge(self, member: _Member, missing: Sequence[Address]) -> Severity | None:
        """Only a list that is too short is an error, because a director can have several addresses."""
        has_several_others = self._other_count > 1
        if has_several_others and len(member.peers) < self._other_count:
            return Severity.ERROR

        sources = {each.source for each in self._members}  # `own_settings` reports these
        unexplained = [address for address in missing if address not in sources]
        if not unexplained:
            return None

        is_shorter = any(len(member.peers) < len(peers) for peers in self._lists)
        allowed = 1 if self._may_lack_own_address(member) else 0
        if is_shorter and len(unexplained) > allowed:
            return Severity.WARNING

        for address in unexplained:
            lists_without_it = [peers for peers in self._lists if address not in peers]
            if len(lists_without_it) > 1:  # it can be the own address of only one of them
                return Severity.WARNING

        # If all others list themselves too, this list was probably meant to be the same.
        complete_lists = self._lists.count(set(self._listed_by))
        if has_several_others and complete_lists == self._other_count:
            return Severity.NOTICE
        return None

    def _may_lack_own_address(self, member: _Member) -> bool:
        """Whether one of the addresses that its list lacks can be its own."""
        return member.source not in self._listed_by

    def _problem(self, member: _Member, missing: Sequence[Address], severity: Severity) -> ConfigProblem:
        message = "unicast_peer "
        if severity is Severity.ERROR:
            message += f"has only {len(member.peers)} of the {self._other_count} other directors, and "
        message += f"lacks {listing(missing) or 'the rest'}"
        if self._may_lack_own_address(member):
            message += " (only this director's own address may be missing)"
        if missing:
            other = self._listed_by[missing[0]]
        else:
            other = next(each for each in self._members if each.case is not member.case)
        pair = Pair(member.case, other.case)
        return pair.differs(member.instance, other.instance, severity, message, UNLISTED, "unicast_peer")

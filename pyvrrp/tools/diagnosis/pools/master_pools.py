"""Finds pools that only the master reaches. With `track_virtual_servers`, each backup would seem unable to serve."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from functools import cached_property
from typing import NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.checkers import MiscCheck
from pyvrrp.model.lvs import VirtualServer
from pyvrrp.model.real_server import Forwarding, RealServer
from pyvrrp.model.routing import MAIN, RouteType
from pyvrrp.model.tracked_pools import KEYWORD
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Network
from pyvrrp.site.master_actions import MasterActions, master_actions
from pyvrrp.tools.diagnosis.case import Case


class _Reason(NamedTuple):
    text: str
    fix: str
    severity: Severity = Severity.WARNING


def master_pools(case: Case) -> Iterator[ConfigProblem]:
    """One warning for each instance or sync group that tracks such a pool."""
    if not case.config.tracked_pools:
        return
    instances = {instance.name: instance for instance in case.instances}
    virtuals = {str(virtual.key): virtual for virtual in case.config.virtual_servers}
    reachable = [network for networks in case.subnets.values() for network in networks]
    reachable += [address.interface.network for address in case.config.static_ipaddress]
    reachable += [
        route.destination.network for route in case.config.static_routes if route.destination.network.prefixlen
    ]
    actions = master_actions(case.config, case.programs.read)
    for tracked in case.config.tracked_pools:
        master = _Master(
            case, [instances[name] for name in tracked.instances], reachable, actions[tracked.instances[0]]
        )
        for name in tracked.virtual_servers:
            if reason := master.needed_by(virtuals[name]):
                line = case.line(next(member for member in master.members if member.track_virtual_servers), KEYWORD)
                effect = f"with {KEYWORD}, a backup seems unable to serve {name}, and may never preempt"
                yield case.problem(line, reason.text, effect, f"{reason.fix}, or delete {KEYWORD}", reason.severity)
                break


@dataclass
class _Master:
    """What only the master of an instance or sync group has."""

    case: Case
    members: Sequence[VrrpInstance]
    reachable: Sequence[Network]
    """The networks that a backup reaches too."""
    actions: MasterActions

    def needed_by(self, virtual: VirtualServer) -> _Reason | None:
        """Why a backup loses this virtual server; None if it does not."""
        has_nat = any(kind.forwarding is Forwarding.NAT for kind in virtual.real_servers.kinds())
        if has_nat and self.actions.enables_forwarding:
            version = next(iter(virtual.real_servers)).endpoint.address.version
            is_on = self.case.host.sysctls.get(f"net/ipv{version}/conf/all/forwarding")  # perhaps since the boot
            text, fix = "a notify script turns on forwarding, which NAT needs", "turn it on at boot, and leave it on"
            return _Reason(text, fix, Severity.NOTICE if is_on else Severity.WARNING)
        reason = None
        for server in virtual.real_servers:
            if (reason := self._needed_by_server(server)) is None:
                break
        return reason

    def _needed_by_server(self, server: RealServer) -> _Reason | None:
        for checker in server.checkers:
            target = server.endpoint
            if not isinstance(checker, MiscCheck):
                target, source = checker.connect.target, checker.connect.bindto
                if source is not None and source.address in self._vips:
                    return _Reason(f"only the master can check {target} from the VIP {source.address}", "delete bindto")
            if reason := self._needed_for(target.address):
                return reason
        return None

    def _needed_for(self, address: Address) -> _Reason | None:
        if address.is_loopback or any(address in network for network in self.reachable):
            return None
        start, found = f"only the master reaches {address}, through the", self.case.host.routes.get(address)
        for network, vip in self._networks.items():
            if address in network and vip.dev in self.case.host.devices and self._is_director:
                return _Reason(f"{start} VIP {vip.interface}", f"give each director an address in {network}")
        for route in (route for member in self.members for route in member.virtual_routes):
            network = route.destination.network
            # The network of the servers often has a route of its own beside a virtual default route.
            has_other = not network.prefixlen and found is not None and found.gateway != route.via
            if address in network and (route.table, route.type) == (MAIN, RouteType.UNICAST) and not has_other:
                return _Reason(f"{start} virtual {route.text}", "give each director a route to it in static_routes")
        return None

    @cached_property
    def _vips(self) -> dict[Address, VirtualAddress]:
        return {vip.address: vip for member in self.members for vip in member.addresses}

    @cached_property
    def _networks(self) -> dict[Network, VirtualAddress]:
        return {vip.interface.network: vip for vip in self._vips.values()}

    @cached_property
    def _is_director(self) -> bool:
        """Whether this machine is in the network of a VIP. A file may be checked anywhere."""
        return any(address in network for address in self.case.host.own_addresses for network in self._networks)

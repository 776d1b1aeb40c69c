"""Asks all ports of VIPs at the same time, and chooses the way to each."""

from __future__ import annotations

import asyncio
from collections.abc import Awaitable, Callable, Collection, Sequence
from contextlib import closing, suppress
from dataclasses import replace
from functools import partial
from ipaddress import ip_interface
from itertools import islice
from typing import Final

from pyvrrp.data_classes import frozen
from pyvrrp.kernel.devices import rtnetlink as rt
from pyvrrp.kernel.devices.vmacs import LinuxVmacs
from pyvrrp.kernel.netlink import NETLINK_ROUTE, Netlink
from pyvrrp.model.arp_limits import NO_LIMITS
from pyvrrp.model.checkers import ConnectOptions
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.net import Address, Interface
from pyvrrp.reachability import sockets
from pyvrrp.reachability.answers import ARP_LIMIT, PARTLY_TESTED, Port, PortAnswer, Result, Vip, VipAnswer
from pyvrrp.reachability.direct import Direct
from pyvrrp.reachability.turns import KERNEL_REQUESTS, Turns
from pyvrrp.time_units import SECOND
from pyvrrp.wire.probes import Path

TIMEOUT_SECONDS: Final = 1.2
"""For each step. The kernel repeats a SYN after one second."""
MAX_PORTS: Final = 4096
"""Of all VIPs together. More are not asked."""
_AT_ONCE: Final = 256
"""Maximum number of unanswered questions. Each has a socket."""
_MAX_CONNECTIONS: Final = 1024
"""The limit for the sum of `Port.connections`."""
_MAX_OWNERS: Final = 4
"""Maximum number of machines that are asked if several answer ARP for a VIP."""
_IPVS_HEADER_LINES: Final = 3
_FAILURES: Final = (Result.SILENT, Result.OTHER_ADDRESS, Result.REFUSED)
_BEST_FIRST: Final = (Result.ANSWERED, Result.NOT_ASKED, *_FAILURES)


def ask(
    vips: Sequence[Vip], *, virtual: Collection[Address] = (), timeout: float = TIMEOUT_SECONDS, thorough: bool = False
) -> list[VipAnswer]:
    """`ask_async` for a program without an event loop."""
    return asyncio.run(ask_async(vips, virtual=virtual, timeout=timeout, thorough=thorough))


async def ask_async(
    vips: Sequence[Vip],
    *,
    virtual: Collection[Address] = (),
    timeout: float = TIMEOUT_SECONDS,  # noqa: ASYNC109 - not for the whole call
    thorough: bool = False,
) -> list[VipAnswer]:
    """Ask in the network namespace of this thread. Returns one answer for each VIP, in order. Raises KernelError.

    `virtual`: the VIPs of other instances, which are not this machine's own addresses. `timeout`: for each of at most
    three steps (ARP, socket, frames). `thorough`: send unknown UDP ports an empty datagram, to find closed ones,
    watch the `Reaction` to TCP connections, and open several connections to each virtual server.
    If the configuration limits ARP, the first VIPs get the first turns, and all together can take some seconds longer.
    """
    machine = Machine({*virtual, *(vip.address.ip for vip in vips)})
    accesses = [machine.access_to(vip) for vip in vips]
    turns = Turns(next((vip.arp_limits for vip in vips if not vip.is_here), NO_LIMITS))
    direct = None
    if not all(vip.is_here for vip in vips):
        with suppress(OSError):  # no root
            direct = Direct(list({access.source.ip for access in accesses if access.source is not None}), turns)
    try:
        asker = _Asker(direct, turns, timeout, thorough)
        return await asyncio.gather(*map(asker.ask_vip, vips, accesses))
    finally:
        turns.close()
        if direct is not None:
            direct.close()


@frozen(kw_only=True)
class VipAccess:
    """How this machine reaches a VIP."""

    device: str
    """The device in the network of the VIP."""
    has_arp: bool
    """Whether the master must answer ARP there. It need not for a VIP on lo."""
    source: Interface | None
    source_device: str
    """The instance's interface if `device` has no address."""
    bind_if: str | None
    vrf: str | None
    obstacle: str
    """Why the packets of a socket would not leave this machine; empty if they would."""
    has_ipvs: bool
    local: Collection[Address]
    """All addresses of this machine."""


class Machine:
    """The devices and addresses of this machine."""

    def __init__(self, virtual: Collection[Address]) -> None:
        with closing(Netlink(NETLINK_ROUTE)) as netlink, closing(LinuxVmacs()) as vmacs:
            links, addresses, self._devices = rt.dump_links(netlink), rt.dump_addresses(netlink), vmacs.dump()
        self._names = {link.index: link.name for link in links}
        self._without_arp = {link.name for link in links if link.flags & (rt.IFF_LOOPBACK | rt.IFF_NOARP)}
        self._local = {entry.address: self._names.get(entry.index, "") for entry in addresses}
        self._own: dict[tuple[str, int], list[Interface]] = {}
        for entry in sorted(addresses, key=lambda entry: bool(entry.flags & rt.IFA_F_TEMPORARY)):
            if entry.usable and entry.address not in virtual:
                own = self._own.setdefault((self._names.get(entry.index, ""), entry.address.version), [])
                own.append(ip_interface((entry.address, entry.prefix_length)))
        self._has_ipvs = _has_virtual_servers()

    def access_to(self, vip: Vip) -> VipAccess:
        address = vip.address.ip
        holder, interface = (rt.main_name(name) or name for name in (vip.device, vip.interface))
        device, found = holder, self._devices.get(holder)
        if found is None or holder in self._without_arp:
            device = interface
        elif found.kind in ("macvlan", "ipvlan") and holder != interface:
            own = self._own.get((holder, address.version), ())
            device = holder if any(not source.is_link_local for source in own) else found.parent or interface
        source_device = device if (device, address.version) in self._own else interface
        sources = self._own.get((source_device, address.version), ())
        source = max(
            sources, key=lambda own: (address in own.network, own.is_link_local == address.is_link_local), default=None
        )
        bind_if: str | None = source_device
        if vip.is_here and address.version == 6 and (address.is_link_local or (source and source.is_link_local)):
            source, bind_if = None, holder  # the kernel chooses the VIP: a link-local source must be on its device
        elif vip.is_here:
            bind_if = self._vrf_of(holder)
        is_kept = not vip.is_here and address in self._local
        return VipAccess(
            device=device,
            has_arp=holder not in self._without_arp,
            source=source,
            source_device=source_device,
            bind_if=bind_if,
            vrf=self._vrf_of(source_device),
            obstacle=f"this machine has the address on {self._local[address]}" if is_kept else "",
            has_ipvs=self._has_ipvs,
            local=self._local,
        )

    def _vrf_of(self, device: str) -> str | None:
        found = self._devices.get(device)
        if found is not None and found.kind == "vrf":
            return device
        master = "" if found is None else self._names.get(found.master, "")
        return master if master in self._devices and self._devices[master].kind == "vrf" else None


def _has_virtual_servers() -> bool:
    try:
        with open("/proc/thread-self/net/ip_vs", "rb") as table:
            return any(islice(table, _IPVS_HEADER_LINES, None))
    except OSError:
        return False


class _Asker:
    def __init__(self, direct: Direct | None, turns: Turns, timeout: float, thorough: bool) -> None:
        self._direct, self._timeout, self._thorough = direct, timeout, thorough
        self._turns = turns
        self._socket_turns: dict[Address, asyncio.Future[bool]] = {}
        """Whether the kernel may ask for a VIP. All sockets for its ports need one turn together."""
        self._limited: set[Address] = set()
        """The VIPs for which something got no turn."""
        self._slots = asyncio.Semaphore(_AT_ONCE)
        self._left = MAX_PORTS
        self._connections_left = _MAX_CONNECTIONS

    async def ask_vip(self, vip: Vip, access: VipAccess) -> VipAnswer:
        allowed, self._left = self._left, max(0, self._left - len(vip.ports))
        why_not = f"more than {MAX_PORTS} ports"
        address = vip.address.ip
        source = None if access.source is None else access.source.ip
        mac = None if vip.is_here or self._direct is None else self._direct.mac(access.device)
        owners, paths = None, []
        if self._direct is not None and mac is not None:
            sender = source if access.source_device == access.device else None
            async with self._slots:
                owners = await self._direct.owners(access.device, mac, sender, address, self._timeout)
            targets = owners or []
            if owners is None:
                self._limited.add(address)
                # A new master can use up the limit for many seconds, but its announcements show where clients go.
                announcer = self._turns.pace.announcer(access.device, address)
                if announcer is None:
                    allowed, why_not = 0, ARP_LIMIT
                else:
                    targets = [announcer]
            paths = [Path(mac, target, source, address) for target in targets[:_MAX_OWNERS] if source is not None]
        answers = await asyncio.gather(*(self._ask_port(vip, access, paths, port) for port in vip.ports[:allowed]))
        answers += [PortAnswer(port, Result.NOT_ASKED, why_not) for port in vip.ports[allowed:]]
        macs = None if owners is None or not (owners or access.has_arp) else tuple(owner.hex(":") for owner in owners)
        is_limited = address in self._limited
        return VipAnswer(
            vip=vip, source=source, device=access.device, macs=macs, ports=tuple(answers), is_limited=is_limited
        )

    async def _may_open_socket(self, vip: Vip, access: VipAccess, paths: list[Path]) -> bool:
        """Wait for a turn if a socket makes the kernel ask for the VIP, and the master answer."""
        address = vip.address.ip
        is_neighbor = bool(paths) or (access.source is not None and address in access.source.network)
        if vip.is_here or not is_neighbor:
            return True
        if address in self._limited:
            return False
        if address not in self._socket_turns:
            turn = self._turns.wait(access.source_device, address, packets=1 if paths else KERNEL_REQUESTS)
            self._socket_turns[address] = asyncio.ensure_future(turn)
        if not await self._socket_turns[address]:
            self._limited.add(address)
        return address not in self._limited

    async def _ask_port(self, vip: Vip, access: VipAccess, paths: list[Path], port: Port) -> PortAnswer:
        if reason := self._why_not(vip, access, port):
            return PortAnswer(port, Result.NOT_ASKED, reason)
        async with self._slots:
            answer = await self._combine(vip, access, paths, port)
        reason = _why_no_proof(vip, access, answer)
        return PortAnswer(port, Result.NOT_ASKED, reason) if reason else answer

    async def _combine(self, vip: Vip, access: VipAccess, paths: list[Path], port: Port) -> PortAnswer:
        """Frames go where those of a new client go, so their result counts. A socket follows routes, and shows how
        the program reacts to a connection."""
        seen = None
        if self._direct is not None and paths:
            is_balanced = port.is_virtual_server or access.has_ipvs
            probe = partial(
                self._direct.ask_port,
                access.device,
                port=port,
                seconds=self._timeout,
                is_balanced=is_balanced,
                vrf=access.vrf,
            )
            # A client can get any of the MAC addresses.
            seen = max(await asyncio.gather(*map(probe, paths)), key=lambda attempt: _BEST_FIRST.index(attempt.result))
            if seen.result is Result.ANSWERED:
                seen = await self._count_unanswered(vip, access, seen, partial(probe, paths[0], as_one_client=True))
                needs_socket = self._thorough and port.protocol == "tcp" and not seen.unanswered
            else:  # a route may lead to a VIP that is no neighbor
                needs_socket = not access.has_arp or access.source_device != access.device
            if not needs_socket:
                return seen
        obstacle = access.obstacle
        # With a firewall mark, any port can be a virtual server.
        if access.has_ipvs and (paths or port.is_virtual_server):
            obstacle = obstacle or "the IPVS table of this machine would take the connection"
        if obstacle:
            return seen or PortAnswer(port, Result.NOT_ASKED, obstacle)
        if not await self._may_open_socket(vip, access, paths):
            return seen or PortAnswer(port, Result.NOT_ASKED, ARP_LIMIT)
        answer = await sockets.ask_port(port, self._options(vip, access, port), watch=self._thorough)
        if seen is not None and seen.is_partial:  # one more connection does not complete the test
            answer = replace(answer, detail=seen.detail, is_partial=True)
        return answer if seen is None or answer.result is Result.ANSWERED else seen

    async def _count_unanswered(
        self, vip: Vip, access: VipAccess, answer: PortAnswer, connect: Callable[[], Awaitable[PortAnswer]]
    ) -> PortAnswer:
        """One answer of a virtual server shows only that one of its real servers works."""
        port = answer.port
        if not self._thorough:
            return answer
        if port.is_sip and port.connections:  # a proxy may ban the sender of many requests
            return _as_partial(answer, "it sends only one SIP request")
        if port.connections > self._connections_left:
            return _as_partial(answer, "there are too many ports. Name this one with --port")
        # This machine does not answer its own address.
        if any(server in access.local for server in port.tunnel_servers):
            return answer
        self._connections_left -= port.connections
        results = await asyncio.gather(*(connect() for _ in range(port.connections)))
        failed = [result for result in results if result.result in _FAILURES and not _why_no_proof(vip, access, result)]
        if not failed:
            return _as_partial(answer, port.why_partial) if port.why_partial else answer
        were_refused = all(result.result is Result.REFUSED for result in failed)
        detail = f"{len(failed)} of {len(results)} connections got {'refused' if were_refused else 'no answer'}"
        sender = next((result.sender for result in failed if result.sender is not None), None)
        return replace(answer, detail=detail, sender=sender, unanswered=len(failed))

    def _why_not(self, vip: Vip, access: VipAccess, port: Port) -> str:
        if port.number == 0:
            return "the virtual server is for all ports"
        if not port.has_request and not (self._thorough and port.protocol == "udp"):
            return sockets.NO_QUESTION
        if vip.is_here and port.is_virtual_server:
            return "a virtual server must be tested from another machine"
        if access.source is None and not vip.is_here:
            return f"this machine has no IPv{vip.address.version} address on {access.device}"
        return ""

    def _options(self, vip: Vip, access: VipAccess, port: Port) -> ConnectOptions:
        return ConnectOptions(
            target=Endpoint(vip.address.ip, port.number),
            bindto=None if access.source is None else Endpoint(access.source.ip, 0),
            bind_if=access.bind_if,
            connect_timeout=int(self._timeout * SECOND),
        )


def _as_partial(answer: PortAnswer, reason: str) -> PortAnswer:
    return replace(answer, detail=f"{PARTLY_TESTED}: {reason}", is_partial=True)


def _why_no_proof(vip: Vip, access: VipAccess, answer: PortAnswer) -> str:
    """Why this failure is caused by the place of this machine in the network; empty if clients see it too."""
    if answer.result is Result.SILENT and not vip.is_here and access.source_device != access.device:
        return f"this machine has no IPv{vip.address.version} address on {access.device}"
    if answer.sender is None or access.source is None:
        return ""
    if answer.sender in answer.port.nat_servers:
        is_neighbor = answer.sender in access.source.network
        return f"the real server {answer.sender} is in this network, and answers directly" if is_neighbor else ""
    network = vip.address.network
    is_outside = network.num_addresses > 1 and vip.address.ip not in access.source.network
    if is_outside and (answer.port.is_dns or answer.port.is_sip):
        return f"this machine is not in {network}, and gets the answer from {answer.sender}"
    return ""

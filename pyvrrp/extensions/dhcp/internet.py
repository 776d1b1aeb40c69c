"""The address from the provider (`dhcp_address`). It moves to the MASTER together with its lease.

All directors give their interface the same MAC address, so the provider sees one customer. Only the MASTER may send: a
single packet from another director would lead the answers there (`extensions.dhcp.uplink`). The MASTER sends its lease
to the others, and the next one uses the address at once, and asks the provider afterwards.

The kernel removes the address, and the routes with it, if nobody renews it. So it does not outlive this process.
"""

from __future__ import annotations

import asyncio
import errno
import socket
from collections.abc import Coroutine
from contextlib import suppress
from ipaddress import IPv4Address, IPv4Interface, IPv4Network
from random import SystemRandom
from time import monotonic
from typing import Final

from pyvrrp.core.notes import Level
from pyvrrp.errors import KernelError, WireError, reason_of
from pyvrrp.extensions.dhcp.core import packets as dhcp
from pyvrrp.extensions.dhcp.core.client import Client, Grant, Packet, read_grant
from pyvrrp.extensions.dhcp.core.packets import Lease
from pyvrrp.extensions.dhcp.uplink import Uplink
from pyvrrp.extensions.link.helper_settings import HelperSettings
from pyvrrp.extensions.link.messages import Messages
from pyvrrp.extensions.link.supervisor_reports import INTERNET, SupervisorReports
from pyvrrp.kernel.devices.expiring_addresses import LIFETIME, ExpiringAddresses
from pyvrrp.kernel.devices.neighbor import Neighbor
from pyvrrp.kernel.routes.routing import LinuxRouting
from pyvrrp.kernel.saved_settings import SavedSettings
from pyvrrp.kernel.sockets import bpf
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.model.lvs import AnnouncedAddress
from pyvrrp.model.routing import Metrics, Route
from pyvrrp.observe.codec import to_json_text
from pyvrrp.observe.status import InternetSnapshot
from pyvrrp.runtime.helper_process import send, start_task
from pyvrrp.supervision.state_follower import tell_event
from pyvrrp.time_units import SECOND
from pyvrrp.wire import neighbors

TOPIC: Final = "dhcp_address"
"""Topic of the messages with the lease (`Grant.text`)."""
_NONE: Final = "none"
"""The text of such a message if the last lease is not valid any more."""
_ASSUMED_LEASE_SECONDS: Final = 3600
"""Seconds for which an address counts as valid if its lease is not known any more. The provider is asked at once."""
_POLL_SECONDS: Final = 1.0
"""Seconds between checks of the interface, the address and the routes."""
_ANNOUNCEMENTS: Final = LIFETIME + 1
"""Number of announcements after a takeover, one in each round. The former master may still send packets, and a switch
follows the last sender."""
_LAST_CHOICE: Final = 1 << 20
"""Metric of a route that is used only if there is no other one."""
_ANY_SEQUENCE: Final = "net/netfilter/nf_conntrack_tcp_be_liberal"
"""Kernel setting: TCP packets with unexpected sequence numbers belong to their connection, too. For a moment after a
takeover, the answers can pass the former master, which does not see the requests any more. Otherwise its kernel would
not translate the answers, but end the connection."""
_NO_DEVICE: Final = (errno.ENETDOWN, errno.ENODEV, errno.ENXIO)
_EVERYWHERE: Final = IPv4Interface("0.0.0.0/0")


class UnusableError(Exception):
    """The address from the provider cannot be used. The message is the reason."""


class Internet:
    """The interface, its address and its routes on this director."""

    def __init__(
        self, address: DhcpAddress, supervisor: SupervisorReports, messages: Messages, saved: SavedSettings
    ) -> None:
        """`saved` gets the original settings, for `extensions.dhcp.uplink.restore`."""
        self.address = address
        self._mac = bytes.fromhex(address.mac.replace(":", ""))
        self._supervisor = supervisor
        self._messages = messages
        self._pass_on, messages.heard = messages.heard, self._receive_lease
        self._uplink = Uplink(address.interface, self._mac, saved)
        self._addresses, self._routing = ExpiringAddresses(), LinuxRouting()
        self._client: Client | None = None
        """The DHCP client of a MASTER."""
        self._known: Grant | None = None
        """The last lease of any director."""
        self._used: Grant | None = None
        """The one that this director uses."""
        self._present: AnnouncedAddress | None = None
        """Its address."""
        self._router: Neighbor | None = None
        """The provider's router."""
        self._route_via_master: Route | None = None
        """The route through the MASTER."""
        self._gateway: IPv4Interface | None = None
        """The VIP in the LAN."""
        self._virtual: tuple[str, ...] = ()
        """All VIPs. The configuration may have some on the interface, too."""
        self._is_connected = True
        self._announcements = 0
        self._problem = self._doubt = ""
        self._tasks: list[asyncio.Task[None]] = []
        self._start(self._keep())

    # ---- Changes of the state of this director.

    def take(self, settings: HelperSettings) -> None:
        """This director is MASTER."""
        self._gateway, self._virtual = _interface(settings.gateway), settings.virtual_addresses
        if self._client is not None:
            return
        self._client = Client(
            self._mac,
            self._publish,
            SystemRandom(),
            identifier=bytes.fromhex(self.address.identifier),
            refused=tuple(map(IPv4Network, self.address.refused)),
        )
        self._client.begin(monotonic(), self._valid() or self._inherited())
        self._announcements = _ANNOUNCEMENTS
        self._update()
        self._uplink.switch_on(_ANY_SEQUENCE)
        self._start(self._ask(self._client))

    async def release(self, settings: HelperSettings | None) -> None:
        """This director is not MASTER. The lease continues, because the next one uses it. None: the process ends."""
        if settings is not None:
            self._gateway, self._virtual = _interface(settings.gateway), settings.virtual_addresses
        if settings is None or self._client is not None:
            await self._stop()
            self._client = None
            with suppress(KernelError):
                self._remove_address()
                self._uplink.prepare(use=False)
        if settings is None or settings.master_address is not None:  # killed processes have left it for nothing
            with suppress(KernelError):
                self._addresses.remove([lease for lease, seconds in self._leased().items() if seconds <= LIFETIME])
        if settings is None:
            with suppress(KernelError):
                self._set_route_via_master(None)
            return
        if not self._tasks:
            self._start(self._keep())

    async def remove(self) -> None:
        """The configuration does not have the keyword any more."""
        await self.release(None)
        self._uplink.remove()
        for resource in (self._uplink, self._addresses, self._routing, self._router):
            if resource is not None:
                resource.close()
        self._messages.heard = self._pass_on
        send(INTERNET)

    def _receive_lease(self, peer: str, topic: str, text: str) -> None:
        """Handle a message of another director, which may contain its lease."""
        if topic != TOPIC:
            self._pass_on(peer, topic, text)
            return
        if self._client is not None and (self._client.was_answered or text == _NONE):  # the provider knows better
            return
        with suppress(ValueError):
            if text == _NONE:
                self._forget()
            elif (found := read_grant(text, monotonic(), self._mac)) is None or found.is_older_than(self._known):
                return
            else:
                self._known = found
            if self._client is not None:
                self._client.begin(monotonic(), self._valid())
            self._update()

    def _forget(self) -> None:
        """The last lease is not valid any more. The others must not use it after a takeover."""
        if self._known is not None:
            self._known = None
            self._messages.publish({TOPIC: _NONE})

    def _start(self, work: Coroutine[None, None, None]) -> None:
        self._tasks.append(start_task(work))

    async def _stop(self) -> None:
        for task in self._tasks:
            task.cancel()
        await asyncio.wait(self._tasks)
        self._tasks = []

    def _valid(self) -> Grant | None:
        known = self._known
        return known if known is not None and monotonic() < known.end else None

    def _inherited(self) -> Grant | None:
        """The address that an earlier process of this director has left a moment ago, or another DHCP client."""
        with suppress(KernelError):
            for found in self._leased():
                address, half = IPv4Interface(found.interface), _ASSUMED_LEASE_SECONDS // 2
                lease = Lease(
                    address=address,
                    server=dhcp.NOBODY,
                    seconds=_ASSUMED_LEASE_SECONDS,
                    renewal=half,
                    rebinding=half + 1,
                )
                return Grant(lease=lease, at=monotonic())
        return None

    def _leased(self) -> dict[AnnouncedAddress, int]:
        """Addresses from a DHCP server, and their remaining lifetimes in seconds."""
        found = self._addresses.leased((self.address.interface,))
        return {lease: seconds for lease, seconds in found.items() if str(lease.interface.ip) not in self._virtual}

    # ---- The interface, the address and the routes.

    async def _keep(self) -> None:
        """Correct what other programs or events have changed."""
        while True:
            self._update()
            await asyncio.sleep(_POLL_SECONDS)

    def _update(self) -> None:
        """Bring the interface, the address and the routes into the desired state."""
        problem = ""
        try:
            was_connected, self._is_connected = self._is_connected, False
            self._is_connected = self._uplink.prepare(use=self._client is not None)
            if self._client is None:
                self._set_route_via_master(self._gateway)
            else:
                self._set_route_via_master(None)
                self._use(self._client.grant)
                if self._is_connected and not was_connected:  # perhaps to another network
                    self._client.begin(monotonic(), self._client.grant)
                problem = self._ask_router()
            for foreign, seconds in self._leased().items():  # its packets lead the answers to the wrong place
                if foreign != self._present and seconds > LIFETIME:
                    problem = f"another program has given {foreign.interface.ip} to {foreign.dev}"
                    problem += "; `pyvrrp doctor` finds it"
        except (KernelError, OSError, UnusableError) as error:
            problem = reason_of(error)
        self._report(problem)

    def _use(self, grant: Grant | None) -> None:
        """Configure the address of this lease, and remove all others."""
        wanted = None if grant is None else AnnouncedAddress(grant.lease.address, self._uplink.name)
        if wanted != self._present:
            self._remove_address()
        if grant is None or wanted is None:
            self._forget()
            return
        lease = grant.lease
        if self._is_inside(lease.address.network):
            raise UnusableError(
                f"the provider gives {lease.address}, but this network is inside: use another one there"
            )
        for _, error in self._addresses.renew([wanted], all_ours=True).refused:
            raise error.copy()
        self._present = wanted
        old, new = [] if self._used is None else self._routes(self._used), self._routes(grant)
        self._known = self._used = grant
        if self._announcements:
            self._announcements -= 1
            self._announce(lease.address.ip)
        self._routing.remove([route for route in old if route not in new])
        for _, error in self._routing.add(new):
            raise error.copy()

    def _routes(self, grant: Grant) -> list[Route]:
        """The routes. Those to the routers come first, because others need them."""
        lease = grant.lease
        return [
            Route(
                destination=IPv4Interface(destination),
                via=router,
                dev=self._uplink.name,
                src=lease.address.ip,
                onlink=router is not None,
                metrics=None if lease.mtu is None else Metrics(mtu=lease.mtu),
            )
            for destination, router in sorted(lease.routes, key=lambda route: route[1] is not None)
            if not self._is_inside(destination)
        ]

    def _is_inside(self, network: IPv4Network) -> bool:
        """Whether a network from the provider, other than the whole Internet, overlaps the LAN."""
        return self._gateway is not None and bool(network.prefixlen) and network.overlaps(self._gateway.network)

    def _ask_router(self) -> str:
        """Find out whether the provider's router answers. A switch before the modem hides a dead line."""
        address, device = None if self._used is None else self._used.lease.router, self._uplink.name
        if self._router is not None and self._router.address != address:
            self._router.close()
            self._router = None
        if address is None:
            return ""
        self._router = self._router or Neighbor(address, device)
        return f"the provider's router {address} does not answer" if self._router.is_silent() else ""

    def _remove_address(self) -> None:
        """The kernel removes its routes too."""
        if self._present is not None:
            self._addresses.remove([self._present])
            self._used = self._present = None

    def _announce(self, address: IPv4Address) -> None:
        with socket.socket(socket.AF_PACKET, socket.SOCK_RAW, 0) as line:
            frame = neighbors.encode_arp(neighbors.gratuitous(self._mac, address))
            line.sendto(frame, (self._uplink.name, neighbors.ETHERTYPE_ARP))

    def _set_route_via_master(self, gateway: IPv4Interface | None) -> None:
        """Reach the Internet through the MASTER, which has this address. None: not any more."""
        wanted = None
        if gateway is not None:
            # `add`: there must not be a second one, to this director itself, when the address is here already.
            wanted = Route(destination=_EVERYWHERE, via=gateway.ip, metric=_LAST_CHOICE, add=True)
        if self._route_via_master is not None and self._route_via_master != wanted:
            self._routing.remove([self._route_via_master])
            self._route_via_master = None
        if wanted is not None and not self._routing.add([wanted]):  # the address may still be here for a moment
            self._route_via_master = wanted

    # ---- The client.

    async def _ask(self, client: Client) -> None:
        """Talk to the server."""
        reason = ""
        while True:
            try:
                with socket.socket(socket.AF_PACKET, socket.SOCK_DGRAM, 0) as line:
                    bpf.attach(line, bpf.udp_filter(dhcp.CLIENT))
                    line.bind((self._uplink.name, neighbors.ETHERTYPE_IPV4))
                    line.setblocking(False)
                    while True:
                        await self._exchange(client, line)
            except (KernelError, OSError) as error:
                before, reason = reason, reason_of(error)
                if reason != before and error.errno not in _NO_DEVICE:  # `_update` reports that
                    self._publish(Level.ERROR, f"cannot ask the provider for an address: {reason}")
            await asyncio.sleep(_POLL_SECONDS)

    async def _exchange(self, client: Client, line: socket.socket) -> None:
        """Send what is due, and wait some time for an answer."""
        before = client.grant
        packet = client.due(monotonic())
        if packet is not None:
            self._send(packet, line)
        with suppress(TimeoutError, WireError):
            async with asyncio.timeout(min(max(0.0, client.deadline - monotonic()), _POLL_SECONDS)):
                answer = await asyncio.get_running_loop().sock_recv(line, 1 << 16)
            # While packets wait, `sock_recv` returns at once. Anyone on the Internet can send some to this port, and
            # without a delay, a flood would stop the renewal of the address.
            await asyncio.sleep(0)
            client.receive(monotonic(), dhcp.decode_packet(answer))
        if client.grant is not before:
            self._update()

    def _send(self, packet: Packet, line: socket.socket) -> None:
        if packet.server is None:
            data = dhcp.encode_packet(packet.message, packet.source)
            line.sendto(data, (self._uplink.name, neighbors.ETHERTYPE_IPV4, 0, 0, neighbors.BROADCAST))
            return
        data = dhcp.encode_packet(packet.message, packet.source, packet.server)
        with suppress(OSError), socket.socket(socket.AF_INET, socket.SOCK_RAW, socket.IPPROTO_RAW) as sock:
            sock.setsockopt(socket.SOL_SOCKET, socket.SO_BINDTODEVICE, self._uplink.name.encode())
            sock.sendto(data, (str(packet.server), 0))  # if that fails, it is repeated later

    # ---- Reports.

    def _publish(self, level: Level, text: str) -> None:
        tell_event(level, self._supervisor.instance, text)

    def _report(self, problem: str) -> None:
        """Send the state to the supervisor, and the lease to the other directors."""
        if problem and problem != self._problem:
            self._publish(Level.ERROR, f"dhcp_address: {problem}")
        self._problem = problem
        if self._uplink.problem not in ("", self._doubt):
            self._doubt = self._uplink.problem
            self._publish(Level.WARNING, f"dhcp_address: {self._doubt}")
        is_master = self._client is not None
        grant = self._used if is_master else self._valid()
        confirmed = grant if grant is not None and grant.answer else None
        if is_master and not self._is_connected:
            problem = problem or f"{self.address.interface} is not connected"
        if self._client is not None:
            problem = problem or self._client.problem
        if confirmed is not None and confirmed.lease.router is None:
            problem = problem or "the provider names no router to the Internet"
        state = InternetSnapshot(
            instance=self._supervisor.instance,
            device=self._uplink.name,
            is_here=is_master,
            address=None if grant is None else str(grant.lease.address),
            router=None if grant is None or grant.lease.router is None else str(grant.lease.router),
            at=None if confirmed is None else round(confirmed.at * SECOND),
            end=None if confirmed is None else round(confirmed.end * SECOND),
            problem=problem,
        )
        send(INTERNET, to_json_text(state))  # also if it is the same: the watchdog waits for it
        if confirmed is not None:
            self._messages.publish({TOPIC: confirmed.text(monotonic())})


def _interface(text: str | None) -> IPv4Interface | None:
    return None if text is None else IPv4Interface(text)

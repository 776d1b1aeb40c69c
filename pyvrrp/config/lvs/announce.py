"""Reads `announce` and `announce_linger` in virtual servers, and checks them against other blocks."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import replace
from typing import Final

from pyvrrp.config.interfaces import InterfaceUse
from pyvrrp.config.language.arguments import IFNAME_MAX
from pyvrrp.config.language.mistyped_addresses import suggest_address
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.statement import Statement, last_line
from pyvrrp.config.language.values import integer, scalars
from pyvrrp.config.vrrp.addresses import host_interface, parse_prefix
from pyvrrp.model.lvs import AnnouncedAddress, ServiceKey, VirtualServer
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address, Interface

LOOPBACK: Final = "lo"
_FORM: Final = "write `announce [ADDRESS/LENGTH] dev INTERFACE`"


class AnnounceReader:
    """`uses` gets the network devices."""

    def __init__(self, instances: Iterable[VrrpInstance], uses: list[InterfaceUse], problems: Problems) -> None:
        self._virtual = {address.address: instance.name for instance in instances for address in instance.addresses}
        """The instance of each virtual address."""
        self._uses = uses
        self._problems = problems
        self._announced: dict[Address, tuple[AnnouncedAddress, ServiceKey]] = {}

    def read(self, block: Statement, server: VirtualServer) -> VirtualServer:
        """The virtual server with its announced addresses."""
        found: dict[AnnouncedAddress, None] = {}
        for child in block.children:
            if child.words[0] == "announce" and len(child.words) > 1:
                address = self._read_line(child, server)
                if address is not None and self._is_free(child, address, server):
                    found[address] = None
        if not found:
            if any(child.words[0] == "announce_linger" for child in block.children):
                line = last_line(block, "announce_linger")
                self._problems.warning(line, "announce_linger is for virtual servers with `announce`", "it is ignored")
            return server
        if server.ha_suspend:
            message = "ha_suspend does not work with `announce`: the address is added only after the checks"
            self._problems.error(last_line(block, "ha_suspend"), message, "ha_suspend is ignored")
            server = replace(server, ha_suspend=False)
        if server.sorry_server is not None:
            message = "sorry_server has no effect with `announce`: without a quorum, the address is withdrawn"
            self._problems.warning(last_line(block, "sorry_server"), message, "there is no sorry server")
            server = replace(server, sorry_server=None)
        if server.fail_open:
            message = "fail_open has no effect with `announce`: without a quorum, the address is withdrawn"
            self._problems.warning(last_line(block, "fail_open"), message, "fail_open is ignored")
            server = replace(server, fail_open=False)
        linger = integer(scalars(block), "announce_linger", server.announce_linger)
        return replace(server, announce=tuple(found), announce_linger=linger)

    def _read_line(self, line: Statement, server: VirtualServer) -> AnnouncedAddress | None:
        """Read ``announce [ADDRESS[/LENGTH]] dev INTERFACE``. Returns None, with a problem, if it is not valid."""
        words, problems = line.words[1:], self._problems
        interface: Interface | None = None
        if words[0] != "dev":
            interface = parse_prefix(words[0], line, 1, problems)
            if interface is None:
                suggestion = suggest_address(words[0], "announce ") or _FORM
                problems.error(line.line, f"`{words[0]}` is not an IP address", word=1, suggestion=suggestion)
                return None
            words = words[1:]
        if len(words) != 2 or words[0] != "dev":
            message = f"`{' '.join(words)}` is not `dev INTERFACE`" if words else "`dev INTERFACE` is missing"
            problems.error(line.line, message, suggestion=_FORM)
            return None
        dev, at = words[1], len(line.words) - 1
        if len(dev.encode(errors="surrogateescape")) > IFNAME_MAX:
            problems.error(line.line, f"`{dev}` is too long for an interface name", word=at)
            return None
        endpoint = server.key.endpoint
        if interface is None:
            if endpoint is None:
                message = f"virtual server {server.key} has no address of its own"
                problems.error(line.line, message, suggestion="write `announce ADDRESS dev INTERFACE`")
                return None
            interface = host_interface(endpoint.address)
        elif endpoint is not None and not _serves(interface, dev, endpoint.address):
            message = f"{interface} is not the address of the virtual server"
            problems.error(line.line, message, word=1, suggestion=f"write `announce dev {dev}`")
            return None
        span = problems.source.span(line.line, at)
        self._uses.append(InterfaceUse(dev, span, f"announce {interface.ip}", ours=True))
        return AnnouncedAddress(interface, dev)

    def _is_free(self, line: Statement, address: AnnouncedAddress, server: VirtualServer) -> bool:
        """Whether no other block uses the address in another way."""
        ip = address.interface.ip
        if (instance := self._virtual.get(ip)) is not None:
            message = f"{ip} is a virtual address of vrrp_instance {instance}"
            suggestion = "use it either with VRRP or with `announce`"
            self._problems.error(line.line, message, "it is not announced", suggestion=suggestion)
            return False
        known, other = self._announced.setdefault(ip, (address, server.key))
        if known != address:
            message = f"virtual server {other} announces {known}"
            suggestion = "write the same address, length and interface in all virtual servers"
            self._problems.error(line.line, message, f"{address} is not announced", suggestion=suggestion)
            return False
        return True


def _serves(interface: Interface, dev: str, address: Address) -> bool:
    """Whether packets to the address are local. On the loopback device, a whole subnet is."""
    return address == interface.ip or (dev == LOOPBACK and address in interface.network)

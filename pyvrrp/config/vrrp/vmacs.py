"""Reads use_vmac and use_ipvlan, and chooses the names of the devices."""

from __future__ import annotations

import re
from collections.abc import Iterable, Iterator
from dataclasses import field, replace
from typing import Final

from pyvrrp.config.language.arguments import IFNAME_MAX, parse_address, parse_integer
from pyvrrp.config.language.problems import Problems
from pyvrrp.config.language.source import Line
from pyvrrp.config.language.statement import Statement
from pyvrrp.config.routing.names import GROUPS
from pyvrrp.config.vrrp.addresses import read_interface
from pyvrrp.data_classes import mutable
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vmac import DeviceKind, IpvlanMode, Vmac, candidates, virtual_mac
from pyvrrp.net import Interface

_MAC: Final = re.compile(r"[0-9a-fA-F]{1,2}(?::[0-9a-fA-F]{1,2}){4,5}")
_RFC: Final = (virtual_mac(0, 4)[:5], virtual_mac(0, 6)[:5])
_GROUP_MAX: Final = 0xFFFFFFFF
_PLAIN: Final = "netlink_notify_msg"
"""With this option, keepalived makes the kernel report the parent again. It has no effect here."""


@mutable
class DeviceRequest:
    """The options of use_vmac or use_ipvlan."""

    kind: DeviceKind = DeviceKind.MACVLAN
    name: str | None = None
    mac: bytes = b""
    """Six bytes, or five, to which the virtual router id is added. Empty: the MAC address of RFC 9568."""
    mode: IpvlanMode | None = None
    address: Interface | None = None
    group: int | None = None


@mutable
class DeviceNames:
    """Allocates unique names for devices."""

    prefix: str = "vrrp"
    address_prefix: str = "vrrp"
    given: set[str] = field(default_factory=set)
    written: frozenset[str] = frozenset()
    """Names of devices in the configuration. No other device gets one of them."""
    untried: dict[tuple[str, int, int], Iterator[str]] = field(default_factory=dict, compare=False)
    """The names that were not tried yet, by the arguments of `choose`."""

    def choose(self, prefix: str, virtual_router_id: int, family: int) -> str:
        """Choose a free name: ``vrrp.5``, otherwise ``vrrp6.5`` (only for IPv6), ``vrrp1.5`` and so on."""
        key = (prefix, virtual_router_id, family)
        names = self.untried.get(key) or self.untried.setdefault(key, candidates(*key))
        name = next(name for name in names if name not in self.given and name not in self.written)
        self.given.add(name)
        return name


def read_use_vmac(statement: Statement, problems: Problems) -> DeviceRequest:
    """Read ``use_vmac [[name] IFNAME] [MAC] [group GROUP] [netlink_notify_msg]``."""
    request = DeviceRequest()
    for at, word in _plain_words(request, statement, problems):
        if ":" in word:
            _mac(request, word, statement.line, at, problems)
        elif word != _PLAIN:
            _name(request, word, statement.line, at, problems)
    return request


def read_use_ipvlan(statement: Statement, problems: Problems) -> DeviceRequest:
    """Read ``use_ipvlan [[name] IFNAME] [ADDRESS] [bridge|private|vepa] [group GROUP]``."""
    request, line = DeviceRequest(kind=DeviceKind.IPVLAN), statement.line
    for at, word in _plain_words(request, statement, problems):
        if word in IpvlanMode._value2member_map_:
            if request.mode is not None:
                problems.error(
                    line, f"the ipvlan already has the mode {request.mode.value}", f"`{word}` is ignored", word=at
                )
            else:
                request.mode = IpvlanMode(word)
        elif parse_address(word.partition("/")[0]) is not None:
            request.address = read_interface(replace(statement, words=[word]), problems)
        else:
            _name(request, word, line, at, problems)
    return request


def _plain_words(request: DeviceRequest, statement: Statement, problems: Problems) -> Iterator[tuple[int, str]]:
    """Read the options `name` and `group`. Returns the other words with their positions."""
    words = statement.words
    at = 1
    while at < len(words):
        word, more = words[at], at + 1 < len(words)
        if word == "name" and more and request.name is None:
            at += 1
            _name(request, words[at], statement.line, at, problems)
        elif word == "group" and more and (request.kind is DeviceKind.MACVLAN or request.name is None):
            at += 1
            request.group = _group(words[at], statement.line, at, problems)
        else:
            yield at, word
        at += 1


def _name(request: DeviceRequest, word: str, line: Line, at: int, problems: Problems) -> None:
    if request.name is not None:
        problems.error(line, f"the device already has the name {request.name}", f"`{word}` is ignored", word=at)
    elif len(word) > IFNAME_MAX or "/" in word:
        message = f"`{word}` is not a valid name for a network device (maximum: {IFNAME_MAX} characters)"
        problems.error(line, message, "the default name is used", word=at)
    else:
        request.name = word


def _group(word: str, line: Line, at: int, problems: Problems) -> int | None:
    if word == "default":
        return 0
    number = parse_integer(word, 0, _GROUP_MAX)
    if isinstance(number, int):
        return number
    if (named := problems.source.names.number(GROUPS, word)) is not None:
        return named
    problems.error(line, f"`{word}` is not an interface group", "the parent's group is used", word=at)
    return None


def _mac(request: DeviceRequest, word: str, line: Line, at: int, problems: Problems) -> None:
    effect = "the MAC address of the virtual router by RFC 9568 is used"
    if _MAC.fullmatch(word) is None:
        problems.error(line, f"`{word}` is not a MAC address", effect, word=at)
        return
    mac = bytes(int(octet, 16) for octet in word.split(":"))
    if mac[0] & 1:
        problems.error(line, f"{word} is a multicast address", effect, word=at)
    elif mac[:5] in _RFC:
        problems.error(line, f"{word} is the MAC address of another virtual router", effect, word=at)
    else:
        request.mac = mac


def with_unique_name(request: DeviceRequest, names: DeviceNames, line: Line, problems: Problems) -> DeviceRequest:
    """The request without its name, if another instance has a device with that name."""
    if request.name not in names.given:
        return request
    message = f"another instance already has a device with the name {request.name}"
    problems.error(line, message, "the default name is used")
    return replace(request, name=None)


class InstanceDevices:
    """The VMACs or the ipvlan of an instance. It puts the addresses on them by keepalived's rules."""

    def __init__(
        self,
        request: DeviceRequest | None,
        interface: str,
        virtual_router_id: int,
        family: int,
        names: DeviceNames,
        *,
        use_vmac_addr: bool,
    ) -> None:
        self._interface = interface
        self._virtual_router_id = virtual_router_id
        self._family = family
        self._names = names
        self._use_vmac_addr = use_vmac_addr
        self._written_mac = b"" if request is None else request.mac
        self._address_vmacs: dict[tuple[str, bytes], Vmac] = {}
        """By parent and MAC address."""
        self.vmac = None if request is None else self._make(request, interface, family, names.prefix)
        """The device for advertisements."""

    @property
    def address_vmacs(self) -> tuple[Vmac, ...]:
        """The other VMACs, which `place` has added."""
        return tuple(self._address_vmacs.values())

    def place(self, addresses: Iterable[VirtualAddress]) -> tuple[VirtualAddress, ...]:
        """The addresses with the devices that get them."""
        return tuple(
            address if (device := self._device_of(address)) == address.dev else replace(address, dev=device)
            for address in addresses
        )

    def _device_of(self, address: VirtualAddress) -> str:
        parent, family = address.dev or self._interface, address.address.version
        if self.vmac is not None and parent == self.vmac.name:
            return parent
        is_like_instance = (parent, family) == (self._interface, self._family)
        if address.use_vmac or (self._use_vmac_addr and not is_like_instance):
            return self.vmac_on(parent, family).name
        return self.vmac.name if is_like_instance and self.vmac is not None else parent

    def vmac_on(self, parent: str, family: int) -> Vmac:
        """The VMAC for addresses of this IP version on an interface. The first call adds it.

        A MAC address after use_vmac applies to all VMACs of the instance, so IPv4 and IPv6 share one then.
        """
        key = parent, self._mac(family)
        if self.vmac is not None and (self.vmac.parent, self.vmac.mac) == key:
            return self.vmac
        if key not in self._address_vmacs:
            self._address_vmacs[key] = self._make(DeviceRequest(), parent, family, self._names.address_prefix)
        return self._address_vmacs[key]

    def _mac(self, family: int) -> bytes:
        if self._written_mac:
            return (self._written_mac + bytes((self._virtual_router_id,)))[:6]
        return virtual_mac(self._virtual_router_id, family)

    def _make(self, request: DeviceRequest, parent: str, family: int, prefix: str) -> Vmac:
        name = request.name or self._names.choose(prefix, self._virtual_router_id, family)
        self._names.given.add(name)
        is_ipvlan = request.kind is DeviceKind.IPVLAN
        return Vmac(
            name=name,
            parent=parent,
            family=family,
            kind=request.kind,
            mode=request.mode or (IpvlanMode.BRIDGE if is_ipvlan else IpvlanMode.PRIVATE),
            mac=b"" if is_ipvlan else self._mac(family),
            address=request.address,
            group=request.group,
            named=request.name is not None,
        )

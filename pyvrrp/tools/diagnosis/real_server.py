"""Examines whether a real server with DR or TUN can answer for a virtual address."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from ipaddress import IPv4Address, ip_interface
from shlex import quote
from typing import Final

from pyvrrp.core.vrrp.own_addresses import removal
from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.listeners import Listener
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import KUBE_DEVICE, SOCKETS, Device, Host, Service
from pyvrrp.tools.diagnosis.finding import finding, set_sysctls
from pyvrrp.tools.diagnosis.firewall import PROTOCOLS, Value
from pyvrrp.tools.diagnosis.openings import accept, zone

SILENT: Final = frozenset({1, 2, 8})
"""Values of arp_ignore with which a device does not answer for addresses of the loopback device."""
BEST_SOURCE: Final = 2
"""The value of arp_announce with which ARP requests never come from the virtual address."""
STRICT: Final = 1
TUNNELS: Final = {4: ("ipip", "tunl0"), 6: ("ip6_tunnel", "ip6tnl0")}
"""Kernel module and its first device, by address family."""
TUNNEL_KINDS: Final = frozenset({"ipip", "ip6tnl", "gre", "ip6gre", "sit"})


def real_server(case: Case) -> Iterator[ConfigProblem]:
    """What this machine needs to answer for the service."""
    service, host = case.service, case.host
    if service is None:
        return
    asked = [device.name for device, _ in _holders(host, service.address) if device.is_asked]
    if asked and any(daemon.routers for daemon in host.daemons):  # do not advise to remove the address from the master
        message = (
            f"this machine is a director: pyvrrpd runs here, and {service.address} is on {listing(asked, short=True)}"
        )
        yield finding("director", message, "--real-server is for real servers", "pyvrrp doctor")
        return
    # The ARP settings come first: without them, adding the address takes it away from the director.
    if isinstance(service.address, IPv4Address):
        yield from arp_settings(host, service.address)
    yield from _holds(service, host)
    tunnels = [device for device in host.devices.values() if device.kind in TUNNEL_KINDS]
    if service.forwarding is Forwarding.TUN or (service.forwarding is None and any(tunnel.up for tunnel in tunnels)):
        yield from _tunnel(service, host, tunnels)
    if service.address.version not in host.default_routes:
        family = "-6 " if service.address.version == 6 else ""
        message = f"there is no default route for IPv{service.address.version}"
        hint = "write the router of this network for GATEWAY, not a director"
        command = f"ip {family}route add default via GATEWAY"
        yield finding("default-route", message, "clients in other networks get no answers", command, hint=hint)
    if all(fact.what != SOCKETS for fact in host.unread):
        yield from _listens(service, host)
    yield from _firewall(service, host)


def _holders(host: Host, address: Address) -> list[tuple[Device, int]]:
    """The devices with the address, and its prefix length there."""
    return [
        (device, held.network.prefixlen)
        for device in host.devices.values()
        for held in device.addresses
        if held.ip == address
    ]


def _is_own(address: Address, device: Device) -> bool:
    """Whether it is the device's primary IPv4 address, or its only IPv6 address of this kind."""
    kind = address.version, address.is_link_local
    held = [own.ip for own in device.addresses if (own.version, own.ip.is_link_local) == kind]
    return held[0] == address and (address.version == 4 or len(held) == 1)


def _holds(service: Service, host: Host) -> Iterator[ConfigProblem]:
    """The address must be on a device that does not answer ARP for it, and have a host prefix."""
    address, length = service.address, service.address.max_prefixlen
    holders = _holders(host, address)
    add = f"ip addr add {address}/{length} dev lo"
    if not holders:
        yield finding(
            "address-missing", f"this machine does not have {address}", "it drops the packets of clients", add
        )
    for device, prefix in holders:
        held = VirtualAddress(interface=ip_interface(f"{address}/{prefix}"), dev=device.name)
        remove = removal(held, promote=host.loses_others(held.interface, device.name))
        if device.is_asked and _is_own(address, device):
            message = f"{address} is this machine's own address on {device.name}"
            effect = "a virtual address must be free, so that the directors can have it"
            yield finding("own-address", message, effect)
        elif device.is_asked:
            message = f"{address} is on {device.name}, where this machine answers for it"
            command = f"{remove} && {add}" if len(holders) == 1 else remove
            yield finding("address-device", message, "clients bypass the director", command)
        elif prefix != length:
            message = f"{address} has the prefix length {prefix} on {device.name}"
            effect = (
                "this machine treats all addresses of the network as its own"
                if device.loopback
                else "the route to it is wrong"
            )
            readd = f"ip addr add {address}/{length} dev {quote(device.name)}"
            yield finding("address-length", message, effect, f"{remove} && {readd}")
        elif not device.up:
            command = f"ip link set dev {quote(device.name)} up"
            yield finding(
                "interface-down", f"{device.name} is down", f"this machine does not answer for {address}", command
            )


def arp_settings(host: Host, address: IPv4Address) -> Iterator[ConfigProblem]:
    """Findings if devices answer ARP requests for an address of the loopback device, or reveal it."""
    asked = [device.name for device in host.devices.values() if device.up and device.is_asked]
    talking = [name for name in asked if host.effective("arp_ignore", name) not in SILENT]
    revealing = [name for name in asked if host.effective("arp_announce", name) < BEST_SOURCE]
    if talking:
        command = set_sysctls(*_for_all(host, "arp_ignore", talking, 1))
        message = f"this machine answers ARP requests for {address} on {listing(talking, short=True)} (arp_ignore)"
        yield finding("arp-ignore", message, "clients bypass the director", command)
    if revealing:
        command = set_sysctls(*_for_all(host, "arp_announce", revealing, BEST_SOURCE))
        where = listing(revealing, short=True)
        message = f"this machine sends ARP requests that name {address} as their source on {where} (arp_announce)"
        yield finding("arp-announce", message, "neighbors send packets for it to this machine", command)


def _for_all(host: Host, name: str, devices: list[str], value: int) -> Iterator[tuple[str, int]]:
    """The settings that give `value` to the devices. The higher one of `all` and the device's own counts."""
    yield f"net/ipv4/conf/all/{name}", value
    for device in devices:
        if host.sysctls.get(f"net/ipv4/conf/{device}/{name}", 0) > value:
            yield f"net/ipv4/conf/{device}/{name}", value


def _tunnel(service: Service, host: Host, tunnels: list[Device]) -> Iterator[ConfigProblem]:
    module, first = TUNNELS[service.address.version]
    working = [device for device in tunnels if device.up]
    if not working:
        name = tunnels[0].name if tunnels else first
        load = "" if tunnels else f"modprobe {module} && "
        message = f"{name} is down" if tunnels else "there is no tunnel device"
        command = f"{load}ip link set dev {quote(name)} up"
        yield finding("tunnel", message, "packets from the director are not decapsulated", command)
    if service.address.version != 4:
        return
    for device in working:
        if host.effective("rp_filter", device.name) == STRICT:
            command = set_sysctls((f"net/ipv4/conf/{device.name}/rp_filter", 2))
            message = (
                f"rp_filter drops the packets of clients on {device.name}, because the route back uses another device"
            )
            yield finding("rp-filter", message, "clients get no answers", command)


def _listeners(service: Service, host: Host) -> list[Listener]:
    """The sockets that accept packets to the address itself, or to all addresses."""
    return [socket for socket in host.listeners if socket.accepts(service.address)]


def _listens(service: Service, host: Host) -> Iterator[ConfigProblem]:
    fitting, effect = _listeners(service, host), "clients are refused"
    if service.port is None:
        if not any(listener.protocol == "tcp" for listener in fitting):
            yield finding("service", f"no service listens on {service.address}", effect, "ss -lntup")
    elif any(socket.port == service.port for socket in fitting):
        return
    elif any(s.port == service.port and s.ipv6_only and s.address.is_unspecified for s in host.listeners):
        message, hint = f"the service on port {service.port} accepts only IPv6", "let it listen on 0.0.0.0 too"
        yield finding("service-address", message, effect, f"ss -lntup 'sport = :{service.port}'", hint=hint)
    else:
        others = sorted({str(listener.address) for listener in host.listeners if listener.port == service.port})
        where = f", only on {', '.join(others)}" if others else ""
        message = f"no service listens on port {service.port} of {service.address}{where}"
        yield finding("service", message, effect, f"ss -lntup 'sport = :{service.port}'")


def _firewall(service: Service, host: Host) -> Iterator[ConfigProblem]:
    """It must accept the protocols of the service; TCP if nothing listens yet."""
    if host.firewall is None or service.port is None:
        return
    protocols = {listener.protocol for listener in _listeners(service, host) if listener.port == service.port}
    for protocol in sorted(protocols or {"tcp"}):
        packet: dict[str, Value] = {
            "family": f"ipv{service.address.version}",
            "protocol": PROTOCOLS[protocol],
            "daddr": service.address,
            "dport": service.port,
            "state": "new",
        }
        chain = host.firewall.dropped_by("input", packet)
        if chain is not None:
            message = f"the firewall drops {protocol.upper()} packets to port {service.port} of {service.address}"
            command = accept(chain, packet, host.firewall)
            yield finding("firewall", message, "clients get no answers", command, hint=zone(command))


def arp(case: Case) -> Iterator[ConfigProblem]:
    """Directors that are also real servers, and nodes of Kubernetes, have virtual addresses on a device such as lo."""
    devices = case.host.devices
    config = case.loaded.config
    servers = (
        server for server in config.virtual_servers if not server.announce
    )  # routers do not ask for those by ARP
    virtual = [server.key.endpoint.address for server in servers if server.key.endpoint is not None]
    asked = (vip for instance in case.instances for vip in instance.addresses if vip.dev in devices)
    virtual += [vip.address for vip in asked if devices[vip.dev].is_asked]
    drained = _drained(case)
    for address in dict.fromkeys(virtual):
        hidden = [device.name for device, _ in _holders(case.host, address) if not device.is_asked]
        if not (hidden and isinstance(address, IPv4Address)) or address in drained:
            continue
        for found in arp_settings(case.host, address):
            fix = "strictARP: true in the configuration of kube-proxy does the same" if KUBE_DEVICE in hidden else None
            yield replace(found, suggestion=fix)


def _drained(case: Case) -> set[Address]:
    """Return the VIPs of the running drains. The daemon keeps them on lo, and hides them from ARP by itself."""
    drains = () if case.status is None else case.status.drains
    names = {drain.name for drain in drains if drain.result is None}
    instances = (state for state in case.snapshots if (state.sync_group or state.name) in names)
    return {ip_interface(vip.address).ip for state in instances for vip in state.addresses}

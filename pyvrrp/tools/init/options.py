"""Checks the options of ``pyvrrp init``, and asks for the missing ones."""

from __future__ import annotations

import re
import sys
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import replace
from ipaddress import ip_interface
from typing import TypeVar

import typer

from pyvrrp.data_classes import frozen
from pyvrrp.model.dhcp import DhcpAddress
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import Protocol
from pyvrrp.net import Address, Interface
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.facts import Host
from pyvrrp.tools.diagnosis.host.gather import has_director
from pyvrrp.tools.diagnosis.host.own_network import find_mac, find_route, read_network
from pyvrrp.tools.init.pair import Pair
from pyvrrp.tools.init.pool import METHODS, Pool, parse_server
from pyvrrp.tools.init.port_groups import ends_like_web_port, group_ports, service_of
from pyvrrp.tools.init.ports import ends_like_https_port, find_profile
from pyvrrp.tools.init.service import LocalService, parse_service

T = TypeVar("T")


@frozen(kw_only=True)
class Options:
    """The command line. Options that are not given are None."""

    vip: str | Sequence[str] | None = None
    interface: str | None = None
    router_id: str | None = None
    password: str | None = None
    preempt: bool | None = None
    servers: Sequence[str] = ()
    port: int | Sequence[int] | None = None
    method: str | None = None
    gateway: str | None = None
    uplink: str | None = None
    services: Sequence[str] = ()
    virtualhost: str | None = None

    @property
    def vip_ports(self) -> Sequence[int]:
        return [self.port] if isinstance(self.port, int) else self.port or ()


def choose(options: Options) -> Pair:
    """Take the values from the command line. If the address or the interface is missing, ask for all missing values."""
    texts = [options.vip] if isinstance(options.vip, str) else options.vip
    asks = not texts or options.interface is None

    def value(text: str | None, option: str, question: str, parse: Callable[[str], T], default: str | None) -> T:
        def parsed(answer: str) -> T:
            try:
                return parse(answer)
            except ValueError as error:
                raise typer.BadParameter(str(error), param_hint=None if text is None else option) from error

        if text is None and asks:
            try:
                found: T = typer.prompt(question, default=default, value_proc=parsed)
            except typer.Abort:
                if sys.stdin.isatty():  # Ctrl-C
                    raise
                typer.echo(f"\npyvrrp init: without a terminal, write {option} on the command line", err=True)
                raise typer.Exit(1) from None
            return found
        return parsed(text if text is not None else default or "")

    question = "Shared address and prefix length, such as 192.0.2.10/24"
    # With --uplink, this command runs on the present router, which keeps the future VIP until the start.
    parse_address = parse_vip if options.uplink is None else _parse_host_address
    given_vips = [value(text, "--vip", question, parse_address, None) for text in texts or ()]
    if not given_vips:
        given_vips.append(value(None, "--vip", question, parse_address, None))
    vips = sorted(dict.fromkeys(given_vips), key=_vip_rank)
    _check_vips(vips, options)
    vip, *more_vips = vips
    device = _device(vip) if options.interface is None else None
    interface = value(options.interface, "--interface", "Interface that connects the directors", parse_device, device)
    last = str(vip.ip.packed[-1] or 1)
    question = "Virtual router id, 1 to 255, which no other directors use in this network"
    router_id = value(options.router_id, "--virtual-router-id", question, parse_router_id, last)
    password = None
    if options.password is not None:
        if vip.version == 6:
            raise typer.BadParameter("VRRP has no passwords for IPv6", param_hint="--password")
        password = value(options.password, "--password", "", parse_password, None)
    preempt = options.preempt
    if preempt is None:
        preempt = asks and typer.confirm("Does the first director take over again when it comes back?", default=False)
    wants_pool = options.servers or options.port or options.method or options.gateway
    pools = choose_pools(options, vip) if wants_pool else []
    uplink = value(options.uplink, "--uplink", "", parse_uplink, None) if options.uplink is not None else None
    if uplink is not None and uplink.interface == interface:
        raise typer.BadParameter(f"{interface} connects the directors", param_hint="--uplink")
    services = [value(name, "--service", "", parse_service, None) for name in options.services]
    if asks and not services:
        services = _ask_for_service()
    site_name = None
    if options.virtualhost is not None:
        site_name = value(options.virtualhost, "--virtualhost", "", parse_site_name, None)
    elif asks and any(pool.profile.is_web for pool in pools):
        site_name = _ask_optional("Name of the web site (virtualhost), such as www.example.com", parse_site_name)
    pools = _with_http3(_with_site_name(pools, site_name))
    return Pair(
        vip=vip,
        more_vips=tuple(more_vips),
        interface=interface,
        router_id=router_id,
        password=password,
        preempt=preempt,
        pools=tuple(pools),
        uplink=uplink,
        services=tuple({service.name: service for service in services}.values()),
    )


def _vip_rank(vip: Interface) -> int:
    """IPv4 comes first. Among IPv6 addresses, VRRP wants a link-local one first."""
    if vip.version == 4:
        return 0
    return 1 if vip.ip.is_link_local else 2


def _check_vips(vips: Sequence[Interface], options: Options) -> None:
    """Raise typer.BadParameter if the VIPs do not fit each other or the options."""
    has_both_families = len({vip.version for vip in vips}) > 1
    if len({vip.ip for vip in vips}) < len(vips):
        reason = "one address has two prefix lengths: write it only once"
    elif options.servers and len(vips) > 1:
        reason = (
            "with --server, it is unclear which of the VIPs the real servers serve."
            " Write one --vip, and then add the others and their virtual_server blocks to the files"
        )
    elif options.uplink is not None and has_both_families:
        reason = (
            "--uplink shares only the IPv4 connection, so an IPv6 VIP would be a gateway without Internet access."
            " Leave it out, and then follow the section IPv6 in docs/internet-connection.md"
        )
    else:
        return
    raise typer.BadParameter(reason, param_hint="--vip")


def _ask_optional(question: str, parse: Callable[[str], T]) -> T | None:
    """Ask for a value that the operator can leave out."""

    def parsed(answer: str) -> list[T]:  # with None, typer would ask again
        try:
            return [] if answer.strip().lower() in ("none", "no", "n", "") else [parse(answer)]
        except ValueError as error:
            raise typer.BadParameter(str(error)) from error

    try:
        values: list[T] = typer.prompt(question, default="none", value_proc=parsed)
    except typer.Abort:
        if sys.stdin.isatty():  # Ctrl-C
            raise
        typer.echo()  # a script may answer only the other questions
        return None
    return values[0] if values else None


def _ask_for_service() -> list[LocalService]:
    service = _ask_optional("Service on the directors that the address follows, such as haproxy", parse_service)
    return [] if service is None else [service]


def _with_site_name(pools: Sequence[Pool], name: str | None) -> list[Pool]:
    """Give the name to the pools of the web site. Raises typer.BadParameter if there are none."""
    if name is None:
        return list(pools)
    of_site = [pool for pool in pools if pool.profile.is_web or (ends_like_web_port(pool.port) and _may_be_web(pool))]
    if not of_site:  # then the name shows what an unknown port is for
        of_site = [pool for pool in pools if _may_be_web(pool)]
    if not of_site:
        reason = "only the checks of web servers use it: add one, such as --server 192.0.2.21:443"
        raise typer.BadParameter(reason, param_hint="--virtualhost")
    return [replace(pool, virtualhost=name) if pool in of_site else pool for pool in pools]


def _with_http3(pools: Sequence[Pool]) -> list[Pool]:
    """Give each UDP pool the HTTPS pool that has the same port of the VIP."""
    sites = {pool.port: pool for pool in pools if pool.profile.is_https}
    return [replace(pool, site=sites.get(pool.port)) if pool.protocol is Protocol.UDP else pool for pool in pools]


def _may_be_web(pool: Pool) -> bool:
    services = {service_of(port) for port in (pool.port, *pool.server_ports)}
    return pool.protocol is not Protocol.UDP and services <= {None, "HTTP", "HTTPS"}


def choose_pools(options: Options, vip: Interface) -> list[Pool]:
    """The pools of the command line: one for each service of the servers. Raises typer.BadParameter."""
    parsed = _parse_servers(options)
    servers = [server for server, _ in parsed]
    try:
        groups = group_ports(servers, options.vip_ports)
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--port") from error
    method = options.method or _usual_method(servers, vip)
    pools: list[Pool] = []
    for group in groups:
        members = {
            text: (server, protocol)
            for text, (server, protocol) in zip(options.servers, parsed, strict=True)
            if server.port in group.server_ports
        }
        pools += (
            choose_pool(replace(options, servers=texts, port=group.vip_port, method=method), vip)
            for texts in _split_protocols(members, group.vip_port)
        )
    return pools


def _split_protocols(members: Mapping[str, tuple[Endpoint, Protocol | None]], vip_port: int) -> list[list[str]]:
    """The values of --server for one port of the VIP: in one list, or in one for TCP and one for UDP.

    If the machines of the two protocols differ, a suffix was probably forgotten, and `_common_protocol` says so.
    But a web site often shares its port with HTTP/3 on some of its servers, or with a VPN on others.
    """
    tcp: dict[str, Address] = {}
    udp: dict[str, Address] = {}
    for text, (server, protocol) in members.items():
        protocols = find_profile(vip_port, server.port, protocol).protocols
        if len(protocols) > 1:
            return [list(members)]
        (udp if Protocol.UDP in protocols else tcp)[text] = server.address
    if tcp and udp and (ends_like_https_port(vip_port) or set(tcp.values()) == set(udp.values())):
        return [list(tcp), list(udp)]
    return [list(members)]


def _parse_servers(options: Options) -> list[tuple[Endpoint, Protocol | None]]:
    if not options.servers:
        raise typer.BadParameter("--port, --method and --gateway need --server")
    try:
        return [parse_server(text) for text in options.servers]
    except ValueError as error:
        raise typer.BadParameter(str(error), param_hint="--server") from error


def _usual_method(servers: Sequence[Endpoint], vip: Interface) -> str:
    return "DR" if all(server.address in vip.network for server in servers) else "NAT"


def choose_pool(options: Options, vip: Interface) -> Pool:
    """One pool with all servers of these options. Raises typer.BadParameter."""
    parsed = _parse_servers(options)
    servers = tuple(server for server, _ in parsed)
    method = (options.method or _usual_method(servers, vip)).upper()
    port = options.vip_ports[0] if options.vip_ports else servers[0].port
    if method not in METHODS:
        raise typer.BadParameter(f"{method}: write NAT, DR or TUN", param_hint="--method")
    if method != "TUN" and any(server.address.version != vip.version for server in servers):
        raise typer.BadParameter(f"{method} needs real servers with IPv{vip.version}", param_hint="--server")
    gateway = device = None
    if options.gateway is not None:
        if method != "NAT":
            raise typer.BadParameter("only NAT needs it", param_hint="--gateway")
        try:
            gateway = parse_vip(options.gateway)
        except ValueError as error:
            raise typer.BadParameter(str(error), param_hint="--gateway") from error
        device = _device(gateway, direct=True)
        device = None if device == options.interface else device
    pool = Pool(
        port=port,
        method=method,
        servers=servers,
        gateway=gateway,
        gateway_device=device,
        protocol=_common_protocol(parsed, port),
    )
    _check_ports(pool)
    return pool


def _check_ports(pool: Pool) -> None:
    """Raise typer.BadParameter if the method cannot forward the port of the VIP to those of the servers."""
    if pool.method == "NAT" or pool.server_ports == [pool.port]:
        return
    reason = f"{pool.method} cannot change the port"
    if pool.tls_warning:  # NAT would not help
        raise typer.BadParameter(f"{reason}. {pool.tls_warning}", param_hint="--port")
    if len(pool.server_ports) == 1:
        raise typer.BadParameter(f"{reason}: use --method NAT", param_hint="--port")
    raise typer.BadParameter(
        f"{reason}, but the ports {listing(map(str, pool.server_ports))} would form one pool. For that, use"
        " --method NAT. If they are different services, leave out --port",
        param_hint="--port",
    )


def _common_protocol(servers: Sequence[tuple[Endpoint, Protocol | None]], vip_port: int) -> Protocol | None:
    """The protocol that the suffixes of the servers name, if any. Raises typer.BadParameter."""
    first, common = servers[0]
    expected = find_profile(vip_port, first.port, common).protocols
    for server, protocol in servers[1:]:
        # The suffixes may differ if they mean the same, as in `80` and `80/tcp`.
        found = find_profile(vip_port, first.port, protocol).protocols
        if found != expected:
            raise typer.BadParameter(
                f"the servers have different protocols: {first} has {_protocol_names(expected)},"
                f" but {server} has {_protocol_names(found)}. Write the same suffix after each server."
                " For both protocols, write each server twice: with /tcp and with /udp",
                param_hint="--server",
            )
        common = common or protocol
    return common


def _protocol_names(protocols: Sequence[Protocol]) -> str:
    return listing(protocol.name for protocol in protocols)


def _parse_host_address(text: str) -> Interface:
    found = None
    with suppress(ValueError):
        found = ip_interface(text)
    if found is None or "/" not in text or not _is_for_hosts(found):
        raise ValueError(f"{text}: write a free address with its prefix length, such as 192.0.2.10/24")
    return found


def parse_vip(text: str) -> Interface:
    found = _parse_host_address(text)
    devices = read_network().addresses_by_device
    # A web server with DR has the shared address on lo, and a running director may have it too.
    if any(found.ip in own for name, own in devices.items() if name != "lo") and not has_director():
        raise ValueError(f"this machine has {found.ip} itself: write a free address")
    return found


def _is_for_hosts(interface: Interface) -> bool:
    network, address = interface.network, interface.ip
    # The first and the last address of an IPv4 network are not for hosts, except in the smallest networks.
    reserved = address.version == 4 and network.num_addresses > 2 and address in (network[0], network[-1])
    return not (reserved or address.is_multicast or address.is_loopback or address.is_unspecified)


def parse_device(text: str) -> str:
    if not re.fullmatch(r"[\w.:-]{1,15}", text, re.ASCII):
        raise ValueError(f"{text}: write the name of an interface, such as eth0; `ip link` lists them")
    if bridge := read_network().find_bridge(text):
        raise ValueError(f"{text} is a port of {bridge}: write `interface {bridge}`")
    return text


def parse_uplink(text: str) -> DhcpAddress:
    """The interface to the provider, with the MAC address that the provider knows."""
    mac = find_mac(parse_device(text))
    if mac is None:
        raise ValueError(f"this machine has no Ethernet interface {text}; `ip link` lists them")
    return DhcpAddress(text, mac)


def parse_router_id(text: str) -> int:
    if re.fullmatch(r"\d{1,3}", text, re.ASCII) and 1 <= int(text) <= 255:
        return int(text)
    raise ValueError(f"{text}: write a number from 1 to 255")


def parse_password(text: str) -> str:
    if re.fullmatch(r"[\w.-]{1,8}", text, re.ASCII):
        return text
    raise ValueError("write up to eight letters, digits, dots, hyphens or underscores")


def parse_site_name(text: str) -> str:
    """The name as a browser sends it. The TLS handshake allows neither a port nor a final dot."""
    name = text.strip().lower().removesuffix(".")
    if not name.isascii():
        raise ValueError(f"{text}: write the name in its ASCII form (Punycode), which contains xn--")
    if len(name) > 253 or not all(re.fullmatch(r"\w[\w-]{0,62}", label) for label in name.split(".")):
        raise ValueError(f"{text}: write one host name, such as www.example.com, without https://, a port or a path")
    return name


def _device(vip: Interface, *, direct: bool = False) -> str | None:
    """Propose the interface that leads to the address. `direct`: only if no router is between."""
    network = read_network()
    if vip.ip in network.own_addresses:  # a running master has no route to its own address
        return _device_in_network(vip, network)
    route = find_route(vip.ip)
    if route is None or route.device == "lo" or (direct and route.gateway is not None):
        return None
    return route.device


def _device_in_network(vip: Interface, host: Host) -> str | None:
    """The interface in the network of an address that this machine has."""
    for device in host.devices.values():
        addresses = [own.ip for own in device.addresses if vip.ip in own.network]
        if addresses and not device.loopback:
            is_vmac = device.kind in ("macvlan", "ipvlan") and addresses == [vip.ip]
            return device.parent if is_vmac and device.parent else device.name
    return None

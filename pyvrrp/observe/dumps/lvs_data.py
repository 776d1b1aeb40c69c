"""keepalived_check.data: virtual servers, real servers and their health checks."""

from __future__ import annotations

from collections.abc import Iterator
from typing import Final

from pyvrrp.core.lvs.snapshot import RealServerSnapshot, VirtualServerSnapshot
from pyvrrp.model.checkers import (
    Checker,
    DnsCheck,
    HttpCheck,
    MiscCheck,
    NetworkCheck,
    SmtpCheck,
    UdpCheck,
)
from pyvrrp.model.config import Config
from pyvrrp.model.endpoint import Endpoint
from pyvrrp.model.lvs import ServiceFlag, SorryServer, VirtualServer, VirtualServerGroup
from pyvrrp.model.real_server import Forwarding, RealServer, ServerDefaults, TunnelChecksum, TunnelType
from pyvrrp.net import AF_INET, AF_INET6, family
from pyvrrp.observe.dumps import text
from pyvrrp.observe.dumps.definitions import definitions
from pyvrrp.observe.dumps.text import enabled, indented, joined, yes
from pyvrrp.observe.status import Status
from pyvrrp.time_units import SECOND, Micros

_FAMILIES: Final = {AF_INET: "inet", AF_INET6: "inet6"}
_FLAGS: Final = {"flag-1": ServiceFlag.SCHED_1, "flag-2": ServiceFlag.SCHED_2, "flag-3": ServiceFlag.SCHED_3}
_SCHEDULER_FLAGS: Final = {
    name: {f"{name}-port": ServiceFlag.SCHED_2, f"{name}-fallback": ServiceFlag.SCHED_1} for name in ("sh", "mh")
}
"""What the flags mean for some schedulers."""
_CHECKSUMS: Final = {
    TunnelChecksum.NOCSUM: "no checksum",
    TunnelChecksum.CSUM: "checksum",
    TunnelChecksum.REMCSUM: "remote checksum",
}


def lvs_data_text(config: Config, status: Status) -> str:
    lines = definitions(config)
    lines.append("------< LVS Topology >------")
    for group in config.virtual_server_groups:
        lines += indented(_group(group))
    states = {service.name: service for service in status.virtual_servers}
    for virtual in config.virtual_servers:
        lines += indented(_virtual_server(config, virtual, states.get(str(virtual.key))))
    lines.append("------< Health checkers >------")
    for virtual in config.virtual_servers:
        lines += _checkers(config, virtual, states.get(str(virtual.key)))
    return joined(lines)


def _group(group: VirtualServerGroup) -> Iterator[str]:
    yield "------< Virtual server group >------"
    families = {f"IPv{number}": yes(kind in group.families) for number, kind in ((4, AF_INET), (6, AF_INET6))}
    yield f"Virtual Server Group = {group.name}, {', '.join(f'{name} = {has}' for name, has in families.items())}"
    for vip_range in group.ranges:
        first, last = vip_range.first, vip_range.last
        addresses = f"VIP = {first}" if first == last else f"VIP Range = {first}-{last}"
        yield f"  {addresses}, VPORT = {vip_range.port}"
    for mark in group.marks:
        if mark.family is None:
            yield f"  FWMARK = {mark.mark}"
        else:
            yield f"  FWMARK = {mark.mark} {'IPv4' if mark.family == AF_INET else 'IPv6'}"


def _virtual_server(config: Config, virtual: VirtualServer, now: VirtualServerSnapshot | None) -> Iterator[str]:
    key, defaults, rules = virtual.key, virtual.defaults, config.global_defs.scripts
    yield "------< Virtual server >------"
    if key.group is not None:
        yield f"VS GROUP = [{key.group}]:{key.ordinal}"
    elif key.endpoint is None:
        yield f"VS FWMARK = {key.fwmark}"
    else:
        yield f"VS VIP = {key.endpoint.address}, VPORT = {key.endpoint.port}"
    lines = []
    if virtual.virtualhost is not None:
        lines.append(f"VirtualHost = {virtual.virtualhost}")
    if virtual.snmp_name is not None:
        lines.append(f"SNMP name = '{virtual.snmp_name}'")
    families = {key.family} if key.family else {family(server.endpoint.address) for server in virtual.real_servers}
    if len(families) > 1:
        named = "IPv4 & IPv6"
    elif families:
        named = _FAMILIES[families.pop()]
    else:
        named = "unknown"
    lines += [
        f"Address family = {named}",
        f"connection timeout = {_seconds(defaults.connect_timeout)}",
        f"delay_loop = {_seconds(defaults.delay_loop)}",
        f"lvs_sched = {virtual.scheduler}",
        "Hashed = disabled",  # an internal flag of the kernel, which keepalived never sets
    ]
    flags = _SCHEDULER_FLAGS.get(virtual.scheduler, _FLAGS)
    lines += [f"{name} = {enabled(virtual.flags & flag)}" for name, flag in flags.items()]
    lines.append(f"One packet scheduling = {enabled(virtual.flags & ServiceFlag.ONE_PACKET)}")
    if virtual.persistence_timeout:
        lines.append(f"persistence timeout = {virtual.persistence_timeout}")
    if virtual.persistence_netmask is not None:
        lines.append(f"persistence granularity = {virtual.persistence_netmask}")
    lines += [
        f"protocol = {'none' if key.protocol is None else key.protocol.name}",
        f"alpha is {_on(defaults.alpha)}",
        f"omega is {_on(virtual.omega)}",
        *_retries(defaults),
        f"Inhibit on failure is {_on(defaults.inhibit_on_failure)}",
        f"quorum = {virtual.quorum}, hysteresis = {virtual.hysteresis}",
    ]
    for label, script in (("up", virtual.quorum_up), ("down", virtual.quorum_down)):
        if script is not None:
            lines.append(f"Quorum {label} notify script = {text.script(rules, script)}")
    if virtual.ha_suspend:
        lines.append("Using HA suspend")
    lines.append(f"Using smtp notification = {yes(config.global_defs.mails_quorum(virtual))}")
    if virtual.real_servers:
        lines.append(f"default forwarding method = {_method(virtual.real_servers[0])}")
    if (sorry := virtual.sorry_server) is not None:
        lines += [
            f"sorry server = {_endpoint(virtual, sorry.endpoint)}",
            f"  forwarding method = {_method(sorry)}",
            f"  Inhibit on failure is {_on(sorry.inhibit)}",
        ]
    alive = now is not None and any(server.alive for server in now.real_servers if not server.sorry)
    lines += [f"alive = {int(alive)}", f"quorum_state_up = {int(now is not None and now.quorum_up)}"]
    for server, state in _servers(virtual, now):
        lines += ["------< Real server >------", *_real_server(config, virtual, server, state)]
    yield from indented(lines, 2)


def _real_server(
    config: Config, virtual: VirtualServer, server: RealServer, now: RealServerSnapshot | None
) -> Iterator[str]:
    weight = server.weight if now is None else now.weight
    endpoint, defaults = server.endpoint, server.defaults or virtual.defaults
    yield f"RIP = {endpoint.address}, RPORT = {endpoint.port}, WEIGHT = {server.weight} EFF WEIGHT = {weight}"
    yield f"forwarding method = {_method(server)}"
    yield f"Alpha is {_on(defaults.alpha)}"
    yield f"connection timeout = {_seconds(defaults.connect_timeout)}"
    yield f"connection limit range = {server.lower_threshold} -> {server.upper_threshold}"
    yield f"Delay loop = {_seconds(defaults.delay_loop)}"
    yield from _retries(defaults)
    yield f"Inhibit on failure is {_on(server.inhibit_on_failure)}"
    for label, script in (("up", server.notify_up), ("down", server.notify_down)):
        if script is not None:
            yield f"  RS {label} notify script = {text.script(config.global_defs.scripts, script)}"
    if server.virtualhost is not None:
        yield f" VirtualHost = '{server.virtualhost}'"
    if server.snmp_name is not None:
        yield f"SNMP name = {server.snmp_name}"
    yield f"Using smtp notification = {yes(config.global_defs.mails_checks(server))}"
    yield f"initial weight = {server.weight}"
    yield f"effective weight = {weight}"
    yield f"alive = {int(now is not None and now.alive)}"
    yield f"num failed checkers = {sum(not checker.up for checker in now.checkers) if now is not None else 0}"
    yield f"RS set = {int(now is not None and now.in_pool)}"


def _retries(defaults: ServerDefaults) -> Iterator[str]:
    """The defaults for health checks that are configured."""
    if defaults.retry:
        yield f"Retry count = {defaults.retry}"
    if defaults.delay_before_retry:
        yield f"Retry delay = {_seconds(defaults.delay_before_retry)}"
    if defaults.warmup:
        yield f"Warmup = {_seconds(defaults.warmup)}"


def _checkers(config: Config, virtual: VirtualServer, now: VirtualServerSnapshot | None) -> Iterator[str]:
    for server, state in _servers(virtual, now):
        for number, checker in enumerate(state.checkers if state is not None else ()):
            name = virtual.key if virtual.key.group is None else f"[{virtual.key.group}]:{virtual.key.ordinal}"
            yield f" {name} -> {_endpoint(virtual, server.endpoint)}"
            lines = [f"Up = {yes(checker.up)}", f"Has run = {yes(checker.checked)}"]
            configured = server.checkers[number] if number < len(server.checkers) else None
            if configured is not None:
                lines += _options(configured)
            version = f", http protocol {configured.version.value}" if isinstance(configured, HttpCheck) else ""
            lines.append(f"Keepalive method = {checker.kind}{version}")
            if configured is not None:
                lines += _details(config, configured)
            if checker.last_error is not None:
                lines.append(f"Last error = {checker.last_error}")
            yield from indented(lines, 3)


def _options(checker: Checker) -> Iterator[str]:
    timing = checker.timing
    yield f"Alpha = {yes(timing.alpha)}"
    yield f"Delay loop = {timing.delay_loop} us"
    yield f"Warmup = {timing.warmup} us"
    yield f"Retries = {timing.retry}"
    yield f"Delay before retry = {timing.delay_before_retry} us"
    yield f"Log all failures = {yes(timing.log_all_failures)}"
    if isinstance(checker, NetworkCheck):
        connect = checker.connect
        yield "Connection"
        yield f"  Dest = [{connect.target.address}]:{connect.target.port}"
        if connect.bindto is not None:
            yield f"  Bind to = [{connect.bindto.address}]:{connect.bindto.port}"
        if connect.bind_if is not None:
            yield f"  Bind i/f = {connect.bind_if}"
        if connect.fwmark:
            yield f"  Mark = {connect.fwmark}"
        yield f"  Timeout = {_seconds(connect.connect_timeout)}"


def _details(config: Config, checker: Checker) -> Iterator[str]:
    """The options of one kind of health check."""
    match checker:
        case HttpCheck():
            for url in checker.urls:
                yield f"Checked url = {url.path}"
                if url.digest is not None:
                    yield f"  digest = {url.digest}"
                yield "  HTTP Status Code(s)"
                yield from (f"    {low}" if low == high else f"    {low}-{high}" for low, high in url.status)
                if url.host is not None:
                    yield f"  Virtual host = {url.host}"
                if url.pattern is not None:
                    yield f'  Regex = "{url.pattern.regex}"'
                    yield " ".join(("  Regex options:", *url.pattern.options))
        case SmtpCheck():
            yield f"helo = {checker.helo_name}"
        case DnsCheck():
            yield from (f"Type = {checker.type}", f"Name = {checker.name}")
        case MiscCheck():
            yield f"script = {text.command(checker.command)}"
            yield f"timeout = {checker.timeout // SECOND}"
            yield f"dynamic = {yes(checker.dynamic).upper()}"
            if owner := text.user(config.global_defs.scripts, checker.command):
                yield f"uid:gid = {owner}"
        case UdpCheck():
            yield f"Payload len = {len(checker.payload)}"
            yield f"Require reply = {yes(checker.require_reply is not None)}"
            if checker.require_reply is not None:
                yield f"  Min reply length = {checker.min_reply_length}"
                yield f"  Max reply length = {checker.max_reply_length}"


def _servers(
    virtual: VirtualServer, now: VirtualServerSnapshot | None
) -> Iterator[tuple[RealServer, RealServerSnapshot | None]]:
    """Each real server of the configuration with its state: both are in the order of the configuration."""
    states = [] if now is None else [server for server in now.real_servers if not server.sorry]
    for number, server in enumerate(virtual.real_servers):
        yield server, states[number] if number < len(states) else None


def _endpoint(virtual: VirtualServer, endpoint: Endpoint) -> str:
    protocol = virtual.key.protocol.name.lower() if virtual.key.protocol is not None else "tcp"
    return f"[{endpoint.address}]:{protocol}:{endpoint.port}"


def _method(server: RealServer | SorryServer) -> str:
    """The forwarding method with the options of its tunnel."""
    if server.forwarding is not Forwarding.TUN:
        return server.forwarding.name
    tunnel = server.tunnel
    if tunnel is None or tunnel.type is TunnelType.IPIP:
        return "TUN, type = IPIP"
    port = f", port = {tunnel.port}" if tunnel.type is TunnelType.GUE else ""
    return f"TUN, type = {tunnel.type.name}{port}, {_CHECKSUMS[tunnel.checksum]}"


def _seconds(duration: Micros) -> str:
    return f"{duration / SECOND:.6f}"


def _on(value: object) -> str:
    return "ON" if value else "OFF"

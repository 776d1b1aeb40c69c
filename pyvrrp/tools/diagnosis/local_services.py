"""Examines whether a service on the director, such as HAProxy, serves clients on the VIPs: now, or after a takeover.

The service's sockets are those that are bound to a VIP, and those of the programs that an instance tracks. A program
can also have ports for its statistics or its peers, which may be closed on purpose. So if only an unusual port is
unreachable, the finding is a notice.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator
from shlex import quote
from typing import Final, NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.listeners import Listener, Process
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vrrp import SyncGroup, VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.ports import program_of
from pyvrrp.observe.script_texts import command_text
from pyvrrp.observe.tracked_programs import Target, TrackedPrograms
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.client_routes import default_routes
from pyvrrp.tools.diagnosis.finding import edit, finding, set_sysctls
from pyvrrp.tools.diagnosis.firewall import PROTOCOLS, Chain, Firewall, Value
from pyvrrp.tools.diagnosis.openings import UNREADABLE, accept, chain_name, has_unreadable_rules, zone
from pyvrrp.tools.diagnosis.saved_settings import lost_at_boot

_ADMIN_PORTS: Final = frozenset({22, 67, 68, 111, 123, 161, 179, 323, 546, 547, 953})
"""Ports below 1024 that clients do not use through a VIP."""
_SERVICE_PORTS: Final = frozenset(
    {1194, 1433, 1521, 1812, 1883, 2049, 3128, 3306, 3389, 5060, 5432, 5672, 6033, 6379, 6432, 6443, 8443, 16443, 27017}
)
"""Well-known ports from 1024 on."""
_EPHEMERAL: Final = 32768
"""UDP sockets with such a port are for the program's own requests."""
_FOLLOW_ADDRESSES: Final = frozenset({"named", "ntpd"})
"""Programs that open a socket for each address as soon as the machine gets it."""
_BINDS: Final = r"(?im)^[^#;\n]*(?:bind|listen|interface|address|virtualhost)[^#\n]*?(?<![\w.]){}(?!\w|\.\d)"
"""A line with an address to listen on, in the configuration of any service."""
_DAEMONS: Final = ("pyvrrp", "keepalived")


class LocalService(NamedTuple):
    name: str
    sockets: list[Listener]
    instances: list[VrrpInstance]
    """Those that track it, or whose VIPs it has bound."""
    is_tracked: bool

    @property
    def vips(self) -> list[VirtualAddress]:
        return _vips(self.instances)


def local_services(case: Case) -> Iterator[ConfigProblem]:
    """The services that listen."""
    services = list(_find_services(case, _targets(case)))
    for service in services:
        cannot_bind = list(_cannot_bind(case, service))
        yield from cannot_bind
        if not cannot_bind:  # otherwise, that is why it lacks the VIP
            yield from _wrong_addresses(case, service, services)
        if case.host.firewall is not None:
            yield from _closed_ports(case, case.host.firewall, service)
        yield from _unusable_sockets(case, service)
        yield from _after_a_failure_or_reboot(case, service)
        yield from _cannot_bind_after_a_reboot(case, service)
    served = {instance.name for service in services for instance in service.instances}
    yield from _on_own_addresses(case, [instance for instance in case.instances if instance.name not in served])
    yield from default_routes(case, [vip for service in services for vip in service.vips])


def stopped_services(case: Case) -> Iterator[ConfigProblem]:
    """The tracked programs of instances that have no service that listens."""
    tracked = _targets(case)
    services = (service for service in _find_services(case, tracked) if service.is_tracked)
    served = {instance.name for service in services for instance in service.instances}
    for instance, found in tracked:
        for target in (target for target in found if target.name and instance.name not in served):
            service = LocalService(target.name, [], [instance], is_tracked=True)
            if cannot_bind := list(_cannot_bind(case, service)):
                yield from cannot_bind
            elif not any(map(target.finds, case.host.programs)):
                yield from _not_running(case, service)


def _targets(case: Case) -> list[tuple[VrrpInstance, list[Target]]]:
    tracked = TrackedPrograms(
        case.written or case.config, case.programs.read, case.host.listeners, case.host.own_addresses
    )
    return [(instance, list(tracked.targets(instance))) for instance in case.instances]


def _vips(instances: Iterable[VrrpInstance]) -> list[VirtualAddress]:
    return [vip for instance in instances for vip in instance.addresses if not vip.address.is_link_local]


def _is_for_clients(socket: Listener) -> bool:
    return socket.port in _SERVICE_PORTS or (socket.port < 1024 and socket.port not in _ADMIN_PORTS)


def _find_services(case: Case, tracked: list[tuple[VrrpInstance, list[Target]]]) -> Iterator[LocalService]:
    by_name: dict[str, list[Listener]] = {}
    for socket in case.host.listeners:
        if socket.protocol == "tcp" or socket.port < _EPHEMERAL or not socket.address.is_unspecified:
            names = [owner.name for owner in socket.owners if owner.name != "systemd"]
            by_name.setdefault(names[0] if names else "a program", []).append(socket)
    holders = {vip.address: instance for instance in case.instances for vip in _vips([instance])}
    for name, sockets in by_name.items():

        def owned(found: list[Target], sockets: list[Listener] = sockets) -> list[Listener]:
            return [s for s in sockets if any(target.finds(owner) for target in found for owner in s.owners)]

        owners = [(instance, owned(found)) for instance, found in tracked if found]
        ours = list(dict.fromkeys(socket for _, some in owners for socket in some))
        if ours:
            yield LocalService(name, ours, [instance for instance, some in owners if some], is_tracked=True)
        # A program such as ntpd binds all addresses of the machine one by one, and a VIP is only one of them.
        everywhere = {(s.protocol, s.port) for s in sockets if s.address.is_loopback}
        bound = [
            s for s in sockets if s.address in holders and s not in ours and (s.protocol, s.port) not in everywhere
        ]
        if bound:
            instances = {holders[socket.address].name: holders[socket.address] for socket in bound}
            yield LocalService(name, bound, list(instances.values()), is_tracked=False)


def _is_started_by_master(case: Case, service: LocalService) -> bool:
    """Whether run_unit or a notify script starts or reloads it when this director becomes MASTER."""
    names = {service.name, *(owner.unit.partition(".")[0] for owner in _owners(service))} - {""}
    members = {instance.name for instance in service.instances}
    groups = [group for group in case.config.vrrp_sync_groups if members.intersection(group.members)]
    blocks: list[VrrpInstance | SyncGroup] = [*service.instances, *groups]
    texts: list[str] = []
    for block in blocks:
        texts += block.options.run_unit if block.options else ()
        commands = (block.notify.notify_master, block.notify.notify) if block.notify else ()
        for text in (command_text(command, case.programs.read) for command in commands if command):
            texts += [line for line in text.splitlines() if re.search(r"start|reload|HUP|\bs?bin/", line)]
    return any(name in text for name in names for text in texts)


def _owners(service: LocalService) -> set[Process]:
    return {owner for socket in service.sockets for owner in socket.owners if owner.name == service.name}


def _follows_addresses(case: Case, service: LocalService) -> bool:
    if service.name != "dnsmasq":
        return service.name in _FOLLOW_ADDRESSES
    texts = (*case.host.settings.get(service.name, {}).values(), *(owner.command for owner in _owners(service)))
    return any(re.search(r"(?m)(?:^|--)bind-dynamic", text) for text in texts)


def _cannot_bind(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    """A service that binds a VIP does not start on a backup, unless the kernel allows that."""
    host = case.host
    for version in (4, 6):
        setting = f"net/ipv{version}/ip_nonlocal_bind"
        vips = [vip.address for vip in service.vips if vip.address.version == version]
        if not vips or host.sysctls.get(setting) != 0:
            continue
        if _is_started_by_master(case, service) or _follows_addresses(case, service):
            return
        command, name = set_sysctls((setting, 1)), service.name
        bound = [socket.address for socket in service.sockets if socket.address in vips and not socket.free_bind]
        present = {*host.own_addresses, *(socket.address for socket in host.listeners)}
        absent = [vip for vip in vips if vip not in present and not _accepting(service.sockets, [vip])]
        files = host.settings.get(name, {}) if absent else {}
        named = [
            (v, path) for v in absent for path in files if re.search(_BINDS.format(re.escape(str(v))), files[path])
        ]
        if bound:
            message = f"{name} binds the VIP {bound[0]}, but ip_nonlocal_bind is off"
            effect = "it cannot start or reload while this director is a backup, as after a reboot"
            severity = Severity.WARNING if service.is_tracked else Severity.NOTICE
            yield finding("service-bind", message, effect, command, severity, "run this on both directors")
        elif named:
            message = f"{name} cannot bind {named[0][0]} ({named[0][1]}), because a backup does not have this VIP"
            hint = f"run this on both directors, then restart {name}"
            yield finding("service-bind", message, "this director cannot serve clients", command, hint=hint)


def _not_running(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    """A tracked program that is missing on a backup, or before the first start. A master has the daemon's finding."""
    host, name, vips = case.host, service.name, [vip.address for vip in service.vips]
    if not vips or not host.own_addresses.isdisjoint(vips) or _is_started_by_master(case, service):
        return
    # A script can also look for a process that only the primary of a database has.
    is_installed = bool(host.settings.get(name))
    setting = f"net/ipv{vips[0].version}/ip_nonlocal_bind"
    unit = quote(f"{name}.service")
    hint, command = None, f"systemctl status {unit}" if unit in host.unit_files else f"pgrep -a {quote(name)}"
    if host.sysctls.get(setting) == 0:
        hint = f"start it. If it binds the VIP {vips[0]}, a backup needs this first, on both directors"
        command = set_sysctls((setting, 1))
    if is_installed:
        yield finding("service-down", f"{name} does not run", "this director cannot serve clients", command, hint=hint)
    elif hint or case.status is None:
        message, effect = f"{name} does not run", f"a tracker of {service.instances[0].name} fails"
        yield finding("tracker", message, effect, command, Severity.NOTICE, hint)


def _unusable_sockets(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    """Sockets that have the right address, but accept no client of the VIPs."""
    name, devices = service.name, {vip.dev for vip in service.vips}
    devices |= {case.host.devices[device].master for device in devices if device in case.host.devices}  # a VRF
    serving = _accepting(service.sockets, [vip.address for vip in service.vips])
    if serving and all(socket.device and socket.device not in devices for socket in serving):
        message = f"{name} listens on the interface {serving[0].device} only, and the VIP is on {service.vips[0].dev}"
        hint = f"correct the interface in the configuration of {name}, and restart it"
        yield finding("service-address", message, "clients of the VIP are refused", "ss -lntup", hint=hint)
    stuck = next((socket for socket in serving if socket.is_stuck), None)
    if stuck is not None:
        message, effect = f"{name} hangs or is overloaded: it accepts no clients on {stuck}", "they get no answers"
        hint = "restart it. A tracker that sends a request would notice this; one that looks for a process does not"
        yield finding("service-stuck", message, effect, f"ss -lntup 'sport = :{stuck.port}'", hint=hint)


def _accepting(sockets: Iterable[Listener], vips: Collection[Address]) -> list[Listener]:
    return [socket for socket in sockets if any(map(socket.accepts, vips))]


def _not_balanced(case: Case, vips: Iterable[VirtualAddress]) -> Iterator[list[Address]]:
    """The VIPs without a virtual server: one list for each IP version."""
    balanced = {key.endpoint.address for s in case.config.virtual_servers for key in s.services() if key.endpoint}
    addresses = [vip.address for vip in vips if vip.address not in balanced]
    return filter(None, ([address for address in addresses if address.version == version] for version in (4, 6)))


def _lacking(case: Case, sockets: Iterable[Listener], vips: list[Address]) -> list[Listener]:
    """The sockets on whose port no program listens for these VIPs."""
    served = {(socket.protocol, socket.port) for socket in _accepting(case.host.listeners, vips)}
    return [s for s in sockets if (s.protocol, s.port) not in served and not _is_redirected(case, s, vips[0])]


def _is_public(socket: Listener) -> bool:
    return not (socket.address.is_loopback or socket.address.is_link_local)


def _wrong_addresses(case: Case, service: LocalService, services: list[LocalService]) -> Iterator[ConfigProblem]:
    """A tracked service that listens on other addresses than the VIPs."""
    if not service.is_tracked or _follows_addresses(case, service):
        return
    for vips in _not_balanced(case, service.vips):
        if case.host.own_addresses.isdisjoint(vips) and _is_started_by_master(case, service):
            continue
        if serving := _accepting(service.sockets, vips):
            yield from _partly_served(case, service, serving, vips)
        elif not any(_accepting(other.sockets, vips) for other in services):  # otherwise it works behind that one
            yield from _not_served(case, service, vips)


def _partly_served(
    case: Case, service: LocalService, serving: list[Listener], vips: list[Address]
) -> Iterator[ConfigProblem]:
    """The service accepts clients of a VIP, but not on all its ports, or not for all VIPs."""
    lacking = [socket for socket in _lacking(case, service.sockets, vips) if _is_public(socket)]
    if usual := [socket for socket in lacking if _is_for_clients(socket)]:
        yield _not_on_vip(service.name, usual, vips[0], Severity.WARNING)
    elif lacking and not any(map(_is_for_clients, serving)):
        yield _not_on_vip(service.name, lacking, vips[0], Severity.NOTICE)
    elif unused := [vip for vip in vips if not _accepting(case.host.listeners, [vip])]:
        message = f"{service.name} listens on {listing(serving, short=True)}, but not on the VIP {unused[0]}"
        hint = f"if clients use this VIP, add it to the configuration of {service.name}"
        yield finding("service-address", message, "its clients are refused", "ss -lntup", Severity.NOTICE, hint)


def _not_served(case: Case, service: LocalService, vips: list[Address]) -> Iterator[ConfigProblem]:
    """The service accepts no clients of the VIPs."""
    lacking = _lacking(case, service.sockets, vips)
    if usual := [socket for socket in lacking if _is_public(socket) and _is_for_clients(socket)]:
        yield _not_on_vip(service.name, usual, vips[0], Severity.WARNING)
    elif lacking:
        may_be_a_helper = (
            any(map(_is_for_clients, _accepting(case.host.listeners, vips)))
            or (_is_router(case, vips[0].version) and not any(map(_is_for_clients, lacking)))
            or _ADMIN_PORTS.issuperset(socket.port for socket in lacking)
        )
        yield _not_on_vip(service.name, lacking, vips[0], Severity.NOTICE if may_be_a_helper else Severity.WARNING)


def _on_own_addresses(case: Case, instances: list[VrrpInstance]) -> Iterator[ConfigProblem]:
    """For instances without a known service: programs on this machine's own address, but not on the VIPs."""
    host = case.host
    held = host.addresses_by_device
    own = {address for instance in instances for address in held.get(instance.interface, ())}
    own |= {address for vip in _vips(instances) for address in held.get(vip.dev, ())}
    own -= {vip.address for instance in case.instances for vip in instance.addresses}
    near = [s for s in host.listeners if _is_public(s) and (s.address in own or s.address.is_unspecified)]
    for vips in _not_balanced(case, _vips(instances)):
        lacking = _lacking(case, near, vips)
        if any(map(_is_for_clients, (*lacking, *_accepting(host.listeners, vips)))):
            lacking = [socket for socket in lacking if _is_for_clients(socket)]
        by_name: dict[str, list[Listener]] = {}
        for socket in (socket for socket in lacking if socket.port not in _ADMIN_PORTS and socket.port < _EPHEMERAL):
            by_name.setdefault(program_of(socket) or "a program", []).append(socket)
        for name, sockets in by_name.items():
            service = LocalService(name, sockets, instances, is_tracked=False)
            is_gateway = _is_router(case, vips[0].version) and name != "docker-proxy"  # Docker switches forwarding on
            comes_later = host.own_addresses.isdisjoint(vips) and (
                _follows_addresses(case, service) or _is_started_by_master(case, service)
            )
            if not (is_gateway or comes_later or name.startswith(_DAEMONS)):
                yield _not_on_vip(name, sockets, vips[0], Severity.NOTICE)


def _not_on_vip(name: str, sockets: list[Listener], vip: Address, severity: Severity) -> ConfigProblem:
    message, port = f"{name} listens on {listing(sockets, short=True)} only, not on the VIP {vip}", sockets[0].port
    places = f"the VIP with ip_nonlocal_bind, or on {'0.0.0.0' if vip.version == 4 else '[::]'}:{port}"
    if any(socket.protocol == "udp" for socket in sockets):  # with all addresses, answers may have another source
        places = "the VIP, with ip_nonlocal_bind"
    # PostgreSQL, MySQL and dnsmasq do not open other sockets at a reload.
    hint = f"{'if clients need it, ' * (severity is Severity.NOTICE)}let {name} listen on {places}, and restart it"
    command = f"ss -lntup 'sport = :{port}'"
    return finding("service-address", message, "clients of the VIP are refused", command, severity, hint)


def _is_router(case: Case, version: int) -> bool:
    return bool(case.host.sysctls.get(f"net/ipv{version}/conf/all/forwarding"))


def _first_packet(socket: Listener, vip: Address) -> dict[str, Value]:
    packet: dict[str, Value] = {"family": f"ipv{vip.version}", "protocol": PROTOCOLS[socket.protocol]}
    return {**packet, "daddr": vip, "dport": socket.port, "state": "new"}


def _is_redirected(case: Case, socket: Listener, vip: Address) -> bool:
    return case.host.firewall is not None and case.host.firewall.redirects(_first_packet(socket, vip))


def _closed_ports(case: Case, firewall: Firewall, service: LocalService) -> Iterator[ConfigProblem]:
    """One finding for each chain that drops the packets of clients, or the answers."""
    tried = [(s, vip) for s in service.sockets for vip in service.vips if s.accepts(vip.address)]
    closed = {(s, vip): list(_dropping(case, firewall, s, vip)) for s, vip in tried}
    passing = [(socket, vip) for (socket, vip), chains in closed.items() if not chains]
    has_main_port = bool(passing) or any(_is_for_clients(socket) for socket, _ in tried)
    found: dict[tuple[str, Severity], dict[str, str]] = {}
    for (socket, vip), chains in closed.items():
        # A router can close a port on its outside.
        is_open_elsewhere = any(s.port == socket.port and other.dev != vip.dev for s, other in passing)
        is_needed = _is_for_clients(socket) or not socket.address.is_unspecified or not has_main_port
        is_needed = is_needed and socket.port not in _ADMIN_PORTS
        for chain, packet, is_sure in chains:
            severity = Severity.WARNING if is_needed and is_sure and not is_open_elsewhere else Severity.NOTICE
            place = f"({chain_name(chain)})" + ("" if is_sure else f", {UNREADABLE}")
            what = f"{'the answers from ' * ('sport' in packet)}{socket.protocol.upper()} port {socket.port}"
            found.setdefault((place, severity), {})[f"{what} of {vip.address}"] = accept(chain, packet, firewall)
    for (place, severity), commands in found.items():
        command = " && ".join(dict.fromkeys(commands.values()))
        effect = f"clients do not reach {'the service' if service.name == 'a program' else service.name} there"
        hint = zone(command) if severity is Severity.WARNING else "run this only if clients need the port"
        yield finding(
            "firewall", f"the firewall drops {listing(commands, short=True)} {place}", effect, command, severity, hint
        )


def _dropping(
    case: Case, firewall: Firewall, socket: Listener, vip: VirtualAddress
) -> Iterator[tuple[Chain, dict[str, Value], bool]]:
    """The chains that drop the first packet of a client or its answer, this packet, and whether that is certain."""
    if _is_redirected(case, socket, vip.address):
        return
    packet, device = _first_packet(socket, vip.address), case.host.devices.get(vip.dev)
    if device is not None and device.is_asked:
        packet["iifname"] = vip.dev
    certain = list(firewall.dropping("input", packet))
    for chain in certain or firewall.dropping("input", packet, everybody=True):
        yield chain, packet, bool(certain) or not has_unreadable_rules(firewall, [chain])
    answer = {key: packet[key] for key in ("family", "protocol")}
    answer |= {"saddr": vip.address, "sport": socket.port, "state": "established"}
    yield from ((chain, answer, True) for chain in firewall.dropping("output", answer))


def _after_a_failure_or_reboot(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    host, name = case.host, service.name
    if _is_started_by_master(case, service):
        return
    if not service.is_tracked:
        idle = [i for i in service.instances if not (i.track_script or i.track_process or i.track_unit or i.track_file)]
        for instance in idle if _owners(service) and not name.startswith(_DAEMONS) else ():
            message, effect = f"{instance.name} does not track {name}", "if it dies, the VIP stays on this director"
            command, hint = edit(case.file, case.line(instance).number), "`pyvrrp explain track_process` shows how"
            yield finding("service-untracked", message, effect, command, Severity.NOTICE, hint)
        return
    for unit in sorted({owner.unit for owner in _owners(service)} & host.unit_files):
        if unit.replace(".service", ".socket") not in host.boot_units and host.is_disabled(unit):
            message, effect = f"{unit} does not start at the next boot", "this director then cannot take over"
            severity = Severity.WARNING if host.is_enabled else Severity.NOTICE
            yield finding("service", message, effect, f"systemctl enable {quote(unit)}", severity)


def _cannot_bind_after_a_reboot(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    vips = {vip.address for vip in service.vips}
    bound = {socket.address.version for socket in service.sockets if socket.address in vips and not socket.free_bind}
    if bound and not (_is_started_by_master(case, service) or _follows_addresses(case, service)):
        effect = f"after a reboot, {service.name} cannot bind the VIP, and does not start"
        for version in sorted(bound):
            yield from lost_at_boot(case, f"net/ipv{version}/ip_nonlocal_bind", effect, is_sure=service.is_tracked)

"""Examines whether a service on the director, such as HAProxy, serves clients on the VIPs: now, or after a takeover.

The service's sockets are those that are bound to a VIP, and those of the programs that an instance tracks. A program
can also have ports for its statistics or its peers, which may be closed on purpose. So if clients reach one of its
ports, a finding about another one is a notice.

The daemon compares the ports of two directors by the same rules: `site.ports` finds the sockets of a service,
`site.program_settings` knows when a program binds, and `site.master_actions` whether a takeover starts it.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import replace
from functools import cache
from itertools import product
from shlex import quote
from typing import Final, NamedTuple

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.kernel.sockets.listeners import Listener, Process
from pyvrrp.model.addresses import VirtualAddress
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import ADMIN_PORTS, Address
from pyvrrp.sentences import listing
from pyvrrp.site.master_actions import MasterActions, Start, master_actions
from pyvrrp.site.ports import ServiceSockets, owners_of, program_of
from pyvrrp.site.program_settings import DNSMASQ, binding
from pyvrrp.site.programs import Binding
from pyvrrp.site.temporary_ports import EPHEMERAL
from pyvrrp.site.tracked_programs import Container, Target
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.evidence import Observation, trackers_succeed
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, set_sysctls
from pyvrrp.tools.diagnosis.firewalls.service_firewall import closed_ports, first_packet, is_for_clients
from pyvrrp.tools.diagnosis.host.client_routes import default_routes
from pyvrrp.tools.diagnosis.host.saved_settings import lost_at_boot

_BINDS: Final = r"(?im)^[^#;\n]*(?:bind|listen|interface|address|virtualhost)[^#\n]*?(?<![\w.]){}(?!\w|\.\d)"
"""A line with an address to listen on, in the configuration of any service."""
_UNKNOWN: Final = "a program"
"""The name of a program that only root can see."""


class LocalService(NamedTuple):
    name: str
    sockets: list[Listener]
    instances: list[VrrpInstance]
    """Those that track it, or whose VIPs it has bound."""
    is_tracked: bool

    @property
    def vips(self) -> list[VirtualAddress]:
        return _vips(self.instances)


class _Takeover(NamedTuple):
    """What happens to a service when this director becomes MASTER."""

    start: Start
    is_named: bool
    """A notify script or run_unit names it, so it need not start at boot."""
    binds_dynamically: bool

    def unless_started(self, problems: Iterable[ConfigProblem]) -> Iterator[ConfigProblem]:
        """Filters problems that a start or reload corrects. They are only notices if that may happen."""
        if self.start is Start.NO:
            yield from problems
        elif self.start is Start.MAYBE:
            for problem in problems:
                effect = f"{problem.effect}, unless a notify script or run_unit corrects that"
                yield replace(problem, effect=effect, severity=Severity.NOTICE)


def local_services(case: Case) -> Iterator[ConfigProblem]:
    """Examines the services that listen."""
    sockets, actions = _sockets(case), master_actions(case.config, case.programs.read)
    services = list(_find_services(case, sockets))
    all_sockets = [socket for service in services for socket in service.sockets]
    for service in services:
        takeover = _takeover(case, actions, service)
        cannot_bind = list(_cannot_bind(case, service, takeover))
        yield from cannot_bind
        if not cannot_bind:  # otherwise, that is why it lacks the VIP
            yield from _wrong_addresses(case, service, takeover, all_sockets)
        name = "the service" if service.name == _UNKNOWN else service.name
        yield from closed_ports(case, name, service.sockets, service.vips, all_sockets)
        yield from _unusable_sockets(case, service)
        if not takeover.is_named:
            yield from _after_a_failure_or_reboot(case, service)
        if not (takeover.is_named or takeover.binds_dynamically):
            yield from _cannot_bind_after_a_reboot(case, service)
    served = {instance.name for service in services for instance in service.instances}
    unserved = [instance for instance in case.instances if instance.name not in served]
    yield from _on_own_addresses(case, actions, sockets.all, unserved)
    yield from default_routes(case, [vip for service in services for vip in service.vips])


def stopped_services(case: Case) -> Iterator[ConfigProblem]:
    """Examines the tracked programs of instances that have no service that listens."""
    sockets, actions = _sockets(case), master_actions(case.config, case.programs.read)
    own, is_running = case.host.own_addresses, cache(lambda target: any(map(target.finds, case.host.programs)))
    for targets, instances in _by_targets(case, sockets).items():
        if sockets.tracked(targets):
            continue
        for instance, target in product(instances, (target for target in targets if target.name)):
            service = LocalService(target.name, [], [instance], is_tracked=True)
            takeover = _takeover(case, actions, service, is_running=is_running(target))
            if cannot_bind := list(_cannot_bind(case, service, takeover)):
                yield from cannot_bind
            elif not is_running(target) and own.isdisjoint(vip.address for vip in service.vips):
                works = trackers_succeed(sockets.trackers(target))
                yield from takeover.unless_started(_not_running(case, service, target, works))


def find_services(case: Case) -> Iterator[LocalService]:
    return _find_services(case, _sockets(case))


def _sockets(case: Case) -> ServiceSockets:
    return ServiceSockets(case.written or case.config, case.host.listeners, case.programs.read, case.host.own_addresses)


def _by_targets(case: Case, sockets: ServiceSockets) -> dict[tuple[Target, ...], list[VrrpInstance]]:
    """Groups the instances that track the same programs."""
    found: dict[tuple[Target, ...], list[VrrpInstance]] = {}
    for instance in case.instances:
        found.setdefault(sockets.targets(instance), []).append(instance)
    return found


def _vips(instances: Iterable[VrrpInstance]) -> list[VirtualAddress]:
    return [vip for instance in instances for vip in instance.addresses if not vip.address.is_link_local]


def _by_program(sockets: Iterable[Listener]) -> dict[str, list[Listener]]:
    found: dict[str, list[Listener]] = {}
    for socket in sockets:
        found.setdefault(program_of(socket) or _UNKNOWN, []).append(socket)
    return found


def _find_services(case: Case, sockets: ServiceSockets) -> Iterator[LocalService]:
    """Yields one service for each tracked program, and one for each other program that has bound a VIP."""
    groups = _by_targets(case, sockets)
    tracked: dict[str, LocalService] = {}
    for targets, instances in groups.items():
        for name, owned in _by_program(sockets.tracked(targets)).items():
            service = tracked.setdefault(name, LocalService(name, [], [], is_tracked=True))
            service.sockets.extend(owned)
            service.instances.extend(instances)
    yield from (service._replace(sockets=list(dict.fromkeys(service.sockets))) for service in tracked.values())
    known = {socket for service in tracked.values() for socket in service.sockets}
    untracked: dict[str, LocalService] = {}
    for instance in case.instances:
        bound = (socket for vip in _vips([instance]) for socket in sockets.bound(vip.address, ()))
        for name, owned in _by_program(socket for socket in bound if socket not in known).items():
            service = untracked.setdefault(name, LocalService(name, [], [], is_tracked=False))
            service.sockets.extend(owned)
            service.instances.append(instance)
    yield from untracked.values()


def _takeover(
    case: Case, actions: Mapping[str, MasterActions], service: LocalService, *, is_running: bool = True
) -> _Takeover:
    owners, name = _owners(service), service.name
    binds = binding(name, owners, case.host.settings.get(name, {}) if name == DNSMASQ else {})
    names = [] if name == _UNKNOWN else [name, *(owner.unit for owner in owners)]
    own = {actions[instance.name] for instance in service.instances}
    return _Takeover(
        start=max(action.start(*names, binding=binds, is_running=is_running) for action in own),
        is_named=any(action.names(*names) for action in own),
        binds_dynamically=binds is Binding.DYNAMIC,
    )


def _owners(service: LocalService) -> set[Process]:
    return {owner for socket in service.sockets for owner in owners_of(socket) if owner.name == service.name}


def _cannot_bind(case: Case, service: LocalService, takeover: _Takeover) -> Iterator[ConfigProblem]:
    """A service that binds a VIP does not start on a backup, unless the kernel allows that."""
    if not takeover.binds_dynamically:
        for version in (4, 6):
            yield from takeover.unless_started(_lacks_nonlocal_bind(case, service, version))


def _lacks_nonlocal_bind(case: Case, service: LocalService, version: int) -> Iterator[ConfigProblem]:
    host, name, setting = case.host, service.name, f"net/ipv{version}/ip_nonlocal_bind"
    vips = dict.fromkeys(vip.address for vip in service.vips if vip.address.version == version)
    if not vips or host.sysctls.get(setting) != 0:
        return
    command = set_sysctls((setting, 1))
    if bound := [socket.address for socket in service.sockets if socket.address in vips and not socket.free_bind]:
        message = f"{name} binds the VIP {bound[0]}, but ip_nonlocal_bind is off"
        effect = "it cannot start or reload while this director is a backup, as after a reboot"
        hint = "run this on both directors"
        yield finding("service-bind", message, effect, command, hint=hint, is_guess=not service.is_tracked)
        return
    present = {*host.own_addresses, *(socket.address for socket in host.listeners)}
    for vip in _unserved(service.sockets, [vip for vip in vips if vip not in present]):
        for path, text in host.settings.get(name, {}).items():
            if str(vip) in text.lower() and re.search(_BINDS.format(re.escape(str(vip))), text):
                message = f"{name} cannot bind {vip} ({path}), because a backup does not have this VIP"
                hint = f"run this on both directors, then restart {name}"
                yield finding("service-bind", message, "this director cannot serve clients", command, hint=hint)
                return


def _unbindable_vips(case: Case, vips: list[Address]) -> dict[str, Address]:
    """Each `ip_nonlocal_bind` that is off, with the first VIP that needs it. IPv4 comes first."""
    found: dict[str, Address] = {}
    for vip in sorted(vips, key=lambda vip: vip.version):
        setting = f"net/ipv{vip.version}/ip_nonlocal_bind"
        if case.host.sysctls.get(setting) == 0:
            found.setdefault(setting, vip)
    return found


def _not_running(case: Case, service: LocalService, target: Target, works: Observation) -> Iterator[ConfigProblem]:
    """A tracked program is missing on a backup, or before the first start. A master has the daemon's finding."""
    host, name, vips = case.host, service.name, [vip.address for vip in service.vips]
    if not vips or host.sees_only_own_container:  # see `tracked_containers`
        return
    # A script can also look for a process that only the primary of a database has.
    is_installed = bool(host.settings.get(name)) and not isinstance(target, Container)
    unit = quote(f"{name}.service")
    hint, command = None, f"systemctl status {unit}" if unit in host.unit_files else f"pgrep -a {quote(name)}"
    if unbindable := _unbindable_vips(case, vips):
        names = " or ".join(map(str, unbindable.values()))
        hint = f"start it. If it binds the VIP {names}, a backup needs this first, on both directors"
        command = set_sysctls(*((setting, 1) for setting in unbindable))
    if is_installed:
        message, effect = f"{name} does not run", "this director cannot serve clients"
        yield finding("service-down", message, effect, command, hint=hint, contradicted_by=works)
    elif hint or case.status is None:
        message, effect = f"no process of {name} was found", f"a tracker of {service.instances[0].name} may fail"
        yield finding("tracker", message, effect, command, hint=hint, is_guess=True, contradicted_by=works)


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
    """Returns the sockets that accept clients of at least one of the VIPs."""
    addresses, samples = set(vips), {vip.version: vip for vip in vips}.values()
    return [socket for socket in sockets if socket.address in addresses or any(map(socket.accepts, samples))]


def _unserved(sockets: Collection[Listener], vips: Iterable[Address]) -> list[Address]:
    """Returns the VIPs whose clients none of the sockets accepts."""
    bound = {socket.address for socket in sockets}
    wildcards = {(s.address, s.ipv6_only): s for s in sockets if s.address.is_unspecified}.values()
    return [vip for vip in vips if vip not in bound and not any(socket.accepts(vip) for socket in wildcards)]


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


def _wrong_addresses(
    case: Case, service: LocalService, takeover: _Takeover, all_sockets: list[Listener]
) -> Iterator[ConfigProblem]:
    """A tracked service listens on other addresses than the VIPs. `all_sockets` are those of all services."""
    if not service.is_tracked or takeover.binds_dynamically:
        return
    for vips in _not_balanced(case, service.vips):
        if serving := _accepting(service.sockets, vips):
            problems = _partly_served(case, service, serving, vips)
        elif _accepting(all_sockets, vips):  # it works behind another service
            continue
        else:
            problems = _not_served(case, service, vips)
        is_backup = case.host.own_addresses.isdisjoint(vips)
        yield from takeover.unless_started(problems) if is_backup else problems


def _partly_served(
    case: Case, service: LocalService, serving: list[Listener], vips: list[Address]
) -> Iterator[ConfigProblem]:
    """The service accepts clients of a VIP, but not on all its ports, or not for all VIPs."""
    lacking = [socket for socket in _lacking(case, service.sockets, vips) if _is_public(socket)]
    if usual := [socket for socket in lacking if is_for_clients(socket)]:
        yield _not_on_vip(service.name, usual, vips[0], is_guess=True)
    elif lacking and not any(map(is_for_clients, serving)):
        yield _not_on_vip(service.name, lacking, vips[0], is_guess=True)
    elif unused := _unserved(case.host.listeners, vips):
        message = f"{service.name} listens on {listing(serving, short=True)}, but not on the VIP {unused[0]}"
        hint = f"if clients use this VIP, add it to the configuration of {service.name}"
        yield finding("service-address", message, "its clients are refused", "ss -lntup", hint=hint, is_guess=True)


def _not_served(case: Case, service: LocalService, vips: list[Address]) -> Iterator[ConfigProblem]:
    """The service accepts no clients of the VIPs."""
    lacking = _lacking(case, service.sockets, vips)
    if not lacking:
        return
    # Another program may serve the clients, or they may use the VIP only as their gateway.
    may_be_a_helper = (
        any(socket.port not in ADMIN_PORTS for socket in _accepting(_sockets(case).all, vips))
        or _kernel_forwards(case, vips[0].version)
        or ADMIN_PORTS.issuperset(socket.port for socket in lacking)
    )
    usual = [socket for socket in lacking if _is_public(socket) and is_for_clients(socket)]
    yield _not_on_vip(service.name, usual or lacking, vips[0], is_guess=may_be_a_helper)


def _on_own_addresses(
    case: Case, actions: Mapping[str, MasterActions], sockets: list[Listener], instances: list[VrrpInstance]
) -> Iterator[ConfigProblem]:
    """Finds programs that listen on this machine's own address, but not on the VIPs of instances without a service."""
    host = case.host
    held = host.addresses_by_device
    devices = {instance.interface for instance in instances} | {vip.dev for vip in _vips(instances)}
    own = {address for device in devices for address in held.get(device, ())}
    own -= case.config.vips
    near = [s for s in sockets if _is_public(s) and (s.address in own or s.address.is_unspecified)]
    for vips in _not_balanced(case, _vips(instances)):
        lacking = _lacking(case, near, vips)
        if any(map(is_for_clients, (*lacking, *_accepting(host.listeners, vips)))):
            lacking = [socket for socket in lacking if is_for_clients(socket)]
        is_backup = host.own_addresses.isdisjoint(vips)
        lacking = [socket for socket in lacking if socket.port not in ADMIN_PORTS and socket.port < EPHEMERAL]
        for name, owned in _by_program(lacking).items():
            takeover = _takeover(case, actions, LocalService(name, owned, instances, is_tracked=False))
            may_route = _kernel_forwards(case, vips[0].version) and name != "docker-proxy"  # Docker switches that on
            binds_later = is_backup and (takeover.binds_dynamically or takeover.start is Start.YES)
            if not (may_route or binds_later):
                yield _not_on_vip(name, owned, vips[0], is_guess=True)


def _not_on_vip(name: str, sockets: list[Listener], vip: Address, *, is_guess: bool = False) -> ConfigProblem:
    message, port = f"{name} listens on {listing(sockets, short=True)} only, not on the VIP {vip}", sockets[0].port
    places = f"the VIP with ip_nonlocal_bind, or on {'0.0.0.0' if vip.version == 4 else '[::]'}:{port}"
    if any(socket.protocol == "udp" for socket in sockets):  # with all addresses, answers may have another source
        places = "the VIP, with ip_nonlocal_bind"
    # PostgreSQL, MySQL and dnsmasq do not open other sockets at a reload.
    hint = f"let {name} listen on {places}, and restart it"
    if is_guess:
        hint = f"if clients need it, {hint}"
    command = f"ss -lntup 'sport = :{port}'"
    return finding("service-address", message, "clients of the VIP are refused", command, hint=hint, is_guess=is_guess)


def _kernel_forwards(case: Case, version: int) -> bool:
    return bool(case.host.sysctls.get(f"net/ipv{version}/conf/all/forwarding"))


def _is_redirected(case: Case, socket: Listener, vip: Address) -> bool:
    return case.host.firewall is not None and case.host.firewall.redirects(first_packet(socket, vip))


def _after_a_failure_or_reboot(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    host, name = case.host, service.name
    if name == _UNKNOWN:
        return
    if not service.is_tracked:
        idle = [i for i in service.instances if not (i.track_script or i.track_process or i.track_unit or i.track_file)]
        for instance in idle:
            message, effect = f"{instance.name} does not track {name}", "if it dies, the VIP stays on this director"
            command, hint = edit(case.file, case.line(instance).number), "`pyvrrp explain track_process` shows how"
            yield finding("service-untracked", message, effect, command, Severity.NOTICE, hint)
        return
    for unit in sorted({owner.unit for owner in _owners(service)} & host.unit_files):
        if unit.replace(".service", ".socket") not in host.boot_units and host.is_disabled(unit):
            message, effect = f"{unit} does not start at the next boot", "this director then cannot take over"
            yield finding("service", message, effect, f"systemctl enable {quote(unit)}", is_guess=not host.is_enabled)


def _cannot_bind_after_a_reboot(case: Case, service: LocalService) -> Iterator[ConfigProblem]:
    vips = {vip.address for vip in service.vips}
    bound = {socket.address.version for socket in service.sockets if socket.address in vips and not socket.free_bind}
    effect = f"after a reboot, {service.name} cannot bind the VIP, and does not start"
    for version in sorted(bound):
        yield from lost_at_boot(case, f"net/ipv{version}/ip_nonlocal_bind", effect)

"""Checks what load balancing needs on a director."""

from __future__ import annotations

from collections.abc import Iterator
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem, Severity
from pyvrrp.model.config import Config
from pyvrrp.model.real_server import Forwarding
from pyvrrp.net import Address
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.facts import CONNTRACKD, KUBE_DEVICE, KUBE_PROXY, SYNC_REFRESH, SYNC_THRESHOLD, Host, Module
from pyvrrp.tools.diagnosis.findings.finding import edit, finding, missing_module, set_sysctls, write_file
from pyvrrp.tools.diagnosis.firewalls.firewall import Value
from pyvrrp.tools.diagnosis.host.internet import find
from pyvrrp.tools.distribution import module_hint

CONNTRACK: Final = "nf_conntrack_netlink"
MODULES_FILE: Final = "/etc/modules-load.d/pyvrrp.conf"


def forwarding(case: Case) -> Iterator[ConfigProblem]:
    """With NAT, the director forwards the answers of the real servers."""
    settings = case.host.sysctls
    for version in (4, 6):
        scopes = {
            _scope(case, real.endpoint.address)
            for real in case.real_servers
            if real.forwarding is Forwarding.NAT
            and real.endpoint.address.version == version
            and not is_forwarding_forced(case, real.endpoint.address)
        }
        off = sorted(scope for scope in scopes if settings.get(f"net/ipv{version}/conf/{scope}/forwarding") == 0)
        if not off:
            continue
        message, command = enable_forwarding(case, version, off)
        yield finding("forwarding", message, "clients get no answers from real servers behind NAT", command)


def enable_forwarding(case: Case, version: int, devices: list[str]) -> tuple[str, str]:
    """Say that the kernel forwards nothing from these devices. Also return the command that corrects it."""
    everywhere = f"net/ipv{version}/conf/all/forwarding"
    if version == 4 and case.host.sysctls.get(everywhere):  # writing the same value again would change no device
        changes = [(f"net/ipv4/conf/{device}/forwarding", 1) for device in devices]
        return f"this machine does not forward IPv4 from {', '.join(devices)}", set_sysctls(*changes)
    changes = [*(_advertised_routes(case) if version == 6 else ()), (everywhere, 1)]
    return f"this machine does not forward IPv{version}", set_sysctls(*changes)


def is_forwarding_forced(case: Case, server: Address) -> bool:
    """Whether the device of an IPv6 server forwards its answers, whatever the setting for all devices is."""
    route = case.host.routes.get(server) if server.version == 6 else None
    return route is not None and bool(case.host.sysctls.get(f"net/ipv6/conf/{route.device}/force_forwarding"))


def _scope(case: Case, address: Address) -> str:
    """The device whose setting applies to packets from the address, or ``all``. IPv6 has only the latter."""
    route = case.host.routes.get(address)
    device = None if route is None else case.host.devices.get(route.device)
    return "all" if address.version == 6 or device is None or device.loopback else device.name


def _advertised_routes(case: Case) -> Iterator[tuple[str, int]]:
    """A host that forwards ignores router advertisements, unless accept_ra is 2."""
    for name in sorted(case.host.advertised_defaults):
        setting = f"net/ipv6/conf/{name}/accept_ra"
        if case.host.sysctls.get(setting) != 2:
            yield setting, 2


def announcements(case: Case) -> Iterator[ConfigProblem]:
    """Addresses of `announce` need a program that announces them."""
    if not case.host.routing_daemon and any(virtual.announce for virtual in case.loaded.config.virtual_servers):
        message = "neither BIRD nor FRR runs"
        effect = "routers learn the addresses of `announce` only if another program announces them"
        yield finding("routing-daemon", message, effect, "systemctl status bird frr", is_guess=True)


def modules(config: Config) -> list[str]:
    """IPVS and its schedulers."""
    schedulers = {f"ip_vs_{virtual.scheduler}" for virtual in config.virtual_servers}
    return ["ip_vs", *sorted(schedulers)] if schedulers else []


def ipvs(case: Case) -> Iterator[ConfigProblem]:
    names = modules(case.loaded.config)
    states = {name: case.host.modules.get(name, Module.UNKNOWN) for name in names}
    effect = "there is no load balancing"
    if Module.REFUSED in states.values() and not case.host.ipvs:
        command = write_file(MODULES_FILE, *names)
        message = "the kernel loads no more modules until the next boot (modules_disabled)"
        yield finding("ipvs", message, effect, command, hint="load them at boot, and reboot")
        return
    absent = [name for name, state in states.items() if state is Module.ABSENT]
    if not case.host.ipvs and states.get("ip_vs") in (Module.ABSENT, Module.UNKNOWN):
        command = f"modprobe -a {' '.join(map(quote, names))}"
        yield finding("ipvs", "the kernel has no IPVS", effect, command, hint="in a container, run this on its host")
    elif absent:
        message = f"the kernel has no module {', '.join(absent)}"
        effect = "virtual servers with this lb_algo do not work"
        yield finding("ipvs", message, effect, f"modprobe -a {' '.join(map(quote, absent))}", hint=module_hint())


def kube_proxy(case: Case) -> Iterator[ConfigProblem]:
    """It shares the table of IPVS with the daemon."""
    if case.config.virtual_servers and any(process.name == KUBE_PROXY for process in case.host.processes):
        is_sure = KUBE_DEVICE in case.host.devices
        message = f"kube-proxy runs{'' if is_sure else ', perhaps in IPVS mode'}"
        effect = "it removes the virtual servers every few seconds"
        command = "kubectl -n kube-system edit configmap kube-proxy"
        hint = "write the virtual addresses into excludeCIDRs, below ipvs, and restart kube-proxy"
        yield finding("kube-proxy", message, effect, command, hint=hint, is_guess=not is_sure)


def connection_sync(case: Case) -> Iterator[ConfigProblem]:
    """The other director should know the connections of clients."""
    config = case.config
    is_copied = config.global_defs.ipvs is not None and config.global_defs.ipvs.lvs_sync_daemon is not None
    if keeps_connections(config):
        yield from _copies(case)
    elif config.virtual_servers and case.instances and not is_copied:
        place = case.place(case.instances[0], "virtual_router_id")
        command = rf"sed -i '{place.line}a\    keep_connections' {quote(place.file)}" if place.line else edit(case.file)
        message, effect = "the other director does not know the connections of clients", "they break at a failover"
        hint = "run this on both directors, and reload them. If one runs keepalived, use lvs_sync_daemon instead"
        yield finding("sync-daemon", message, effect, command, Severity.NOTICE, hint)
    if is_copied:
        yield from _sync_refresh(case.host)


def keeps_connections(config: Config) -> bool:
    return any(instance.options is not None and instance.options.keep_connections for instance in config.vrrp_instances)


def _copies(case: Case) -> Iterator[ConfigProblem]:
    """What keep_connections needs, and what interferes with it."""
    host, effect = case.host, "connections break at a failover"
    yield from missing_module("keep-connections", CONNTRACK, host, effect)
    if any(process.name == CONNTRACKD for process in host.processes) or f"{CONNTRACKD}.service" in host.enabled_units:
        message = "conntrackd may copy the same connections as keep_connections"
        command = f"systemctl disable --now {CONNTRACKD}"
        effect = "one overwrites what the other has copied, unless conntrackd only writes statistics"
        yield finding("keep-connections", message, effect, command, is_guess=True)
    devices = {instance.interface for instance in case.instances}
    inside = tuple(subnet for name in devices for subnet in case.subnets.get(name, ()) if subnet.version == 4)
    if host.firewall is None or not inside or find(case.config) is not None:  # the provider's address moves, too
        return
    packet: dict[str, Value] = {"family": "ipv4", "saddr": inside}
    if not host.firewall.may_mark(packet):
        packet["mark"] = 0  # Podman masquerades by a mark, which only packets from this machine and its containers get
    if any(host.firewall.translates({**packet, "oifname": name}, ("masquerade",)) for name in devices):
        message = "the firewall masquerades connections: they use this machine's own address"
        hint = "write `snat to` and a virtual address instead of `masquerade`"
        command = "nft -a list ruleset | grep -i masquerade"
        yield finding("keep-connections", message, "they break at a failover", command, Severity.NOTICE, hint)


def _sync_refresh(host: Host) -> Iterator[ConfigProblem]:
    """The kernel must repeat what it sent, so that a director that was down learns of old connections, too."""
    every, packets = (host.sysctls.get(setting) for setting in (SYNC_REFRESH, SYNC_THRESHOLD))
    if every is None or packets is None or (every and not packets):  # None: there is no IPVS
        return
    message = "the kernel does not repeat the connections that lvs_sync_daemon has sent"
    effect = "those made while the other director was down break at the next failover"
    yield finding("sync-refresh", message, effect, set_sysctls((SYNC_REFRESH, 5), (SYNC_THRESHOLD, "3 0")))

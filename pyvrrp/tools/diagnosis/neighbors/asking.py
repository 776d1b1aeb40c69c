"""Tests the VIPs as a client does, and says what came back. Other examinations explain the causes."""

from __future__ import annotations

from collections.abc import Iterable, Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_address
from typing import Any, Final, NamedTuple

from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.kernel.sockets.listeners import Listener
from pyvrrp.model.real_server import Forwarding
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.net import Address
from pyvrrp.observe.others import master_timeout
from pyvrrp.reachability.answers import ARP_LIMIT, Port, PortAnswer, Result, Vip, VipAnswer, VipPort
from pyvrrp.reachability.deliveries import MANUAL
from pyvrrp.reachability.vips import ask
from pyvrrp.sentences import listing
from pyvrrp.site.ports import find_ports, program_of
from pyvrrp.site.vips import VipMaker, place_of
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import edit, finding
from pyvrrp.tools.diagnosis.firewalls.firewall import PROTOCOLS, Value
from pyvrrp.tools.diagnosis.neighbors.other_clusters import is_stranger
from pyvrrp.tools.diagnosis.pools.frontends import Frontend, all_frontends

REFUSED: Final = "port-refused"
SILENT: Final = "port-silent"
NO_MASTER: Final = "no-master"
"""The checks for ports that do not answer."""
_UNKNOWN: Final = "the master"
"""A director whose advertisements do not arrive here."""
_FAILURES: Final = (Result.REFUSED, Result.OTHER_ADDRESS, Result.SILENT)
_MAX_LINES: Final = 4
"""The maximum number of lines about VIPs. The JSON has all."""
_MAX_PORTS: Final = 8
"""Such a line names at most this many ports with the same result."""
_SENTENCES: Final = {
    Result.ANSWERED: ("{ports} answers", "{ports} answer"),
    Result.REFUSED: ("{ports} is refused", "{ports} are refused"),
    Result.OTHER_ADDRESS: ("{ports} answers from {sender}", "{ports} answer from {sender}"),
    Result.SILENT: ("{ports} does not answer", "{ports} do not answer"),
    Result.NOT_ASKED: ("{ports} cannot be tested", "{ports} cannot be tested"),
}
"""The sentence for one port with this result, and that for several."""


@frozen
class Seen:
    """What the VIPs have answered, or why they were not tested."""

    answers: tuple[VipAnswer, ...] = ()
    why_not: str = ""
    """Why nothing was tested."""
    not_tested: tuple[str, ...] = ()
    """Sentences about what was left out, and about what the pools need, but this machine cannot show."""
    gateway_note: str = ""
    """A sentence about the VIPs that the default gateway sends to the master."""


def ask_vips(case: Case, named: Sequence[Port] = ()) -> Seen:
    """Tests the ports of the VIPs that a master has; or the `named` ports, also if no master is known."""
    if case.before_start and not named:
        # A master that does not serve needs its backup all the more.
        return Seen(why_not="--before-start skips that")
    maker = VipMaker(case.config)
    config, host = case.written or case.config, case.host
    ports = {} if named else find_ports(config, host.listeners, case.programs.read, host.own_addresses)
    mastered, vips = case.mastered, list[Vip]()
    of_master: dict[str, list[VipPort]] = {}
    closed_here = () if case.status is None else case.status.closed_ports
    for closed in closed_here:
        place = ip_address(closed.address), Port(closed.port, closed.protocol)
        of_master.setdefault(closed.instance, []).append(place)
    marked: dict[Address, list[Frontend]] = {}
    for frontend in all_frontends(case):
        if frontend.key.fwmark:
            marked.setdefault(frontend.address, []).append(frontend)
    for instance in case.instances:
        is_here = instance.name in mastered
        if named:
            wanted = [(vip.address, port) for port in named for vip in instance.addresses]
        else:
            wanted = [*map(place_of, ports.get(instance.name, ())), *of_master.get(instance.name, ())]
        found = [
            _with_marked_ports(vip, marked.get(vip.address.ip, ()), adds_ports=not named)
            for vip in maker.vips(instance, wanted, is_here=is_here)
        ]
        taken = mastered.get(instance.name) or _addresses_of_master(case, instance)
        vips += (vip for vip in found if (vip.address.ip in taken or (named and not taken)) and _has_link(case, vip))
    if not vips:
        return Seen(why_not="no director is known to have a VIP" if case.instances else "there is no vrrp_instance")
    try:
        answers = tuple(ask(vips, virtual=maker.virtual))
    except KernelError as error:
        return Seen(why_not=str(error))
    if limited := [answer.vip.address.ip for answer in answers if answer.is_limited]:
        return Seen(answers, not_tested=(f"The test of {listing(limited, short=True)} is not complete: {ARP_LIMIT}.",))
    return Seen(answers)


def _with_marked_ports(vip: Vip, frontends: Iterable[Frontend], *, adds_ports: bool) -> Vip:
    """Returns the VIP with the virtual servers that only the rules for firewall marks show."""
    ports = {port: port for port in vip.ports}
    for frontend in frontends:
        protocol, servers = frontend.protocol.name.lower(), frontend.pool.real_servers
        nat = frozenset(real.endpoint.address for real in servers if real.forwarding is Forwarding.NAT)
        balanced = [port for port in ports if port.protocol == protocol and port.number in frontend.ports]
        if adds_ports and frontend.can_be_tested:
            balanced.append(Port(frontend.ports[0], protocol))
        ports |= {port: replace(port, is_virtual_server=True, nat_servers=nat) for port in balanced}
    return replace(vip, ports=tuple(sorted(ports.values())))


def _has_link(case: Case, vip: Vip) -> bool:
    """Other examinations report a device without link."""
    devices = (case.host.devices.get(name) for name in (vip.device, vip.interface))
    return vip.is_here or all(device is None or device.carrier or device.kind == "macvlan" for device in devices)


def other_master(case: Case, instance: VrrpInstance) -> str | None:
    """The address of another director that is master now."""
    for source, sender in case.host.heard.senders.get(instance.name, {}).items():
        if not is_stranger(instance, source, sender):
            return str(source)
    if case.status is None:
        return None
    for backup in case.status.instances:
        if backup.name == instance.name and backup.state == "BACKUP" and backup.last_advert is not None:
            is_recent = case.status.taken - backup.last_advert <= master_timeout(backup.master_advert_int)
            return backup.master_address if is_recent else None
    return None


def _addresses_of_master(case: Case, instance: VrrpInstance) -> set[Address]:
    """The VIPs that another director has. One that it does not advertise is a difference of the configurations."""
    if other_master(case, instance) is None:
        return set()
    senders = case.host.heard.senders.get(instance.name, {}).values()
    advertised = {address for sender in senders for address in sender.addresses}
    lacking = {vip.address for vip in instance.virtual_ipaddress} - advertised if advertised else set()
    return {vip.address for vip in instance.addresses} - lacking


# ---- What is wrong.


class _Unreachable(NamedTuple):
    """What VIPs have in common that share a finding because nobody answers ARP for them."""

    device: str
    master: str
    must_answer_arp: bool


class _Failed(NamedTuple):
    """What ports have in common that share a finding."""

    result: Result
    sender: Address | None
    master: str


def failures(case: Case, seen: Seen) -> Iterator[ConfigProblem]:
    """Yields one finding for all VIPs, or all ports, that fail in the same way."""
    instances = {vip.address: instance for instance in case.instances for vip in instance.addresses}
    masters = {instance.name: other_master(case, instance) or _UNKNOWN for instance in case.instances}
    vips: dict[_Unreachable, list[VipAnswer]] = {}
    ports: dict[_Failed, list[tuple[VipAnswer, PortAnswer]]] = {}
    for answer in filter(_has_failed, seen.answers):
        instance = instances[answer.vip.address.ip]
        master = "" if answer.vip.is_here else masters[instance.name]
        if answer.is_unreachable:
            must_answer = _must_answer_arp(case, instance, answer)
            vips.setdefault(_Unreachable(answer.device, master, must_answer), []).append(answer)
            continue
        for port in (port for port in answer.ports if port.result in _FAILURES):
            ports.setdefault(_Failed(port.result, port.sender, master), []).append((answer, port))
    for unreachable, answers in vips.items():
        what = listing((answer.vip.address.ip for answer in answers), short=True)
        if unreachable.master == _UNKNOWN and unreachable.must_answer_arp:
            message, hint = f"no director has {what}", "run this on the other director too"
            yield finding(NO_MASTER, message, "clients are not served", "pyvrrp show", hint=hint)
        else:
            yield _unreachable(answers[0], what, unreachable.master, is_sure=unreachable.must_answer_arp)
    for failed, pairs in ports.items():
        what = listing((f"{port.port} of {answer.vip.address.ip}" for answer, port in pairs), short=True)
        answer, port = pairs[0]
        instance = instances[answer.vip.address.ip]
        if failed.result is Result.OTHER_ADDRESS:
            yield _wrong_source(case, answer, port, what, failed.master)
        elif failed.result is Result.SILENT and not instance.accept and not port.port.is_virtual_server:
            hint = "if clients need it, remove no_accept, or vrrp_strict from global_defs, on both directors"
            effect, command = f"{instance.name} drops packets to its VIPs", edit(case.file)
            yield finding(SILENT, f"there is no answer from {what}", effect, command, Severity.NOTICE, hint)
        elif failed.master:
            yield _fails_there(answer, port, what, failed.master)
        else:
            yield _fails_here(case, answer, port, what)


def _must_answer_arp(case: Case, instance: VrrpInstance, answer: VipAnswer) -> bool:
    """Whether the master is a neighbor on this device. Otherwise a cloud or a provider may route the VIP to it."""
    device, address = case.host.devices.get(answer.device), answer.vip.address.ip
    if instance.cloud is not None or device is None:
        return False
    if not instance.unicast_peer and answer.device == instance.interface:
        return True
    return any(near in own.network for own in device.addresses for near in (address, *instance.unicast_peer))


def _unreachable(answer: VipAnswer, what: str, master: str, *, is_sure: bool) -> ConfigProblem:
    message = f"nobody answers {_neighbor_protocol(answer)} for {what} on {answer.device}"
    effect = "clients in this network cannot reach it"
    hint = "if the master has the address, check its arp_ignore, and the firewall rules and tc or eBPF filters of both"
    hint += " directors. Then check that the switch or hypervisor allows the VIP for both"
    hint += " (OpenStack: allowed address pairs; Proxmox: ipfilter; with use_vmac, the virtual MAC address too)"
    if not is_sure:
        hint = "this is right if a router or a cloud delivers the VIP to the master. Test it from a client"
    return finding("vip-unreachable", message, effect, "pyvrrp doctor", hint=hint, is_guess=not is_sure, machine=master)


def _neighbor_protocol(answer: VipAnswer) -> str:
    return "ARP" if answer.vip.address.version == 4 else "neighbor discovery"


def _listener(case: Case, answer: VipAnswer, port: Port) -> Listener | None:
    """The socket of this machine for the port. A backup probably runs the same program as the master."""
    same = (
        listener
        for listener in case.host.listeners
        if (listener.port, listener.protocol) == (port.number, port.protocol)
    )
    return next((listener for listener in same if listener.accepts(answer.vip.address.ip)), None)


def _program(case: Case, answer: VipAnswer, port: Port) -> str:
    listener = _listener(case, answer, port)
    return (listener and program_of(listener)) or "the service"


def _sockets(port: Port) -> str:
    return f"ss -lntup 'sport = :{port.number}'"


def _wrong_source(case: Case, answer: VipAnswer, failed: PortAnswer, what: str, master: str) -> ConfigProblem:
    name = _program(case, answer, failed.port)
    hint = f"{name} listens on all addresses, so the kernel chooses the source. On both directors, let it listen on"
    hint += " the VIP, with ip_nonlocal_bind"
    if name == "unbound":
        hint += ", or write `interface-automatic: yes`"
    command = _sockets(failed.port)
    if failed.port.is_virtual_server:
        hint, command = "the real server must answer from the VIP, or through the master with NAT", "pyvrrp doctor"
    if failed.port.protocol == "udp" and failed.sender in failed.port.ops_servers:
        hint = "with `ops` and NAT, IPVS does not translate the answers: delete `ops`, or use DR or TUN"
    # A route or source NAT can give the right source to the answers that leave this machine.
    is_guess = failed.port.is_sip and answer.vip.is_here
    if is_guess:
        hint = f"pyvrrp doctor on the backup shows what clients get. If it is the same, {hint}"
    message = f"the answer of {what} comes from {failed.sender}"
    return finding("answer-source", message, "clients drop it", command, hint=hint, machine=master, is_guess=is_guess)


def _fails_there(answer: VipAnswer, failed: PortAnswer, what: str, master: str) -> ConfigProblem:
    """Returns the finding for a port of another director. Only that one can find the cause."""
    command, client = f"pyvrrp doctor --port {failed.port}", f"this machine ({answer.source})"
    if failed.result is Result.REFUSED:
        message = f"the master refuses {client} on {what}"
        hint = (
            "nothing listens there, or its firewall rejects the port. If clients do not use it, name others with --port"
        )
        return finding(REFUSED, message, "clients are refused", command, hint=hint, machine=master)
    message, effect = f"{client} gets no answer from {what}", "clients may get none either"
    hint = "this is right if the firewall of the master opens the port to some clients only."
    hint += f" Otherwise a switch or a hypervisor may drop the packets: {MANUAL}"
    return finding(SILENT, message, effect, command, Severity.NOTICE, hint, machine=master)


def _fails_here(case: Case, answer: VipAnswer, failed: PortAnswer, what: str) -> ConfigProblem:
    name, device = _program(case, answer, failed.port), answer.vip.device
    has_socket = _listener(case, answer, failed.port) is not None
    check, verb = (REFUSED, "refuses requests") if failed.result is Result.REFUSED else (SILENT, "does not answer")
    message, command = f"{name} {verb} on {what}", _sockets(failed.port)
    if has_socket and _firewall_drops_own_request(case, answer, failed.port):
        hint = "the firewall does not let this machine connect to itself: run pyvrrp doctor on the backup"
        return finding(check, message, "clients may get no answer either", command, Severity.NOTICE, hint)
    hint = "no program listens there: start the service, or add the VIP to its addresses"
    if has_socket:
        hint = f"it listens, but hangs, or ignores requests that arrive on {device}"
    if name in ("dnsmasq", "pihole-FTL"):
        hint += f". If its configuration has `interface=`, add `interface={device}` on both directors, and restart it"
    return finding(check, message, "clients are not served", command, hint=hint)


def _firewall_drops_own_request(case: Case, answer: VipAnswer, port: Port) -> bool:
    """A firewall may keep this machine's own address out, and admit clients. True if its rules are unknown."""
    rules, address = case.host.firewall, answer.vip.address.ip
    packet: dict[str, Value] = {"family": f"ipv{address.version}", "protocol": PROTOCOLS[port.protocol], "state": "new"}
    packet |= {"saddr": answer.source or address, "daddr": address, "dport": port.number}
    ways = (("output", "oifname"), ("input", "iifname"))
    return rules is None or any(rules.dropped_by(way, {**packet, key: "lo"}, everybody=True) for way, key in ways)


# ---- What was seen.


def describe(seen: Seen) -> Iterator[str]:
    """Sentences about each VIP, the worst first. VIPs with the same results share one."""
    if not seen.answers:
        yield f"No VIP was tested: {seen.why_not}."
        return
    groups: dict[str, list[Address]] = {}
    for answer in sorted(seen.answers, key=lambda answer: (not _has_failed(answer), not answer.ports)):
        if results := "; ".join(_results(answer)):
            place = "the master itself" if answer.vip.is_here else f"{answer.source or 'here'} on {answer.device}"
            groups.setdefault(f"tested from {place}: {results}", []).append(answer.vip.address.ip)
    lines = [f"{listing(addresses, short=True)}, {text}." for text, addresses in groups.items()]
    yield from lines[:_MAX_LINES]
    if lines[_MAX_LINES:]:
        yield "--json has the results of the other VIPs."
    without = (answer.vip.address.ip for answer in seen.answers if not answer.ports)
    if shown := [address for address in without if not address.is_link_local]:
        yield f"No port of {listing(shown, short=True)} was tested: no service is known. To name one, use --port."
    if seen.gateway_note:
        yield seen.gateway_note
    if any(answer.vip.is_here and answer.ports for answer in seen.answers):
        yield "To test the firewall and the network too, run pyvrrp doctor on the backup."


def _has_failed(answer: VipAnswer) -> bool:
    return answer.is_unreachable or any(port.result in _FAILURES for port in answer.ports)


def has_failures(seen: Seen) -> bool:
    return any(map(_has_failed, seen.answers))


def _results(answer: VipAnswer) -> Iterator[str]:
    if answer.is_unreachable:
        yield f"nobody answers {_neighbor_protocol(answer)}"
        return
    if answer.macs and not any(port.result is Result.ANSWERED for port in answer.ports):
        yield f"{_neighbor_protocol(answer)} is answered"
    groups: dict[str, list[PortAnswer]] = {}
    for port in answer.ports:
        groups.setdefault(port.text, []).append(port)
    for first, *others in groups.values():
        ports = [port.port for port in (first, *others)]
        names = listing(ports[:_MAX_PORTS], len(ports[_MAX_PORTS:])) if first.port.number else "its ports"
        for_one, for_several = _SENTENCES[first.result]
        text = (for_several if others else for_one).format(ports=names, sender=first.sender)
        yield f"{text} ({first.detail})" if first.detail else text


def as_rows(answers: Iterable[VipAnswer]) -> list[dict[str, Any]]:
    """Returns the value of the key `asked` in the JSON."""
    return [
        {
            "address": str(answer.vip.address.ip),
            "is_master": answer.vip.is_here,
            "source": answer.source and str(answer.source),
            "interface": answer.device,
            "mac_addresses": answer.macs,
            "ports": [
                {
                    "port": port.port.number,
                    "protocol": port.port.protocol,
                    "result": port.result.value,
                    "detail": port.detail or None,
                    "sender": port.sender and str(port.sender),
                }
                for port in answer.ports
            ],
        }
        for answer in answers
    ]

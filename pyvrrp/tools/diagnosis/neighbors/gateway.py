"""Asks the default gateway where it sends the VIPs, and examines the causes of wrong entries in its neighbor cache."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from dataclasses import replace
from ipaddress import ip_address
from typing import Final

from pyvrrp.errors import ConfigProblem, KernelError, Severity, reason_of
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.reachability.answers import Vip, VipAnswer
from pyvrrp.reachability.deliveries import MANUAL, Delivery, GatewayAnswer, describe, name_gateways, name_vips
from pyvrrp.reachability.gateway_pings import Question, ask_gateways
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls
from pyvrrp.tools.diagnosis.pools.real_server import BEST_SOURCE

GATEWAY: Final = "gateway"
"""The name of the check."""
_CAUSES: Final = (
    "the gateway may ignore gratuitous ARP or unsolicited neighbor advertisements,"
    f" or a switch or a hypervisor may block the VIP or its MAC address: {MANUAL}"
)


def ask(case: Case, vips: Sequence[VipAnswer]) -> tuple[GatewayAnswer, ...]:
    """Ask for those VIPs that a master has, and that clients in other networks can use."""
    if case.before_start:
        return ()
    in_cloud = case.config.cloud_vips
    questions = [
        Question(answer.vip, master_mac=answer.macs[0] if answer.macs else "")
        for answer in vips
        if not (answer.is_unreachable or answer.vip.address.is_link_local or answer.vip.address.ip in in_cloud)
    ]
    if not questions:
        return ()
    try:
        answers = ask_gateways(questions, virtual=case.config.vips)
    except (KernelError, OSError) as error:
        return tuple(GatewayAnswer(vip=str(each.vip.address.ip), doubt=reason_of(error)) for each in questions)
    return tuple(_allow_second_router(case, each.vip, answer) for each, answer in zip(questions, answers, strict=True))


def _allow_second_router(case: Case, vip: Vip, answer: GatewayAnswer) -> GatewayAnswer:
    """A detour is certain only in the subnet of the gateway. Another subnet can have a router of its own."""
    if answer.delivery is not Delivery.DETOUR:
        return answer
    gateway = ip_address(answer.gateway)
    subnets = [subnet for own in case.subnets.values() for subnet in own if vip.address.ip in subnet]
    if gateway in vip.address.network or any(gateway.is_link_local or gateway in subnet for subnet in subnets):
        return answer
    doubt = f"the gateway {gateway} sends their packets through {answer.other_mac}"
    doubt += ", which is right for a second router, but wrong for the backup"
    return replace(answer, delivery=Delivery.UNKNOWN, doubt=doubt)


def _is_right(answer: GatewayAnswer) -> bool:
    return answer.delivery is (Delivery.HERE if answer.is_master else Delivery.ELSEWHERE)


def _is_wrong(answer: GatewayAnswer) -> bool:
    return answer.delivery is (Delivery.ELSEWHERE if answer.is_master else Delivery.HERE)


def wrong_deliveries(answers: Sequence[GatewayAnswer]) -> Iterator[ConfigProblem]:
    """A packet that goes to the wrong machine is a problem. Silence is a notice, because a firewall can cause it."""
    effect = "clients behind it do not reach the master"
    if elsewhere := [answer for answer in answers if answer.is_master and _is_wrong(answer)]:
        message = f"{name_gateways(elsewhere)} sends the packets for {name_vips(elsewhere)} to another machine"
        message += f" ({elsewhere[0].other_mac})"
        yield finding(GATEWAY, message, effect, hint=_CAUSES)
    if detours := [answer for answer in answers if answer.delivery is Delivery.DETOUR]:
        message = f"{name_gateways(detours)} sends the packets for {name_vips(detours)} to another machine"
        message += f" ({detours[0].other_mac}), which forwards them to this director"
        hint = "if that is the backup, delete the VIP from the gateway's ARP table or neighbor cache."
        hint += f" The gateway may ignore gratuitous ARP or unsolicited neighbor advertisements: {MANUAL}"
        yield finding(GATEWAY, message, "clients behind the gateway are cut off when that machine stops", hint=hint)
    if here := [answer for answer in answers if not answer.is_master and _is_wrong(answer)]:
        message = f"{name_gateways(here)} sends the packets for {name_vips(here)} to this director"
        yield finding(GATEWAY, f"{message}, which is not the master", effect, hint=_CAUSES)
    if lost := [answer for answer in answers if answer.is_master and answer.delivery is Delivery.LOST]:
        message = f"{name_gateways(lost)} answers this director's own address, but not {name_vips(lost)}"
        hint = f"this is right if its firewall drops these pings, so test from a client behind it. Otherwise {_CAUSES}"
        yield finding(GATEWAY, message, "clients behind it may not be served", hint=hint, is_guess=True)


def describe_success(answers: Sequence[GatewayAnswer]) -> str:
    """Return the sentence about the VIPs that the gateway delivers; empty if there is none."""
    if right := [answer for answer in answers if _is_right(answer)]:
        return describe(f"{name_gateways(right)} sends the packets for {name_vips(right)} to the master", ())
    return ""


def untested(answers: Sequence[GatewayAnswer]) -> Iterator[str]:
    if doubtful := [answer for answer in answers if answer.doubt]:
        yield f"{describe('', doubtful)} To test that, connect from such a client."


def revealed_macs(case: Case) -> Iterator[ConfigProblem]:
    """Answers leave through the parent of a VMAC device. Its ARP requests name the VIP with the real MAC address."""
    parents = {}
    for instance in case.instances:
        vmacs = {vmac.name: vmac.parent for vmac in instance.vmacs if vmac.kind is DeviceKind.MACVLAN}
        for vip in instance.addresses:
            if vip.address.version == 4 and vip.dev in vmacs:
                parents[vmacs[vip.dev]] = vip.address
    for parent, address in parents.items():
        if parent in case.host.devices and case.host.effective("arp_announce", parent) < BEST_SOURCE:
            message = f"despite use_vmac, ARP requests can name {address} with the MAC address of {parent}"
            effect = "neighbors that miss gratuitous ARP then stay with a failed master"
            command = set_sysctls((f"net/ipv4/conf/{parent}/arp_announce", BEST_SOURCE))
            yield finding("vmac-arp", message, effect, command, Severity.NOTICE, "run this on both directors")

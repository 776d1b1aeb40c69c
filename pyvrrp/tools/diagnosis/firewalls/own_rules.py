"""Finds the nftables rules of pyvrrpd that this machine refuses, or that the running daemon has not loaded."""

from __future__ import annotations

import os
from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from typing import Final

from pyvrrp.core.lvs import nftables_marks as marks
from pyvrrp.core.nft import FAMILIES, table_name
from pyvrrp.core.vrrp.firewall import TABLE, Table, is_writable_name, ruleset
from pyvrrp.data_classes import frozen
from pyvrrp.errors import ConfigProblem, KernelError, KernelFault, Severity
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.model.globals import Firewall
from pyvrrp.model.vmac import DeviceKind
from pyvrrp.sentences import listing
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.distribution import MODULE_HINT, this_distribution

_OTHER_NAME: Final = (
    "if another program owns the table, or its name is a keyword of nft, choose another name in global_defs"
)


@frozen
class _Rules:
    """The rules for one feature and one IP version."""

    what: str
    effect: str
    text: str
    """The commands that create them."""
    query: str = ""
    """A command that fails unless they are loaded. Empty if they need not be loaded now."""
    is_needed: bool = True
    """False: the daemon has another way."""
    modules: str = "nf_tables"


@frozen
class _Cause:
    """Why rules are missing, and what helps."""

    text: str
    command: str
    hint: str


def own_rules(case: Case) -> Iterator[ConfigProblem]:
    """Try the rules in a dry run. If the daemon uses this configuration, look for them in the kernel too."""
    wanted = [*_of_instances(case), *_of_groups(case)]
    if not wanted or os.geteuid():  # without root, another finding says that the firewall was not checked
        return
    by_command: dict[str, tuple[_Cause, list[_Rules]]] = {}
    for rules, cause in _missing(case, wanted):
        by_command.setdefault(cause.command, (cause, []))[1].append(rules)
    for cause, missing in by_command.values():
        message = f"the nftables rules for {' and '.join(dict.fromkeys(rules.what for rules in missing))} {cause.text}"
        effect = "; ".join(dict.fromkeys(rules.effect for rules in missing))
        severity = Severity.WARNING if any(rules.is_needed for rules in missing) else Severity.NOTICE
        yield finding("nftables", message, effect, cause.command, severity, cause.hint)


def _missing(case: Case, wanted: list[_Rules]) -> Iterator[tuple[_Rules, _Cause]]:
    try:
        firewall = LinuxFirewall()
    except KernelError:
        cause = _Cause(
            "cannot be loaded without libnftables", this_distribution().install("nftables"), "then run pyvrrp restart"
        )
        yield from ((rules, cause) for rules in wanted)
        return
    is_in_use = case.plan is not None and case.plan.get("applied") is not False and not case.plan.get("changes")
    with closing(firewall):
        for rules in wanted:
            error = _refusal(firewall, rules.text)
            if error is None:
                if is_in_use and rules.query and _refusal(firewall, rules.query):
                    hint = "the log of the daemon says why; a restart loads them again, and moves no VIP"
                    yield rules, _Cause("are not loaded", "pyvrrp restart", hint)
            elif error.fault in (KernelFault.ABSENT, KernelFault.UNSUPPORTED):
                yield rules, _Cause(f"cannot be loaded ({error.reason})", f"modprobe -a {rules.modules}", MODULE_HINT)
            elif is_in_use or error.fault is not KernelFault.DENIED:  # root in a container may lack CAP_NET_ADMIN
                yield rules, _Cause(f"cannot be loaded ({error.reason})", "nft list tables", _OTHER_NAME)


def _refusal(firewall: LinuxFirewall, text: str) -> KernelError | None:
    try:
        firewall.dry_run(text)
    except KernelError as error:
        return error
    return None


def _of_instances(case: Case) -> Iterator[_Rules]:
    settings = case.config.global_defs.firewall or Firewall()
    name = table_name(settings.nftables, TABLE)
    table = Table(name=name, priority=settings.nftables_priority, counters=settings.nftables_counters)
    for family, word in FAMILIES.items():
        guarded = [
            instance.name
            for instance in case.instances
            if not instance.accept and any(vip.address.version == family for vip in instance.addresses)
        ]
        if guarded:
            yield _Rules(
                f"no_accept in {listing(guarded, short=True)}",
                "this machine accepts packets to the VIPs",
                ruleset(replace(table, guarded_families=frozenset({family})), family),
                f"list set {word} {name} vips",
            )
        vmacs = [
            vmac.name
            for instance in case.instances
            for vmac in instance.vmacs
            if vmac.kind is DeviceKind.MACVLAN and vmac.family == family
            if is_writable_name(vmac.name) and is_writable_name(vmac.parent)
        ]
        if vmacs:
            yield _Rules(
                f"the VMAC {vmacs[0]}" if len(vmacs) == 1 else f"the VMACs {listing(vmacs, short=True)}",
                "switches may learn the virtual MAC address from a BACKUP",
                ruleset(replace(table, vmacs=frozenset({(vmacs[0], "lo", family)})), family),  # a parent must exist
                f"list map {word} {name} vmac_map" if any(vmac in case.host.devices for vmac in vmacs) else "",
                modules=f"nf_tables nft_dup_ipv{family}",
            )


def _of_groups(case: Case) -> Iterator[_Rules]:
    settings = case.config.global_defs.firewall
    if settings is None or settings.nftables_ipvs is None:
        return
    table = marks.mark_table(marks.MarkAllocator({}).apply(case.config.virtual_servers, settings), settings)
    for family in table.families:
        effect = "each address of a group gets its own IPVS service instead"
        yield _Rules("nftables_ipvs", effect, marks.ruleset(table, family), is_needed=False)

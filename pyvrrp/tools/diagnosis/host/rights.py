"""Examines the capabilities and sysctls that a container or a service withholds from the daemon."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import closing
from dataclasses import replace
from typing import Final

from pyvrrp.core.drain.rules import sample_table
from pyvrrp.errors import ConfigProblem, KernelError, Severity
from pyvrrp.extensions.director_drain.requirements import (
    NO_PACKET_CHANGES,
    PRIVILEGED_CONTAINER,
    is_due_to_user_namespace,
)
from pyvrrp.kernel.netfilter.nftables import LinuxFirewall
from pyvrrp.kernel.process.confinement import Confinement
from pyvrrp.observe.summary import balancing_problem
from pyvrrp.supervision.missing_rights import ACCEPT_RA, MissingRight, missing_rights
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding, set_sysctls

_HOST: Final = "the host of this container"


def rights(case: Case) -> Iterator[ConfigProblem]:
    """Reports the rights that the daemon also names in its log."""
    confinement = _confinement_of_daemon(case)
    if confinement is None:
        return
    for right in missing_rights(case.config, confinement, case.host.sysctls.get, case.host.devices):
        command = set_sysctls(*right.sysctls) if right.sysctls else ""
        severity = Severity.NOTICE if right.is_minor else Severity.WARNING
        hint = right.cure
        if _has_learned_route(case, right):
            severity = Severity.WARNING
            hint += ", and then restart the container"
        yield finding("rights", right.problem, right.effect, command, severity, hint)
    if confinement.is_in_user_namespace and case.config.linked_instance is not None:
        yield from _forbidden_drains(case)
    if confinement.is_in_user_namespace and case.config.virtual_servers:
        yield from _forbidden_ipvs(case)


def _forbidden_ipvs(case: Case) -> Iterator[ConfigProblem]:
    """The netlink interface of IPVS needs CAP_NET_ADMIN on the host. Only a running daemon has tried it."""
    if case.status is None or balancing_problem(case.status.lvs):
        message = "the kernel does not let the daemon configure IPVS in a user namespace"
        hint = f"load balancing needs {PRIVILEGED_CONTAINER}"
        yield finding("rights", message, "the virtual servers serve no client", hint=hint, is_guess=case.status is None)


def _forbidden_drains(case: Case) -> Iterator[ConfigProblem]:
    """Only new kernels forbid the rules of a drain in a user namespace, so try them in a dry run."""
    try:
        with closing(LinuxFirewall()) as firewall:
            firewall.dry_run(sample_table().creation())
    except KernelError as error:
        if is_due_to_user_namespace(error):
            is_needed = any(instance.drain_timeout for instance in case.instances)
            severity = Severity.WARNING if is_needed else Severity.NOTICE
            effect = "pyvrrp failover --drain and drain_timeout do not work"
            yield finding("rights", NO_PACKET_CHANGES, effect, "", severity, f"they need {PRIVILEGED_CONTAINER}")


def _confinement_of_daemon(case: Case) -> Confinement | None:
    """Before the start, root in a container has the rights that the daemon will have."""
    if case.status is None:
        return case.host.confinement(None) if case.host.is_root else None
    found = case.host.confinement(case.status.daemon.pid)
    if found is not None and "CAP_NET_ADMIN" in found.lacking:
        return None  # this is another process, because the daemon has its ID in another PID namespace
    return found


def _has_learned_route(case: Case, right: MissingRight) -> bool:
    """Return whether the right is about router advertisements, and a VMAC device has got a route from one."""
    vmacs = {vmac.name for instance in case.instances for vmac in instance.vmacs}
    is_about_routers = any(path.endswith(ACCEPT_RA) for path, _ in right.sysctls)
    return is_about_routers and not vmacs.isdisjoint(case.host.advertised_defaults)


def for_the_host(case: Case, findings: list[ConfigProblem]) -> list[ConfigProblem]:
    """In a container, mark the commands that only its host can run."""
    own = case.host.confinement(None)
    if own is None or not own.has_read_only_sysctls:
        return findings
    marked = []
    for found in findings:
        needs_host = not found.machine and (found.command or "").startswith(("sysctl -w ", "modprobe "))
        marked.append(replace(found, machine=_HOST) if needs_host else found)
    return marked

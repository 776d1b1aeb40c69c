"""Finds a gateway whose kernel does not forward the packets of its clients."""

from __future__ import annotations

from collections.abc import Iterator, Sequence
from typing import Final

from pyvrrp.errors import ConfigProblem
from pyvrrp.kernel.devices.forwarding import disabled_sysctl
from pyvrrp.model.vrrp import VrrpInstance
from pyvrrp.site.gateways import GatewayLikelihood, find_gateways, has_uplink
from pyvrrp.site.master_actions import master_actions
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import finding
from pyvrrp.tools.diagnosis.pools.load_balancing import enable_forwarding

_EFFECT: Final = "clients that use a VIP as their gateway are cut off while this machine is master"
_CONDITION: Final = "do this only if the directors are a gateway, and no takeover switches forwarding on"
_ADVICE: Final = f"{_CONDITION}. To find out, run `pyvrrp failover --test` on the master"


def gateway_forwarding(case: Case) -> Iterator[ConfigProblem]:
    """A connected director shows what this one must forward. Otherwise the configuration is only a hint."""
    reported = () if case.status is None else case.status.missing_forwarding
    for version in (4, 6):
        if missing := [entry for entry in reported if entry.version == version]:
            certain = [entry for entry in missing if entry.is_certain]
            names = {entry.instance for entry in certain or missing}
            instances = [instance for instance in case.instances if instance.name in names]
            if devices := _closed_devices(case, instances, version):  # the report can be a second old
                message, command = enable_forwarding(case, version, devices)
                message += f", but {(certain or missing)[0].gateway} does"
                hint = None if certain else _ADVICE
                yield finding("forwarding", message, _EFFECT, command, hint=hint, is_guess=not certain)
        elif devices := _closed_devices(case, _probable_gateways(case, version), version):
            message, command = enable_forwarding(case, version, devices)
            yield finding("forwarding", message, _EFFECT, command, hint=_ADVICE, is_guess=True)


def gateways_of(case: Case) -> dict[str, GatewayLikelihood]:
    return find_gateways(case.config, case.host.devices, lambda: case.host.listeners)


def permanent_gateways(case: Case, at_least: GatewayLikelihood) -> list[VrrpInstance]:
    """Return the gateways, except those whose scripts switch forwarding on at each takeover."""
    answers = gateways_of(case)
    gateways = [instance for instance in case.instances if answers[instance.name] >= at_least]
    actions = master_actions(case.config, case.programs.read) if gateways else {}
    return [instance for instance in gateways if not actions[instance.name].enables_forwarding]


def _read(case: Case, path: str) -> str | None:
    value = case.host.sysctls.get(path)
    return None if value is None else str(value)


def _closed_devices(case: Case, instances: Sequence[VrrpInstance], version: int) -> list[str]:
    """Return the devices of the VIPs from which the kernel forwards nothing."""
    devices = {vip.dev for instance in instances for vip in instance.addresses if vip.address.version == version}
    return sorted(device for device in devices if disabled_sysctl(version, device, lambda path: _read(case, path)))


def _probable_gateways(case: Case, version: int) -> list[VrrpInstance]:
    """Leaves out what another examination or a connected director decides."""
    others = () if case.status is None else case.status.other_directors or ()
    reports = [instance.forwards for other in others for instance in other.instances if instance.forwards]
    if reports and not any(version in forwards for forwards in reports):  # they forward only the other version
        return []
    gateways = permanent_gateways(case, at_least=GatewayLikelihood.YES)
    return [instance for instance in gateways if not (has_uplink(instance) and version == 4)]  # see `internet`

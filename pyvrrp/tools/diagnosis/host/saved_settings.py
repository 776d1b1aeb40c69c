"""Finds sysctls that are on now, but that nothing sets at the next boot."""

from __future__ import annotations

from collections.abc import Iterator
from fnmatch import fnmatchcase
from shlex import quote
from typing import Final

from pyvrrp.errors import ConfigProblem
from pyvrrp.model.real_server import Forwarding
from pyvrrp.site.gateways import GatewayLikelihood, has_uplink
from pyvrrp.tools.diagnosis.case import Case
from pyvrrp.tools.diagnosis.findings.finding import SYSCTL_FILE, edit, finding
from pyvrrp.tools.diagnosis.host.forwarding import permanent_gateways

_OTHER_NAMES: Final = {"net/ipv4/conf/all/forwarding": "net/ipv4/ip_forward"}


def lost_at_boot(case: Case, setting: str, effect: str) -> Iterator[ConfigProblem]:
    """Yields a notice if a reboot would switch this sysctl off. `setting` is its path below /proc/sys.

    It is a guess, because programs such as Docker, tuned and network managers set sysctls, too.
    """
    host = case.host
    if host.saved_sysctls is None or not host.sysctls.get(setting):
        return
    names, name = (setting, _OTHER_NAMES.get(setting, setting)), setting.replace("/", ".")
    saved = [entry for entry in host.saved_sysctls() if any(fnmatchcase(path, entry.pattern) for path in names)]
    if not saved:
        command = f"echo {quote(f'{name}=1')} >> {SYSCTL_FILE}"
        message = f"{name} is 1 now, but no file sets it at boot"
        yield finding("sysctl-not-saved", message, effect, command, hint="run this on both directors", is_guess=True)
    elif saved[-1].value == "0":
        message = f"{name} is 1 now, but {saved[-1].file} sets it to 0 at boot"
        yield finding("sysctl-not-saved", message, effect, edit(saved[-1].file), hint="write 1 there", is_guess=True)


def forwarding_at_boot(case: Case) -> Iterator[ConfigProblem]:
    """Yields only notices, because Docker, firewalld and network managers switch forwarding on, too."""
    versions = {real.endpoint.address.version for real in case.real_servers if real.forwarding is Forwarding.NAT}
    for instance in permanent_gateways(case, at_least=GatewayLikelihood.MAYBE):
        versions |= {vip.address.version for vip in instance.addresses}
    if any(map(has_uplink, case.instances)):
        versions.add(4)
    for version in sorted(versions):
        effect = "after a reboot, this machine forwards nothing, unless another program sets it"
        yield from lost_at_boot(case, f"net/ipv{version}/conf/all/forwarding", effect)
